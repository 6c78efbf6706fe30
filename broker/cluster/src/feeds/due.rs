//! The leader validates the wills and delayed messages of the replicated state.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

use broker_core::engine::CommitLevel;
use broker_core::feed::FeedError;
use broker_core::hook_retry::Retry;
use broker_core::state::{MessageForm, Operation, OperationOutcome, Unvalidated};
use broker_core::validation::Purpose;
use futures::StreamExt;
use openraft::AsyncRuntime;
use tokio::sync::watch;

use super::validation::Validated;
use super::{BATCH_BYTES, Feeds};
use crate::Environment;

/// Batch size for validating and proposing.
const DUE_AT_ONCE: usize = 1_024;
/// A batch ends after this time, so that a slow hook does not delay the verdicts that it has given.
const BATCH_MILLIS_MAX: u64 = 250;
/// Concurrent validations while hooks are slow, and their number before the next serial batch.
const CONCURRENCY: usize = 8;
const CONCURRENT_BATCH: usize = 64;
/// Retry delay after a failed batch.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Later messages wait behind a client's will, or behind its delayed message on the same topic.
type Blocked = BTreeSet<(String, Option<String>)>;

/// Messages with their verdicts.
type Verdicts = Vec<(u64, Option<Validated>)>;

fn is_blocked(blocked: &Blocked, one: &Unvalidated) -> bool {
    !blocked.is_empty()
        && [None, Some(one.message.topic().to_owned())]
            .into_iter()
            .any(|topic| blocked.contains(&(one.stamp.client_id.clone(), topic)))
}

impl<E: Environment> Feeds<E> {
    /// Validates due wills and delayed messages while this broker is leader. Runs until dropped.
    ///
    /// A message without a verdict stays pending. Retries run separately, and delay only its client.
    pub async fn validate_due_messages(self) {
        while self.raft.wait_time_known().await.is_err() {}
        let (visited, retries) = watch::channel(0);
        futures::future::join(self.validate_new(visited), self.retry_pending(retries)).await;
    }

