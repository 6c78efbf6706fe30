//! Delivers a batch to a rule's targets, retrying until each row is accepted or rejected.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use broker_core::feed::{FeedMember as _, Publication, PublishOutcome};
use broker_integration_spec::Request;
use broker_records::Digest;
use broker_redact::Sensitive;
use broker_sinks::{AmbiguousError, Fault, Outcome};
use futures::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::Running;
use super::batch::{Batch, Origin, Outputs, Undelivered};
use super::batch_limit::BatchLimit;
use super::retry_queue::{Attempt, Progress, RetryQueue, TargetHistory};
use crate::integrations::thread::BACKOFF;

/// How long an unordered rule probes with later rows between two backoffs.
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// An ordered rule probes for this fraction of a backoff. If the target recovers during a probe,
/// one row arrives out of order.
const ORDERED_SEARCH_DIVISOR: u32 = 20;

/// Only one rule at a time writes dead letters this large. Each is copied several times before it
/// reaches the Raft log, and many rules may fail on the same message.
const LARGE_LETTERS_BYTES: usize = 256 << 10;
/// Maximum wait for that permit, so that one stuck write does not block other rules.
const LETTERS_WAIT_MAX: Duration = Duration::from_secs(2);

/// The state shared by all batches of one action.
#[derive(Default)]
pub(super) struct Target {
    history: RefCell<TargetHistory>,
    /// Held while a row is sent as a probe, so that its batch does not send it too.
    probe_lock: Mutex<()>,
    /// The earliest time of the next probe.
    next_probe: Cell<Option<Instant>>,
    batch_limit: RefCell<BatchLimit>,
}

/// The delivery context of one action.
struct ActionSender<'a, T, S> {
    name: &'a dyn Display,
    target: &'a Target,
    /// Sends rows, and returns one outcome for each.
    send: S,
    /// Finds the action's first row among those of a message.
    first_row: &'a dyn Fn(Batch) -> Option<(Origin, T)>,
}

