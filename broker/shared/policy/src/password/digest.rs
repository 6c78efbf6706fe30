//! Hashes based on a hexadecimal digest: EMQX's salted hashes and Django's `bcrypt_sha256$`. Pure.

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256, Sha512};
use subtle::ConstantTimeEq as _;

/// Prefix of `$salted$<digest>$<salt>`, which combines EMQX's two columns.
pub(super) const LABEL: &str = "$salted$";
pub(super) const BCRYPT_LABEL: &str = "bcrypt_sha256$";

pub(super) fn with_salt(digest: &str, salt: &str) -> Option<String> {
    let is_digest =
        matches!(digest.len(), 64 | 128) && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_digest && !salt.is_empty()).then(|| format!("{LABEL}{}${salt}", digest.to_lowercase()))
}

/// Tries the salt as both prefix and suffix, because EMQX's rows do not record its position.
pub(super) fn verify(password: &[u8], text: &str) -> bool {
    let Some((digest, salt)) = text[LABEL.len()..].split_once('$') else { return false };
    let hex = if digest.len() == 64 { hex::<Sha256> } else { hex::<Sha512> };
    let fits = |parts: [&[u8]; 2]| hex(&parts.concat()).as_bytes().ct_eq(digest.as_bytes());
    (fits([salt.as_bytes(), password]) | fits([password, salt.as_bytes()])).into()
}

pub(super) fn verify_bcrypt(password: &[u8], text: &str) -> bool {
    bcrypt::verify(hex::<Sha256>(password), &text[BCRYPT_LABEL.len()..]).unwrap_or(false)
}

fn hex<D: Digest>(data: &[u8]) -> String {
    HEXLOWER.encode(&D::digest(data))
}