    /// Visits each message once, and publishes the last number in `visited`.
    async fn validate_new(&self, visited: watch::Sender<u64>) {
        loop {
            self.wait_until_leader().await;
            let after = *visited.borrow();
            let due = poll_fn(|context| {
                let due = self.pending(after, Some(context.waker()));
                if due.is_empty() { Poll::Pending } else { Poll::Ready(due) }
            })
            .await;
            let last = due.last().map_or(after, |it| it.number);
            match self
                .validate_all(
                    due.into_iter().filter(|it| !it.has_predecessor).collect(),
                    &mut Blocked::new(),
                )
                .await
            {
                Ok(()) => _ = visited.send_replace(last),
                Err(error) => {
                    tracing::debug!(%error, "cannot validate wills and delayed messages yet");
                    E::Runtime::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Makes passes over the visited messages that are still pending, with backoff.
    async fn retry_pending(&self, mut visited: watch::Receiver<u64>) {
        let mut retry = Retry::default();
        loop {
            self.wait_until_leader().await;
            let (end, mut after, mut blocked) = (*visited.borrow_and_update(), 0, Blocked::new());
            let oldest = || self.store.unvalidated_numbers().map(|(first, _)| first);
            let before = oldest();
            while oldest().is_some_and(|first| first <= end) {
                let due = VecDeque::from_iter(
                    self.pending(after, None).into_iter().take_while(|it| it.number <= end),
                );
                let Some(last) = due.back() else { break };
                after = last.number;
                if self.validate_all(due, &mut blocked).await.is_err() {
                    break;
                }
            }
            // The messages that waited behind a poison one must not inherit its backoff.
            if after == 0 || oldest() != before {
                retry = Retry::default();
            }
            if after == 0 {
                let _ = visited.changed().await;
            }
            retry.record_failure(self.raft.now());
            E::Runtime::sleep(Duration::from_millis(retry.due.since(self.raft.now()))).await;
        }
    }

    /// Waits until this broker is leader.
    async fn wait_until_leader(&self) {
        if self
            .raft
            .leadership()
            .wait_for(|it| it.leader == Some(self.raft.node_id()))
            .await
            .is_err()
        {
            // The task that monitors the Raft group reports its shutdown.
            std::future::pending::<()>().await;
        }
    }

    fn pending(&self, after: u64, waker: Option<&Waker>) -> Vec<Unvalidated> {
        self.store.unvalidated(self.raft.now(), after, (DUE_AT_ONCE, BATCH_BYTES), waker)
    }

    /// Validates messages in order. If that is slow, those of different clients run concurrently.
    async fn validate_all(
        &self,
        mut due: VecDeque<Unvalidated>,
        blocked: &mut Blocked,
    ) -> Result<(), FeedError> {
        while !due.is_empty() {
            (due, *blocked) = self.validate_batch(due, std::mem::take(blocked)).await?;
            due.retain(|it| !is_blocked(blocked, it));
            let (mut clients, mut calls) = (BTreeSet::new(), Vec::new());
            while calls.len() < CONCURRENT_BATCH
                && let Some(one) = due.pop_front_if(|it| clients.insert(it.stamp.client_id.clone()))
            {
                calls.push(self.validate_batch([one].into(), Blocked::new()));
            }
            let mut calls = futures::stream::iter(calls).buffer_unordered(CONCURRENCY);
            while let Some(settled) = calls.next().await {
                blocked.extend(settled?.1);
            }
        }
        Ok(())
    }

    /// Validates the first messages, and returns the rest.
    async fn validate_batch(
        &self,
        mut due: VecDeque<Unvalidated>,
        mut blocked: Blocked,
    ) -> Result<(VecDeque<Unvalidated>, Blocked), FeedError> {
        if self.raft.leadership().borrow().leader != Some(self.raft.node_id()) {
            return Err(FeedError::Unavailable);
        }
        let feeds = self.clone();
        let visited =
            E::blocking(move || Ok((feeds.collect_verdicts(&mut due, &mut blocked), due, blocked)))
                .await;
        let (verdicts, due, blocked) = visited.map_err(|_| FeedError::Unavailable)?;
        self.commit_verdicts(verdicts?).await.map(|()| (due, blocked))
    }

    /// May block on an extension.
    fn collect_verdicts(
        &self,
        due: &mut VecDeque<Unvalidated>,
        blocked: &mut Blocked,
    ) -> Result<Verdicts, FeedError> {
        let mut validator = self.validators.as_ref().map_or(Ok(None), |validators| validators())?;
        let (mut verdicts, end) = (Vec::new(), self.raft.now().plus(BATCH_MILLIS_MAX));
        while let Some(one) = due.pop_front_if(|_| self.raft.now() < end) {
            if is_blocked(blocked, &one) {
                continue;
            }
            let result = validator.as_mut().and_then(|validator| {
                self.validate_message(validator, Purpose::Due, (&one.stamp, &one.message))
            });
            if result.as_ref().is_some_and(Validated::must_retry)
                && one.message.expires_at() > self.raft.now()
            {
                blocked.insert((
                    one.stamp.client_id,
                    one.is_delayed.then(|| one.message.topic().to_owned()),
                ));
            } else {
                verdicts.push((one.number, result));
            }
        }
        Ok(verdicts)
    }

    async fn commit_verdicts(&self, verdicts: Verdicts) -> Result<(), FeedError> {
        let (mut operations, mut places) = (Vec::new(), Vec::new());
        for &(number, ref result) in &verdicts {
            places.push((number, operations.len()));
            let is_passed = result.as_ref().is_none_or(Validated::is_accepted);
            let others =
                result.iter().flat_map(Validated::derived_messages).map(MessageForm::of).collect();
            operations.push(Operation::Validated { number, is_passed, others });
            operations.extend(result.iter().flat_map(Validated::report_operations));
        }
        let outcomes = self.propose_operations(operations, CommitLevel::AppliedHere).await?;
        for (number, place) in places {
            if outcomes.get(place) == Some(&OperationOutcome::Malformed) {
                tracing::warn!("dropped a will or delayed message: too large after transformation");
                let dropped = Operation::Validated { number, is_passed: false, others: Vec::new() };
                self.propose_operations(vec![dropped], CommitLevel::AppliedHere).await?;
            }
        }
        Ok(())
    }
}
