//! The admin API's questions to a worker. Each takes a short, bounded time.

use broker_admin_api::{ClientDetail, DisconnectRequest};
use broker_core::engine::ClientPortion;
use tokio::sync::oneshot;

/// A question about clients, with the channel for its answer.
#[derive(Debug)]
pub enum Inspect {
    /// The step of a listing that starts here.
    List(usize, oneshot::Sender<ClientPortion>),
    /// The session with this Client Identifier.
    Describe(String, oneshot::Sender<Option<ClientDetail>>),
    /// Ends a connection. The answer says whether the worker had it.
    Disconnect(DisconnectRequest, oneshot::Sender<bool>),
}
