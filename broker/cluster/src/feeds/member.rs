//! This broker's membership in one integration queue (feed).

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};
use std::time::Duration;

use broker_core::engine::CommitLevel;
use broker_core::feed::{FeedError, FeedMember, Publication, Publishing, Queued};
use broker_core::state::OperationOutcome;
use broker_core::state::feeds::{FeedCursor, FeedOperation, MemberRole};
use broker_core::types::Millis;
use openraft::AsyncRuntime;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot};

use super::{Feeds, removal_operations};
use crate::{Environment, Process, spawn};
use broker_process::poison_free_lock::lock;

/// A member stops when its replica has been unconfirmed for this long: longer than an election, but
/// before the leader reassigns its messages.
const CUT_OFF_MILLIS: u64 = 3_000;

/// Interval at which an idle member checks for that timeout.
const CUT_OFF_CHECK: Duration = Duration::from_millis(500);

/// Retry delay after a failed proposal.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A feed membership. On drop, it commits its acknowledgements and then leaves.
pub struct Member<E: Environment = Process> {
    feeds: Feeds<E>,
    feed: String,
    attachment: u64,
    joined_at: Millis,
    cursor: Mutex<FeedCursor>,
    changes: Arc<Changes>,
    /// Acknowledged message numbers awaiting commit. Bounded by the feed's limits.
    acknowledged: Arc<Mutex<Vec<u64>>>,
    /// Wakes the commit task, and stops it when dropped.
    commit: mpsc::Sender<()>,
    /// Closed when that task has ended.
    left: oneshot::Receiver<()>,
}

/// Forwards state change notifications to all of a member's futures.
#[derive(Default)]
struct Changes(Notify);

impl Wake for Changes {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

impl<E: Environment> Feeds<E> {
    /// Joins the feed, replacing this broker's earlier membership. Cancel-safe.
    ///
    /// # Errors
    /// `Lost` if the feed does not exist, `Unavailable`. The caller must retry after
    /// `Unavailable`, because messages may already be assigned to this broker.
    pub async fn join(&self, feed: &str) -> Result<Member<E>, FeedError> {
        let (answer, answered) = oneshot::channel();
        let joined = self.propose(vec![FeedOperation::Join { feed }], CommitLevel::AppliedHere);
        let (feeds, feed) = (self.clone(), feed.to_owned());
        self.spawn(async move {
            let member = joined.await.and_then(|outcomes| match outcomes[..] {
                [OperationOutcome::Attached { attachment, .. }] => {
                    Ok(Member::start(feeds, feed, attachment))
                }
                _ => Err(FeedError::Lost),
            });
            // If the caller has cancelled, the member is dropped and leaves.
            let _ = answer.send(member);
        });
        answered.await.unwrap_or(Err(FeedError::Unavailable))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _entered = self.runtime.as_ref().map(Handle::enter);
        spawn::<E>(task);
    }

    /// Proposes operations until they are committed.
    async fn commit(&self, operations: Vec<FeedOperation<'_>>, reach: CommitLevel) {
        while self.propose(operations.clone(), reach).await.is_err() {
            E::Runtime::sleep(RETRY_PAUSE).await;
        }
    }
}

impl<E: Environment> Member<E> {
    fn start(feeds: Feeds<E>, feed: String, attachment: u64) -> Self {
        let ((commit, mut asked), (has_left, left)) = (mpsc::channel(1), oneshot::channel());
        let acknowledged = Arc::<Mutex<Vec<u64>>>::default();
        let member = Self {
            feeds: feeds.clone(),
            feed: feed.clone(),
            attachment,
            joined_at: feeds.raft.now(),
            cursor: Mutex::default(),
            changes: Arc::default(),
            acknowledged: Arc::clone(&acknowledged),
            commit,
            left,
        };
        member.feeds.spawn(async move {
            while asked.recv().await.is_some() {
                let numbers = std::mem::take(&mut *lock(&acknowledged));
                feeds.commit(removal_operations(&feed, &numbers), CommitLevel::Later).await;
            }
            let leave = FeedOperation::Leave { feed: &feed, attachment };
            feeds.commit(vec![leave], CommitLevel::AppliedHere).await;
            drop(has_left);
        });
        member
    }

    /// Leaves the feed and waits for the commit, indefinitely if there is no leader.
    pub async fn leave(self) {
        drop(self.commit);
        let _ = self.left.await;
    }

    /// Peeks at the first message after `after`. [`FeedMember::read`] still returns it.
    pub fn next_after(&self, after: u64) -> Option<Queued> {
        self.feeds.store.feeds().next_after(&self.feed, self.attachment, after).ok().flatten()
    }

    fn has_lost_contact(&self) -> bool {
        let since = Millis(self.feeds.raft.now().0.saturating_sub(CUT_OFF_MILLIS));
        since > self.joined_at && !self.feeds.store.is_confirmed_at(since)
    }

    /// Calls `look` after each change until it finds something, or the membership ends.
    async fn wait_until<T>(
        &self,
        mut look: impl FnMut(MemberRole) -> Option<T>,
    ) -> Result<T, FeedError> {
        let (store, waker) = (&self.feeds.store, Waker::from(Arc::clone(&self.changes)));
        loop {
            let mut changed = pin!(self.changes.0.notified());
            // Register before checking, so that no wake-up is missed.
            changed.as_mut().enable();
            let standing = store.feeds().watch_role(&self.feed, self.attachment, &waker);
            if standing == MemberRole::Gone || self.has_lost_contact() {
                return Err(FeedError::Lost);
            }
            if let Some(found) = look(standing) {
                return Ok(found);
            }
            if store.is_only_replica() {
                changed.await;
            } else {
                let _ = E::Runtime::timeout(CUT_OFF_CHECK, changed).await;
            }
        }
    }
}

impl<E: Environment> FeedMember for Member<E> {
    async fn turn(&self) -> Result<(), FeedError> {
        self.wait_until(|standing| (standing == MemberRole::First).then_some(())).await?;
        self.feeds.queue_newly_retained(&self.feed).await
    }

    async fn queue_retained(&self) -> Result<(), FeedError> {
        self.feeds.queue_retained(&self.feed).await
    }

    async fn lost(&self) {
        let _ = self.wait_until(|_| None::<()>).await;
    }

    async fn read(&self, count_max: usize, bytes_max: usize) -> Result<Vec<Queued>, FeedError> {
        let store = self.feeds.store.feeds();
        let read = self.wait_until(|_| {
            let cursor = &mut lock(&self.cursor);
            let read = store.read(&self.feed, self.attachment, cursor, count_max, bytes_max);
            // A damaged message is read again after its repair.
            read.ok().filter(|read| !read.is_empty())
        });
        read.await
    }

    fn acknowledge(&self, numbers: &[u64]) {
        self.feeds.refill_reserve();
        lock(&self.acknowledged).extend_from_slice(numbers);
        // If the channel is full, a wake-up is already pending.
        let _ = self.commit.try_send(());
    }

    fn publish(&self, publications: &[Publication]) -> Publishing {
        self.feeds.publish(publications)
    }
}
