//! Replays the only voter's log after it has lost entries. Deterministic. See ADR 26.
//!
//! Operations identify messages by sequence number, offset or ID, and a lost entry shifts those.
//! Until the end of the repaired log, an operation that might remove or skip the wrong message is
//! therefore narrowed, at the cost of duplicates.

mod replay;
#[cfg(test)]
mod replay_test;
mod structural;
mod summary;

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use summary::Counts;
pub use summary::EntrySummary;

use super::sessions::is_membership;
use super::sessions::record::SessionRecord;
use super::{DurableRoute, ReplicatedState, SHARDS};
use crate::topic::matches;
use crate::types::ClientId;

/// A shift without a known bound.
const UNBOUNDED: u64 = u64::MAX;

/// Maximum names in each line of the report.
const NAMES_MAX: usize = 1_000;

/// A marker for missing log entries. Persisted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogGap {
    /// Replaces a lost entry.
    Lost(EntrySummary),
    /// Follows the last entry that was written before the repair.
    End,
    /// Follows a restore or a forced recovery: clients may have seen later entries.
    Rewound,
}

/// The state of a replay since its first lost entry. No snapshot is taken before its end.
#[derive(Debug, Default)]
pub(super) struct Replay {
    sessions: BTreeMap<ClientId, QueueShift>,
    /// The end offset of each stream at the first lost entry.
    stream_ends: BTreeMap<String, u64>,
    /// The maximum by which later offsets have decreased.
    stream_shift: u64,
    /// Set once shifts are unbounded: the last reliable message ID and delayed message number.
    reliable: Option<(u64, u64)>,
    /// Lost messages, by kind of recipient and name.
    lost: BTreeMap<&'static str, BTreeMap<String, u64>>,
    dropped: u64,
    has_erasure: bool,
    skipped_deletions: u64,
}

#[derive(Debug, Default)]
struct QueueShift {
    /// Sequence numbers below this one are unchanged.
    from: u64,
    /// The maximum by which the others have decreased.
    by: u64,
    /// The latest run of consecutive acknowledgements, in the original numbering.
    acknowledged: Range<u64>,
}

impl Replay {
    fn shift(&self, record: &SessionRecord) -> u64 {
        // A shared subscription may select other members than it did originally.
        let is_member = record.subscriptions.iter().any(is_membership);
        let known = self.sessions.get(&record.client_id).map_or(0, |queue| queue.by);
        if is_member || self.reliable.is_some() { UNBOUNDED } else { known }
    }

    /// The lowest offset that the message originally at `offset` can have now.
    fn offset(&self, stream: &str, offset: u64) -> u64 {
        let unchanged = self.stream_ends.get(stream).map_or(0, |end| offset.min(*end));
        unchanged.max(offset.saturating_sub(self.stream_shift))
    }

    fn set_unbounded(&mut self, store: &ReplicatedState, last_delayed: u64) {
        self.reliable.get_or_insert((store.last_message_id(), last_delayed));
        self.stream_shift = UNBOUNDED;
    }

    fn count(&mut self, kind: &'static str, name: &str, messages: u64) {
        *self.lost.entry(kind).or_default().entry(name.to_owned()).or_default() += messages;
    }

    fn report(&self) -> Vec<String> {
        let lines = self.lost.iter().map(|(kind, names)| {
            let listed = names.iter().take(NAMES_MAX).map(|(name, n)| format!("{name}: {n}"));
            let (total, listed) = (names.values().sum::<u64>(), Vec::from_iter(listed).join(", "));
            format!("{total} messages for {} {kind} ({listed})", names.len())
        });
        let dropped = format!("{} messages that exceeded a limit during the repair", self.dropped);
        let erasure = "possibly part of an erasure of personal data: repeat the latest `forget`";
        let lines = lines.chain((self.dropped > 0).then_some(dropped));
        let count = self.skipped_deletions;
        let deletions = format!("the deletion of {count} delayed messages: delete them again");
        let lines = lines.chain((count > 0).then_some(deletions));
        lines.chain(self.has_erasure.then(|| erasure.to_owned())).collect()
    }
}

impl ReplicatedState {
    /// The ID of the latest message in any stream or feed.
    #[must_use]
    pub fn last_message_id(&self) -> u64 {
        self.feeds().state().last_number
    }

