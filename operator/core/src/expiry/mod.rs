//! Every certificate that a cluster uses, and how near its end is. Pure.
//!
//! An [`Inventory`] holds the dates. Its [`Outlook`] at one moment gives the condition, the Events,
//! the metrics and the operator-down budget. Texts hold absolute times only, so a status changes
//! when a threshold is passed or a certificate is replaced, and not otherwise.

mod inventory;
mod outlook;
mod stage;
mod user;

pub use inventory::{Certificate, Inventory, Place, Role};
pub use outlook::{Outlook, Warning};
pub use stage::{Stage, Validity};
pub(crate) use user::finding_of_user;

/// The condition of a cluster that names certificates near their end. It leaves `Ready` alone.
pub const CERTIFICATES_RENEWED: &str = "CertificatesRenewed";
/// The same of an MqttUser, which has it only while it is False.
pub const CERTIFICATE_RENEWED: &str = "CertificateRenewed";
