//! The admin API's questions to a worker. Each takes a short, bounded time.

use std::sync::Arc;

use broker_admin_api::{ClientDetail, ClientPage, DisconnectRequest, PersonRequest};
use broker_core::engine::MoveStep;
use broker_core::engine::{ConnectionNames, Engine};
use broker_core::person::Found;
use broker_core::tap::{Harvest, TapSpec};
use broker_core::types::Millis;
use tokio::sync::oneshot;

/// A page of clients that a worker fills step by step.
#[derive(Debug)]
pub struct Listing {
    /// What was found so far.
    pub page: ClientPage<'static>,
    /// The start of the next step, at first 0; `None` after the last one.
    pub next: Option<usize>,
}

/// The certificate of a connected client.
#[derive(Debug)]
pub struct ShownCertificate {
    /// The connection's place in its worker.
    pub slot: usize,
    /// The client.
    pub client_id: broker_core::types::ClientId,
    /// The certificate in DER.
    pub der: Vec<u8>,
}

type Task = dyn FnOnce(&mut Engine, Millis, &dyn ConnectionNames) + Send;

/// One short step on a worker's engine. It gets the time, and sends its own answer.
pub struct EngineTask(pub Box<Task>);

impl std::fmt::Debug for EngineTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EngineTask")
    }
}

/// A question about clients, with the channel for its answer.
#[derive(Debug)]
pub enum Inspect {
    /// One step of a listing. The answer is the listing after it.
    List(Box<Listing>, oneshot::Sender<Box<Listing>>),
    /// The session with this Client Identifier.
    Describe(String, oneshot::Sender<Option<ClientDetail>>),
    /// The step of a reading of the timeline that starts here.
    Timeline(u64, oneshot::Sender<broker_core::timeline::Portion>),
    /// The step of a listing of clients' certificates that starts here. The answer names the next one.
    Certificates(usize, oneshot::Sender<(Vec<ShownCertificate>, Option<usize>)>),
    /// Ends a connection. The answer says whether the worker had it.
    Disconnect(DisconnectRequest, oneshot::Sender<bool>),
    /// Ends a client's connection, and its session in memory. The answer says whether the worker had either.
    Delete(String, oneshot::Sender<bool>),
    /// The taps from now on. The answer is what the earlier ones have caught.
    Taps(Arc<[TapSpec]>, oneshot::Sender<Harvest>),
    /// Any other step.
    Task(EngineTask),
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