impl Running<'_> {
    /// Runs all actions at once, writes the dead letters, and then acknowledges.
    pub(super) async fn deliver(&self, mut batch: Batch) {
        let _charge = self.context.env.rule_memory.charge(batch.bytes);
        let outputs = std::mem::take(&mut batch.outputs).into_iter();
        let acting = outputs.map(async |(at, outputs)| (at, self.run_action(at, outputs).await));
        for (action, Undelivered { refused, unsent }) in join_all(acting).await {
            batch.leave_queued(unsent);
            for (origin, reason) in refused {
                batch.record_rejection(origin, Some(action), reason);
            }
        }
        self.write_dead_letters_limited(&mut batch).await;
        let (numbers, finished) = batch.finished_messages();
        self.context.health.update_counts(|counts| *counts += finished);
        self.member.acknowledge(&numbers);
    }

    async fn run_action(&self, at: usize, outputs: Outputs) -> Undelivered {
        let (action, spec) = (&self.evaluator.rule.actions[at], &self.work.definition.spec);
        if let Some(sink) = self.sink_of(action) {
            let name = Digest::of(format!("{}/{at}", spec.name).as_bytes()).to_string();
            let write = async |rows: &[(Origin, Arc<Request>)]| {
                let requests =
                    rows.iter().map(|(at, request)| (at.id, at.row, Arc::clone(request)));
                let started = Instant::now();
                let outcomes = sink.write(&name[..12], requests.collect(), spec.ordered).await;
                // If the server is reachable, a message that fails on its own may be poison.
                if let ([(_, request)], [Outcome::Retry(fault)]) = (rows, &outcomes[..])
                    && started.elapsed() >= self.limits.timeout
                    && request.runs_code()
                    && sink.probe(None).await.is_ok()
                {
                    let reason = fault.to_string().into();
                    let uncertainty =
                        AmbiguousError { reason, is_deterministic: false, is_isolated: false };
                    return vec![Outcome::Doubted(uncertainty)];
                }
                let limit = &self.targets[at].batch_limit;
                if !outcomes.iter().all(|outcome| matches!(outcome, Outcome::Retry(_))) {
                    limit.borrow_mut().record_success(rows.len());
                } else if rows.len() > 1
                    && started.elapsed() < self.limits.timeout
                    && sink.probe(None).await.is_ok()
                {
                    limit.borrow_mut().record_failure(rows.len());
                }
                outcomes
            };
            let first_row =
                &|mut batch: Batch| batch.outputs.remove(&at)?.requests.into_iter().next();
            let way =
                ActionSender { name: action, target: &self.targets[at], send: write, first_row };
            return self.send_with_retries(&way, outputs.requests).await;
        }
        let full = |publication: &Publication| {
            Outcome::Refused(Sensitive::from(match publication.feed {
                Some(_) => "its queue is full",
                None => "the retained message store or the subscribers' queues are full",
            }))
        };
        self.publish_all(action, outputs.publications, full).await
    }

    async fn write_dead_letters_limited(&self, batch: &mut Batch) {
        let turns = &self.context.env.parse_cache.dead_letter_permit;
        let _turn = match batch.failed_bytes() {
            LARGE_LETTERS_BYTES.. => timeout(LETTERS_WAIT_MAX, turns.acquire()).await.ok(),
            _ => None,
        };
        self.write_dead_letters(batch).await;
    }

    async fn write_dead_letters(&self, batch: &mut Batch) {
        let (health, letters) = (&self.context.health, &self.evaluator.dead_letters);
        let (mut kept, mut announced) = (Vec::new(), Vec::new());
        for (origin, queued, cause) in batch.dead_letters(&self.evaluator.rule.actions) {
            health.record_error(cause.redacted(), "a message became a dead letter");
            for letter in letters.write(queued, &cause) {
                let list = if letter.feed.is_some() { &mut kept } else { &mut announced };
                list.push((origin, letter));
            }
        }
        // A full queue has counted the drop.
        let publish = |rows| self.publish_all(&"dead letters", rows, |_| Outcome::Delivered);
        let (kept, _) = tokio::join!(publish(kept), publish(announced));
        batch.leave_queued(kept.unsent);
        for (origin, reason) in kept.refused {
            health.record_error(
                reason.redacted(),
                "cannot store a dead letter, so its message stays queued",
            );
            batch.leave_queued([origin]);
        }
    }

    /// Publishes rows to the cluster. Its results are definite, so no probing is needed.
    async fn publish_all(
        &self,
        name: &dyn Display,
        rows: Vec<(Origin, Publication)>,
        full: impl Fn(&Publication) -> Outcome,
    ) -> Undelivered {
        let send = async |rows: &[(Origin, Publication)]| self.publish(rows, &full).await;
        self.send_with_retries(
            &ActionSender { name, target: &Target::default(), send, first_row: &|_| None },
            rows,
        )
        .await
    }

    async fn publish(
        &self,
        rows: &[(Origin, Publication)],
        full: impl Fn(&Publication) -> Outcome,
    ) -> Vec<Outcome> {
        let retry = |reason: &str| Outcome::Retry(Fault::Unavailable(reason.into()));
        let publications = rows.iter().map(|(_, row)| row);
        let answers = match self.context.env.feeds.publish(publications.clone()).await {
            Ok(answers) => answers,
            Err(error) => return vec![retry(&error.to_string()); rows.len()],
        };
        let outcomes = answers.iter().zip(publications).map(|(answer, publication)| match answer {
            PublishOutcome::Yes | PublishOutcome::Marked(_) => Outcome::Delivered,
            PublishOutcome::Refused(reason) => Outcome::Refused(reason.clone()),
            PublishOutcome::StreamFull => Outcome::Refused(PublishOutcome::STREAM_FULL.into()),
            PublishOutcome::Full => full(publication),
            PublishOutcome::QueueFull => retry("a queue with whenFull: Refuse is full"),
            PublishOutcome::Retry(reason) => retry(reason.redacted()),
            PublishOutcome::NoFeed => retry("its queue does not exist yet"),
            PublishOutcome::Invalid => Outcome::Refused(
                "the message is too large, or its topic is invalid or reserved".into(),
            ),
        });
        outcomes.collect()
    }

    /// Sends the rows in order, and retries transient failures until the rule stops.
    async fn send_with_retries<T>(
        &self,
        way: &ActionSender<'_, T, impl AsyncFn(&[(Origin, T)]) -> Vec<Outcome>>,
        rows: Vec<(Origin, T)>,
    ) -> Undelivered {
        let (mut problem, mut backoff) = (self.context.health.new_problem_slot(), BACKOFF);
        let evidence = &way.target.history;
        drop(way.target.probe_lock.lock().await);
        let mut line = RetryQueue::new(rows, &mut evidence.borrow_mut());
        let mut count_max = self.limits.messages_max;
        let capped = |count| way.target.batch_limit.borrow().cap(count);
        while let Some(turn) = line.next_attempt(capped(count_max)) {
            let started = Instant::now();
            let Progress { has_settled, fault, ambiguous, .. } =
                self.send_attempt(way, &mut line, turn).await;
            if has_settled {
                backoff = BACKOFF;
            }
            count_max = match (turn, started.elapsed()) {
                // A large attempt is wasted if all its rows fail.
                _ if ambiguous.is_some() => 1,
                (_, time) if has_settled && time < self.limits.timeout / 4 => {
                    self.limits.messages_max.min(count_max * 2)
                }
                // A slow target would never finish the same rows in time.
                (Attempt::Others(count), time) if !has_settled && time >= self.limits.timeout => {
                    count.div_ceil(2)
                }
                _ => count_max,
            };
            let pause = backoff.clone().next_delay();
            let reason = match (fault, ambiguous) {
                (Some(fault), _) => fault,
                (None, Some(ambiguous)) => {
                    let wants_witness = line.needs_probe(&ambiguous, &evidence.borrow());
                    if wants_witness && self.probe_with_later_rows(way, &mut line, pause).await {
                        continue;
                    }
                    format!("{}; messages stay queued until one is accepted", ambiguous.reason)
                }
                (None, None) => {
                    problem.clear();
                    continue;
                }
            };
            problem.set(format_args!("{}: {reason}", way.name));
            self.context.health.update_counts(|counts| counts.retries += 1);
            if self.context.unless_stopped(sleep(backoff.next_delay())).await.is_none() {
                break;
            }
        }
        line.undelivered()
    }

    async fn send_attempt<T>(
        &self,
        way: &ActionSender<'_, T, impl AsyncFn(&[(Origin, T)]) -> Vec<Outcome>>,
        line: &mut RetryQueue<T>,
        turn: Attempt,
    ) -> Progress {
        let started = Instant::now();
        let outcomes = (way.send)(line.rows(turn)).await;
        let has_failed = outcomes.iter().any(|outcome| *outcome != Outcome::Delivered);
        line.has_timed_out |= has_failed && started.elapsed() >= self.limits.timeout;
        line.apply_outcomes(turn, outcomes, &mut way.target.history.borrow_mut())
    }

    /// Probes the target with the rows after the suspects, from this batch and then the queue.
    /// Returns whether one succeeded. `pause` is the backoff that follows otherwise.
    async fn probe_with_later_rows<T>(
        &self,
        way: &ActionSender<'_, T, impl AsyncFn(&[(Origin, T)]) -> Vec<Outcome>>,
        line: &mut RetryQueue<T>,
        pause: Duration,
    ) -> bool {
        let is_ordered = self.work.definition.spec.ordered;
        let time = if is_ordered { pause / ORDERED_SEARCH_DIVISOR } else { SEARCH_TIME };
        let (started, next_search) = (Instant::now(), &way.target.next_probe);
        if next_search.get().is_some_and(|next| started < next) {
            return false;
        }
        loop {
            let end = if line.has_non_suspects() {
                let Progress { has_succeeded, fault, .. } =
                    self.send_attempt(way, line, Attempt::Others(1)).await;
                (has_succeeded || fault.is_some()).then_some(has_succeeded)
            } else {
                self.probe_from_queue(way).await
            };
            let spent = started.elapsed();
            if is_ordered && end != Some(true) && spent >= self.limits.timeout {
                // A single timeout far exceeds the probing time budget.
                next_search.set(Some(started + spent * ORDERED_SEARCH_DIVISOR));
            }
            if end.is_some() || spent >= time {
                return end == Some(true);
            }
        }
    }

    /// Probes with the next message that is not yet in a batch. See [`TargetHistory::record_probe`].
    async fn probe_from_queue<T>(
        &self,
        way: &ActionSender<'_, T, impl AsyncFn(&[(Origin, T)]) -> Vec<Outcome>>,
    ) -> Option<bool> {
        let (evidence, _turn) = (&way.target.history, way.target.probe_lock.lock().await);
        let Ok(schemas) = self.applied_schemas().await else { return Some(false) };
        let after = evidence.borrow().probed_until.max(self.dispatched_until.get());
        let Some(queued) = self.member.next_after(after) else { return Some(false) };
        let (mut batch, number) = (Batch::default(), queued.number);
        let permit = self.context.env.rule_memory.evaluation_permit();
        self.evaluate(&mut batch, queued, schemas.as_ref());
        drop(permit);
        self.crash_marker.clear();
        let Some(row) =
            (way.first_row)(batch).filter(|(row, _)| !evidence.borrow().was_sent_as_probe(*row))
        else {
            evidence.borrow_mut().probed_until = number;
            return None;
        };
        let outcome = (way.send)(std::slice::from_ref(&row)).await.pop()?;
        evidence.borrow_mut().record_probe(row.0, &outcome)
    }
}
