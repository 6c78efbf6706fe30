//! An `MqttUser`: its credentials and its status. Pure.

pub mod batch;
pub mod credentials;
pub mod stale_credentials;
pub mod status;

pub use credentials::{PasswordRequest, SecretData, password_secret, x509_secret};
