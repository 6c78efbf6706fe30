//! Password hashes of Mosquitto (`$7$`, `$6$`, `$argon2id$`) and other systems. Pure: the caller
//! supplies salts.

mod argon2id;
mod crypt;
mod digest;
mod emqx;
pub(crate) mod encoding;
mod pbkdf2_foreign;
mod pbkdf2_sha512;
mod sha512;

#[cfg(test)]
mod password_test;

use std::fmt;
use std::sync::Arc;

use argon2::Algorithm;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use argon2id::{Argon2Cost, MEMORY_KIB_MAX, PASSES_MAX};
pub use pbkdf2_sha512::{GENERATED_ITERATIONS, ITERATIONS_MAX, MOSQUITTO_ITERATIONS};

/// Maximum PBKDF2 iterations to verify inline on a worker; about 50 microseconds.
pub const INLINE_ITERATIONS_MAX: u32 = 32;
/// Minimum salt length for new hashes, in bytes.
pub const SALT_BYTES_MIN: usize = 12;
/// Maximum length of an encoded hash, in bytes.
pub const HASH_TEXT_BYTES_MAX: usize = 512;

/// Why a hash could not be parsed or created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PasswordError {
    /// Not one of Mosquitto's three formats.
    #[error("the password hash is not $7$, $6$ or $argon2id$; use one of these formats")]
    UnknownForm,
    /// Not a format that [`PasswordHash::parse_any`] supports.
    #[error(
        "the password hash is not bcrypt, Argon2, PBKDF2, $7$ or $6$; use one of these formats"
    )]
    UnknownForeignForm,
    /// A part of the hash is missing or invalid.
    #[error("the password hash is malformed: check its {part}")]
    Malformed {
        /// The invalid part.
        part: &'static str,
    },
    /// Verification would exceed the broker's time or memory limit.
    #[error("the password hash costs too much to verify: lower its {part} to at most {max}")]
    TooCostly {
        /// The excessive parameter.
        part: &'static str,
        /// The maximum allowed value.
        max: u32,
    },
    /// The salt is too short or too long.
    #[error("the salt has {bytes} bytes; it must have between {SALT_BYTES_MIN} and 64")]
    SaltLength {
        /// Its length.
        bytes: usize,
    },
    /// The password is not valid for SCRAM.
    #[error(
        "a SCRAM password must be UTF-8 and must not contain characters that SASLprep (RFC 4013) prohibits"
    )]
    NotPreparable,
}

/// The cost class of a password verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationCost {
    /// Microseconds: verify on the calling thread.
    Inline,
    /// Milliseconds: verify on a separate thread pool.
    Pool,
}

/// A well-formed password hash. It is secret, and redacted in debug output.
#[derive(Clone, PartialEq, Eq, Hash, schemars::JsonSchema)]
#[schemars(with = "String")]
pub struct PasswordHash(Arc<str>);

impl PasswordHash {
    /// Parses a hash in one of Mosquitto's formats, which all broker versions support.
    ///
    /// # Errors
    /// The hash has an unknown format, is malformed, or is too costly to verify.
    pub fn parse(text: &str) -> Result<Self, PasswordError> {
        Form::parse(text).map(|_| Self(text.into()))
    }

    /// Like [`parse`](Self::parse), but also accepts bcrypt, Argon2i, Argon2d, SHA-512-crypt,
    /// `$emqx$`, and PBKDF2 in the Django, passlib, PHC and mosquitto-go-auth formats.
    ///
    /// # Errors
    /// The hash has an unknown format, is malformed, or is too costly to verify.
    pub fn parse_any(text: &str) -> Result<Self, PasswordError> {
        Form::parse_any(text).map(|_| Self(text.into()))
    }

    /// Like [`parse_any`](Self::parse_any), but treats the salt of a `PBKDF2$` hash as plain text
    /// and re-encodes it in Base64.
    ///
    /// # Errors
    /// As `parse_any`.
    pub fn parse_any_with_text_salt(text: &str) -> Result<Self, PasswordError> {
        Self::parse_any(pbkdf2_foreign::encode_text_salt(text).as_deref().unwrap_or(text))
    }

    /// Parses a hash from an identity provider. Like [`parse_any`](Self::parse_any), but also
    /// accepts a Spring or Django prefix. `salt` is for EMQX's hexadecimal digests.
    ///
    /// The result cannot be stored in a record, because older brokers could not parse it.
    ///
    /// # Errors
    /// As `parse_any`.
    pub fn parse_external(text: &str, salt: &str) -> Result<Self, PasswordError> {
        let labelled = text.strip_prefix('{').and_then(|rest| Some(rest.split_once('}')?.1));
        let text = match labelled.or_else(|| text.strip_prefix("bcrypt$")) {
            Some(rest) => rest.to_owned(),
            None => digest::with_salt(text, salt).unwrap_or_else(|| text.to_owned()),
        };
        Form::parse_external(&text).map(|_| ()).map(|()| Self(text.into()))
    }

    /// Combines one of EMQX's hexadecimal hashes with its salt and scheme. The scheme is a digest
    /// algorithm and `prefix`, `suffix`, `none` or a number of PBKDF2 iterations, as in `md5:suffix`.
    ///
    /// # Errors
    /// The scheme is unknown or too costly, or the hash does not fit it.
    pub fn from_emqx(scheme: &str, hash: &str, salt: &[u8]) -> Result<Self, PasswordError> {
        Self::parse_any(&emqx::compose(scheme, hash, salt))
    }

