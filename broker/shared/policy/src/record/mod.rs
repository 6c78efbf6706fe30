//! Policy record types, named as in Mosquitto's dynamic security. Pure data.
//!
//! Group membership is stored in the client record, so editing a user changes only one record.
//! Authorisation ignores references to missing records, as Mosquitto does when it loads its file.

mod client;
mod conditions;
mod group;
mod role;
mod settings;
mod validate;

use std::sync::Arc;

use broker_records::{Content, Entry, Kind, Opaque, json_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::digest_of;

pub use broker_records::{InvalidKey, RecordKey, RecordKind};
pub use client::{Client, ClientIdPattern, GroupMembership, PreviousPassword, Quotas};
pub(crate) use conditions::each_flag;
pub use conditions::{ANY_FLAGS, Conditions, Flags, Share, flags, flags_matching};
pub use group::{Group, RoleAssignment};
pub use role::{Acl, AclType, Role, Substitution};
pub use settings::{AccessKind, DefaultAccess, Settings};
pub use validate::{
    ACLS_PER_ROLE_MAX, InvalidRecord, NAME_BYTES_MAX, REFERENCES_MAX, TEXT_BYTES_MAX,
};

/// The bound on the absolute priority of a role assignment, membership or ACL.
pub const PRIORITY_LIMIT: i32 = 100_000;
/// The default priority of a role assignment or membership.
pub const PRIORITY_UNSET: i32 = -1;

/// Clamps a priority to `-PRIORITY_LIMIT..=PRIORITY_LIMIT`.
pub fn clamp_priority(priority: i64) -> i32 {
    let limit = i64::from(PRIORITY_LIMIT);
    i32::try_from(priority.clamp(-limit, limit)).unwrap_or(PRIORITY_UNSET)
}

/// One record of a policy: the unit of change and of comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::large_enum_variant, reason = "most records are clients")]
pub enum Record {
    /// A user and its credentials.
    Client(Client),
    /// A named set of roles that clients can be members of.
    Group(Group),
    /// A named list of ACLs.
    Role(Role),
    /// The policy-wide settings. There is at most one such record.
    Settings(Settings),
    /// A record of any other kind. It does not affect MQTT clients' permissions.
    Other(Opaque),
}

impl Record {
    /// Wraps a value in a record.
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

    /// The record's key, unique within a policy.
    pub fn key(&self) -> RecordKey {
        match self {
            Self::Client(client) => RecordKey::client(&client.username),
            Self::Group(group) => RecordKey::group(&group.name),
            Self::Role(role) => RecordKey::role(&role.name),
            Self::Settings(_) => RecordKey::settings(),
            Self::Other(other) => other.key(),
        }
    }

    /// Normalises the record so that equivalent records have the same digest: sorts and
    /// deduplicates assignments, and clamps priorities.
    pub fn normalise(&mut self) {
        match self {
            Self::Client(client) => client.normalise(),
            Self::Group(group) => group.normalise(),
            Self::Role(role) => role.normalise(),
            Self::Settings(_) | Self::Other(_) => {}
        }
    }

    /// Validates names, topics and sizes.
    ///
    /// # Errors
    /// The first problem found, with a suggested fix.
    pub fn validate(&self) -> Result<(), InvalidRecord> {
        validate::validate(self)
    }

    /// The size as JSON, which is an upper bound for all other encodings.
    pub fn json_bytes(&self) -> usize {
        json_bytes(self)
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
