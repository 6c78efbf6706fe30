//! Logs failed client handshakes with their cause and remedy. IO: logging.

mod explain;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use broker_certificates::name::{client_name, printable_subject};
use rustls::pki_types::CertificateDer;

use self::explain::reason;
use broker_process::logging::LogRateLimit;

/// The process-wide log rate limit.
static LIMIT: LogRateLimit = LogRateLimit::new("more client handshakes failed");

thread_local! {
    /// The certificate that this thread last rejected. A rustls error that carried it would send
    /// the wrong alert. The handshake fails and is reported within one poll of the same task.
    static REFUSED: RefCell<Option<CertificateDer<'static>>> = const { RefCell::new(None) };
}

/// Stores a rejected certificate for [`log_failure`].
pub(super) fn store_rejected_certificate(certificate: &CertificateDer<'_>) {
    REFUSED.set(Some(certificate.clone().into_owned()));
}

/// The peer was no MQTT client: it sent an HTTP health check, or nothing, as TCP health checks do.
#[derive(Debug, thiserror::Error)]
#[error("health check")]
pub struct HealthCheck;

/// A failed client handshake.
#[derive(Debug)]
pub struct FailedHandshake {
    /// The cause and remedy.
    pub reason: String,
    /// The unverified common name of the client certificate, if that was rejected.
    pub name: Option<Arc<str>>,
}

/// Logs why a client handshake failed, subject to a rate limit. Returns `None` for a health check.
pub fn log_failure(
    listener: &str,
    address: Option<SocketAddr>,
    error: &io::Error,
) -> Option<FailedHandshake> {
    let refused = REFUSED.take();
    if error.get_ref().is_some_and(|inner| inner.is::<HealthCheck>()) {
        tracing::debug!(?address, listener, "a health check or port scan has ended");
        return None;
    }
    let certificate = refused.as_ref().filter(|_| explain::is_certificate_error(error));
    let reason = reason(error, certificate);
    if LIMIT.allows_line() {
        tracing::warn!(
            listener,
            address = address.map(tracing::field::display),
            certificate = certificate.map(printable_subject),
            "a client's handshake failed: {reason}"
        );
    }
    Some(FailedHandshake { reason, name: certificate.and_then(client_name) })
}
