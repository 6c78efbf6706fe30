//! The broker's TLS certificates, keys and trust anchors, with hot reloading.
//!
//! Layer: below listeners, workers, peer links and the admin API, which fetch the current
//! configuration for each new connection. An inconsistent set of files is reported, and the
//! previous set stays active. IO: files, and the network for revocation checks.

mod authorities;
mod checks;
mod clients;
mod clock;
mod config;
mod crl;
pub mod enrolment;
mod error;
mod expiry;
mod files;
mod hello;
mod holder;
mod intake;
mod ocsp;
mod outside;
mod own;
mod peer;
mod read;
mod reader;
mod refusal;
mod resolver;
pub mod revoked;
mod shown;
mod standing;
mod store;
mod summary;
mod surroundings;
mod tickets;
mod watch;

#[cfg(test)]
mod files_test;
#[cfg(test)]
mod own_test;
#[cfg(test)]
mod store_test;

pub use broker_certificates::name::{client_name, common_name, subject_name};
pub use checks::start as start_revocation_checks;
pub use clock::TlsClock;
pub use error::TlsError;
pub use files::TlsFiles;
pub use hello::{ClientHello, one_message_per_record};
pub use holder::{username, valid_from};
pub use ocsp::OcspCounts;
pub use outside::OutsideCertificate;
pub use peer::{CertificateNames, alert_received, certificate_names, refused_certificate};
pub use peer::{PeerTls, PeerTlsError, peer_server_name};
pub use read::ListenerTls;
pub use refusal::{FailedHandshake, NothingCame, tell as tell_refused};
pub use store::TlsStore;
pub use summary::{Glance, serial_digits, summary};
pub use watch::{WATCH_INTERVAL, watch};
