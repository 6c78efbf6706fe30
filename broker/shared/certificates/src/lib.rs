//! Certificate parsing and verification, shared by the broker and the operator.
//!
//! [`pem`] parses files; [`Facts`] and [`name`] parse one certificate. [`Trust`] verifies a chain
//! and reports a [`Fault`]. [`chain`] checks the local chain. Times are passed in as Unix seconds.
//! Pure.

pub mod chain;
mod client;
pub mod der;
pub mod expiry;
mod facts;
mod fault;
pub mod hosts;
mod key;
pub mod name;
mod path;
pub mod pem;
mod signature;
mod trust;
mod words;

pub use client::{Identity, ServerCheck, client_config};
pub use facts::{Facts, Purpose, date, unix_seconds};
pub use fault::Fault;
pub use key::{PairFault, USABLE, certified_key, unusable_key};
pub use signature::{is_signature, is_signed_by, provider, unknown_algorithm, verify_handshake};
pub use trust::{Trust, is_anchor};
pub use words::{alert_in_words, explained, in_words, tls_error};

#[cfg(test)]
mod name_test;
#[cfg(test)]
mod trust_test;
