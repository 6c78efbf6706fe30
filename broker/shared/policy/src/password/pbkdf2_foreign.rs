//! PBKDF2 hashes in the Django, passlib, PHC and mosquitto-go-auth formats. Pure.

use sha2::{Sha256, Sha512};
use subtle::ConstantTimeEq as _;

use super::encoding::{decode, decode_unpadded, encode};
use super::{PasswordError, check_cost};

/// Maximum iterations summed over all key blocks. Django's default exceeds one million.
pub(super) const ITERATIONS_MAX: u32 = 4_000_000;
const KEY_BYTES: std::ops::RangeInclusive<usize> = 16..=256;

/// Derives a key from a password, salt and iteration count.
type Derive = fn(&[u8], &[u8], u32, &mut [u8]);

pub(super) struct Pbkdf2 {
    derive: Derive,
    iterations: u32,
    salt: Vec<u8>,
    key: Vec<u8>,
}

impl Pbkdf2 {
    pub(super) fn parse(text: &str) -> Result<Self, PasswordError> {
        match text.split('$').collect::<Vec<_>>()[..] {
            ["PBKDF2", digest, iterations, salt, key] => {
                Self::new(digest, iterations, decode(salt, "salt")?, decode(key, "hash")?)
            }
            [name, iterations, salt, key] => {
                let digest =
                    name.strip_prefix("pbkdf2_").ok_or(PasswordError::UnknownForeignForm)?;
                Self::new(digest, iterations, salt.into(), decode(key, "hash")?)
            }
            ["", name, parameters, salt, key] => {
                let digest =
                    name.strip_prefix("pbkdf2-").ok_or(PasswordError::UnknownForeignForm)?;
                let named = parameters.split(',').find_map(|part| part.strip_prefix("i="));
                // passlib writes "." for "+".
                let bytes = |text: &str, part| decode_unpadded(&text.replace('.', "+"), part);
                Self::new(
                    digest,
                    named.unwrap_or(parameters),
                    bytes(salt, "salt")?,
                    bytes(key, "hash")?,
                )
            }
            _ => Err(PasswordError::UnknownForeignForm),
        }
    }

    fn new(
        digest: &str,
        iterations: &str,
        salt: Vec<u8>,
        key: Vec<u8>,
    ) -> Result<Self, PasswordError> {
        let (derive, block_bytes): (Derive, usize) = match digest {
            "sha256" => (pbkdf2::pbkdf2_hmac::<Sha256>, 32),
            "sha512" => (pbkdf2::pbkdf2_hmac::<Sha512>, 64),
            _ => return Err(PasswordError::Malformed { part: "digest (sha256 or sha512)" }),
        };
        if !KEY_BYTES.contains(&key.len()) {
            return Err(PasswordError::Malformed { part: "hash" });
        }
        let iterations = iterations.parse().unwrap_or(0);
        let blocks = key.len().div_ceil(block_bytes) as u32;
        check_cost("iterations", iterations, 1, ITERATIONS_MAX / blocks)?;
        Ok(Self { derive, iterations, salt, key })
    }

    pub(super) fn verify(&self, password: &[u8]) -> bool {
        let mut key = vec![0; self.key.len()];
        (self.derive)(password, &self.salt, self.iterations, &mut key);
        key.ct_eq(&self.key).into()
    }
}

/// Re-encodes the plain-text salt of a `PBKDF2$` hash in Base64.
pub(super) fn encode_text_salt(text: &str) -> Option<String> {
    let (digest, rest) = text.strip_prefix("PBKDF2$")?.split_once('$')?;
    let (iterations, rest) = rest.split_once('$')?;
    let (salt, key) = rest.rsplit_once('$')?;
    Some(format!("PBKDF2${digest}${iterations}${}${key}", encode(salt.as_bytes())))
}
