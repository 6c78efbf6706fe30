//! Shows clients' certificates to the admin API. rustls keeps them, so a connection stores nothing.

use broker_admin_api::CertificateSummary;
use broker_certificates::Facts;
use broker_core::engine::Engine;
use broker_core::types::ConnectionId;

use super::state::Worker;
use broker_cluster::threads::ShownCertificate;

/// Sockets looked at in one step. Their certificates are only copied here.
const PORTION: usize = 1_024;

impl Worker {
    /// The certificate that a connection's client has shown to this broker.
    pub(super) fn certificate(&self, connection: ConnectionId) -> Option<CertificateSummary> {
        let facts = Facts::of(self.socket(connection)?.transport().client_chain().first()?)?;
        Some(broker_tls::summary(&facts, &self.shared.tls.revoked().listed()))
    }

    /// The step of a listing that starts at `from`, and the start of the next one.
    pub(super) fn certificates(
        &self,
        engine: &Engine,
        from: usize,
    ) -> (Vec<ShownCertificate>, Option<usize>) {
        let end = from.saturating_add(PORTION);
        let shown = (from..end).filter_map(|slot| {
            let socket = self.socket_at(slot)?;
            let der = socket.transport().client_chain().first()?.to_vec();
            let client_id = engine.client_id_of(socket.connection)?.clone();
            Some(ShownCertificate { slot, client_id, der })
        });
        (shown.collect(), (end < self.slot_count()).then_some(end))
    }
}
