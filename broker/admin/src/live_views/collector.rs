//! The task that owns this broker's live views. It starts with the first poll.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_admin_api::Reason;
use broker_cluster::inter_thread::WorkerHandle;
use broker_cluster::raft::RaftGroup;
use broker_core::capture::{Subject, TapSpec};
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use broker_records::audit::PendingAuditEntry;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::tree::{Tree, TreePart, TreeQuery};
use super::views::{Page, ViewSpec, Views};
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::worker_queries::command;

/// Maximum number of queued polls.
const POLLS_MAX: usize = 128;
/// Lease check interval while views exist but are not polled.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The data that a poll reads when it renews its lease.
pub(super) enum Read {
    /// Only renews the lease. The coordinating broker sends this first, and audits a new view.
    Nothing,
    /// Ring buffer entries from this sequence number.
    From(Option<u64>),
    Tree(TreeQuery),
}

/// One broker's response to a poll.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) ends_at_ms: u64,
    pub(super) has_ended: bool,
    pub(super) page: Page,
    pub(super) tree: Option<TreePart>,
}

type Job = (Actor, ViewSpec, Read, oneshot::Sender<Result<Part, ApiError>>);

/// Handle to the live view task.
#[derive(Debug, Clone, Default)]
pub(crate) struct CollectorHandle(Arc<OnceLock<mpsc::Sender<Job>>>);

impl CollectorHandle {
    /// Starts the view or renews its lease, and reads it.
    pub(super) async fn poll_view(
        &self,
        context: &AdminContext,
        actor: &Actor,
        wish: ViewSpec,
        read: Read,
    ) -> Result<Part, ApiError> {
        let jobs = self.0.get_or_init(|| {
            let (sender, jobs) = mpsc::channel(POLLS_MAX);
            let (workers, raft) = (Arc::clone(&context.workers), context.raft.clone());
            tokio::spawn(
                Collector { workers, views: Views::default(), tree: None, raft }.run(jobs),
            );
            sender
        });
        let (reply, answer) = oneshot::channel();
        let _ = jobs.try_send((actor.clone(), wish, read, reply));
        answer
            .await
            .map_err(|_| ApiError::new(Reason::Overloaded, "too many pending polls: try again"))?
    }
}

struct Collector {
    workers: Arc<[WorkerHandle]>,
    views: Views,
    /// `None` while no view uses it.
    tree: Option<Tree>,
    raft: RaftGroup,
}

impl Collector {
    async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        loop {
            let next = match self.views.is_empty() {
                true => Ok(jobs.recv().await),
                false => timeout(CHECK_EVERY, jobs.recv()).await,
            };
            match next {
                Ok(Some((actor, wish, read, reply))) => {
                    let _ = reply.send(self.serve(actor, wish, read).await);
                }
                Ok(None) => return,
                // Only a broker that is stopping fails here.
                Err(_) => drop(self.collect().await),
            }
        }
    }

    async fn serve(&mut self, actor: Actor, wish: ViewSpec, read: Read) -> Result<Part, ApiError> {
        let lease = self.views.renew(self.raft.now(), &actor.name, &wish);
        let lease = lease.map_err(|full| ApiError::new(Reason::Overloaded, full.to_string()))?;
        let mut part =
            Part { ends_at_ms: lease.ends_at.0, has_ended: lease.has_ended, ..Part::default() };
        match read {
            Read::Nothing if lease.is_new && wish.has_payloads => {
                broker_services::audit::record_action(PendingAuditEntry::action(
                    actor,
                    audit_text(&wish.subject),
                ));
            }
            Read::Nothing => {}
            Read::From(from) => {
                self.collect().await?;
                part.page = self.views.read(lease.number, from);
            }
            Read::Tree(query) => {
                self.collect().await?;
                part.tree =
                    self.with_tree(move |tree| tree.read(&query, wish.has_payloads)).await?;
            }
        }
        Ok(part)
    }

    /// Sends the active taps to the workers and collects their captures.
    async fn collect(&mut self) -> Result<(), ApiError> {
        let specs: Arc<[TapSpec]> = self.views.taps(self.raft.now()).into();
        let (mut catches, mut tallies) = (Vec::new(), Vec::new());
        for worker in self.workers.iter() {
            let specs = Arc::clone(&specs);
            let harvest = command(worker, move |it, now, _| it.swap_taps(now, &specs)).await?;
            catches.extend(harvest.by_tap);
            tallies.extend(harvest.topic_stats);
        }
        catches.into_iter().for_each(|(number, catch)| self.views.add_capture(number, catch));
        let now = self.raft.now();
        if specs.iter().any(|spec| spec.subject == Subject::AllTopics) {
            self.tree.get_or_insert_with(|| Tree::new(now));
            self.with_tree(move |tree| tree.add(now, tallies)).await?;
        } else if let Some(tree) = self.tree.take() {
            tokio::task::spawn_blocking(move || drop(tree));
        }
        Ok(())
    }

    /// Traversing the tree would block the acceptors, which may share this thread.
    async fn with_tree<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Tree) -> T + Send + 'static,
    ) -> Result<Option<T>, ApiError> {
        let Some(mut tree) = self.tree.take() else { return Ok(None) };
        let (result, tree) = spawn_blocking(move || (work(&mut tree), tree)).await?;
        self.tree = Some(tree);
        Ok(Some(result))
    }
}

/// The audit text for a view with payloads.
fn audit_text(subject: &Subject) -> String {
    match subject {
        Subject::Client(client_id) => format!("traced the client {client_id} with payloads"),
        Subject::Topic(filter) => format!("traced the topics {filter} with payloads"),
        Subject::Messages(filter) => format!("watched the messages of {filter}"),
        Subject::AllTopics => "opened the tree of topics with payloads".to_owned(),
    }
}
