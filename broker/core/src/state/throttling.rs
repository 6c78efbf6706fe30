//! Decides whether a publisher waits for slow subscribers. Local to one broker, and not replicated.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::bookkeeping::Bookkeeping;
use super::sessions::batched_fan_out::BROADCASTS_MAX;
use super::sessions::record::SessionRecord;
use super::{DurableRoute, Pick, ReplicatedState, SessionKey, SessionLimits, SessionStore, lock};
use crate::budget::{Budget, Load};
use crate::types::{ClientId, Millis};

/// How long publishers wait for a connected subscriber that accepts nothing.
const CONGESTION_MILLIS: u64 = 15_000;
/// Maximum connected members of a group that decide whether publishers wait, and maximum groups.
const MEMBERS_MAX: usize = 17;
/// Publishers do not wait for a topic with more subscriptions.
const SUBSCRIPTIONS_MAX: u64 = 1_024;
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

    /// Whether a queue may be near its allowance of the total limit or of a team's quota, or
    /// broadcasts are near theirs.
    #[inline]
    pub(crate) fn is_crowded(&self) -> bool {
        self.is_crowded.load(Ordering::Relaxed)
    }

    /// Updates [`Self::is_crowded`] after a batch.
    #[inline]
    pub(super) fn update_crowded(&self, limits: &SessionLimits, control: &Bookkeeping) {
        let teams = &control.queues.teams.of_batch;
        let count = limits.messages_max.saturating_add(limits.in_flight_max);
        let (longest, limit) = (Load { count, bytes: limits.bytes_max }, limits.total());
        let is_crowded = limits.payload_bytes.is_some()
            && (Budget { used: self.queue_use(), limit }.may_be_crowded(longest)
                || !teams.is_empty()
                    && teams.values().any(|it| it.budget(0, limit).may_be_crowded(longest)));
        self.is_crowded.store(is_crowded || control.broadcasts.is_half_full(), Ordering::Relaxed);
    }

    /// Whether many broadcasts are pending, and a message on this topic could become another.
    pub(crate) fn awaits_broadcasts(&self, topic: &str) -> bool {
        self.has_broadcast_backlog.load(Ordering::Relaxed)
            && self.sessions.read_index().collect_matching(topic, 0, &mut Vec::new())
                > self.batch_size / BROADCASTS_MAX as u64
    }

    /// Whether a topic has a durable subscriber that keeps up, but is near its allowance of a shared
    /// limit. A group counts if all its members that keep up are. `pending` is called for each session
    /// that keeps up, and returns its uncommitted messages.
    pub(crate) fn has_awaited_subscriber(
        &self,
        now: Millis,
        topic: &str,
        limit: Load,
        mut pending: impl FnMut(&ClientId) -> Load,
    ) -> bool {
        let (used, teams, sessions) = (self.queue_use(), self.team_uses(), &self.sessions);
        let mut crowds = |record: Option<&Arc<SessionRecord>>| {
            let record = record.filter(|it| it.keeps_up(now))?;
            let more = pending(&record.client_id);
            let (queue, team) = (record.load() + more, teams.get(&record.team));
            Some(
                Budget { used: used + more, limit }.is_crowded_by(queue)
                    || team
                        .is_some_and(|it| it.budget(more.bytes, limit).is_team_crowded_by(queue)),
            )
        };
        sessions.map_subscribers(topic, |it| crowds(Some(it))).1.any(|it| it)
            || sessions.members_by_group(topic).iter().any(|members| {
                // Any member may get the message, so it is pending for each.
                let ids = members.iter().map(ClientId::as_str);
                ids.filter_map(|id| crowds(sessions.shard(id).get(id))).min() == Some(true)
            })
    }
}

impl SessionStore {
    /// Whether a session has acknowledged nothing while publishers have waited for it.
    fn is_stalled(&self, now: Millis, record: &SessionRecord) -> bool {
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

    /// The number of a topic's durable subscriptions, and the results of a test on their sessions.
    /// Beyond [`SUBSCRIPTIONS_MAX`], only some are tested.
    fn map_subscribers(
        &self,
        topic: &str,
        mut test: impl FnMut(&Arc<SessionRecord>) -> Option<bool>,
    ) -> (u64, impl Iterator<Item = bool>) {
        let mut matched = Vec::new();
        let count = self.read_index().collect_matching(topic, SUBSCRIPTIONS_MAX, &mut matched);
        let places = matched.into_iter().map(|it| it.place);
        (count, places.filter_map(move |it| test(self.shard_at(it.shard()).table.at(it.slot())?)))
    }

    /// Whether a topic has connected durable subscribers, which have all reached a limit.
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
            record.client_id != *publisher
                && (record.messages >= messages || record.bytes > bytes)
                && !self.is_stalled(now, record)
        };
        let (count, mut connected) =
            self.map_subscribers(topic, |it| it.holder.map(|_| is_behind(it)));
        if count > SUBSCRIPTIONS_MAX {
            return false;
        }
        if let Some(first) = connected.next() {
            return first && connected.all(|it| it);
        }
        let members = self.members_by_group(topic).concat();
        (1..MEMBERS_MAX).contains(&members.len())
            && members
                .iter()
                .all(|id| self.shard(id.as_str()).get(id.as_str()).is_some_and(is_behind))
    }

    /// The connected members of each group of a topic, up to [`MEMBERS_MAX`].
    fn members_by_group(&self, topic: &str) -> Vec<Vec<SessionKey>> {
        let (index, mut route) = (self.read_index(), DurableRoute::default());
        index.fill_route(topic, &mut route);
        let groups = route.groups.iter().filter_map(|it| index.groups.get(&it.key));
        let members = groups.map(|group| {
            Vec::from_iter(
                group.candidates(Pick::Next, None, true).take(MEMBERS_MAX).map(|it| it.0.clone()),
            )
        });
        members.filter(|it| !it.is_empty()).take(MEMBERS_MAX).collect()
    }
}
