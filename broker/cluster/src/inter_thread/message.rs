//! Messages between the workers and the hub.
//!
//! Both kinds of queue are bounded:
//!
//! | queue | sender | when it is full |
//! |---|---|---|
//! | [`ToHub`], shared by all workers | worker | the message waits in the worker's outbox, in order. The worker reads no sockets until the outbox is empty, so clients get backpressure and nothing is lost |
//! | [`ToWorker`], one per worker | hub | the message waits in the hub, in order. If many wait, peers' QoS 0 batches are dropped and counted, and their other batches are not acknowledged |
//! | [`ToWorker`], one per worker | another worker | [`ToWorker::DeliverLocal`] waits in the sender's outbox, which pauses its reads. A worker always drains its own queue, so two full queues cannot deadlock |
//! | [`ToWorker`], one per worker | acceptor | `try_send` of [`ToWorker::Accept`]; the socket is closed and counted |
//! | [`ToWorker`], one per worker | memory monitor | `send().await` for a changed [`ToWorker::Pressure`]; `try_send` for a periodic repeat |
//! | [`ToWorker`], one per worker | admin API | `send().await` of [`ToWorker::Inspect`], one at a time per request |
//!
//! Messages are ordered per sender and receiver. Only reference-counted counters, policies and
//! payloads are shared.

use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use broker_config::Listener;
use broker_core::engine::{
    Barrier, ClaimOutcome, CommitLevel, CommitOutcome, SessionsOutcome, SysValue,
};
use broker_core::interest::{
    Destination, FilterTable, InterestChange, InterestSeq, RemoteInterest,
};
use broker_core::memory_budget::Pressure;
use broker_core::retained::RetainedChange;
use broker_core::router::PeerExchanges;
use broker_core::session::{HandoverItem, SessionState};
use broker_core::state::{Drops, LiveMessage};
use broker_core::types::{Claim, ClientId, ConnectionId, ProposalId};
use broker_policy::Policy;
use bytes::Bytes;
use futures::task::AtomicWaker;
use tokio::io::ReadBuf;
use tokio::sync::{mpsc, oneshot};

use super::admin_queries::EngineTask;
use super::connection_limits::ConnectionPermit;
use super::counters::{ListenerCounters, WorkerCounters};

/// Bound of the queue from all workers to the hub.
pub const HUB_QUEUE_MESSAGES_MAX: usize = 8_192;

/// Bound of the queue to one worker.
pub const WORKER_QUEUE_MESSAGES_MAX: usize = 4_096;

/// Maximum workers per broker: half of the forwarding destinations. Peers use the rest.
pub const WORKERS_MAX: usize = Destination::COUNT / 2;

/// A worker of this broker: 0 to `WORKERS_MAX - 1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkerId(pub u8);

impl WorkerId {
    /// This worker's forwarding destination in other engines. The hub numbers peer nodes from
    /// [`WORKERS_MAX`] up, identically for all workers.
    #[must_use]
    pub fn destination(self) -> Destination {
        Destination::new(self.0).expect("invariant: a worker's number is below WORKERS_MAX")
    }

    /// The worker for a destination; `None` for a peer node.
    #[must_use]
    pub fn from_destination(destination: Destination) -> Option<Self> {
        (usize::from(destination.get()) < WORKERS_MAX).then_some(Self(destination.get()))
    }
}

impl std::fmt::Display for WorkerId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies an interest update. The worker returns it once the update is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InterestUpdateId(pub u64);

