//! The broker's TLS certificates, keys and trust anchors, with hot reloading.
//!
//! Layer: below listeners, workers, peer links and the admin API, which fetch the current
//! configuration for each new connection. An inconsistent set of files is reported, and the
//! previous set stays active. IO: files, and the network for revocation checks.

mod ca_bundle;
mod ca_reload;
mod certificate_summary;
mod chain_reload_check;
mod client_auth;
mod client_hello;
mod client_identity;
mod clock;
mod config;
mod context;
mod crl;
pub mod enrolment;
mod error;
mod expiry;
mod files;
mod handshake_failure;
mod identity_provider_cas;
mod load;
mod ocsp;
mod peer;
mod per_listener;
mod revocation_checks;
pub mod revoked;
mod server_certs;
mod sni;
mod store;
mod tickets;
mod watch;
mod wire_reader;

#[cfg(test)]
mod files_test;
#[cfg(test)]
mod per_listener_test;
#[cfg(test)]
mod store_test;

pub use broker_certificates::name::{client_name, common_name, subject_name};
pub use certificate_summary::{SearchFields, serial_digits, summary};
pub use client_hello::{ClientHello, one_message_per_record};
pub use client_identity::{username, valid_from};
pub use clock::TlsClock;
pub use error::TlsError;
pub use files::TlsFiles;
pub use handshake_failure::{FailedHandshake, HealthCheck, log_failure as tell_refused};
pub use identity_provider_cas::ExternalCertificate;
pub use load::ListenerTls;
pub use ocsp::OcspCounts;
pub use peer::{CertificateNames, alert_received, certificate_names, refused_certificate};
pub use peer::{PeerTls, PeerTlsError, peer_server_name};
pub use revocation_checks::start as start_revocation_checks;
pub use store::TlsStore;
pub use watch::{WATCH_INTERVAL, watch};
