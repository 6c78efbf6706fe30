//! SCRAM-SHA-256: mutual authentication without sending the password. Pure: the caller supplies
//! salts and nonces.
//!
//! Spec: RFC 5802, RFC 7677; MQTT 5.0 section 4.12. Channel binding is not supported. Usernames and
//! passwords are normalised with SASLprep (RFC 4013).

mod credential;
mod exchange;
mod message;
mod saslprep;

#[cfg(test)]
mod scram_test;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

pub use credential::{
    FORM, ITERATIONS, ITERATIONS_MAX, ITERATIONS_MIN, ScramCost, ScramCredential,
};
pub use exchange::{ClientFirst, ScramChallenge, ScramError};
pub use saslprep::prepare;

/// The Authentication Method's name.
pub const METHOD: &str = "SCRAM-SHA-256";

/// A key or a signature.
type Key = [u8; 32];

fn hmac(key: &[u8], text: &[u8]) -> Key {
    let mac = Hmac::<Sha256>::new_from_slice(key);
    let mut mac = mac.expect("invariant: HMAC takes keys of any length");
    mac.update(text);
    mac.finalize().into_bytes().into()
}