/// From a worker to the hub.
#[derive(Debug)]
pub enum ToHub {
    /// Requests [`ToWorker::BarrierPassed`].
    Barrier {
        /// The requesting worker.
        worker: WorkerId,
        /// The barrier.
        barrier: Barrier,
    },
    /// Answers [`ToWorker::Echo`]. The hub drops the senders.
    Echo(Arc<[oneshot::Sender<()>]>),
    /// Claims a client ID for a connection; answered by [`ToWorker::Claimed`].
    Claim {
        /// The requesting worker.
        worker: WorkerId,
        /// The connection.
        connection: ConnectionId,
        /// The claimed client ID.
        client_id: ClientId,
        /// Whether an earlier session is to be discarded.
        clean_start: bool,
        /// Maximum client IDs on this broker, including this one; `None` is unlimited.
        claims_max: Option<u32>,
    },
    /// Cancels a [`ToHub::Claim`] whose connection has closed. The claim is still answered.
    Withdraw {
        /// The requesting worker.
        worker: WorkerId,
        /// The connection.
        connection: ConnectionId,
        /// The claimed client ID.
        client_id: ClientId,
    },
    /// Releases a claim whose session has left the worker.
    Release {
        /// The owning worker.
        worker: WorkerId,
        /// The client ID.
        client_id: ClientId,
        /// The claim that was held; ignored when a newer one exists.
        claim: Claim,
    },
    /// Requests a moved session's backlog from its previous owner, once its subscriptions are
    /// confirmed everywhere; answered by [`ToWorker::RemainderFetched`].
    FetchRemainder {
        /// The requesting worker.
        worker: WorkerId,
        /// The claim.
        claim: Claim,
    },
    /// The response to [`ToWorker::RequestRemainder`].
    Remainder {
        /// The claim that took the session over.
        claim: Claim,
        /// Messages that reached the worker after the handover.
        messages: Vec<HandoverItem>,
    },
    /// The worker's own filters have changed; answered by [`ToWorker::InterestConfirmed`] once
    /// every other live worker and peer has them.
    Interest {
        /// The worker whose filters changed.
        worker: WorkerId,
        /// Consecutive per worker.
        seq: InterestSeq,
        /// The changes, in order.
        changes: Vec<InterestChange>,
    },
    /// A [`ToWorker::InterestUpdate`] is in the worker's routing table.
    InterestApplied {
        /// The worker that applied it.
        worker: WorkerId,
        /// The applied update.
        update: InterestUpdateId,
    },
    /// Proposes a retained message change to Raft; answered by [`ToWorker::Committed`].
    Propose {
        /// The requesting worker.
        worker: WorkerId,
        /// Correlates the response.
        proposal: ProposalId,
        /// The change.
        change: Box<RetainedChange>,
    },
    /// Operations on durable sessions, to be committed; answered by
    /// [`ToWorker::SessionsCommitted`].
    ProposeSessions {
        /// The requesting worker.
        worker: WorkerId,
        /// Correlates the response.
        proposal: ProposalId,
        /// In the encoding of `broker_core::state`.
        operations: Bytes,
        /// The replication stage to await before responding.
        reach: CommitLevel,
        /// How the worker's clients have published recently.
        traffic: Traffic,
    },
    /// Messages for a peer node, in the format of `broker_core::forward_batch_format`.
    Forward {
        /// The node's destination number, assigned by the hub.
        destination: Destination,
        /// One batch.
        batch: Vec<u8>,
    },
    /// The worker enforces the policy on all its live sessions.
    PolicyEnforced {
        /// The reporting worker.
        worker: WorkerId,
        /// The policy's serial.
        serial: u64,
    },
}

