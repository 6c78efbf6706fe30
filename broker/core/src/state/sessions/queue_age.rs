//! Estimates the age of the oldest queued message by sampling. Pure.
//!
//! Messages have no arrival time. Instead, each sample records the end of each queue: a message
//! before that mark is at least as old as the sample. Ages are therefore lower bounds, with no cost
//! per message.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use super::table::Slot;
use crate::state::{ReplicatedState, SHARDS, SessionKey};

/// A queue gets a new mark after this part of its age. That limits the error to about a quarter,
/// and the marks of a queue to the logarithm of its age.
const MARKS_PER_AGE: u32 = 4;

/// The maximum ages of queued messages, counted since the last connect or disconnect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OldestQueued {
    /// Among sessions whose client is connected.
    pub connected: Duration,
    /// Among offline sessions.
    pub offline: Duration,
}

/// The earlier samples of all queues that are not empty.
#[derive(Debug, Default)]
pub struct QueueAges {
    /// In the order of slots.
    shards: [VecDeque<History>; SHARDS],
    /// The most messages and bytes in one queue, in the last sample.
    pub longest: (u64, u64),
}

#[derive(Debug)]
struct History {
    slot: Slot,
    session: SessionKey,
    is_connected: bool,
    /// The oldest first.
    marks: Vec<Mark>,
}

/// All messages before `end` had arrived by `at`.
#[derive(Debug)]
struct Mark {
    end: u64,
    at: Duration,
}

impl QueueAges {
    /// Takes a sample at monotonic time `now`. Reads each session once, in batches, and no
    /// messages.
    pub fn sample(&mut self, store: &ReplicatedState, now: Duration) -> OldestQueued {
        let mut oldest = OldestQueued::default();
        let mut earlier = std::mem::take(&mut self.shards);
        self.longest = (0, 0);
        store.sessions.scan(|number, slot, record| {
            if record.messages == 0 {
                return;
            }
            self.longest = (self.longest.0.max(record.messages), self.longest.1.max(record.bytes));
            let (earlier, session) = (&mut earlier[number], &record.client_id);
            while earlier.front().is_some_and(|it| it.slot < slot) {
                earlier.pop_front();
            }
            let is_known =
                earlier.front().is_some_and(|it| it.session == *session && it.slot == slot);
            let known = if is_known { earlier.pop_front() } else { None };
            let mut history = known.unwrap_or_else(|| History::new(slot, session.clone()));
            history.record_sample(
                record.holder.is_some(),
                &(record.first_seq..record.next_seq()),
                now,
                &mut oldest,
            );
            self.shards[number].push_back(history);
        });
        oldest
    }
}

impl History {
    fn new(slot: Slot, session: SessionKey) -> Self {
        Self { slot, session, is_connected: false, marks: Vec::with_capacity(1) }
    }

    fn record_sample(
        &mut self,
        is_connected: bool,
        seqs: &Range<u64>,
        now: Duration,
        oldest: &mut OldestQueued,
    ) {
        if std::mem::replace(&mut self.is_connected, is_connected) != is_connected {
            self.marks.clear();
        }
        let longest = if is_connected { &mut oldest.connected } else { &mut oldest.offline };
        *longest = self.age(seqs, now).max(*longest);
    }

    fn age(&mut self, seqs: &Range<u64>, now: Duration) -> Duration {
        // A mark beyond the end belongs to an earlier session of the same client.
        self.marks.retain(|mark| seqs.start < mark.end && mark.end <= seqs.end);
        let since = |mark: &Mark| now.saturating_sub(mark.at);
        let age = self.marks.first().map(since).unwrap_or_default();
        // An offline client consumes nothing, so one mark is enough.
        let is_due = self.marks.last().is_none_or(|last| {
            self.is_connected && last.end < seqs.end && since(last) > age / MARKS_PER_AGE
        });
        if is_due {
            self.marks.push(Mark { end: seqs.end, at: now });
        }
        age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples one session every minute. Returns the `connected` and `away` ages in minutes.
    fn ages(samples: impl IntoIterator<Item = (bool, Range<u64>)>) -> Vec<(u64, u64)> {
        let mut history = History::new(0, SessionKey::from("pump"));
        let sample = |(minute, (is_connected, seqs))| {
            let mut oldest = OldestQueued::default();
            history.record_sample(is_connected, &seqs, Duration::from_mins(minute), &mut oldest);
            assert!(history.marks.len() < 40);
            (oldest.connected.as_secs() / 60, oldest.offline.as_secs() / 60)
        };
        (0..).zip(samples).map(sample).collect()
    }

    #[test]
    fn a_stuck_queue_ages_and_a_busy_one_does_not() {
        assert_eq!(ages((0..=10_000).map(|n| (true, 1..n + 2))).last(), Some(&(10_000, 0)));
        assert_eq!(ages([(true, 1..5), (true, 5..9), (true, 20..30)]), [(0, 0); 3]);
    }

    #[test]
    fn a_client_that_stays_an_hour_behind_is_seen_at_every_sample() {
        let found = ages((0..600).map(|n| (true, n..n + 61)));
        assert!(found[60..].iter().all(|(age, _)| (44..=60).contains(age)), "{found:?}");
    }

    #[test]
    fn the_age_starts_again_when_the_client_returns_or_begins_a_new_session() {
        let samples = [(false, 7..9), (false, 7..9), (true, 7..9), (true, 7..9), (true, 1..2)];
        assert_eq!(ages(samples), [(0, 0), (0, 1), (0, 0), (1, 0), (0, 0)]);
    }
}
