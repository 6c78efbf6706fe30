//! Tracks the expiry of every certificate that a cluster uses. Pure.
//!
//! An [`Inventory`] stores the dates. Its [`Forecast`] provides the condition, Events, metrics and
//! operator-down budget. Messages contain only absolute times, so a status changes only when a
//! threshold is crossed or a certificate is replaced.

mod forecast;
mod inventory;
mod thresholds;
mod user;

pub use forecast::{Forecast, Warning};
pub use inventory::{Certificate, Inventory, Place, Role};
pub use thresholds::{Stage, Validity};
pub(crate) use user::user_expiry_condition;

/// The cluster condition for expiring certificates. It does not affect `Ready`.
pub const CERTIFICATES_RENEWED: &str = "CertificatesRenewed";
/// The corresponding MqttUser condition, present only while False.
pub const CERTIFICATE_RENEWED: &str = "CertificateRenewed";
