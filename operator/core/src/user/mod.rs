//! An `MqttUser`: its credentials and its status. Pure.

pub mod batch;
pub mod credentials;
pub mod orphaned;
#[cfg(test)]
mod orphaned_test;
pub mod rotation;
pub mod stale_credentials;
pub mod status;

pub use credentials::{PasswordRequest, SecretData, password_secret, x509_secret};
