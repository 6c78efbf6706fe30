//! Admin API queries that run on a worker. Each takes a short, bounded time.

use broker_admin_api::ClientDetail;
use broker_core::engine::{Engine, Inspector};
use broker_core::types::{ConnectionId, Millis};

/// The certificate of a connected client.
#[derive(Debug)]
pub struct PresentedCertificate {
    /// The connection's slot in its worker.
    pub slot: usize,
    /// The client.
    pub client_id: broker_core::types::ClientId,
    /// The certificate in DER.
    pub der: Vec<u8>,
}

/// What a connection has sent so far.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionTraffic {
    /// The connection.
    pub connection: ConnectionId,
    /// Its PUBLISH packets.
    pub messages: u64,
    /// The bytes of all its packets.
    pub bytes: u64,
}

/// Queries that need a worker's listeners and sockets, which its engine cannot see.
pub trait WorkerView {
    /// The name of the listener with this number.
    fn listener_name(&self, listener: u8) -> Option<String>;

    /// Describes a session and its socket, if this worker has the session.
    fn client(&self, inspector: Inspector<'_>, client_id: &str) -> Option<ClientDetail>;

    /// Returns the batch of client certificates that starts at cursor `from`.
    fn certificates(&self, inspector: Inspector<'_>, from: usize) -> CertificateBatch;

    /// Returns the batch of counters that starts at cursor `from`, and the next cursor.
    fn traffic(
        &self,
        inspector: Inspector<'_>,
        from: usize,
    ) -> (Vec<ConnectionTraffic>, Option<usize>);
}

/// Client certificates, and the cursor of the next batch.
pub type CertificateBatch = (Vec<PresentedCertificate>, Option<usize>);

type Task = dyn FnOnce(&mut Engine, Millis, &dyn WorkerView) + Send;

/// A short task on a worker's engine. It receives the time and sends its own response.
pub struct EngineTask(pub Box<Task>);

impl std::fmt::Debug for EngineTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EngineTask")
    }
}