    /// Applies a marker. The last one returns descriptions of the losses.
    pub(crate) fn apply_gap(&self, gap: &LogGap) -> Option<Vec<String>> {
        let mut control = self.bookkeeping();
        if *gap == LogGap::Rewound {
            self.change_sessions(|record| {
                record.inbound = Default::default();
                record.rewind(record.next_seq());
            });
            return None;
        }
        let mut replay = control.replay.take().unwrap_or_else(|| self.begin_replay());
        let LogGap::Lost(summary) = gap else {
            self.change_sessions(|record| rewind_if_affected(record, &replay));
            for place in
                self.feeds().state().feeds.iter_mut().filter_map(|it| it.stream_position.as_mut())
            {
                place.next = place.next.map(|(of, next)| (of, replay.offset(&place.stream, next)));
            }
            return Some(replay.report());
        };
        for (topic, counts) in &summary.topics {
            self.count_lost(&mut replay, topic, *counts);
        }
        if !summary.is_complete || replay.stream_shift == UNBOUNDED {
            replay.set_unbounded(self, control.delayed.last_number());
        }
        let last_id = self.last_message_id().max(summary.last_id);
        self.feeds().state().last_number = last_id;
        control.replay = Some(replay);
        None
    }

    fn begin_replay(&self) -> Box<Replay> {
        let mut replay = Box::<Replay>::default();
        self.change_sessions(|record| {
            let queue = QueueShift { from: record.next_seq(), ..QueueShift::default() };
            replay
                .sessions
                .extend((record.messages > 0).then(|| (record.client_id.clone(), queue)));
        });
        for spec in self.streams().specs() {
            let bounds = self.streams().bounds(&spec.name);
            replay.stream_ends.extend(bounds.map(|it| (spec.name, it.end)));
        }
        replay
    }

    fn change_sessions(&self, mut change: impl FnMut(&mut SessionRecord)) {
        for number in 0..SHARDS {
            let table = &mut self.sessions.shard_at(number).table;
            for slot in Vec::from_iter(table.slots_after(None)) {
                table.at_mut(slot).into_iter().filter(|it| !it.is_remnant()).for_each(&mut change);
            }
        }
    }

    /// Routes the lost messages of one topic.
    fn count_lost(&self, replay: &mut Replay, topic: &str, counts: Counts) {
        replay.count("topics", if topic.is_empty() { "others" } else { topic }, counts.all);
        let (mut matched, mut route) = (Vec::new(), DurableRoute::default());
        if counts.for_sessions > 0 {
            self.sessions.read_index().collect_matching(topic, u64::MAX, &mut matched);
            self.sessions.fill_route(topic, &mut route);
        }
        matched.dedup_by_key(|it| it.place);
        for place in matched.iter().map(|it| it.place) {
            let shard = self.sessions.shard_at(place.shard());
            let Some(record) = shard.table.at(place.slot()) else { continue };
            let queue = replay.sessions.entry(record.client_id.clone()).or_default();
            queue.by = queue.by.saturating_add(counts.for_sessions);
            replay.count("sessions", record.client_id.as_str(), counts.for_sessions);
        }
        for group in &route.groups {
            replay.count("shared subscriptions", &group.key, counts.for_sessions);
        }
        let wants =
            |filters: &[String]| counts.stamped > 0 && filters.iter().any(|it| matches(it, topic));
        for spec in self.streams().specs().iter().filter(|it| wants(&it.filters)) {
            // The freed capacity may admit a message that was rejected originally.
            let shift = if spec.refuses { UNBOUNDED } else { counts.stamped };
            replay.stream_shift = replay.stream_shift.saturating_add(shift);
            replay.count("streams", &spec.name, counts.stamped);
        }
        for spec in self.feeds().specs().iter().filter(|it| wants(&it.filters)) {
            replay.count("integration queues", &spec.name, counts.stamped);
        }
    }
}

/// Keeps QoS 2 deduplication, in both directions, from discarding a message that is no duplicate.
fn rewind_if_affected(record: &mut SessionRecord, replay: &Replay) {
    if replay.reliable.is_some() {
        // A PUBREL may be lost.
        record.inbound = Default::default();
    }
    let from = replay.sessions.get(&record.client_id).map_or(0, |queue| queue.from);
    if replay.shift(record) > 0 {
        record.rewind(from.clamp(record.first_seq, record.next_seq()));
    }
}
