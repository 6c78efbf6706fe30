//! Names questions by a keyed hash, so that the cache holds no password.

use broker_policy::{Action, PasswordHash};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use crate::question::{Proof, Question, Traits};

/// Equal for questions that must get equal answers. It means nothing outside this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub(crate) [u8; 32]);

/// A question, reduced to the parts that its source reads.
#[derive(Debug, Clone)]
pub struct Query {
    /// The question.
    pub question: Question,
    /// Names the question.
    pub key: Key,
    /// Names the user, whose questions take turns.
    pub(crate) user: Key,
}

/// Makes the keys of one source.
pub struct Keys {
    mac: Hmac<Sha256>,
    traits: Traits,
}

impl Keys {
    /// `secret` must be random.
    pub fn new(secret: [u8; 64], traits: Traits) -> Self {
        Self { mac: Hmac::new(&secret.into()), traits }
    }

    /// The query of a login. `None`: the client lacks the name or password that the source needs.
    pub fn login(&self, question: &Question) -> Option<Query> {
        let proof = self.traits.proof;
        // An empty password has the key of a look-up, and would find its cached answer.
        let has_password = question.password.as_ref().is_some_and(|password| !password.is_empty());
        let is_complete = !question.username.is_empty() && has_password;
        (is_complete || proof == Proof::Token)
            .then(|| self.query(question, proof != Proof::StoredHash))
    }

    /// The query that asks about a user without a password. `None`: the source needs one.
    pub fn look_up(&self, question: &Question) -> Option<Query> {
        self.traits.proof.can_look_up().then(|| self.query(question, false))
    }

    /// The query about one topic of this client.
    pub fn access(&self, client: &Question, action: Action, topic: &str) -> Query {
        let token = client.password.as_ref().map_or(&[][..], |token| token.as_slice());
        let user = self.key(&[client.username.as_bytes(), client.client_id.as_bytes(), token]);
        let key = self.key(&[&user.0, &[action as u8], topic.as_bytes()]);
        let question = Question { access: Some((action, topic.into())), ..client.clone() };
        Query { question, key, user }
    }

    /// Names the check of a password against a hash.
    pub fn attempt(&self, hash: &PasswordHash, password: &[u8]) -> Key {
        self.key(&[hash.as_str().as_bytes(), password])
    }

    fn query(&self, question: &Question, has_password: bool) -> Query {
        let client_id = if self.traits.uses_client_id { question.client_id.as_str() } else { "" };
        let password = question.password.as_ref().filter(|_| has_password);
        let key_with = |password: &[u8]| {
            self.key(&[question.username.as_bytes(), client_id.as_bytes(), password])
        };
        let key = key_with(password.map(|password| password.as_slice()).unwrap_or_default());
        // Clients with tokens often share one User Name, such as "jwt".
        let is_user = password.is_none() || self.traits.proof == Proof::Token;
        let question = Question {
            username: question.username.clone(),
            client_id: client_id.to_owned(),
            password: password.cloned(),
            access: None,
        };
        Query { question, key, user: if is_user { key } else { key_with(&[]) } }
    }

    fn key(&self, parts: &[&[u8]]) -> Key {
        let mut mac = self.mac.clone();
        for part in parts {
            mac.update(&part.len().to_be_bytes());
            mac.update(part);
        }
        Key(mac.finalize().into_bytes().into())
    }
}
