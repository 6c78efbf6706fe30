//! Tells the log whose handshake failed, why, and what to do. IO: the log.

mod reason;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use broker_certificates::name::{client_name, name_of};
use rustls::pki_types::CertificateDer;

use self::reason::reason;
use broker_process::telemetry::LineLimit;

/// The lines of this process.
static LIMIT: LineLimit = LineLimit::new("more handshakes of clients failed");

thread_local! {
    /// The certificate that this thread refused last. An error of rustls either has room for it or becomes
    /// the right alert; a handshake's last step and the report of it are one poll of one task.
    static REFUSED: RefCell<Option<CertificateDer<'static>>> = const { RefCell::new(None) };
}

/// Keeps whose certificate is being refused, until [`tell`] asks.
pub(super) fn remember(certificate: &CertificateDer<'_>) {
    REFUSED.set(Some(certificate.clone().into_owned()));
}

/// Who connected has said nothing before it went: a health check, a port scan.
#[derive(Debug, thiserror::Error)]
#[error("nothing came")]
pub struct NothingCame;

/// A client's handshake that has failed.
#[derive(Debug)]
pub struct FailedHandshake {
    /// Why, and what to do.
    pub reason: String,
    /// The common name in the client's certificate, if that was refused. Nothing has proved it.
    pub name: Option<Arc<str>>,
}

/// Logs why a client's handshake with a listener failed; of many a few a second, and how many more.
/// Returns `None` if the client has said nothing.
pub fn tell(
    listener: &str,
    address: Option<SocketAddr>,
    error: &io::Error,
) -> Option<FailedHandshake> {
    let refused = REFUSED.take();
    let said_nothing = error.get_ref().is_some_and(|inner| inner.is::<NothingCame>());
    if said_nothing {
        tracing::debug!(?address, listener, "a client left before it said anything");
        return None;
    }
    let certificate = refused.as_ref().filter(|_| reason::is_about_certificate(error));
    let reason = reason(error, certificate);
    if LIMIT.allows_one() {
        tracing::warn!(
            listener,
            address = address.map(tracing::field::display),
            certificate = certificate.map(name_of),
            "a client's handshake failed: {reason}"
        );
    }
    Some(FailedHandshake { reason, name: certificate.and_then(client_name) })
}
