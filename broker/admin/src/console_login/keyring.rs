//! Cookie signing keys and the list of logged-out sessions. Pure.
//!
//! Keys are random, held only in memory, and expire. The cluster secret is unsuitable: it never
//! changes and is in every data directory, so an old copy could sign cookies indefinitely.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::fingerprint;
use super::grant::SESSION_SECONDS;

/// Key limit; a cluster usually has two. When full, the first key to expire is evicted.
const KEYS_MAX: usize = 64;
/// Maximum number of unexpired logged-out sessions. Further logouts are not recorded.
const ENDED_MAX: usize = 2_000;

/// It has no `Debug`, because it holds secrets.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Keyring {
    keys: BTreeMap<String, Key>,
    /// The original expiry of each logged-out session, in Unix seconds.
    ended: BTreeMap<String, i64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Key {
    secret: String,
    /// Unix seconds.
    ends_at: i64,
}

impl Key {
    fn hmac(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes())
    }
}

/// The reason a cookie fails verification.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CookieError {
    /// Another broker may have its key.
    UnknownKey,
    Invalid,
}

impl Keyring {
    /// Adds a key that signs for as long as one session lasts, and verifies for twice as long.
    pub(super) fn add_key(&mut self, secret: String, now: i64) {
        let id = fingerprint(&secret)[..12].to_owned();
        let key = Key { secret, ends_at: now.saturating_add(2 * SESSION_SECONDS) };
        self.merge(Self { keys: [(id, key)].into(), ended: BTreeMap::new() }, now);
    }

    /// Merges another broker's keyring and drops expired entries.
    pub(super) fn merge(&mut self, other: Self, now: i64) {
        self.keys.extend(other.keys);
        self.keys.retain(|_, key| now < key.ends_at);
        while self.keys.len() > KEYS_MAX
            && let Some((first, _)) = self.keys.iter().min_by_key(|(_, key)| key.ends_at)
        {
            self.keys.remove(&first.clone());
        }
        self.ended.retain(|_, ends_at| now < *ends_at);
        for (session, ends_at) in other.ended {
            if now < ends_at && self.ended.len() < ENDED_MAX {
                self.ended.insert(session, ends_at);
            }
        }
    }

    /// Revokes a session; `false` if the list is full.
    pub(super) fn revoke_session(&mut self, session: &str, ends_at: i64, now: i64) -> bool {
        let ended = [(session.to_owned(), ends_at)].into();
        self.merge(Self { keys: BTreeMap::new(), ended }, now);
        self.is_revoked(session)
    }

    pub(super) fn is_revoked(&self, session: &str) -> bool {
        self.ended.contains_key(session)
    }

    /// `KEY.CONTENT.SIGNATURE`; `None` if no key lasts until `ends_at`.
    pub(super) fn sign(&self, content: &[u8], ends_at: i64) -> Option<String> {
        let (id, key) = self.keys.iter().find(|(_, key)| ends_at <= key.ends_at)?;
        let signed = format!("{id}.{}", URL_SAFE_NO_PAD.encode(content));
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key.hmac(), signed.as_bytes()));
        Some(format!("{signed}.{signature}"))
    }

    /// Verifies a signed text and returns its content.
    pub(super) fn verify(&self, text: &str, now: i64) -> Result<Vec<u8>, CookieError> {
        let decode = |part| URL_SAFE_NO_PAD.decode(part).map_err(|_| CookieError::Invalid);
        let (signed, signature) = text.rsplit_once('.').ok_or(CookieError::Invalid)?;
        let (id, content) = signed.split_once('.').ok_or(CookieError::Invalid)?;
        let key = self.keys.get(id).ok_or(CookieError::UnknownKey)?;
        match hmac::verify(&key.hmac(), signed.as_bytes(), &decode(signature)?) {
            Ok(()) if now < key.ends_at => decode(content),
            _ => Err(CookieError::Invalid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_untampered_text_is_unsealed_and_only_while_its_key_is_valid() {
        let (mut one, mut other) = (Keyring::default(), Keyring::default());
        one.add_key("secret".into(), 0);
        let text = one.sign(b"viewer", SESSION_SECONDS).unwrap();
        assert_eq!(other.verify(&text, 0), Err(CookieError::UnknownKey));
        other.merge(one, 0);
        assert_eq!(other.verify(&text, 0).unwrap(), b"viewer");
        let [viewer, operator] = ["viewer", "operator"].map(|role| URL_SAFE_NO_PAD.encode(role));
        assert_eq!(other.verify(&text.replace(&viewer, &operator), 0), Err(CookieError::Invalid));
        assert_eq!(other.verify(&text, 2 * SESSION_SECONDS), Err(CookieError::Invalid));
        assert_eq!(other.sign(b"viewer", 2 * SESSION_SECONDS + 1), None);
    }

    #[test]
    fn many_logouts_revive_no_session_and_many_keys_keep_the_newest() {
        let mut ring = Keyring::default();
        assert!((0..ENDED_MAX).all(|number| ring.revoke_session(&number.to_string(), 10, 0)));
        assert!(!ring.revoke_session("late", 20, 9) && ring.is_revoked("0"));
        assert!(ring.revoke_session("late", 20, 10));
        (0..100).for_each(|now| ring.add_key(now.to_string(), now));
        assert_eq!(ring.keys.len(), KEYS_MAX);
        assert!(ring.sign(b"", 99 + 2 * SESSION_SECONDS).is_some());
    }
}
