//! Decides whether a publisher waits for slow subscribers. Local to one broker, and not replicated.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::sessions::record::SessionRecord;
use super::{DurableRoute, Pick, ReplicatedState, SessionKey, SessionStore, lock};
use crate::types::{ClientId, Millis};

/// How long publishers wait for a connected subscriber that accepts nothing.
const CONGESTION_MILLIS: u64 = 15_000;
/// Publishers do not wait for a topic with more subscriptions.
const SUBSCRIPTIONS_MAX: u64 = 16;
/// Maximum sessions whose progress is tracked.
const AWAITED_MAX: usize = 16_384;

/// How long publishers have waited for a session to complete another message.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    completed: u64,
    attachment: u64,
    checked_at: Millis,
    waited_millis: u64,
}

impl ReplicatedState {
    /// Whether a connected session's queue was recently more than half full. Not replicated.
    pub(crate) fn is_congested(&self, now: Millis) -> bool {
        now.0 < self.congested_at.load(Ordering::Relaxed) + CONGESTION_MILLIS
    }
}

impl SessionStore {
    /// Whether a session has acknowledged nothing while publishers have waited for it.
    fn is_hung(&self, now: Millis, record: &SessionRecord) -> bool {
        let mut awaited = lock(&self.awaited);
        if awaited.len() >= AWAITED_MAX && !awaited.contains_key(&record.client_id) {
            awaited.pop_first();
        }
        let known = awaited.entry(record.client_id.clone()).or_default();
        let completed = record.next_seq().saturating_sub(record.messages);
        if known.completed != completed || record.messages == 0 {
            known.waited_millis = 0;
        } else if known.attachment == record.attachment {
            // The time between two connections does not count.
            known.waited_millis += now.since(known.checked_at);
        }
        (known.completed, known.attachment, known.checked_at) =
            (completed, record.attachment, now.max(known.checked_at));
        known.waited_millis >= CONGESTION_MILLIS
    }

    /// Whether a topic has durable subscribers, which are all connected and have reached a limit.
    /// Group members count only if it has no others.
    /// A publisher never waits for itself, because its acknowledgements would wait too.
    pub(crate) fn are_all_behind(
        &self,
        now: Millis,
        topic: &str,
        publisher: &ClientId,
        messages: u64,
        bytes: u64,
    ) -> bool {
        let is_behind = |record: &Arc<SessionRecord>| {
            record.holder.is_some()
                && record.client_id != *publisher
                && (record.messages >= messages || record.bytes > bytes)
                && !self.is_hung(now, record)
        };
        let mut matched = Vec::new();
        let count = self.read_index().matching(topic, SUBSCRIPTIONS_MAX, &mut matched);
        if count > 0 {
            return count <= SUBSCRIPTIONS_MAX
                && matched.iter().all(|it| {
                    self.shard_at(it.place.shard()).table.at(it.place.slot()).is_some_and(is_behind)
                });
        }
        let members = self.members_of_topic(topic);
        (1..=SUBSCRIPTIONS_MAX).contains(&(members.len() as u64))
            && members
                .iter()
                .all(|id| self.shard(id.as_str()).get(id.as_str()).is_some_and(is_behind))
    }

    /// The connected members of a topic's groups, up to one more than [`SUBSCRIPTIONS_MAX`].
    fn members_of_topic(&self, topic: &str) -> Vec<SessionKey> {
        let (index, mut route) = (self.read_index(), DurableRoute::default());
        index.route(topic, &mut route);
        let groups = route.groups.iter().filter_map(|it| index.groups.get(&it.key));
        let members = groups.flat_map(|group| group.candidates(Pick::Next, None, true));
        members.take(SUBSCRIPTIONS_MAX as usize + 1).map(|(id, _)| id.clone()).collect()
    }
}
