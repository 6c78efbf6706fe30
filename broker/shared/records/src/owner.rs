//! The owners of records. Pure data.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::key::RecordKey;

/// The writer that created a record. No other one may change or remove it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Owner {
    /// The operator, from objects such as `MqttUser`.
    Operator,
    /// `$CONTROL/dynamic-security/v1` in a cluster.
    Dynsec,
    /// The files of a stand-alone broker.
    File,
    /// People and programs that use the admin API.
    Console,
}

impl Owner {
    /// Whether the records are copies of objects or files. A broker has only one such owner.
    pub const fn declares(self) -> bool {
        matches!(self, Self::Operator | Self::File)
    }

    /// Operator and files count as one: data from below feature level 4 doesn't tell them apart.
    pub(crate) fn may_change(self, records_of: Self) -> bool {
        self == records_of || self.declares() && records_of.declares()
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

/// The owner and origin of a record. As an error it tells another writer where to edit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, JsonSchema)]
pub struct Ownership {
    /// The record.
    pub key: RecordKey,
    /// Its owner.
    pub owner: Owner,
    /// Its object or file, such as `MqttAcl iot/pumps`; empty if none is known.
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
