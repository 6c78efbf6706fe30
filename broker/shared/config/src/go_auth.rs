//! `[policy.go_auth]`: the password file and the ACL file are those of mosquitto-go-auth. Pure.

use serde::{Deserialize, Serialize};

use crate::authentication::SaltEncoding;
use crate::raw::is_default;

/// How the files of a policy are read. The ACL file also gives rights to the users of sources.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(default, deny_unknown_fields)]
pub struct GoAuthPolicy {
    /// How the salt of a `PBKDF2$` hash is written.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Whether `acl_file` keeps Mosquitto's meaning, so that its absence allows everything.
    #[serde(skip_serializing_if = "is_default")]
    pub mosquitto_acl: bool,
    /// Whether `password_file` only lists the users that `acl_file` may name. Sources check the
    /// passwords.
    #[serde(skip_serializing_if = "is_default")]
    pub names_only: bool,
}
