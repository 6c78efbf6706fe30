//! Encryption of cluster-wide session tickets. Pure: time and salt are parameters.
//!
//! A ticket consists of [`SHARED`], the hour of issue, a salt, and the session under AES-256-GCM.
//! Hourly keys derive from both the cluster secret, which is in every data directory and never
//! changes, and the server's private key, which is not replicated and changes on renewal. A copy of
//! the data thus decrypts no ticket, and tickets of a discarded key cannot be decrypted.

use broker_core::cluster_state::ClusterSecret;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;
use rustls::pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

/// The first byte of a cluster-wide ticket.
pub(super) const SHARED: u8 = 1;

/// Random bytes that give each ticket a key of its own.
pub(super) const SALT_BYTES: usize = 16;

/// Ticket lifetime in seconds; a device may reconnect days later. Source: RFC 8446 section 4.6.1,
/// which sets this maximum.
pub(super) const LIFETIME: u32 = 7 * 24 * 3_600;

/// Key rotation period, in seconds.
const PERIOD: i64 = 3_600;

/// How many periods the clock of the broker that issued a ticket may be ahead.
const PERIODS_AHEAD_MAX: i64 = 2;

/// Changes with the layout of a ticket, so that brokers of two versions never misread each other.
const LABEL: &[u8] = b"dunlin session ticket 2";

const HEADER_BYTES: usize = 1 + size_of::<i64>() + SALT_BYTES;

/// Ticket key material, derived one-way from the server's private key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct KeyShare(Zeroizing<Vec<u8>>);

impl KeyShare {
    pub(crate) fn of(key: &PrivateKeyDer<'_>) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, LABEL), key.secret_der());
        Self(Zeroizing::new(tag.as_ref().to_vec()))
    }
}

/// Derives a key unique to this ticket header, so the nonce can be constant.
fn key(secret: &ClusterSecret, share: &KeyShare, header: &[u8]) -> Option<(LessSafeKey, Nonce)> {
    let root = Salt::new(HKDF_SHA256, secret.as_bytes()).extract(&share.0);
    let info = [LABEL, header];
    let key = UnboundKey::from(root.expand(&info, &AES_256_GCM).ok()?);
    Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
}

/// Encrypts a ticket at `now`, in Unix seconds. `salt` must never be reused.
pub(super) fn seal(
    secret: &ClusterSecret,
    share: &KeyShare,
    now: i64,
    salt: [u8; SALT_BYTES],
    plain: &[u8],
) -> Option<Vec<u8>> {
    let mut ticket = [&[SHARED][..], &(now / PERIOD).to_be_bytes(), &salt, plain].concat();
    let (header, body) = ticket.split_at_mut(HEADER_BYTES);
    let (key, nonce) = key(secret, share, header)?;
    let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), body).ok()?;
    ticket.extend_from_slice(tag.as_ref());
    Some(ticket)
}

/// Decrypts a ticket; `None` if it is expired, postdated, tampered with, or uses other keys.
pub(super) fn open(
    secret: &ClusterSecret,
    share: &KeyShare,
    now: i64,
    ticket: &[u8],
) -> Option<Vec<u8>> {
    let (header, body) = ticket.split_at_checked(HEADER_BYTES)?;
    let age = (now / PERIOD).checked_sub(i64::from_be_bytes(*header[1..].first_chunk()?))?;
    if !(-PERIODS_AHEAD_MAX..=i64::from(LIFETIME) / PERIOD).contains(&age) {
        return None;
    }
    let (key, nonce) = key(secret, share, header)?;
    let mut plain = body.to_vec();
    let length = key.open_in_place(nonce, Aad::empty(), &mut plain).ok()?.len();
    plain.truncate(length);
    Some(plain)
}
