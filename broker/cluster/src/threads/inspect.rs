//! The admin API's questions to a worker. Each takes a short, bounded time.

use std::sync::Arc;

use broker_admin_api::{ClientDetail, DisconnectRequest, PersonRequest};
use broker_core::engine::{ClientPortion, MoveStep};
use broker_core::person::Found;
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
    /// One step of a move.
    Move {
        /// How many clients it disconnects at most.
        clients_max: usize,
        /// Whether it also takes those that could miss a message.
        is_forced: bool,
        /// Gets what it has done.
        reply: oneshot::Sender<MoveStep>,
    },
    /// The step of a search for a user's messages that starts here. The answer names the next one.
    MessagesOf(Arc<PersonRequest>, usize, oneshot::Sender<(Found, Option<usize>)>),
    /// The same step of an erasure.
    Forget(Arc<PersonRequest>, usize, oneshot::Sender<Option<usize>>),
}
