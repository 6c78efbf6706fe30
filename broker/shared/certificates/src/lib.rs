//! Certificate parsing and verification, shared by the broker and the operator.
//!
//! [`pem`] parses files; [`CertificateFields`] and [`name`] parse one certificate. [`Trust`] verifies a chain
//! and reports a [`ChainError`]. [`chain`] checks the local chain. Times are passed in as Unix seconds.
//! Pure.

pub mod chain;
mod chain_error;
mod client;
pub mod der;
pub mod expiry;
mod fallback_verifier;
pub mod hosts;
mod key;
pub mod name;
mod parsed;
pub mod pem;
mod signature;
mod tls_errors;
mod trust;

pub use chain_error::ChainError;
pub use client::{Identity, ServerCheck, client_config};
pub use key::{KeyPairError, USABLE, certified_key, key_problem};
pub use parsed::{CertificateFields, Purpose, format_date, unix_seconds};
pub use signature::{
    is_signed_by, is_valid_signature, provider, unknown_algorithm, verify_handshake,
};
pub use tls_errors::{alert_name, describe_tls_error, explain_io_error, tls_error};
pub use trust::{Trust, is_anchor};

#[cfg(test)]
mod name_test;
#[cfg(test)]
mod trust_test;
