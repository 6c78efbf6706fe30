//! Runs rules, sinks and bridges, each on its own thread, and declares streams.
//!
//! Layer: above records and feeds, below the admin API. Every broker joins the queue (feed) of
//! every rule and bridge, and the replicated state distributes the messages.

mod bridge;
mod dead_letter_format;
mod dead_letters;
mod deferred_reload;
mod explain_routing;
mod flagged_messages;
mod health;
mod mosquitto_queues;
mod orphans;
pub(crate) mod plan;
mod queue_warnings;
mod rule;
mod sink;
pub(crate) mod streams;
mod supervisor;
mod thread;

use std::path::PathBuf;
use std::sync::Arc;

use broker_admin_api::{IntegrationKind, IntegrationStatus, Orphan};
use broker_core::feed::{FeedError, Publication, PublishOutcome};
use broker_core::types::NodeId;
use broker_policy::Policy;
use broker_process::blocking::spawn_blocking;
use broker_records::Opaque;
use futures::future::join_all;
use tokio::sync::{mpsc, oneshot, watch};

use crate::queue_consumer::queue_status;
use broker_cluster::feeds::Feeds;
use broker_cluster::raft::RaftGroup;
use health::Health;
use rule::ParseCache;
use supervisor::Supervisor;
use thread::Thread;

pub use dead_letters::{DeadLetterError, Disposal};
pub(crate) use rule::RuleMemory;
pub use rule::with_sql_message;

/// A configuration whose records are committed. The sender is dropped once it is applied.
type FileChange = (broker_config::Integrations, oneshot::Sender<()>);

/// The cluster in which integrations run.
pub(crate) struct IntegrationEnv {
    pub(crate) raft: RaftGroup,
    pub(crate) feeds: Feeds,
    /// `None` for a stand-alone broker.
    pub(crate) cluster_name: Option<String>,
    pub(crate) data_dir: PathBuf,
    pub(crate) orphan_retention_seconds: u32,
    pub(crate) emqx_compatibility: bool,
    pub(crate) parse_cache: ParseCache,
    pub(crate) schemas: crate::schemas::ActiveSchemas,
    pub(crate) extensions: crate::extensions::ActiveExtensions,
    pub(crate) rule_memory: RuleMemory,
    /// Lists the records of all declared kinds.
    pub(crate) records_in: fn(&Policy) -> Vec<(IntegrationKind, &Opaque)>,
    /// Derives the queues, streams and threads from those records.
    pub(crate) plan: fn(&Policy, &broker_config::Integrations) -> plan::Plan,
}

impl IntegrationEnv {
    /// The name of a broker, or its identity if it has left.
    fn name_of(&self, node: NodeId) -> String {
        self.raft.status().member(node).map_or_else(|| node.to_string(), |it| it.name.clone())
    }
}

/// The supervisor's published view of an integration.
struct Entry {
    version: String,
    health: Arc<Health>,
    thread: Thread,
}

/// The integrations of this broker. Cheap to clone.
#[derive(Clone)]
pub struct Integrations {
    pub(crate) env: Arc<IntegrationEnv>,
    entries: watch::Sender<Arc<[Entry]>>,
    logged_orphans: watch::Sender<Vec<Orphan>>,
    changes: mpsc::Sender<FileChange>,
}

impl Integrations {
    /// Nothing runs until the supervisor does.
    pub(crate) fn new(site: IntegrationEnv) -> (Self, Supervisor) {
        let (changes, receiver) = mpsc::channel(1);
        let (entries, logged_orphans) = Default::default();
        let this = Self { env: Arc::new(site), entries, logged_orphans, changes };
        (this.clone(), Supervisor::new(this, receiver))
    }

    /// Applies a stand-alone broker's configuration. Commit its records first.
    pub async fn apply_config(&self, file: broker_config::Integrations) {
        let (done, applied) = oneshot::channel();
        // The process exits if the supervisor has stopped.
        let _ = self.changes.send((file, done)).await;
        let _ = applied.await;
        self.env.schemas.wait_until_compiled(&self.env.raft).await;
    }

    /// Publishes a message as a rule does. Schema validation runs on another thread.
    pub async fn publish(&self, message: Publication) -> Result<Vec<PublishOutcome>, FeedError> {
        let feeds = self.env.feeds.clone();
        let evaluating = spawn_blocking(move || feeds.publish([&message]));
        evaluating.await.map_err(|_| FeedError::Unavailable)?.await
    }

    /// Waits until there is an integration or an orphan.
    pub(crate) async fn wait_for_any(&self) {
        let (mut entries, mut orphans) =
            (self.entries.subscribe(), self.logged_orphans.subscribe());
        tokio::select! {
            _ = entries.wait_for(|entries| !entries.is_empty()) => {}
            _ = orphans.wait_for(|orphans| !orphans.is_empty()) => {}
        }
    }

    /// Lets the threads finish their batches, for a few seconds. End the supervisor first.
    pub async fn stop(&self) {
        let entries = self.entries.send_replace(Arc::default());
        entries.iter().for_each(|entry| entry.thread.stop());
        join_all(entries.iter().map(|entry| entry.thread.wait_for_exit())).await;
    }

    /// The status of each rule, sink and bridge, ordered by kind and name.
    pub fn status(&self) -> Vec<IntegrationStatus> {
        use IntegrationKind::{Bridge, Rule, Sink};
        [Rule, Sink, Bridge].into_iter().flat_map(|kind| self.status_of(kind)).collect()
    }

    pub(crate) fn status_of(&self, kind: IntegrationKind) -> Vec<IntegrationStatus> {
        let (entries, declared) = (Arc::clone(&self.entries.borrow()), self.env.feeds.specs());
        let status = |Entry { version, health, .. }: &Entry| IntegrationStatus {
            version: version.clone(),
            // Read before the queue, so that a batch in transit is counted in at least one.
            backlog: self.backlog(&health.key.feed()),
            queue: queue_status(&self.env.feeds, &declared, &health.key.feed()),
            dead_letters: queue_status(&self.env.feeds, &declared, &health.key.dead_letter_feed()),
            ..health.status()
        };
        entries.iter().filter(|it| it.health.key.kind == kind).map(status).collect()
    }
}
