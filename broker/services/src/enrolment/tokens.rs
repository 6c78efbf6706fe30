//! The active enrolment tokens. Pure.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use broker_config::{TokenFileError, TokenSecret, token_lines};
use subtle::ConstantTimeEq as _;

/// The SHA-256 of a token. It is compared in constant time.
struct TokenDigest([u8; 32]);

impl TokenDigest {
    fn of(token: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, token).as_ref());
        Self(bytes)
    }
}

impl PartialEq for TokenDigest {
    fn eq(&self, other: &Self) -> bool {
        self.0[..].ct_eq(&other.0[..]).into()
    }
}

impl Eq for TokenDigest {}

impl Hash for TokenDigest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// A token's permissions.
pub(super) struct Token {
    /// Its line in the file.
    pub(super) line: usize,
    /// The pattern of the names that it allows.
    pub(super) names: Arc<str>,
    /// The first Unix second at which it is no longer valid.
    pub(super) expires_at: Option<i64>,
    /// Its SHA-256, if it enrols only one device.
    pub(super) single_use: Option<[u8; 32]>,
}

/// The tokens of a file. Only their digests are kept.
#[derive(Default)]
pub struct Tokens(HashMap<TokenDigest, Token>);

impl Tokens {
    /// Reads the text of a token file.
    ///
    /// # Errors
    /// The first line that is wrong.
    pub fn parse(text: &str) -> Result<Self, TokenFileError> {
        let tokens = token_lines(text)?.into_iter().map(|line| {
            let digest = match line.secret {
                TokenSecret::Plain(token) => TokenDigest::of(token.as_bytes()),
                TokenSecret::Sha256(digest) => TokenDigest(digest),
            };
            let (names, expires_at) = (line.names.into(), line.expires_at);
            let single_use = line.is_single_use.then_some(digest.0);
            (digest, Token { line: line.number, names, expires_at, single_use })
        });
        Ok(Self(tokens.collect()))
    }

    /// An empty token never matches: a script with an unset variable may have written its digest.
    pub(super) fn find(&self, token: &[u8]) -> Option<&Token> {
        self.0.get(&TokenDigest::of(token)).filter(|_| !token.is_empty())
    }
}
