//! The records a policy is made of, in the vocabulary of Mosquitto's dynamic security. Pure data.
//!
//! A membership stands in the client's record, not in the group's, so that an edit of one user is
//! an edit of one record. References to records that do not exist are ignored when rights are
//! evaluated, as Mosquitto ignores them when it loads its file.

mod client;
mod group;
mod role;
mod settings;
mod validate;

use std::sync::Arc;

use broker_records::{Content, Entry, Kind, Opaque, json_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::digest_of;
use crate::password::PasswordHash;

pub use broker_records::{InvalidKey, RecordKey, RecordKind};
pub use client::{Client, ClientIdPattern, GroupMembership, Quotas};
pub use group::{Group, RoleAssignment};
pub use role::{Acl, AclType, Role, Substitution};
pub use settings::{AccessKind, DefaultAccess, Settings};
pub use validate::{
    ACLS_PER_ROLE_MAX, InvalidRecord, NAME_BYTES_MAX, REFERENCES_MAX, TEXT_BYTES_MAX,
};

/// Lowest and highest priority of a role assignment, a membership or an ACL; others are clamped.
pub const PRIORITY_LIMIT: i32 = 100_000;
/// Priority of a role assignment or a membership that names none.
pub const PRIORITY_UNSET: i32 = -1;

/// Brings a priority into `-PRIORITY_LIMIT..=PRIORITY_LIMIT`.
pub fn clamp_priority(priority: i64) -> i32 {
    let limit = i64::from(PRIORITY_LIMIT);
    i32::try_from(priority.clamp(-limit, limit)).unwrap_or(PRIORITY_UNSET)
}

/// One record of a policy: the unit of change and of comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::large_enum_variant, reason = "most records are clients")]
pub enum Record {
    /// A user and what it may authenticate with.
    Client(Client),
    /// A named set of roles that clients can be members of.
    Group(Group),
    /// A named list of ACLs.
    Role(Role),
    /// What holds for the whole policy; there is at most one.
    Settings(Settings),
    /// A record of any other [`Kind`]. It has no bearing on the rights of MQTT clients.
    Other(Opaque),
}

impl Record {
    /// The record that holds this value.
    ///
    /// # Errors
    /// The value is invalid or too large.
    pub fn of<K: Kind>(value: &K) -> Result<Self, InvalidRecord> {
        Ok(Self::Other(Opaque::of(value)?))
    }

    /// The value, if the record is a valid one of this kind.
    pub fn read<K: Kind>(&self) -> Option<K> {
        match self {
            Self::Other(other) => other.read(),
            _ => None,
        }
    }

    /// The key under which the record lies; no two records of a policy have the same one.
    pub fn key(&self) -> RecordKey {
        match self {
            Self::Client(client) => RecordKey::client(&client.username),
            Self::Group(group) => RecordKey::group(&group.name),
            Self::Role(role) => RecordKey::role(&role.name),
            Self::Settings(_) => RecordKey::settings(),
            Self::Other(other) => other.key(),
        }
    }

    /// Puts the record in its one normal form, so that records that mean the same have the same
    /// digest: assignments in evaluation order, each name once, priorities clamped.
    pub fn normalise(&mut self) {
        match self {
            Self::Client(client) => client.normalise(),
            Self::Group(group) => group.normalise(),
            Self::Role(role) => role.normalise(),
            Self::Settings(_) | Self::Other(_) => {}
        }
    }

    /// Checks names, topics and sizes.
    ///
    /// # Errors
    /// The first thing that is wrong, as a sentence that says what to change.
    pub fn validate(&self) -> Result<(), InvalidRecord> {
        validate::validate(self)
    }

    /// How many bytes it has as JSON, which no other encoding of it exceeds.
    pub fn json_bytes(&self) -> usize {
        json_bytes(self)
    }

    /// Whether brokers below feature level 4 can read it.
    pub fn is_known_to_older_brokers(&self) -> bool {
        match self {
            Self::Client(client) => client.password.iter().all(PasswordHash::is_mosquitto_form),
            Self::Role(role) => !role.names_replay(),
            Self::Group(_) | Self::Settings(_) => true,
            Self::Other(_) => false,
        }
    }
}

impl Content for Record {
    type Invalid = InvalidRecord;

    fn into_entry(mut self) -> Result<Entry<Self>, InvalidRecord> {
        self.validate()?;
        self.normalise();
        Ok(Entry { key: self.key(), digest: digest_of(&self), record: Arc::new(self) })
    }
}
