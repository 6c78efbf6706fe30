//! A worker: one thread with one engine and its clients' sockets.
//!
//! Layer: above core, node and tls; below run. IO only: the engine handles MQTT. In each event-loop
//! iteration, readable sockets are read into a shared buffer and the engine appends output for the
//! recipients. The flush task, woken once, then writes each affected socket once and sends one
//! batch per destination. A single task reads all ready sockets, so the flush runs after them.

mod authentication;
mod connection;
mod connection_log;
mod control_commands;
mod drain;
mod extension_acl;
mod extension_login;
mod external_acl;
mod external_login;
mod flush;
mod handshake;
mod http_publish;
mod inbox;
mod inspect;
mod key_pinning;
mod linger;
mod mosquitto_api_login;
mod outbox;
mod pacing;
mod password_check;
mod policy_update;
mod poller;
mod rejections;
mod revocation;
mod scram;
mod socket;
mod socket_reader;
mod state;
mod streams;
mod tasks;
mod timer;
mod tls_scheduler;
mod transport;
mod wake_flag;

#[cfg(test)]
mod authentication_test;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_config::Listener;
use broker_core::cluster_state::SharedSecret;
use broker_core::engine::{Engine, EngineConfig};
use broker_core::retained::RetainedSource;
use broker_core::state::ReplicatedState;
use broker_core::types::Millis;
use broker_policy::Policy;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;

use broker_cluster::inter_thread::{Clock, ControlQueue, ToHub, ToWorker, WorkerHandle};
use broker_services::login::{Logins, PasswordPool};
use broker_tls::TlsStore;

pub use http_publish::HttpShared;
pub(crate) use http_publish::basic_credentials;
pub(crate) use mosquitto_api_login::{Credentials, HttpLogins};
use state::Worker;

/// Deadline for the thread to stop, regardless of client behaviour.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// State shared by all workers of a broker.
#[derive(Clone)]
pub struct WorkerShared {
    /// The process's clock.
    pub clock: Clock,
    /// Engine limits. Each worker sets its own seed and index.
    pub engine: EngineConfig,
    /// The listeners, in the order of their [`broker_cluster::inter_thread::ListenerId`].
    pub listeners: Arc<[Listener]>,
    /// TLS configurations in use.
    pub tls: Arc<TlsStore>,
    /// Verifies expensive password hashes.
    pub passwords: Arc<PasswordPool>,
    /// Identity providers.
    pub logins: Arc<Logins>,
    /// HTTP publishing quotas and counters.
    pub http: Arc<HttpShared>,
    /// The secret from which salts for unknown users are derived.
    pub secret: SharedSecret,
    /// The policy to enforce until the hub sends an update.
    pub policy: Arc<Policy>,
    /// The active schemas.
    pub schemas: broker_kinds::schemas::ActiveSchemas,
    /// The active extensions.
    pub extensions: broker_kinds::extensions::ActiveExtensions,
    /// The retained messages.
    pub retained: Arc<dyn RetainedSource>,
    /// The durable sessions; `None` if sessions are in-memory only.
    pub sessions: Option<Arc<ReplicatedState>>,
    /// Holds the queues of rules and bridges, wherever the sessions live.
    pub feeds: Arc<ReplicatedState>,
    /// The `$CONTROL` command queue; `None` if disabled.
    pub control: Option<ControlQueue>,
    /// The hub's queue.
    pub hub: mpsc::Sender<ToHub>,
    /// All workers of this broker, in the order of their ids.
    pub workers: Arc<[WorkerHandle]>,
}

impl WorkerShared {
    /// Converts a reading of the process's clock to cluster time, which the engine uses.
    fn time_at(&self, monotonic: Millis) -> Millis {
        self.feeds.time().at(monotonic)
    }

    /// The cluster time.
    fn now(&self) -> Millis {
        self.time_at(self.clock.now())
    }
}

/// Starts the worker for `handle`, whose queue `inbox` receives. The thread exits on request, or
/// with an error if one of its tasks fails.
///
/// # Errors
/// The thread cannot be spawned.
pub fn start(
    shared: WorkerShared,
    handle: WorkerHandle,
    inbox: mpsc::Receiver<ToWorker>,
) -> std::io::Result<std::thread::JoinHandle<std::io::Result<()>>> {
    std::thread::Builder::new().name(format!("worker-{}", handle.id)).spawn(move || {
        let runtime = Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .on_thread_park(pacing::before_park)
            .on_thread_unpark(pacing::after_park)
            .build_local(LocalOptions::default())?;
        let result = runtime.block_on(run(shared, handle, inbox));
        // Tasks that still wait for a client are dropped, and their sockets closed.
        runtime.shutdown_background();
        result
    })
}

async fn run(
    shared: WorkerShared,
    handle: WorkerHandle,
    inbox: mpsc::Receiver<ToWorker>,
) -> std::io::Result<()> {
    let worker = handle.id.destination().get();
    let config = EngineConfig { seed: seed()?, worker, ..shared.engine.clone() };
    let engine = Engine::new(config, Arc::clone(&shared.policy), Arc::clone(&shared.retained))
        .with_peer_exchanges(Arc::clone(&handle.peer_exchanges));
    let engine = match &shared.sessions {
        Some(sessions) => engine.with_durable_sessions(Arc::clone(sessions)),
        None => engine.with_feeds_only(Arc::clone(&shared.feeds)),
    };
    let worker = Rc::new(Worker::new(shared, handle, engine, poller::Poller::new()?));
    worker.spawn_service("poller", poller::run(Rc::clone(&worker)));
    worker.spawn_service("linger", linger::run(Rc::clone(&worker)));
    worker.spawn_service("wakes", broker_process::wake_batching::flush_wakes());
    worker.spawn_service("schemas", policy_update::watch_schemas(Rc::clone(&worker)));
    worker.spawn_service("extensions", policy_update::watch_extensions(Rc::clone(&worker)));
    worker.spawn_service("readers", socket_reader::run(Rc::clone(&worker)));
    worker.spawn_service("streams", streams::run(Rc::clone(&worker)));
    worker.spawn_service("flush", flush::run(Rc::clone(&worker)));
    worker.spawn_service("timer", timer::run(Rc::clone(&worker)));
    worker.spawn_service("revoked", revocation::run(Rc::clone(&worker)));
    worker.spawn_service("handshakes", tls_scheduler::run(Rc::clone(&worker)));
    worker.spawn_outboxes();
    let inbox = tasks::supervised("inbox", inbox::run(Rc::clone(&worker), inbox));
    tokio::select! {
        biased;
        reason = worker.failure.wait() => Err(std::io::Error::other(reason)),
        ended = inbox => ended.map_err(std::io::Error::other),
    }
}

/// Generates a per-worker random seed.
fn seed() -> std::io::Result<u64> {
    use ring::rand::SecureRandom as _;
    let mut bytes = [0; 8];
    ring::rand::SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| std::io::Error::other("cannot generate random bytes"))?;
    Ok(u64::from_be_bytes(bytes))
}
