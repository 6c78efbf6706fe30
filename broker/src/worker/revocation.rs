//! Rejects and disconnects clients with revoked certificates.
//!
//! rustls keeps the client's chain, even for resumed sessions, so connections store no copy.

use std::rc::Rc;

use broker_core::codec::ReasonCode;
use broker_core::incremental_scan::BATCH_BUDGET;
use broker_core::types::ConnectionId;
use broker_revocation::{Reason, Revocation};
use rustls::pki_types::CertificateDer;

use super::socket::Phase;
use super::state::Worker;
use super::transport::Transport;
use broker_process::logging::LogRateLimit;
use broker_tls::client_name;

static LINES: LogRateLimit = LogRateLimit::new("more clients presented revoked certificates");

/// Scans the connections after each revocation change, until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut changes = worker.shared.tls.revoked().subscribe();
    loop {
        while worker.continue_revocation_scan() {
            tokio::task::yield_now().await;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

impl Worker {
    /// The CONNACK code if the client's certificate is revoked. The socket must be added before the
    /// thread does anything else.
    pub(super) fn revoked_reason_code(&self, transport: &Transport) -> Option<ReasonCode> {
        let chain = transport.client_chain();
        if !self.shared.tls.revoked().snapshot().is_chain_revoked(chain) {
            return None;
        }
        log_revoked_certificate(chain, "a client is refused: its certificate is revoked");
        Some(ReasonCode::NotAuthorized)
    }

    /// Whether a refused client's certificate is revoked. The engine knows only the reason code.
    pub(super) fn has_revoked_certificate(&self, connection: ConnectionId) -> bool {
        let listed = self.shared.tls.revoked().snapshot();
        self.socket(connection)
            .is_some_and(|socket| listed.is_chain_revoked(socket.transport().client_chain()))
    }

    /// Checks the next batch of sockets; `false` once none has a revoked certificate.
    pub(super) fn continue_revocation_scan(&self) -> bool {
        let listed = self.shared.tls.revoked().snapshot();
        let (version, mut scan) = self.revocation_scan.get();
        if version != listed.version() {
            // Sockets that open later are checked when they are added.
            scan = scan.restart(if listed.is_empty() { 0 } else { self.slot_count() });
        }
        let scan = scan.advance(BATCH_BUDGET, |slot| {
            let socket = self.socket_at(slot).filter(|socket| socket.phase() == Phase::Open);
            let Some(socket) = socket else { return 0 };
            let transport = socket.transport();
            if listed.is_chain_revoked(transport.client_chain()) {
                log_revoked_certificate(
                    transport.client_chain(),
                    "a connection is closed: its certificate is revoked",
                );
                self.engine.borrow_mut().disconnect_for(
                    self.now(),
                    socket.connection,
                    broker_core::engine::DriverCause::Revoked,
                );
                self.flush.set();
            }
            0
        });
        self.revocation_scan.set((listed.version(), scan));
        scan.cursor().is_some()
    }
}

fn log_revoked_certificate(chain: &[CertificateDer<'_>], what: &str) {
    if LINES.allows_line() {
        let name = chain.first().and_then(client_name);
        let leaf =
            chain.first().and_then(|der| Revocation::of_certificate(der, Reason::Unspecified).ok());
        let serial = leaf.map(|leaf| leaf.serial.to_string());
        tracing::info!(certificate = name.as_deref(), serial, "{what}");
    }
}
