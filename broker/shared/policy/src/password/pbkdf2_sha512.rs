//! Mosquitto's PBKDF2-HMAC-SHA-512 hashes: `$7$<iterations>$<salt>$<hash>`. Pure.

use sha2::Sha512;
use subtle::ConstantTimeEq as _;

use super::PasswordError;
use super::encoding::{check_salt, decode, encode};

/// Iterations for generated passwords of at least 160 bits, which need no key stretching.
pub const GENERATED_ITERATIONS: u32 = 1;
/// Iterations that Mosquitto 2.1 uses.
pub const MOSQUITTO_ITERATIONS: u32 = 1_000;
/// Maximum accepted iterations; about two seconds of work.
pub const ITERATIONS_MAX: u32 = 1_000_000;

const HASH_BYTES: usize = 64;

pub(super) struct Pbkdf2Sha512 {
    pub(super) iterations: u32,
    salt: Vec<u8>,
    hash: Vec<u8>,
}

impl Pbkdf2Sha512 {
    /// Parses the text after `$7$`. Salts have 12 bytes in Mosquitto 2.0, and 64 in 2.1.
    pub(super) fn parse(text: &str) -> Result<Self, PasswordError> {
        let mut parts = text.split('$');
        let (Some(iterations), Some(salt), Some(hash), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(PasswordError::Malformed { part: "number of parts" });
        };
        let iterations =
            iterations.parse().map_err(|_| PasswordError::Malformed { part: "iterations" })?;
        check_iterations(iterations)?;
        let (salt, hash) = (decode(salt, "salt")?, decode(hash, "hash")?);
        check_salt(&salt)?;
        if hash.len() != HASH_BYTES {
            return Err(PasswordError::Malformed { part: "hash" });
        }
        Ok(Self { iterations, salt, hash })
    }

    pub(super) fn verify(&self, password: &[u8]) -> bool {
        derive(password, &self.salt, self.iterations).ct_eq(&self.hash).into()
    }
}

pub(super) fn create(
    password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> Result<String, PasswordError> {
    check_salt(salt)?;
    check_iterations(iterations)?;
    let hash = derive(password, salt, iterations);
    Ok(format!("$7${iterations}${}${}", encode(salt), encode(&hash)))
}

fn derive(password: &[u8], salt: &[u8], iterations: u32) -> [u8; HASH_BYTES] {
    pbkdf2::pbkdf2_hmac_array::<Sha512, HASH_BYTES>(password, salt, iterations)
}

fn check_iterations(iterations: u32) -> Result<(), PasswordError> {
    super::check_cost("iterations", iterations, 1, ITERATIONS_MAX)
}
