//! EMQX's hashes, with the parameters that EMQX keeps in its configuration. Pure.
//!
//! The format is `$emqx$DIGEST$MODE$SALT$HASH`. `MODE` is the salt's position (`prefix` or `suffix`),
//! or the number of PBKDF2 iterations. The salt is Base64 and may be empty; the hash is hexadecimal.

use data_encoding::HEXLOWER_PERMISSIVE;
use hmac::EagerHash;
use sha2::Digest;
use subtle::ConstantTimeEq as _;

use super::encoding::{decode, encode};
use super::pbkdf2_foreign::ITERATIONS_MAX;
use super::{PasswordError, check_cost};

pub(super) const LABEL: &str = "$emqx$";
/// A shorter key would accept wrong passwords too often.
const KEY_BYTES_MIN: usize = 8;

/// The functions of one digest algorithm.
struct Algorithm {
    bytes: usize,
    digest: fn(&[u8]) -> Vec<u8>,
    pbkdf2: fn(&[u8], &[u8], u32, &mut [u8]),
}

impl Algorithm {
    fn of<D: EagerHash>() -> Self {
        Self {
            bytes: <D as Digest>::output_size(),
            digest: |data| D::digest(data).to_vec(),
            pbkdf2: pbkdf2::pbkdf2_hmac::<D>,
        }
    }

    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "md4" => Self::of::<md4::Md4>(),
            "md5" => Self::of::<md5::Md5>(),
            "ripemd160" => Self::of::<ripemd::Ripemd160>(),
            "sha" => Self::of::<sha1::Sha1>(),
            "sha224" => Self::of::<sha2::Sha224>(),
            "sha256" => Self::of::<sha2::Sha256>(),
            "sha384" => Self::of::<sha2::Sha384>(),
            "sha512" => Self::of::<sha2::Sha512>(),
            _ => return None,
        })
    }
}

#[derive(Clone, Copy)]
enum Mode {
    Prefix,
    Suffix,
    Pbkdf2(u32),
}

pub(super) struct EmqxHash {
    algorithm: Algorithm,
    mode: Mode,
    salt: Vec<u8>,
    hash: Vec<u8>,
}

pub(super) fn compose(scheme: &str, hash: &str, salt: &[u8]) -> String {
    let (digest, mode) = scheme.split_once(':').unwrap_or((scheme, "prefix"));
    let (mode, salt) = if mode == "none" { ("prefix", &[][..]) } else { (mode, salt) };
    format!("{LABEL}{digest}${mode}${}${}", encode(salt), hash.to_ascii_lowercase())
}

impl EmqxHash {
    /// Parses the text after the label.
    pub(super) fn parse(text: &str) -> Result<Self, PasswordError> {
        let malformed = |part| PasswordError::Malformed { part };
        let [digest, mode, salt, hash] = text.split('$').collect::<Vec<_>>()[..] else {
            return Err(malformed("number of parts"));
        };
        let algorithm = Algorithm::named(digest).ok_or(malformed("digest algorithm"))?;
        let hash = HEXLOWER_PERMISSIVE.decode(hash.as_bytes()).map_err(|_| malformed("hash"))?;
        let mode = match mode {
            "prefix" | "suffix" if hash.len() != algorithm.bytes => return Err(malformed("hash")),
            "prefix" => Mode::Prefix,
            "suffix" => Mode::Suffix,
            _ if hash.len() < KEY_BYTES_MIN => return Err(malformed("hash")),
            count => {
                let count = count.parse().map_err(|_| malformed("salt position or iterations"))?;
                let blocks = hash.len().div_ceil(algorithm.bytes) as u32;
                check_cost("iterations", count, 1, ITERATIONS_MAX / blocks)?;
                Mode::Pbkdf2(count)
            }
        };
        Ok(Self { algorithm, mode, salt: decode(salt, "salt")?, hash })
    }

    pub(super) const fn is_single_digest(&self) -> bool {
        !matches!(self.mode, Mode::Pbkdf2(_))
    }

    pub(super) fn verify(&self, password: &[u8]) -> bool {
        let hash = match self.mode {
            Mode::Prefix => (self.algorithm.digest)(&[&self.salt, password].concat()),
            Mode::Suffix => (self.algorithm.digest)(&[password, &self.salt].concat()),
            Mode::Pbkdf2(iterations) => {
                let mut key = vec![0; self.hash.len()];
                (self.algorithm.pbkdf2)(password, &self.salt, iterations, &mut key);
                key
            }
        };
        hash.ct_eq(&self.hash).into()
    }
}
