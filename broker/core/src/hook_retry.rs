//! Retries of acknowledged messages on which a hook has failed. Pure. See ADR 28.

use crate::types::Millis;

/// How many of a receiver's waiting messages are considered.
pub const LOOKAHEAD: usize = 64;
const DELAY_FIRST_MILLIS: u64 = 10;
const DELAY_MAX_MILLIS: u64 = 5_000;
/// How long a message must fail before it is dead-lettered, unless the evidence is conclusive.
const SUSPECT_MILLIS: u64 = 8_000;
/// The same, if the hook has never succeeded. It leaves time for a rollback.
const UNPROVEN_MILLIS: u64 = 300_000;

/// The same, if only messages that need no web service pass.
const PARTIAL_OUTAGE_MILLIS: u64 = 30_000;
/// The same without any evidence. Failing messages may fill a receiver's whole in-flight window.
const OUTAGE_MILLIS: u64 = 3_600_000;

/// The retry schedule of one message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retry {
    failures: u8,
    /// When the next attempt may start.
    pub due: Millis,
    /// Whether the message has passed as a probe, and waits only for earlier messages.
    pub has_passed: bool,
}

impl Retry {
    /// Schedules the next attempt, with exponential backoff.
    pub fn record_failure(&mut self, now: Millis) {
        let delay = DELAY_FIRST_MILLIS << (2 * self.failures.min(8));
        *self = Self {
            failures: self.failures.saturating_add(1),
            due: now.plus(delay.min(DELAY_MAX_MILLIS)),
            has_passed: false,
        };
    }
}

/// The next hook call for a receiver.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempt {
    /// The message's position in the queue.
    pub index: usize,
    /// Whether an earlier message must be sent first. The call only tests the hook.
    pub is_probe: bool,
    /// When the call may start.
    pub due: Millis,
}

/// Selects the earliest attempt. Messages with the same key, usually their topic, stay in order.
pub fn next_attempt<'a>(queue: impl Iterator<Item = (&'a str, Retry)> + Clone) -> Option<Attempt> {
    let mut next: Option<Attempt> = None;
    for (index, (key, Retry { due, has_passed, .. })) in queue.clone().take(LOOKAHEAD).enumerate() {
        let mut earlier = queue.clone().take(index).filter(|(other, _)| *other == key).peekable();
        let is_probe = earlier.peek().is_some();
        let is_needed = !is_probe || !has_passed && earlier.all(|(_, it)| !it.has_passed);
        if is_needed && next.is_none_or(|next| due < next.due) {
            next = Some(Attempt { index, is_probe, due });
            if due == Millis(0) {
                break;
            }
        }
    }
    next
}

impl Attempt {
    /// Updates the schedules after an attempt whose message stays queued.
    pub fn record<'a>(
        self,
        now: Millis,
        has_passed: bool,
        queue: impl Iterator<Item = &'a mut Retry>,
    ) {
        for (index, retry) in queue.take(LOOKAHEAD).enumerate().skip(self.index) {
            match (index == self.index, has_passed) {
                (true, true) => *retry = Retry { has_passed, ..Retry::default() },
                (true, false) => retry.record_failure(now),
                // Each failure needs a new probe, because an outage may have begun.
                (false, _) => retry.has_passed &= has_passed,
            }
        }
    }
}

/// What a failed hook call depended on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// Only the module and its input, so it will probably fail again.
    Module,
    /// A timeout or a failing web service.
    External,
}

/// Counters that grow when a hook succeeds after a failure. They are 0 if it never has succeeded.
#[derive(Debug, Clone, Copy)]
pub struct Passes {
    /// For any call.
    pub any: u64,
    /// For calls to which a web service has responded.
    pub with_service: u64,
}

/// The evidence that a hook fails because of one message.
#[derive(Debug, Clone, Copy)]
pub struct Suspect {
    since: Millis,
    /// When it last failed.
    pub failed_at: Millis,
    passes: Passes,
    /// How often another message has passed between two failures.
    witnesses: Passes,
}

impl Suspect {
    /// Starts at the first failure.
    #[must_use]
    pub const fn new(now: Millis, passes: Passes) -> Self {
        Self { since: now, failed_at: now, passes, witnesses: Passes { any: 0, with_service: 0 } }
    }

    /// Records a failure, and returns whether to dead-letter the message.
    pub fn record_failure(&mut self, now: Millis, passes: Passes, kind: FailureKind) -> bool {
        self.witnesses.any += u64::from(passes.any > self.passes.any);
        self.witnesses.with_service += u64::from(passes.with_service > self.passes.with_service);
        (self.failed_at, self.passes) = (now, passes);
        let age = now.since(self.since);
        match kind {
            // A receiver with one in-flight slot never has another message to compare with.
            FailureKind::Module => {
                self.witnesses.any >= 2
                    || age >= if passes.any > 0 { SUSPECT_MILLIS } else { UNPROVEN_MILLIS }
            }
            // Concurrent calls can provide one false witness at each end of an outage.
            FailureKind::External => match self.witnesses {
                Passes { with_service: 3.., .. } => age >= SUSPECT_MILLIS,
                Passes { any: 3.., .. } => age >= PARTIAL_OUTAGE_MILLIS,
                _ => age >= OUTAGE_MILLIS,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a queue of topics through a hook, and returns the sent and dead-lettered positions.
    fn drain(
        topics: &[&str],
        kind: FailureKind,
        fails: impl Fn(Millis, usize) -> bool,
    ) -> [Vec<usize>; 2] {
        let mut queue =
            Vec::from_iter((0..topics.len()).map(|number| (number, Retry::default(), None)));
        let (mut now, mut passes, mut ended) = (Millis(1), 1, [Vec::new(), Vec::new()]);
        while let Some(attempt) = next_attempt(queue.iter().map(|it| (topics[it.0], it.1))) {
            now = now.max(attempt.due);
            assert!(now < Millis(4_000_000), "stuck: {queue:?}");
            let (number, _, suspect) = &mut queue[attempt.index];
            let has_passed = !fails(now, *number);
            passes += u64::from(has_passed);
            let passes = Passes { any: passes, with_service: passes };
            let is_poison = !has_passed
                && suspect
                    .get_or_insert(Suspect::new(now, passes))
                    .record_failure(now, passes, kind);
            match is_poison || has_passed && !attempt.is_probe {
                true => ended[usize::from(is_poison)].push(queue.remove(attempt.index).0),
                false => attempt.record(now, has_passed, queue.iter_mut().map(|it| &mut it.1)),
            }
        }
        ended
    }

    #[test]
    fn an_outage_under_an_hour_keeps_every_message_in_order() {
        for end in [5, 4_000, 9_000, 3_500_000] {
            let ended = drain(&["t"; 70], FailureKind::External, |now, _| now.0 < end);
            assert_eq!(ended, [Vec::from_iter(0..70), vec![]], "{end}");
        }
    }

    #[test]
    fn poison_messages_are_dead_lettered_and_delay_only_their_topic() {
        for kind in [FailureKind::Module, FailureKind::External] {
            let ended = drain(&["t", "t", "t", "t", "other"], kind, |_, number| number < 2);
            assert_eq!(ended, [vec![4, 2, 3], vec![0, 1]], "{kind:?}");
        }
        assert_eq!(drain(&["t"], FailureKind::Module, |_, _| true), [vec![], vec![0]]);
    }
}
