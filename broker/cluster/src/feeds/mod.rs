//! Integration queues (feeds) for rule and bridge threads: reads the local replica and proposes
//! changes. IO. See ADR 14.

mod due;
mod member;
mod retained;
mod validation;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use broker_core::engine::CommitLevel;
use broker_core::feed::{
    FeedError, FeedLag, FeedSpec, Publication, PublishOutcome, Publishing, Queued, Stamp,
};
use broker_core::router::Message;
use broker_core::state::feeds::FeedOperation;
use broker_core::state::{MessageForm, Operation, OperationOutcome, ReplicatedState};
use broker_core::types::Millis;
use futures::future::join_all;
use tokio::runtime::Handle;

pub use member::Member;
use validation::{PendingResult, Validated};
pub use validation::{Validator, ValidatorFactory};

use super::raft::{ProposeError, RaftGroup};
use super::streams::Streams;
use super::{Environment, Process};

/// Maximum size of a batch of operations. A larger operation is proposed on its own.
const BATCH_BYTES: usize = 256 << 10;

/// Maximum messages removed per operation.
const REMOVALS_MAX: usize = 16_384;

/// Bytes that members may publish per low-disk episode. Otherwise a single dead letter would block
/// the queue whose draining frees space. The log still has four times this much.
const RESERVE_BYTES: usize = 4 << 20;

/// Approximate overhead per publication that is charged to the reserve.
const STAMP_BYTES: usize = 256;

/// Publications that are proposed together.
struct Part {
    batches: Vec<Vec<u8>>,
    results: Vec<PendingResult>,
}

/// The feeds of the cluster. Cheap to clone, and usable from any thread with a runtime.
#[derive(Clone)]
pub struct Feeds<E: Environment = Process> {
    raft: RaftGroup<E>,
    store: Arc<ReplicatedState>,
    /// Runs the members' commits, which must outlast a member's own thread.
    runtime: Option<Handle>,
    /// The unused part of [`RESERVE_BYTES`].
    reserve: Arc<AtomicUsize>,
    /// Whether a new filter skips retained messages whose publishers are no longer authorised.
    checks_retained_source: bool,
    validators: Option<ValidatorFactory>,
}

impl<E: Environment> Feeds<E> {
    /// Starts nothing. The caller's runtime later commits the members' acknowledgements.
    #[must_use]
    pub fn new(raft: RaftGroup<E>) -> Self {
        let (runtime, reserve) = (Handle::try_current().ok(), Arc::new(RESERVE_BYTES.into()));
        Self {
            store: raft.state(),
            raft,
            runtime,
            reserve,
            checks_retained_source: false,
            validators: None,
        }
    }

    /// The streams of the same cluster.
    #[must_use]
    pub fn streams(&self) -> Streams<E> {
        Streams::new(self.raft.clone())
    }

    /// Applies `retained.check_source`.
    #[must_use]
    pub const fn with_retained_source_check(mut self, is_checked: bool) -> Self {
        self.checks_retained_source = is_checked;
        self
    }

    /// Replaces the set of feeds with that of policy `serial`, unless a newer one is active. Writes
    /// nothing if it is unchanged. On return, this broker uses the new set.
    ///
    /// # Errors
    /// `Unavailable`, `TooLarge`.
    pub async fn declare(&self, serial: u64, mut feeds: Vec<FeedSpec>) -> Result<(), FeedError> {
        feeds.sort_by(|a, b| a.name.cmp(&b.name));
        if feeds == self.store.declared_feeds() {
            return Ok(());
        }
        let declaration = FeedOperation::Declare { serial, feeds };
        match self.propose(vec![declaration], CommitLevel::AppliedHere).await?[..] {
            [OperationOutcome::Malformed] => Err(FeedError::TooLarge),
            _ => Ok(()),
        }
    }

    /// This cluster's ID for bridge loop detection; 0 before the first feed is declared.
    #[must_use]
    pub fn site_id(&self) -> u64 {
        self.store.feeds().site_id()
    }

    /// All feeds, including orphans, sorted by name.
    #[must_use]
    pub fn specs(&self) -> Vec<FeedSpec> {
        self.store.feeds().specs()
    }

    /// Counts the feeds that match `topic` and whose names start with `prefix`.
    #[must_use]
    pub fn count_matching(&self, prefix: &str, topic: &str) -> usize {
        self.store.feeds().count_matching(prefix, topic)
    }

