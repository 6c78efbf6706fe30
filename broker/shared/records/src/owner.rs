//! Record ownership: which component may change a record. Pure data.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::key::RecordKey;

/// The component that created a record. Only the owner may change or remove it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Owner {
    /// The operator, from resources such as `MqttUser`.
    Operator,
    /// `$CONTROL/dynamic-security/v1` in a cluster.
    Dynsec,
    /// The files of a stand-alone broker.
    File,
    /// The console and other admin API clients.
    Console,
}

impl Owner {
    /// Whether the records mirror resources or files. A broker has only one such owner.
    pub const fn is_declarative(self) -> bool {
        matches!(self, Self::Operator | Self::File)
    }

    /// Operator and files are equivalent, as data from below feature level 4 does not distinguish
    /// them.
    pub(crate) fn may_change(self, records_of: Self) -> bool {
        self == records_of || self.is_declarative() && records_of.is_declarative()
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Operator => "operator",
            Self::Dynsec => "dynsec",
            Self::File => "file",
            Self::Console => "console",
        })
    }
}

/// A record's owner and origin. As an error, it indicates where to edit the record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, JsonSchema)]
pub struct Ownership {
    /// The record.
    pub key: RecordKey,
    /// Its owner.
    pub owner: Owner,
    /// The defining resource or file, such as `MqttAcl iot/pumps`; empty if unknown.
    pub origin: String,
}

impl fmt::Display for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = match self.owner {
            _ if !self.origin.is_empty() => &self.origin,
            Owner::Operator => "an MqttUser, an MqttAcl or the MqttCluster",
            Owner::Dynsec => "$CONTROL/dynamic-security/v1",
            Owner::File => "the broker's files",
            Owner::Console => "the admin API",
        };
        match self.key.name() {
            "" => write!(f, "the settings come from {place}: change them there"),
            name => {
                write!(f, "{} {name:?} comes from {place}: change it there", self.key.kind_name())
            }
        }
    }
}
