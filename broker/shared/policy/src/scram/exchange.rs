//! The server side of a SCRAM exchange: two round trips. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use super::message::{read_final, read_first};
use super::{Key, ScramCredential, hmac, prepare};

/// Why an exchange failed. The client receives the same error in every case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// A message does not conform to RFC 5802.
    #[error("the client sent a malformed SCRAM message")]
    Malformed,
    /// The client requested channel binding, which is not supported.
    #[error("the client requested channel binding, which is not supported: use SCRAM without it")]
    ChannelBinding,
    /// The authorisation identity differs from the username.
    #[error("the client requested another user's authorisation identity")]
    OtherIdentity,
    /// The username is invalid.
    #[error("the username contains characters that SASLprep (RFC 4013) prohibits")]
    Username,
    /// The final message does not match the first.
    #[error("the client's final SCRAM message does not match its first")]
    OtherExchange,
    /// The proof is wrong.
    #[error("the client does not know the password")]
    WrongProof,
}

/// The client's first message.
#[derive(Debug)]
pub struct ClientFirst {
    header: String,
    bare: String,
    username: String,
    prepared: String,
    nonce: String,
}

impl ClientFirst {
    /// Parses client-first-message.
    ///
    /// # Errors
    /// [`ScramError`]: the message is malformed, or requests an unsupported feature.
    pub fn read(message: &[u8]) -> Result<Self, ScramError> {
        let first = read_first(message)?;
        let prepared = prepare(&first.username).ok_or(ScramError::Username)?.into_owned();
        Ok(Self {
            prepared,
            header: STANDARD.encode(first.header),
            bare: first.bare.to_owned(),
            nonce: first.nonce.to_owned(),
            username: first.username,
        })
    }

    /// The username as the client sent it.
    #[must_use]
    pub fn username(&self) -> &str {
        &self.username
    }

    /// The username after SASLprep.
    #[must_use]
    pub fn prepared_username(&self) -> &str {
        &self.prepared
    }

    /// Whether `username` is the same after normalisation.
    #[must_use]
    pub fn matches_username(&self, username: &str) -> bool {
        username == self.username || prepare(username).is_some_and(|name| *name == *self.prepared)
    }

    /// Returns the pending exchange and server-first-message. `nonce` must be unique,
    /// unpredictable, printable ASCII without commas.
    #[must_use]
    pub fn challenge(self, credential: ScramCredential, nonce: &str) -> (ScramChallenge, String) {
        let Self { header, bare, nonce: client_nonce, .. } = self;
        let nonce = format!("{client_nonce}{nonce}");
        let (salt, iterations) = (STANDARD.encode(&credential.salt), credential.iterations);
        let message = format!("r={nonce},s={salt},i={iterations}");
        let signed = format!("{bare},{message}");
        (ScramChallenge { credential, header, nonce, signed }, message)
    }
}

/// An exchange that waits for the client's second message.
#[derive(Debug)]
pub struct ScramChallenge {
    credential: ScramCredential,
    /// The gs2-header that the client must repeat.
    header: String,
    nonce: String,
    /// The AuthMessage that both sides sign, up to client-final-message.
    signed: String,
}

impl ScramChallenge {
    /// The same exchange for another credential. It can succeed only if the salt and cost are equal.
    #[must_use]
    pub fn with_credential(&self, credential: ScramCredential) -> Self {
        let Self { header, nonce, signed, .. } = self;
        Self { credential, header: header.clone(), nonce: nonce.clone(), signed: signed.clone() }
    }

    /// Verifies client-final-message and returns server-final-message. The time taken does not
    /// depend on whether the proof is correct.
    ///
    /// # Errors
    /// [`ScramError`]: the message is malformed, is from another exchange, or has a wrong proof.
    pub fn finish(self, message: &[u8]) -> Result<String, ScramError> {
        let last = read_final(message)?;
        if last.binding != self.header || last.nonce != self.nonce {
            return Err(ScramError::OtherExchange);
        }
        let signed = format!("{},{}", self.signed, last.without_proof);
        let proof: Key = STANDARD
            .decode(last.proof)
            .ok()
            .and_then(|proof| proof.try_into().ok())
            .ok_or(ScramError::Malformed)?;
        let mut client_key = hmac(&self.credential.stored_key, signed.as_bytes());
        client_key.iter_mut().zip(proof).for_each(|(byte, proof)| *byte ^= proof);
        let stored_key: Key = Sha256::digest(client_key).into();
        if !bool::from(stored_key.ct_eq(&self.credential.stored_key)) {
            return Err(ScramError::WrongProof);
        }
        let signature = hmac(&self.credential.server_key, signed.as_bytes());
        Ok(format!("v={}", STANDARD.encode(signature)))
    }
}
