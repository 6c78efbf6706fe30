//! The client record: one user, its credentials, its roles and groups. Pure data.

use std::cmp::Reverse;
use std::fmt;
use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::group::{RoleAssignment, normalise_assignments};
use super::{PRIORITY_UNSET, clamp_priority};
use crate::Digest;
use crate::password::PasswordHash;
use crate::scram::ScramCredential;

/// A user. `clients` in a dynamic-security document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "ClientRecord")]
pub struct Client {
    /// The username; unique in a policy and never empty.
    pub username: String,
    /// The display name.
    #[serde(default)]
    pub text_name: String,
    /// A free-text description.
    #[serde(default)]
    pub text_description: String,
    /// Suspends the user: clients are disconnected and logins are rejected.
    #[serde(default)]
    pub disabled: bool,
    /// The password's hash. Without one no password is accepted.
    #[serde(default)]
    pub password: Option<PasswordHash>,
    /// The SCRAM-SHA-256 credential, required for that method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scram: Option<ScramCredential>,
    /// The password that also stays valid during a rotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_password: Option<Box<PreviousPassword>>,
    /// Whether the user may authenticate with a verified client certificate.
    #[serde(default)]
    pub certificate: bool,
    /// The earliest accepted `notBefore`, in Unix seconds: older certificates belong to a previous
    /// user of this name. If unset, all are accepted. 32 bits last until 2106 and do not
    /// enlarge the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_since: Option<NonZeroU32>,
    /// SHA-256 of a public key (SubjectPublicKeyInfo). A certificate from an identity provider
    /// authenticates as this user if it has this username and key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned_key: Option<Box<Digest>>,
    /// The allowed client IDs. Empty allows any.
    #[serde(default)]
    pub client_ids: Vec<ClientIdPattern>,
    /// Directly assigned roles. They are evaluated before group roles.
    #[serde(default)]
    pub roles: Vec<RoleAssignment>,
    /// The groups it is a member of.
    #[serde(default)]
    pub groups: Vec<GroupMembership>,
    /// The user's resource limits.
    #[serde(default)]
    pub quotas: Quotas,
}

/// A password that is being replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviousPassword {
    /// Its hash.
    pub password: PasswordHash,
    /// Its SCRAM-SHA-256 credential, with the same salt as the current one.
    pub scram: Option<ScramCredential>,
    /// When the current password was set, in Unix seconds.
    pub since: u64,
    /// When logins with it end, in Unix seconds. Removing it from the record also ends connections.
    pub until: u64,
}

impl Client {
    /// The previous password, if it admits logins at this Unix time.
    pub fn previous_password_at(&self, seconds: u64) -> Option<&PreviousPassword> {
        self.previous_password.as_deref().filter(|it| seconds < it.until)
    }

    /// Whether the user may use this client ID.
    pub fn allows_client_id(&self, client_id: &str) -> bool {
        self.client_ids.is_empty() || self.client_ids.iter().any(|p| p.matches(client_id))
    }

    pub(super) fn normalise(&mut self) {
        normalise_assignments(&mut self.roles);
        for group in &mut self.groups {
            group.priority = clamp_priority(group.priority.into());
        }
        self.groups.sort_by(|a, b| a.evaluation_key().cmp(&b.evaluation_key()));
        let mut seen = std::collections::BTreeSet::new();
        self.groups.retain(|group| seen.insert(group.name.clone()));
        self.client_ids.sort();
        self.client_ids.dedup();
    }
}

/// A client's membership of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupMembership {
    /// The group's name.
    pub name: String,
    /// Higher priorities are evaluated first. Ties are broken by name.
    #[serde(default = "unset")]
    pub priority: i32,
}

const fn unset() -> i32 {
    PRIORITY_UNSET
}

impl GroupMembership {
    /// A membership with the default priority.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), priority: PRIORITY_UNSET }
    }

    fn evaluation_key(&self) -> (Reverse<i32>, &str) {
        (Reverse(self.priority), &self.name)
    }
}

/// A pattern for a user's allowed client IDs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ClientIdPattern {
    /// Exactly this client ID.
    Literal(String),
    /// Any client ID with this prefix.
    Prefix(String),
}

impl ClientIdPattern {
    /// Reads `pump-17` as a literal and `pump-*` as a prefix; an asterisk elsewhere is literal.
    pub fn parse(text: &str) -> Self {
        match text.strip_suffix('*') {
            Some(prefix) => Self::Prefix(prefix.to_owned()),
            None => Self::Literal(text.to_owned()),
        }
    }

    /// Whether the client ID matches the pattern.
    pub fn matches(&self, client_id: &str) -> bool {
        match self {
            Self::Literal(literal) => literal == client_id,
            Self::Prefix(prefix) => client_id.starts_with(prefix.as_str()),
        }
    }
}

impl fmt::Display for ClientIdPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(literal) => f.write_str(literal),
            Self::Prefix(prefix) => write!(f, "{prefix}*"),
        }
    }
}

/// A user's limits across all connections. Unset fields are unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// Concurrent connections.
    #[serde(default)]
    pub connections: Option<u32>,
    /// PUBLISH packets sent per second.
    #[serde(default)]
    pub publishes_per_second: Option<u32>,
    /// Bytes sent per second.
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trailing_asterisk_is_a_prefix_and_no_pattern_allows_any() {
        let mut client = Client::default();
        assert!(client.allows_client_id("anything"));
        client.client_ids = vec![ClientIdPattern::parse("pump-*"), ClientIdPattern::parse("a*b")];
        assert!(client.allows_client_id("pump-"));
        assert!(client.allows_client_id("pump-17"));
        assert!(client.allows_client_id("a*b"));
        assert!(!client.allows_client_id("pump"));
        assert!(!client.allows_client_id("axb"));
    }
}
