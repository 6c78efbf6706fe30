//! Stored SCRAM credentials, in the RFC 5803 text format that PostgreSQL also uses. Pure.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use super::{Key, hmac, prepare};
use crate::password::encoding::{check_salt, decode, encode};
use crate::password::{HASH_TEXT_BYTES_MAX, PasswordError};

/// The prefix of the text format.
pub const FORM: &str = "SCRAM-SHA-256$";
/// Iterations for new credentials: the RFC 7677 minimum, which clients expect.
pub const ITERATIONS: u32 = 4_096;
/// Minimum accepted iterations. RFC 7677 section 4.
pub const ITERATIONS_MIN: u32 = 4_096;
/// Maximum accepted iterations. The client has to compute them.
pub const ITERATIONS_MAX: u32 = 1_000_000;

/// The credential parameters visible to a client: iteration count and salt length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScramCost {
    /// Iterations, from [`ITERATIONS_MIN`] to [`ITERATIONS_MAX`].
    pub iterations: u32,
    /// Length of the salt, in bytes.
    pub salt_bytes: usize,
}

impl Default for ScramCost {
    fn default() -> Self {
        Self { iterations: ITERATIONS, salt_bytes: 16 }
    }
}

/// A password's salt, iterations, StoredKey and ServerKey. Secret, and redacted in debug output: it
/// permits offline password guessing, and ServerKey permits impersonating the broker.
#[derive(Clone, PartialEq, Eq, Hash, schemars::JsonSchema)]
#[schemars(with = "String")]
pub struct ScramCredential {
    text: Arc<str>,
    pub(super) salt: Arc<[u8]>,
    pub(super) iterations: u32,
    pub(super) stored_key: Key,
    pub(super) server_key: Key,
}

impl ScramCredential {
    /// Derives a credential from a password.
    ///
    /// # Errors
    /// `SaltLength`; `Malformed` or `TooCostly` if `iterations` is not in [`ITERATIONS_MIN`] to
    /// [`ITERATIONS_MAX`]; `NotPreparable`.
    pub fn derive(password: &[u8], salt: &[u8], iterations: u32) -> Result<Self, PasswordError> {
        check_salt(salt)?;
        check_iterations(iterations)?;
        let text = std::str::from_utf8(password).ok().and_then(prepare);
        let password = text.ok_or(PasswordError::NotPreparable)?;
        let salted: Key =
            pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password.as_bytes(), salt, iterations);
        let stored_key = Sha256::digest(hmac(&salted, b"Client Key")).into();
        let server_key = hmac(&salted, b"Server Key");
        Ok(Self::new(salt, iterations, stored_key, server_key))
    }

    /// A dummy credential for an unknown user. No password matches it and its salt is stable.
    /// Without `secret`, it is indistinguishable from a real credential of the same cost.
    #[must_use]
    pub fn dummy(secret: &[u8], username: &str, cost: ScramCost) -> Self {
        let part = |name: &[u8]| hmac(secret, &[name, b"\0", username.as_bytes()].concat());
        let salt = [part(b"salt"), part(b"more salt")].concat();
        let salt = &salt[..cost.salt_bytes.min(salt.len())];
        Self::new(salt, cost.iterations, part(b"stored"), part(b"server"))
    }

    /// The iteration count and salt length.
    #[must_use]
    pub fn cost(&self) -> ScramCost {
        ScramCost { iterations: self.iterations, salt_bytes: self.salt.len() }
    }

    fn new(salt: &[u8], iterations: u32, stored_key: Key, server_key: Key) -> Self {
        let (stored, server) = (encode(&stored_key), encode(&server_key));
        let text = format!("{FORM}{iterations}:{}${stored}:{server}", encode(salt));
        Self { text: text.into(), salt: salt.into(), iterations, stored_key, server_key }
    }

    /// Parses `SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>`, with the last three in
    /// Base64.
    ///
    /// # Errors
    /// The text has another format, is malformed, or specifies too many iterations.
    pub fn parse(text: &str) -> Result<Self, PasswordError> {
        let malformed = |part| PasswordError::Malformed { part };
        let rest = text.strip_prefix(FORM).ok_or(PasswordError::UnknownForm)?;
        if text.len() > HASH_TEXT_BYTES_MAX {
            return Err(malformed("length"));
        }
        let (costs, keys) = rest.split_once('$').ok_or(malformed("number of parts"))?;
        let (iterations, salt) = costs.split_once(':').ok_or(malformed("salt"))?;
        let (stored, server) = keys.split_once(':').ok_or(malformed("keys"))?;
        let iterations = iterations.parse().map_err(|_| malformed("iterations"))?;
        check_iterations(iterations)?;
        let salt = decode(salt, "salt")?;
        check_salt(&salt)?;
        let key = |text, part| {
            decode(text, part)?.try_into().map_err(|_| PasswordError::Malformed { part })
        };
        Ok(Self::new(&salt, iterations, key(stored, "StoredKey")?, key(server, "ServerKey")?))
    }

    /// The encoded credential, for storage. Secret.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the credential matches this password. Costs as much as deriving it.
    #[must_use]
    pub fn matches_password(&self, password: &[u8]) -> bool {
        Self::derive(password, &self.salt, self.iterations).is_ok_and(|own| own == *self)
    }
}

fn check_iterations(iterations: u32) -> Result<(), PasswordError> {
    match iterations {
        ITERATIONS_MIN..=ITERATIONS_MAX => Ok(()),
        ..ITERATIONS_MIN => Err(PasswordError::Malformed { part: "iterations, at least 4096" }),
        _ => Err(PasswordError::TooCostly { part: "iterations", max: ITERATIONS_MAX }),
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramCredential(redacted)")
    }
}

impl Serialize for ScramCredential {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for ScramCredential {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