    /// A feed's cluster-wide lag; `None` if it does not exist.
    #[must_use]
    pub fn lag(&self, feed: &str) -> Option<FeedLag> {
        let lag = self.store.feeds().lag(feed)?;
        let time_of = |id_millis: Millis| self.store.time().time_of_id(id_millis.0 * 1_000);
        Some(FeedLag { oldest: lag.oldest.map(time_of), ..lag })
    }

    /// The oldest messages with a number above `after`, up to about 4 MiB. It may read files.
    ///
    /// # Errors
    /// `Unreadable`.
    pub fn peek(&self, feed: &str, after: u64, count_max: usize) -> Result<Vec<Queued>, FeedError> {
        self.store.feeds().peek(feed, after, count_max).or(Err(FeedError::Unreadable))
    }

    /// Removes messages by their numbers, and waits until this broker has applied that.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn remove(&self, feed: &str, numbers: &[u64]) -> Result<(), FeedError> {
        self.propose(removal_operations(feed, numbers), CommitLevel::AppliedHere).await.map(drop)
    }

    /// Validates and proposes messages immediately, in call order. Only a large call that a queue
    /// can refuse is proposed part by part. Resolves once the messages are routed, so that a member
    /// cannot outrun the workers.
    pub fn publish<'a>(
        &self,
        publications: impl IntoIterator<Item = &'a Publication, IntoIter: Clone>,
    ) -> Publishing {
        let mut publications = publications.into_iter();
        if !self.reserve_space(&publications) {
            return Box::pin(std::future::ready(Err(FeedError::DiskFull)));
        }
        let entering = |it: &'a Publication| it.feed.is_none().then_some((&it.stamp, &it.message));
        let evaluated = match self.validate_messages(publications.clone().map(entering)) {
            Ok(evaluated) => evaluated,
            Err(error) => return Box::pin(std::future::ready(Err(error))),
        };
        let count = evaluated.len();
        let mut parts = self.encode_parts(publications.clone().zip(&evaluated)).into_iter();
        let propose = |feeds: &Self, Part { batches, results }| {
            (feeds.propose_batches(batches, CommitLevel::AppliedHere), results)
        };
        let mut next = parts.next().map(|part| propose(self, part));
        let is_routed = publications.any(|publication| publication.feed.is_none());
        let (feeds, events) = (self.clone(), self.raft.session_events());
        Box::pin(async move {
            let mut answers = Vec::with_capacity(count);
            while let Some((proposed, results)) = next {
                let outcomes = match proposed.await {
                    Ok(outcomes) => outcomes,
                    Err(error) if answers.is_empty() => return Err(error),
                    Err(error) => {
                        answers.resize(count, PublishOutcome::Retry(error.to_string().into()));
                        break;
                    }
                };
                answers.extend(results.into_iter().map(|result| result.resolve(&outcomes)));
                let is_refused = outcomes.contains(&OperationOutcome::QueueFull);
                next = parts.next().filter(|_| !is_refused).map(|part| propose(&feeds, part));
            }
            answers.resize(count, PublishOutcome::QueueFull);
            if is_routed {
                events.wait_routed().await;
            }
            Ok(answers)
        })
    }

    /// Encodes publications. If a queue can refuse them, a part fits in one batch, within which no
    /// message overtakes a refused one on its topic.
    fn encode_parts<'a, 'b>(
        &self,
        publications: impl Iterator<Item = (&'a Publication, &'b Option<Validated>)>,
    ) -> Vec<Part> {
        let can_refuse = self.raft.session_limits().refuses || self.store.feeds().can_refuse();
        let (mut parts, mut refused, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let (mut operations, mut results) = (Vec::new(), Vec::new());
        for (publication, evaluated) in publications {
            let (evaluated, topic) = (evaluated.as_ref(), publication.message.topic());
            if publication.feed.is_none() && refused.contains(topic)
                || self.is_refused_in_memory(publication, evaluated)
            {
                refused.insert(topic);
                results.push(PendingResult::Given(PublishOutcome::QueueFull));
                continue;
            }
            let made = evaluated.into_iter().flat_map(Validated::derived_messages);
            let size: usize =
                made.chain([&publication.message]).map(|it| it.bytes() + STAMP_BYTES).sum();
            if can_refuse && bytes > 0 && bytes + size > BATCH_BYTES / 2 {
                parts.push(Part {
                    batches: encode_batches(take(&mut operations)),
                    results: take(&mut results),
                });
                bytes = 0;
            }
            bytes += size;
            results.push(PendingResult::prepare(publication, evaluated, &mut operations));
        }
        parts.push(Part { batches: encode_batches(operations), results });
        parts
    }

    /// Whether there is disk space for these messages, using the reserve if necessary.
    fn reserve_space<'a>(
        &self,
        publications: &(impl Iterator<Item = &'a Publication> + Clone),
    ) -> bool {
        if self.refill_reserve() {
            return true;
        }
        let charge = |left: usize, Publication { feed, stamp, message }: &Publication| {
            // An inbound bridge message drains no local queue, and can wait at the remote broker.
            let is_arrival = feed.is_none() && stamp.from_bridge;
            let bytes = message.bytes() + stamp.note.as_ref().map_or(0, String::len) + STAMP_BYTES;
            left.checked_sub(bytes).filter(|_| !is_arrival)
        };
        let take_all = |left| publications.clone().try_fold(left, charge);
        self.reserve.try_update(Ordering::Relaxed, Ordering::Relaxed, take_all).is_ok()
    }

    /// False while the disk is nearly full.
    fn refill_reserve(&self) -> bool {
        let has_space = !self.store.is_disk_low();
        if has_space {
            self.reserve.store(RESERVE_BYTES, Ordering::Relaxed);
        }
        has_space
    }

    fn propose(
        &self,
        operations: Vec<FeedOperation<'_>>,
        reach: CommitLevel,
    ) -> impl Future<Output = Result<Vec<OperationOutcome>, FeedError>> + Send + use<E> {
        self.propose_operations(operations.into_iter().map(Operation::Feed).collect(), reach)
    }

    /// Queues operations immediately. One too large for the log has the outcome `Malformed`.
    fn propose_operations(
        &self,
        operations: Vec<Operation<'_>>,
        reach: CommitLevel,
    ) -> impl Future<Output = Result<Vec<OperationOutcome>, FeedError>> + Send + use<E> {
        self.propose_batches(encode_batches(operations), reach)
    }

    fn propose_batches(
        &self,
        batches: Vec<Vec<u8>>,
        reach: CommitLevel,
    ) -> impl Future<Output = Result<Vec<OperationOutcome>, FeedError>> + Send + use<E> {
        let (raft, now) = (self.raft.clone(), self.raft.now());
        let proposed = join_all(
            batches.into_iter().map(|batch| raft.propose_operations(now, batch.into(), reach)),
        );
        async move {
            let mut outcomes = Vec::new();
            for answer in proposed.await {
                match answer {
                    // A batch is stale if a later one of this process has overtaken it.
                    Ok(proposed) if !proposed.outcomes.contains(&OperationOutcome::Stale) => {
                        raft.wait_applied(proposed.log_index).await;
                        outcomes.extend(proposed.outcomes);
                    }
                    Err(ProposeError::TooLong { .. }) => outcomes.push(OperationOutcome::Malformed),
                    _ => return Err(FeedError::Unavailable),
                }
            }
            Ok(outcomes)
        }
    }
}