/// To a worker.
#[derive(Debug)]
pub enum ToWorker {
    /// A socket to serve.
    Accept(AcceptedSocket),
    /// The listeners' authentication methods have changed. The policy governs open connections.
    Listeners(Arc<[Listener]>),
    /// The response to [`ToHub::Claim`].
    Claimed {
        /// The connection that asked.
        connection: ConnectionId,
        /// The result.
        outcome: ClaimOutcome,
    },
    /// A newer connection owns the client ID: disconnect the old one (0x8E) and return its session.
    TakeOver {
        /// The client ID.
        client_id: ClientId,
        /// The newer claim.
        claim: Claim,
        /// Whether the session is to be discarded.
        clean_start: bool,
        /// Receives the session, if there is one. Dropped if the request is cancelled.
        reply: oneshot::Sender<Option<Box<SessionState>>>,
    },
    /// Requests the backlog of a session that is now subscribed at its new owner; answered by
    /// [`ToHub::Remainder`].
    RequestRemainder {
        /// The claim.
        claim: Claim,
    },
    /// The response to [`ToHub::FetchRemainder`].
    RemainderFetched {
        /// The claim.
        claim: Claim,
        /// Messages that reached the session's previous owner, or `None` if it did not respond.
        messages: Option<Vec<HandoverItem>>,
    },
    /// Subscription interest of other workers and nodes; answered by [`ToHub::InterestApplied`].
    InterestUpdate {
        /// Correlates the response.
        update: InterestUpdateId,
        /// The broker's table, which has the changes already.
        table: Arc<FilterTable>,
        /// The changes, in order; shared by all workers.
        changes: Arc<[RemoteInterest]>,
    },
    /// The response to [`ToHub::Interest`]. Confirms all changes up to `seq`.
    InterestConfirmed {
        /// The last change that all workers and peers have applied.
        seq: InterestSeq,
    },
    /// Messages published on a peer node, in the format of `broker_core::forward_batch_format`.
    Deliver {
        /// The peer, if it exchanges round-robin turns.
        from: Option<Destination>,
        /// One batch; shared by the workers it goes to.
        batch: Bytes,
    },
    /// Messages published on another worker of this node.
    DeliverLocal {
        /// That worker.
        from: WorkerId,
        /// One batch. The receiver reuses the buffer.
        batch: Vec<u8>,
    },
    /// The new access policy; answered by [`ToHub::PolicyEnforced`].
    Policy(Arc<Policy>),
    /// An action resulting from a `$CONTROL` command.
    Control(super::ControlAction),
    /// The response to [`ToHub::Propose`].
    Committed {
        /// The proposal.
        proposal: ProposalId,
        /// The result.
        outcome: CommitOutcome,
    },
    /// The response to [`ToHub::ProposeSessions`].
    SessionsCommitted {
        /// The proposal.
        proposal: ProposalId,
        /// The result.
        outcome: SessionsOutcome,
    },
    /// The replicated state has messages for durable sessions of this worker.
    SessionsReady {
        /// The affected sessions; `None` if any may be.
        sessions: Option<Vec<ClientId>>,
    },
    /// Messages from the replicated state for subscribers outside it.
    PublishLive(Vec<LiveMessage>),
    /// Wills and delayed messages that each worker delivers to its own sessions.
    PublishLocal(Arc<[LiveMessage]>),
    /// The result of [`ToHub::Barrier`].
    BarrierPassed(Barrier),
    /// Backpressure for a rule or bridge: the worker drops the sender once it accepts publishes.
    Pace(oneshot::Sender<()>),
    /// Returned as [`ToHub::Echo`], after all messages that the worker has routed.
    Echo(Arc<[oneshot::Sender<()>]>),
    /// The broker is stopping: disconnect all clients, but keep routing their wills.
    Leave,
    /// Messages that the replicated state dropped while applying this node's proposals.
    SessionDrops(Drops),
    /// Changed `$SYS` values, for their subscribers.
    Sys(Arc<[SysValue]>),
    /// Disconnects clients at a limited rate (0x8B, or 0x9C with a Server Reference). Rate 0 ends
    /// the drain.
    Drain {
        /// This worker's share of the rate.
        clients_per_second: u32,
        /// Overrides the configured Server Reference.
        server_reference: Option<Arc<str>>,
    },
    /// The memory pressure level. Sent on each change, and periodically while under pressure.
    Pressure(Pressure),
    /// An admin API query about clients.
    Inspect(EngineTask),
    /// Disconnects all clients (0x8B), flushes, and stops the thread.
    Stop,
}

/// A client's socket, non-blocking.
#[derive(Debug)]
pub enum ClientSocket {
    /// A TCP socket.
    Tcp(std::net::TcpStream),
    /// A Unix domain socket.
    Unix(std::os::unix::net::UnixStream),
    /// An in-process connection, as used by benchmarks.
    Memory(Box<dyn MemorySocket>),
}

