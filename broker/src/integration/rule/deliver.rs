//! Hands a batch to a rule's targets until each row is taken or refused for good.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;

use broker_core::feed::{Accepted, FeedMember as _, Publication};
use broker_integration::Request;
use broker_records::Digest;
use broker_sinks::{Fault, Outcome};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::Running;
use super::batch::{Batch, Origin, Outputs, Undelivered};
use crate::integration::thread::Backoff;

impl Running<'_> {
    /// Runs all actions at once, writes the dead letters, and then acknowledges.
    pub(super) async fn deliver(&self, mut batch: Batch) {
        let outputs = std::mem::take(&mut batch.outputs).into_iter();
        let acting = outputs.map(async |(at, outputs)| (at, self.act(at, outputs).await));
        for (action, Undelivered { refused, unsent }) in join_all(acting).await {
            batch.leave_queued(unsent);
            for (origin, reason) in refused {
                batch.refuse(origin, Some(action), reason);
            }
        }
        self.write_dead_letters(&mut batch).await;
        let (numbers, finished) = batch.finished();
        self.context.health.count(|counts| *counts += finished);
        self.member.acknowledge(&numbers);
    }

    async fn act(&self, at: usize, outputs: Outputs) -> Undelivered {
        let (action, spec) = (&self.evaluator.rule.actions[at], &self.work.definition.spec);
        if let Some(sink) = self.sink_of(action) {
            let name = Digest::of(format!("{}/{at}", spec.name).as_bytes()).to_string();
            let write = async |rows: &[(Origin, Arc<Request>)]| {
                let requests =
                    rows.iter().map(|(at, request)| (at.id, at.row, Arc::clone(request)));
                sink.write(&name[..12], requests.collect(), spec.ordered).await
            };
            return self.retry(action, outputs.requests, write).await;
        }
        let full = |publication: &Publication| {
            Outcome::Refused(String::from(match publication.feed {
                Some(_) => "its queue is full",
                None => "the retained messages or the subscribers' queues are full",
            }))
        };
        self.retry(action, outputs.publications, async |rows| self.publish(rows, full).await).await
    }

    async fn write_dead_letters(&self, batch: &mut Batch) {
        let (health, letters) = (&self.context.health, &self.evaluator.letters);
        let (mut kept, mut announced) = (Vec::new(), Vec::new());
        for (origin, queued, cause) in batch.dead_letters(&self.evaluator.rule.actions) {
            health.error(cause.reason(), "a message became a dead letter");
            for letter in letters.write(queued, &cause) {
                let list = if letter.feed.is_some() { &mut kept } else { &mut announced };
                list.push((origin, letter));
            }
        }
        // A full queue has counted the drop.
        let publish = async |rows: &[_]| self.publish(rows, |_| Outcome::Delivered).await;
        let target = "dead letters";
        let (kept, _) =
            tokio::join!(self.retry(target, kept, publish), self.retry(target, announced, publish));
        batch.leave_queued(kept.unsent);
        for (origin, reason) in kept.refused {
            health.error(&reason, "a dead letter can't be kept, so its message stays queued");
            batch.leave_queued([origin]);
        }
    }

    async fn publish(
        &self,
        rows: &[(Origin, Publication)],
        full: impl Fn(&Publication) -> Outcome,
    ) -> Vec<Outcome> {
        let retry = |reason: &str| Outcome::Retry(Fault::Unavailable(reason.into()));
        let publications: Vec<_> = rows.iter().map(|(_, row)| row.clone()).collect();
        let answers = match self.member.publish(&publications).await {
            Ok(answers) => answers,
            Err(error) => return vec![retry(&error.to_string()); rows.len()],
        };
        let outcomes =
            answers.iter().zip(&publications).map(|(answer, publication)| match answer {
                Accepted::Yes => Outcome::Delivered,
                Accepted::Full => full(publication),
                Accepted::NoFeed => retry("its queue does not exist yet"),
                Accepted::Invalid => Outcome::Refused(
                    "the message is too large, or its topic is invalid or reserved".to_owned(),
                ),
            });
        outcomes.collect()
    }

    /// Sends the rows in order, and repeats those that may succeed later, until the rule stops.
    async fn retry<T>(
        &self,
        target: impl Display,
        rows: Vec<(Origin, T)>,
        send: impl AsyncFn(&[(Origin, T)]) -> Vec<Outcome>,
    ) -> Undelivered {
        let (mut problem, mut backoff) = (self.context.health.problem(), Backoff::default());
        let (mut waiting, mut refused) = (VecDeque::from(rows), Vec::new());
        let mut count_max = self.limits.messages_max;
        while !waiting.is_empty() {
            let (count, started) = (waiting.len().min(count_max), Instant::now());
            let outcomes = send(&waiting.make_contiguous()[..count]).await;
            let (mut again, mut first_fault) = (Vec::new(), None);
            for (row, outcome) in waiting.drain(..outcomes.len()).zip(outcomes) {
                match outcome {
                    Outcome::Delivered => {}
                    Outcome::Refused(reason) => refused.push((row.0, reason)),
                    Outcome::Retry(fault) => {
                        first_fault.get_or_insert(fault);
                        again.push(row);
                    }
                }
            }
            if again.len() < count {
                backoff = Backoff::default();
                if started.elapsed() < self.limits.timeout / 4 {
                    count_max = self.limits.messages_max.min(count_max * 2);
                }
            } else if started.elapsed() >= self.limits.timeout {
                // A slow target would never finish the same rows in time.
                count_max = count.div_ceil(2);
            }
            again.into_iter().rev().for_each(|row| waiting.push_front(row));
            let Some(fault) = first_fault else {
                problem.clear();
                continue;
            };
            problem.set(format_args!("{target}: {fault}"));
            self.context.health.count(|counts| counts.retries += 1);
            if self.context.unless_stopped(sleep(backoff.pause())).await.is_none() {
                break;
            }
        }
        Undelivered { refused, unsent: waiting.iter().map(|(origin, _)| *origin).collect() }
    }
}