fn removal_operations<'a>(feed: &'a str, numbers: &'a [u64]) -> Vec<FeedOperation<'a>> {
    let parts = numbers.chunks(REMOVALS_MAX);
    parts.map(|numbers| FeedOperation::Remove { feed, numbers: numbers.into() }).collect()
}

fn publish_operation<'a>(
    feed: Option<&'a str>,
    stamp: &'a Stamp,
    message: &'a Message,
) -> Operation<'a> {
    let (stamp, message) = (Cow::Borrowed(stamp), MessageForm::of(message));
    Operation::Feed(FeedOperation::Publish { feed, stamp, message })
}

fn encode_batches(operations: Vec<Operation<'_>>) -> Vec<Vec<u8>> {
    let (mut batches, mut open) = (Vec::new(), Vec::new());
    for operation in operations {
        let start = open.len();
        let is_encoded = operation.encode(&mut open);
        debug_assert!(is_encoded, "every operation has an encoding");
        if start > 0 && open.len() > BATCH_BYTES {
            let next = open.split_off(start);
            batches.push(std::mem::replace(&mut open, next));
        }
    }
    batches.extend((!open.is_empty()).then_some(open));
    batches
}

fn publish_outcome(outcome: OperationOutcome) -> PublishOutcome {
    match outcome {
        OperationOutcome::Done => PublishOutcome::Yes,
        OperationOutcome::Full => PublishOutcome::Full,
        OperationOutcome::QueueFull => PublishOutcome::QueueFull,
        OperationOutcome::NoFeed => PublishOutcome::NoFeed,
        OperationOutcome::Refused => PublishOutcome::StreamFull,
        _ => PublishOutcome::Invalid,
    }
}
