//! Admin API roles, tokens and certificate bindings.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The common name of the operator's certificate. No binding may limit it.
pub const OPERATOR_COMMON_NAME: &str = "mqtt-operator";

/// Maximum length of a common name that brokers accept.
pub const COMMON_NAME_BYTES_MAX: usize = 256;

/// Prefix of an organisational unit (OU) that specifies a role, and of an organisation (O) that
/// specifies a cluster.
const PREFIX: &str = "dunlin:";

/// Whether brokers accept this common name as a caller name.
#[must_use]
pub fn is_common_name(name: &str) -> bool {
    (1..=COMMON_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// The organisation that restricts a certificate to one of several clusters that share a CA.
#[must_use]
pub fn cluster_organisation(cluster_id: &str) -> String {
    format!("{PREFIX}{cluster_id}")
}

/// Whether a certificate's organisation restricts it to a different cluster.
#[must_use]
pub fn names_other_cluster(organisation: &str, cluster_id: &str) -> bool {
    named(organisation).is_some_and(|id| !id.eq_ignore_ascii_case(cluster_id))
}

fn named(attribute: &str) -> Option<String> {
    attribute.trim().to_ascii_lowercase().strip_prefix(PREFIX).map(str::to_owned)
}

/// A caller's permission level. Each role includes the preceding ones.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum AdminRole {
    /// Reads status, metrics and clients, but no payloads and no hashes.
    Viewer,
    /// Also disconnects clients, drains brokers, transfers leadership and reads the audit trail.
    Operator,
    /// Has full access.
    Administrator,
}

impl AdminRole {
    /// All roles, the lowest first.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Administrator];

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

    /// Returns the lowest role in a certificate's organisational units, or administrator if they
    /// specify none. Returns `None` for an unknown role, so a typo grants no access.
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

/// Response to `GET /v1/whoami`.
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
    /// The role that the token grants.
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
    /// The role that the token grants.
    pub role: AdminRole,
    /// When it was created, Unix seconds.
    pub created_at: i64,
    /// The expiry time, in Unix seconds.
    pub expires_at: i64,
}

/// A new token. It is secret and must not be logged.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenCreated {
    /// The value for `Authorization: Bearer`. The brokers keep only its hash.
    pub token: String,
    /// Its name, role and dates.
    #[serde(flatten)]
    pub summary: TokenSummary,
}

/// Caps the role of all certificates with a given common name. It never raises a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateBinding {
    /// The common name.
    pub name: String,
    /// The maximum role; `null` denies all access. This field is required.
    #[serde(deserialize_with = "Option::deserialize")]
    pub role: Option<AdminRole>,
}

/// Identifies an object by name, such as a token to revoke or a binding to remove.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NameRequest {
    /// The object's name. For a binding, the common name.
    pub name: String,
}

/// The result of a committed change to a token or binding.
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
