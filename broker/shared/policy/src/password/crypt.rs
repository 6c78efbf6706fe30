//! The hashes of crypt(3): bcrypt and SHA-512-crypt. Pure.

use sha_crypt::{PasswordVerifier, ShaCrypt};

use super::{PasswordError, check_cost};

/// Maximum bcrypt cost; about two seconds of work.
const BCRYPT_COST_MAX: u32 = 15;
/// Maximum SHA-512-crypt rounds.
const ROUNDS_MAX: u32 = 1_000_000;
/// The work of SHA-512-crypt grows with the square of the password's length.
const PASSWORD_BYTES_MAX: usize = 256;
/// Length of a SHA-512-crypt checksum. Mosquitto's `$6$` has 88 characters.
const CHECKSUM_LENGTH: usize = 86;

pub(super) fn is_bcrypt(text: &str) -> bool {
    ["$2a$", "$2b$", "$2y$"].iter().any(|prefix| text.starts_with(prefix))
}

pub(super) fn check_bcrypt(text: &str) -> Result<(), PasswordError> {
    let parts: bcrypt::HashParts =
        text.parse().map_err(|_| PasswordError::Malformed { part: "salt or hash" })?;
    check_cost("cost", parts.get_cost(), 4, BCRYPT_COST_MAX)
}

pub(super) fn is_sha512(text: &str) -> bool {
    text.starts_with("$6$")
        && text.rsplit('$').next().is_some_and(|sum| sum.len() == CHECKSUM_LENGTH)
}

pub(super) fn check_sha512(text: &str) -> Result<(), PasswordError> {
    sha_crypt::PasswordHashRef::new(text)
        .map_err(|_| PasswordError::Malformed { part: "salt or hash" })?;
    match text.split('$').collect::<Vec<_>>()[..] {
        [_, _, salt, _] if !salt.starts_with("rounds=") => Ok(()),
        [_, _, rounds, _, _] => {
            let rounds = rounds.strip_prefix("rounds=").and_then(|rounds| rounds.parse().ok());
            check_cost("rounds", rounds.unwrap_or(0), 1_000, ROUNDS_MAX)
        }
        _ => Err(PasswordError::Malformed { part: "number of parts" }),
    }
}

pub(super) fn verify_sha512(password: &[u8], text: &str) -> bool {
    password.len() <= PASSWORD_BYTES_MAX && ShaCrypt::SHA512.verify_password(password, text).is_ok()
}