    /// Creates a `$7$` hash (PBKDF2 with HMAC-SHA-512). Use [`GENERATED_ITERATIONS`] for passwords
    /// of 160 random bits, and at least [`MOSQUITTO_ITERATIONS`] for others.
    ///
    /// # Errors
    /// `SaltLength`; `TooCostly` if `iterations` is above [`ITERATIONS_MAX`]; `Malformed` if 0.
    pub fn pbkdf2_sha512(
        password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Result<Self, PasswordError> {
        pbkdf2_sha512::create(password, salt, iterations).map(|text| Self(text.into()))
    }

    /// Creates an `$argon2id$` hash, intended for user-chosen passwords.
    ///
    /// # Errors
    /// `SaltLength`; `TooCostly` or `Malformed` if a parameter is out of range.
    pub fn argon2id(password: &[u8], salt: &[u8], cost: Argon2Cost) -> Result<Self, PasswordError> {
        argon2id::create(password, salt, cost).map(|text| Self(text.into()))
    }

    /// Verifies a password. The time taken does not depend on whether it is correct.
    pub fn verify(&self, password: &[u8]) -> bool {
        match Form::parse_external(&self.0) {
            Ok(Form::Pbkdf2Sha512(form)) => form.verify(password),
            Ok(Form::Sha512(form)) => form.verify(password),
            Ok(Form::Argon2(form)) => form.verify(password),
            Ok(Form::Pbkdf2(form)) => form.verify(password),
            Ok(Form::Emqx(form)) => form.verify(password),
            Ok(Form::Bcrypt) => bcrypt::verify(password, &self.0).unwrap_or(false),
            Ok(Form::BcryptOfDigest) => digest::verify_bcrypt(password, &self.0),
            Ok(Form::Digest) => digest::verify(password, &self.0),
            Ok(Form::Sha512Crypt) => crypt::verify_sha512(password, &self.0),
            Err(_) => false,
        }
    }

    /// The cost class of [`verify`](Self::verify).
    pub fn cost(&self) -> VerificationCost {
        match Form::parse_external(&self.0) {
            Ok(Form::Pbkdf2Sha512(form)) if form.iterations > INLINE_ITERATIONS_MAX => {
                VerificationCost::Pool
            }
            Ok(Form::Pbkdf2Sha512(_) | Form::Sha512(_) | Form::Digest) | Err(_) => {
                VerificationCost::Inline
            }
            Ok(Form::Emqx(form)) if form.is_single_digest() => VerificationCost::Inline,
            Ok(_) => VerificationCost::Pool,
        }
    }

    /// The encoded hash, for storage. Secret.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A parsed hash.
enum Form {
    Pbkdf2Sha512(pbkdf2_sha512::Pbkdf2Sha512),
    Sha512(sha512::SaltedSha512),
    Argon2(argon2id::Argon2Hash),
    Pbkdf2(pbkdf2_foreign::Pbkdf2),
    Emqx(emqx::EmqxHash),
    Bcrypt,
    BcryptOfDigest,
    Digest,
    Sha512Crypt,
}

impl Form {
    fn parse(text: &str) -> Result<Self, PasswordError> {
        if text.len() > HASH_TEXT_BYTES_MAX {
            return Err(PasswordError::Malformed { part: "length" });
        }
        if let Some(rest) = text.strip_prefix("$7$") {
            pbkdf2_sha512::Pbkdf2Sha512::parse(rest).map(Self::Pbkdf2Sha512)
        } else if let Some(rest) = text.strip_prefix("$6$") {
            sha512::SaltedSha512::parse(rest).map(Self::Sha512)
        } else if let Some(rest) = text.strip_prefix("$argon2id$") {
            argon2id::Argon2Hash::parse(Algorithm::Argon2id, rest).map(Self::Argon2)
        } else {
            Err(PasswordError::UnknownForm)
        }
    }

    fn parse_external(text: &str) -> Result<Self, PasswordError> {
        match text.strip_prefix(digest::BCRYPT_LABEL) {
            Some(rest) => crypt::check_bcrypt(rest).map(|()| Self::BcryptOfDigest),
            None if text.starts_with(digest::LABEL) => Ok(Self::Digest),
            None => Self::parse_any(text),
        }
    }

    fn parse_any(text: &str) -> Result<Self, PasswordError> {
        match Self::parse(text) {
            Err(PasswordError::UnknownForm) => {}
            Err(_) if text.len() <= HASH_TEXT_BYTES_MAX && crypt::is_sha512(text) => {
                return crypt::check_sha512(text).map(|()| Self::Sha512Crypt);
            }
            known => return known,
        }
        if let Some(rest) = text.strip_prefix(emqx::LABEL) {
            return emqx::EmqxHash::parse(rest).map(Self::Emqx);
        }
        if crypt::is_bcrypt(text) {
            return crypt::check_bcrypt(text).map(|()| Self::Bcrypt);
        }
        // Django writes "argon2" before the PHC string.
        let phc = text.strip_prefix("argon2").unwrap_or(text).strip_prefix('$');
        if let Some((name, rest)) = phc.and_then(|phc| phc.split_once('$'))
            && let Ok(algorithm) = name.parse()
        {
            return argon2id::Argon2Hash::parse(algorithm, rest).map(Self::Argon2);
        }
        pbkdf2_foreign::Pbkdf2::parse(text).map(Self::Pbkdf2)
    }
}

fn check_cost(part: &'static str, cost: u32, min: u32, max: u32) -> Result<(), PasswordError> {
    if cost < min {
        Err(PasswordError::Malformed { part })
    } else if cost > max {
        Err(PasswordError::TooCostly { part, max })
    } else {
        Ok(())
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(redacted)")
    }
}

impl Serialize for PasswordHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for PasswordHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse_any(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
