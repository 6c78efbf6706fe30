//! The age of the oldest queued message, found by sampling. Pure.
//!
//! Messages carry no time of arrival. Each sample notes where a queue ends instead: while a message
//! from before that end is left, it is at least as old as the sample. So ages are lower bounds,
//! and a message costs nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::store::SessionStore;
use super::{SHARDS, SessionKey};

/// A queue gets a new mark after this part of its age. That limits the error to about a quarter,
/// and the marks of a queue to the logarithm of its age.
const MARKS_PER_AGE: u32 = 4;

/// The longest waits of queued messages, each counted since its client last came or left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OldestQueued {
    /// Among sessions whose client is connected.
    pub connected: Duration,
    /// Among sessions whose client is away.
    pub away: Duration,
}

/// The earlier samples of all queues that are not empty.
#[derive(Debug, Default)]
pub struct QueueAges {
    shards: [BTreeMap<SessionKey, History>; SHARDS],
}

/// One queue in a sample.
struct Queue {
    session: SessionKey,
    is_connected: bool,
    seqs: Range<u64>,
}

#[derive(Debug)]
struct History {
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
    /// Takes a sample at `now`, the time since any fixed moment. It locks one shard at a time, and
    /// reads each session once and no message.
    pub fn sample(&mut self, store: &SessionStore, now: Duration) -> OldestQueued {
        let mut oldest = OldestQueued::default();
        for (number, known) in self.shards.iter_mut().enumerate() {
            follow(known, queues(store, number), now, &mut oldest);
        }
        oldest
    }
}

fn queues(store: &SessionStore, shard: usize) -> Vec<Queue> {
    let shard = store.shard_at(shard);
    let waiting = shard.iter().filter(|record| record.messages > 0);
    waiting
        .map(|record| Queue {
            session: record.client_id.clone(),
            is_connected: record.holder.is_some(),
            seqs: record.first_seq..record.next_seq(),
        })
        .collect()
}

fn follow(
    known: &mut BTreeMap<SessionKey, History>,
    queues: Vec<Queue>,
    now: Duration,
    oldest: &mut OldestQueued,
) {
    let mut before = std::mem::take(known);
    for Queue { session, is_connected, seqs } in queues {
        let earlier = before.remove(&session).filter(|found| found.is_connected == is_connected);
        let mut history =
            earlier.unwrap_or_else(|| History { is_connected, marks: Vec::with_capacity(1) });
        let longest = if is_connected { &mut oldest.connected } else { &mut oldest.away };
        *longest = history.age(&seqs, now).max(*longest);
        known.insert(session, history);
    }
}

impl History {
    fn age(&mut self, seqs: &Range<u64>, now: Duration) -> Duration {
        // A mark beyond the end belongs to an earlier session of the same client.
        self.marks.retain(|mark| seqs.start < mark.end && mark.end <= seqs.end);
        let since = |mark: &Mark| now.saturating_sub(mark.at);
        let age = self.marks.first().map(since).unwrap_or_default();
        // An absent client takes nothing from its queue, so one mark is enough.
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

    /// Samples one session once a minute. Gives the minutes of `connected` and `away`.
    fn ages(samples: impl IntoIterator<Item = (bool, Range<u64>)>) -> Vec<(u64, u64)> {
        let mut known = BTreeMap::new();
        let sample = |(minute, (is_connected, seqs))| {
            let queue = Queue { session: SessionKey::from("pump"), is_connected, seqs };
            let mut oldest = OldestQueued::default();
            follow(&mut known, vec![queue], Duration::from_mins(minute), &mut oldest);
            assert!(known.values().all(|history| history.marks.len() < 40));
            (oldest.connected.as_secs() / 60, oldest.away.as_secs() / 60)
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
