//! Cache keys for provider requests. They are keyed hashes, so the cache stores no passwords.

use broker_policy::{Action, PasswordHash};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use crate::request::{CredentialCheck, Placeholders, ProviderRequest, ProviderTraits};

/// Identifies equivalent requests. Valid only within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub(crate) [u8; 32]);

/// A request, reduced to the fields that its provider uses.
#[derive(Debug, Clone)]
pub struct Query {
    /// The request.
    pub request: ProviderRequest,
    /// The request's cache key.
    pub key: Key,
    /// Identifies the user, whose requests are serialised.
    pub(crate) user: Key,
}

/// Derives the cache keys for one provider.
pub struct Keys {
    mac: Hmac<Sha256>,
    traits: ProviderTraits,
}

impl Keys {
    /// `secret` must be random.
    pub fn new(secret: [u8; 64], traits: ProviderTraits) -> Self {
        Self { mac: Hmac::new(&secret.into()), traits }
    }

    /// Builds a login query; `None` if a username or password that the provider needs is missing.
    pub fn login_query(&self, question: &ProviderRequest) -> Option<Query> {
        let proof = self.traits.proof;
        // An empty password would have the same key as a lookup, and hit its cached result.
        let has_password = question.password.as_ref().is_some_and(|password| !password.is_empty());
        let is_complete = !question.username.is_empty() && has_password;
        (is_complete || matches!(proof, CredentialCheck::Token | CredentialCheck::Connection))
            .then(|| self.build_query(question, proof != CredentialCheck::StoredHash))
    }

    /// Builds a user lookup without a password; `None` if the provider requires one.
    pub fn lookup_query(&self, question: &ProviderRequest) -> Option<Query> {
        self.traits.proof.can_look_up().then(|| self.build_query(question, false))
    }

    /// Builds an authorisation query for one topic.
    pub fn access_query(&self, client: &ProviderRequest, action: Action, topic: &str) -> Query {
        let token = client.password.as_ref().map_or(&[][..], |token| token.as_slice());
        let user =
            self.derive_key(&[client.username.as_bytes(), client.client_id.as_bytes(), token]);
        let key = self.derive_key(&[&user.0, &[action as u8], topic.as_bytes()]);
        let key = self.with_placeholders(key, client.placeholders.as_deref());
        let request = ProviderRequest { access: Some((action, topic.into())), ..client.clone() };
        Query { request, key, user }
    }

    /// The cache key for verifying a password against a hash.
    pub fn password_key(&self, hash: &PasswordHash, password: &[u8]) -> Key {
        self.derive_key(&[hash.as_str().as_bytes(), password])
    }

    fn build_query(&self, request: &ProviderRequest, has_password: bool) -> Query {
        let client_id = if self.traits.uses_client_id { request.client_id.as_str() } else { "" };
        let password = request.password.as_ref().filter(|_| has_password);
        let key_with = |password: &[u8]| {
            self.derive_key(&[request.username.as_bytes(), client_id.as_bytes(), password])
        };
        let key = key_with(password.map(|password| password.as_slice()).unwrap_or_default());
        let placeholders = request
            .placeholders
            .clone()
            .filter(|_| self.traits.proof == CredentialCheck::Connection);
        let key = self.with_placeholders(key, placeholders.as_deref());
        // Clients with tokens often share one User Name, such as "jwt".
        let is_user = password.is_none() && placeholders.is_none()
            || self.traits.proof == CredentialCheck::Token;
        let request = ProviderRequest {
            username: request.username.clone(),
            client_id: client_id.to_owned(),
            password: password.cloned(),
            access: None,
            placeholders,
        };
        Query { request, key, user: if is_user { key } else { key_with(&[]) } }
    }

    fn with_placeholders(&self, key: Key, placeholders: Option<&Placeholders>) -> Key {
        let Some(placeholders) = placeholders else { return key };
        let texts =
            placeholders.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        self.derive_key(&Vec::from_iter(std::iter::once(&key.0[..]).chain(texts)))
    }

    fn derive_key(&self, parts: &[&[u8]]) -> Key {
        let mut mac = self.mac.clone();
        for part in parts {
            mac.update(&part.len().to_be_bytes());
            mac.update(part);
        }
        Key(mac.finalize().into_bytes().into())
    }
}
