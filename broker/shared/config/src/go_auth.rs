//! `[policy.go_auth]`: settings for mosquitto-go-auth password and ACL files. Pure.

use serde::{Deserialize, Serialize};

use crate::authentication::SaltEncoding;
use crate::raw::is_default;

/// How the policy files are interpreted. The ACL file also applies to external users.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(default, deny_unknown_fields)]
pub struct GoAuthPolicy {
    /// The salt encoding of `PBKDF2$` hashes.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Whether `acl_file` has Mosquitto's semantics, where omitting it allows everything.
    #[serde(skip_serializing_if = "is_default")]
    pub mosquitto_acl: bool,
    /// Whether `password_file` only lists users for `acl_file`, while identity providers verify
    /// passwords.
    #[serde(skip_serializing_if = "is_default")]
    pub names_only: bool,
}
