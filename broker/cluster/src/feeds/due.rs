//! The leader validates the wills and delayed messages of the replicated state.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use broker_core::engine::CommitLevel;
use broker_core::feed::FeedError;
use broker_core::hook_retry::Retry;
use broker_core::state::{MessageForm, Operation, OperationOutcome, Unvalidated};
use broker_core::validation::Purpose;
use openraft::AsyncRuntime;

use super::validation::Validated;
use super::{BATCH_BYTES, Feeds};
use crate::Environment;

/// Batch size for validating and proposing.
const DUE_AT_ONCE: usize = 1_024;
/// A batch ends after this time, so that a slow hook does not delay the verdicts that it has given.
const BATCH_MILLIS_MAX: u64 = 250;
/// Retry delay after a failed batch.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// One pass over the pending messages. A will without a verdict stays for the next pass.
#[derive(Default)]
struct Pass {
    /// The number of the last visited message.
    after: u64,
    /// The clients with such a will. Their later messages wait for it.
    blocked: BTreeSet<String>,
    /// The schedule of the next pass.
    retry: Retry,
}

/// The visited messages, with their results.
type Results = Vec<(Unvalidated, Option<Validated>)>;

impl<E: Environment> Feeds<E> {
    /// Validates due wills and delayed messages while this broker is leader. Runs until dropped.
    pub async fn evaluate_due(self) {
        while self.meta.time_known().await.is_err() {}
        let (mut leadership, mut pass) = (self.meta.leadership(), Pass::default());
        loop {
            let due = self.next_due(&mut pass).await;
            if leadership.borrow_and_update().leader != Some(self.meta.node_id()) {
                drop((due, std::mem::take(&mut pass)));
                if leadership.changed().await.is_err() {
                    // The task that monitors the Raft group reports its shutdown.
                    return std::future::pending().await;
                }
                continue;
            }
            match self.settle(std::mem::take(&mut pass), due).await {
                Ok(next) if next.blocked.is_empty() => {}
                Ok(next) => pass = next,
                Err(error) => {
                    tracing::debug!(%error, "cannot validate wills and delayed messages yet");
                    E::Runtime::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Waits for new messages, or for the next pass.
    async fn next_due(&self, pass: &mut Pass) -> Vec<Unvalidated> {
        loop {
            let after = pass.after;
            let due = poll_fn(|context| {
                let due = self.store.unjudged(
                    self.meta.now(),
                    after,
                    (DUE_AT_ONCE, BATCH_BYTES),
                    context.waker(),
                );
                if due.is_empty() { Poll::Pending } else { Poll::Ready(due) }
            });
            if pass.blocked.is_empty() {
                return due.await;
            }
            let delay = Duration::from_millis(pass.retry.due.since(self.meta.now()));
            match E::Runtime::timeout(delay, due).await {
                Ok(due) => return due,
                Err(_) => *pass = Pass { retry: pass.retry, ..Pass::default() },
            }
        }
    }

    /// May block on an extension.
    fn visit(&self, mut pass: Pass, due: Vec<Unvalidated>) -> Result<(Pass, Results), FeedError> {
        let mut gate = self.gates.as_ref().map_or(Ok(None), |gates| gates())?;
        let (mut results, end) = (Vec::new(), self.meta.now().plus(BATCH_MILLIS_MAX));
        for one in due.into_iter().take_while(|_| self.meta.now() < end) {
            pass.after = one.number;
            if pass.blocked.contains(&one.stamp.client_id) {
                continue;
            }
            let result = gate
                .as_mut()
                .and_then(|gate| self.evaluate_one(gate, Purpose::Due, (&one.stamp, &one.message)));
            let is_waiting = !one.is_delayed && one.message.expires_at() > self.meta.now();
            if is_waiting && result.as_ref().is_some_and(Validated::must_retry) {
                if pass.blocked.is_empty() {
                    pass.retry.fail(self.meta.now());
                }
                pass.blocked.insert(one.stamp.client_id);
            } else {
                results.push((one, result));
            }
        }
        Ok((pass, results))
    }

    async fn settle(&self, pass: Pass, due: Vec<Unvalidated>) -> Result<Pass, FeedError> {
        let feeds = self.clone();
        let visited = E::blocking(move || Ok(feeds.visit(pass, due))).await;
        let (pass, results) = visited.map_err(|_| FeedError::Unavailable)??;
        let (mut operations, mut places) = (Vec::new(), Vec::new());
        for &(Unvalidated { number, is_delayed, .. }, ref result) in &results {
            places.push((number, operations.len()));
            if is_delayed && result.as_ref().is_some_and(Validated::must_retry) {
                operations.push(Operation::ValidationFailed { number });
                continue;
            }
            let is_passed = result.as_ref().is_none_or(Validated::is_passed);
            let others = result.iter().flat_map(Validated::others).map(MessageForm::of).collect();
            operations.push(Operation::Validated { number, is_passed, others });
            operations.extend(result.iter().flat_map(Validated::notes));
        }
        let outcomes = self.propose_operations(operations, CommitLevel::AppliedHere).await?;
        for (number, place) in places {
            if outcomes.get(place) == Some(&OperationOutcome::Malformed) {
                tracing::warn!("dropped a will or delayed message: too large after transformation");
                let dropped = Operation::Validated { number, is_passed: false, others: Vec::new() };
                self.propose_operations(vec![dropped], CommitLevel::AppliedHere).await?;
            }
        }
        Ok(pass)
    }
}
