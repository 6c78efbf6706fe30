//! Generates a SCRAM entry for a password file.

use broker_policy::scram::ITERATIONS;
use broker_policy::{PasswordError, ScramCredential};
use ring::rand::SecureRandom as _;

/// A failure to generate the entry.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScramLineError {
    /// The username is not valid in a password file.
    #[error("the username must not be empty or contain a colon or a control character")]
    Username,
    /// The password is empty.
    #[error("the password is empty: pass it on the first line of standard input")]
    NoPassword,
    /// No random salt could be generated.
    #[error("cannot generate random bytes")]
    NoRandomness,
    /// The credential cannot be created.
    #[error("cannot create the credential")]
    Credential {
        /// The cause.
        source: PasswordError,
    },
}

/// Generates a user's password file entry with a random salt.
///
/// # Errors
/// [`ScramLineError`].
pub fn scram_line(username: &str, password: &str) -> Result<String, ScramLineError> {
    let is_plain = |character: char| character != ':' && !character.is_control();
    if username.trim().is_empty() || !username.chars().all(is_plain) {
        return Err(ScramLineError::Username);
    }
    if password.is_empty() {
        return Err(ScramLineError::NoPassword);
    }
    let mut salt = [0; 16];
    let filled = ring::rand::SystemRandom::new().fill(&mut salt);
    filled.map_err(|_| ScramLineError::NoRandomness)?;
    let credential = ScramCredential::derive(password.as_bytes(), &salt, ITERATIONS)
        .map_err(|source| ScramLineError::Credential { source })?;
    Ok(format!("{username}:{}", credential.as_str()))
}