/// The broker's end of a connection without a socket. Dropping it closes the connection.
pub trait MemorySocket: std::fmt::Debug + Send {
    /// Reads from the client. `Ready` without bytes means that the client has closed.
    fn poll_read(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()>;

    /// Writes all of `bytes` to the client.
    fn write(&self, bytes: &[u8]);

    /// Signals end of stream to the client.
    fn shut_down(&self);

    /// The client certificate chain of the underlying connection.
    fn client_chain(&self) -> &[rustls::pki_types::CertificateDer<'static>] {
        &[]
    }
}

/// An accepted socket being passed to a worker.
#[derive(Debug)]
pub struct AcceptedSocket {
    /// The socket.
    pub socket: ClientSocket,
    /// The remote address; `None` for a Unix socket.
    pub address: Option<SocketAddr>,
    /// When it was accepted, which starts the connect timeout.
    pub accepted: Instant,
    /// The listener that accepted it.
    pub listener: ListenerId,
    /// Counts it as open until it is dropped.
    pub slot: ConnectionSlot,
    /// Its admission permit.
    pub permit: ConnectionPermit,
}

/// A listener's index in the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ListenerId(pub u8);

/// Counts a connection for its listener and worker until dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    listener: Arc<ListenerCounters>,
    worker: Arc<WorkerCounters>,
    is_admitted: bool,
}

impl ConnectionSlot {
    /// Acquires a slot. A rejected connection does not count towards the listener.
    #[must_use]
    pub fn acquire(
        listener: &Arc<ListenerCounters>,
        worker: &Arc<WorkerCounters>,
        is_admitted: bool,
    ) -> Self {
        match is_admitted {
            true => listener.connection_opened(),
            false => listener.connection_refused(),
        }
        worker.socket_opened();
        Self { listener: Arc::clone(listener), worker: Arc::clone(worker), is_admitted }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        if self.is_admitted {
            self.listener.connection_closed();
        }
        self.worker.socket_closed();
    }
}

/// The kinds of clients that cause proposals, which decide how long rounds are delayed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Many connections each propose a little, and do not wait for each other.
    pub has_fleet: bool,
    /// A connection proposes so often that it may be waiting for each result.
    pub has_waiting_client: bool,
}

impl ToHub {
    /// False for a small proposal, which the hub needs only when the next Raft round begins.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        const SMALL_BYTES: usize = 4 << 10;
        !matches!(self, Self::ProposeSessions { operations, reach, .. }
            if *reach <= CommitLevel::Committed && operations.len() < SMALL_BYTES)
    }
}

/// A handle to a worker for other threads.
#[derive(Debug, Clone)]
pub struct WorkerHandle {
    /// The worker's ID.
    pub id: WorkerId,
    /// Its queue.
    pub inbox: mpsc::Sender<ToWorker>,
    /// Its counters for `/metrics`.
    pub counters: Arc<WorkerCounters>,
    /// Its lease for processing client packets.
    pub lease: Arc<super::Lease>,
    /// Shared by all workers. They ring it after sending the hub a message that [is urgent](ToHub::is_urgent).
    pub doorbell: Arc<AtomicWaker>,
    /// Shared by all workers.
    pub peer_exchanges: Arc<PeerExchanges>,
}

impl WorkerHandle {
    /// Creates `count` worker handles and their queue receivers.
    #[must_use]
    pub fn create_queues(count: u8) -> (Arc<[Self]>, Vec<mpsc::Receiver<ToWorker>>) {
        let shared = <(Arc<AtomicWaker>, Arc<PeerExchanges>)>::default();
        let one = |number| {
            let (inbox, queue) = mpsc::channel(WORKER_QUEUE_MESSAGES_MAX);
            let ((counters, lease), (doorbell, peer_exchanges)) =
                (Default::default(), shared.clone());
            (Self { id: WorkerId(number), inbox, counters, lease, doorbell, peer_exchanges }, queue)
        };
        let (handles, queues): (Vec<_>, _) = (0..count).map(one).unzip();
        (handles.into(), queues)
    }
}
