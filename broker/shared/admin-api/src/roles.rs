//! Roles of the API's callers, and the tokens and bindings that give them.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The common name of the operator's certificate. No binding may limit it.
pub const OPERATOR_COMMON_NAME: &str = "mqtt-operator";

/// Longest common name that brokers read.
pub const COMMON_NAME_BYTES_MAX: usize = 256;

/// Begins an organisational unit (OU) that names a role, and an organisation (O) that names a cluster.
const PREFIX: &str = "dunlin:";

/// Whether brokers take this common name as the name of a caller.
#[must_use]
pub fn is_common_name(name: &str) -> bool {
    (1..=COMMON_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// The organisation that limits a certificate to one of the clusters that share an authority.
#[must_use]
pub fn cluster_organisation(cluster_id: &str) -> String {
    format!("{PREFIX}{cluster_id}")
}

/// Whether a certificate's organisation limits it to another cluster than this one.
#[must_use]
pub fn names_other_cluster(organisation: &str, cluster_id: &str) -> bool {
    named(organisation).is_some_and(|id| !id.eq_ignore_ascii_case(cluster_id))
}

fn named(attribute: &str) -> Option<String> {
    attribute.trim().to_ascii_lowercase().strip_prefix(PREFIX).map(str::to_owned)
}

/// The rights of a caller. Each role includes the ones before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum AdminRole {
    /// Reads status, metrics and clients, but no payloads and no hashes.
    Viewer,
    /// Also disconnects clients, drains brokers, moves leadership and reads the audit trail.
    Operator,
    /// Does everything.
    Administrator,
}

impl AdminRole {
    /// All roles, the lowest first.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Administrator];

    /// The first feature level with roles. An older broker takes every caller for an administrator.
    pub const FEATURE_LEVEL: u32 = 4;

    /// The role's name, as in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Administrator => "administrator",
        }
    }

    /// The organisational unit that limits a certificate to this role.
    #[must_use]
    pub fn unit(self) -> String {
        format!("{PREFIX}{self}")
    }

    /// The role of a certificate with these organisational units: the lowest that they name, or
    /// administrator if they name none. An unknown role gives `None`, so a typo opens nothing.
    pub fn of_units<'a>(units: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let roles = units.into_iter().filter_map(named).map(|name| name.parse().ok());
        roles.min().unwrap_or(Some(Self::Administrator))
    }
}

impl fmt::Display for AdminRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for AdminRole {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|role| role.as_str() == name);
        found.ok_or("the roles are viewer, operator and administrator")
    }
}

/// Answer to `GET /v1/whoami`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {
    /// The caller's name in the audit trail: a certificate's common name, or `token:NAME`.
    pub name: String,
    /// Its role.
    pub role: AdminRole,
}

/// Creates a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// 1 to 63 lower-case letters, digits, `-` and `.`.
    pub name: String,
    /// The role of its bearer.
    pub role: AdminRole,
    /// From 1 second to 3650 days; 90 days if absent.
    #[serde(default)]
    pub lifetime_seconds: Option<u64>,
}

/// A token without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenSummary {
    /// Its name.
    pub name: String,
    /// The role of its bearer.
    pub role: AdminRole,
    /// When it was created, Unix seconds.
    pub created_at: i64,
    /// The first second in which it is refused, Unix seconds.
    pub expires_at: i64,
}

/// A new token. It has no `Debug`, because it holds the secret.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenCreated {
    /// The value for `Authorization: Bearer`. The brokers keep only its hash.
    pub token: String,
    /// Its name, role and dates.
    #[serde(flatten)]
    pub summary: TokenSummary,
}

/// Limits all certificates with one common name. It never raises a certificate's own role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateBinding {
    /// The common name.
    pub name: String,
    /// The highest role; `null` locks the certificates out. The key is required.
    #[serde(deserialize_with = "Option::deserialize")]
    pub role: Option<AdminRole>,
}

/// Names a token to revoke, or a binding to remove.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NameRequest {
    /// The token's name, or the binding's common name.
    pub name: String,
}

/// Answer to a committed change of a token or a binding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoleChanged {
    /// Whether every serving broker has confirmed the change. The others follow as they catch up.
    pub enforced: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_has_the_lowest_role_that_it_names() {
        let of = |units: &[&str]| AdminRole::of_units(units.iter().copied());
        assert_eq!(of(&[]), Some(AdminRole::Administrator));
        assert_eq!(of(&["platform"]), Some(AdminRole::Administrator));
        assert_eq!(of(&["dunlin:operator", "Dunlin:Viewer"]), Some(AdminRole::Viewer));
        assert_eq!(of(&["dunlin:administrator", "dunlin:veiwer"]), None);
    }
}
