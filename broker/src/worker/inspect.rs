//! Adds listener names, byte counts and client certificates to the results of admin queries.

use broker_admin_api::ClientDetail;
use broker_certificates::CertificateFields;
use broker_cluster::inter_thread::{
    CertificateBatch, ConnectionTraffic, PresentedCertificate, WorkerView,
};
use broker_core::engine::Inspector;
use broker_core::incremental_scan::{BATCH_BUDGET, Scan};

use super::state::Worker;

impl WorkerView for Worker {
    fn listener_name(&self, listener: u8) -> Option<String> {
        Some(self.shared.listeners.get(usize::from(listener))?.name.clone())
    }

    fn client(&self, inspector: Inspector<'_>, client_id: &str) -> Option<ClientDetail> {
        let mut detail = inspector.client(self.now(), client_id)?;
        if let Some(connection) = &mut detail.connection
            && let Some((id, listener)) = inspector.connection_of_client(client_id)
        {
            connection.listener = self.listener_name(listener);
            let Some(socket) = self.socket(id) else { return Some(detail) };
            connection.counters.bytes_in = socket.bytes_in.get();
            connection.counters.bytes_out = socket.bytes_out.get();
            let facts =
                socket.transport().client_chain().first().and_then(CertificateFields::parse);
            let revoked = self.shared.tls.revoked().snapshot();
            connection.certificate = facts.map(|facts| broker_tls::summary(&facts, &revoked));
        }
        Some(detail)
    }

    fn certificates(&self, inspector: Inspector<'_>, from: usize) -> CertificateBatch {
        let mut found = Vec::new();
        let scan = Scan::new(from..self.slot_count()).advance(BATCH_BUDGET, |slot| {
            found.extend(self.socket_at(slot).and_then(|socket| {
                let der = socket.transport().client_chain().first()?.to_vec();
                let client_id = inspector.client_id_of(socket.connection)?.clone();
                Some(PresentedCertificate { slot, client_id, der })
            }));
            0
        });
        (found, scan.cursor())
    }

    fn traffic(
        &self,
        inspector: Inspector<'_>,
        from: usize,
    ) -> (Vec<ConnectionTraffic>, Option<usize>) {
        let mut found = Vec::new();
        let scan = Scan::new(from..self.slot_count()).advance(BATCH_BUDGET, |slot| {
            found.extend(self.socket_at(slot).and_then(|socket| {
                let (connection, bytes) = (socket.connection, socket.bytes_in.get());
                let messages = inspector.publish_count(connection).filter(|count| *count > 0)?;
                Some(ConnectionTraffic { connection, messages, bytes })
            }));
            0
        });
        (found, scan.cursor())
    }
}
