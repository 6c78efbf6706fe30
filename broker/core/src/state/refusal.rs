//! Decides whether a full queue refuses a message, or slows its publisher down. Pure.
//!
//! With `whenFull: Refuse`, a message is checked before anything stores it, so that its
//! retransmission reaches no queue twice.

use std::sync::atomic::Ordering;

use super::apply::Applier;
use super::sessions::record::SessionRecord;
use super::sessions::shared_subscription::MEMBERS_ASKED_MAX;
use super::{DurableRoute, GroupForm, MessageForm, Pick, ReplicatedState, SessionStore, lock};
use crate::feed::Stamp;

use crate::session::share_tag;
use crate::types::{ClientId, Millis, QoS};

/// How long publishers wait for a connected subscriber that accepts nothing.
const CONGESTION_MILLIS: u64 = 15_000;
/// Publishers do not wait for a topic with more subscriptions.
const SUBSCRIPTIONS_MAX: u64 = 16;
/// Maximum sessions whose progress is tracked.
const AWAITED_MAX: usize = 16_384;

impl ReplicatedState {
    /// Whether a connected session's queue was recently more than half full. Not replicated.
    pub(crate) fn is_congested(&self, now: Millis) -> bool {
        now.0 < self.congested_at.load(Ordering::Relaxed) + CONGESTION_MILLIS
    }
}

impl SessionStore {
    /// Whether a group's offline members are far beyond their limits, with messages that the
    /// connected ones have declined. The excess goes to the first of them.
    pub(crate) fn is_overfull(&self, key: &str, messages_max: u64, bytes_max: u64) -> bool {
        let first =
            self.read_index().groups.get(key).and_then(|it| {
                Some(it.candidates(Pick::Offline(0), None, false).next()?.0.clone())
            });
        first.is_some_and(|id| {
            self.shard(id.as_str())
                .get(id.as_str())
                .is_some_and(|it| it.messages / 2 > messages_max || it.bytes / 2 > bytes_max)
        })
    }

    /// Whether a session has acknowledged nothing while publishers have waited for it.
    fn is_hung(&self, now: Millis, record: &SessionRecord) -> bool {
        let mut awaited = lock(&self.awaited);
        if awaited.len() >= AWAITED_MAX && !awaited.contains_key(&record.client_id) {
            awaited.pop_first();
        }
        let known = awaited.entry(record.client_id.clone()).or_default();
        if known.0 != record.first_seq || record.messages == 0 {
            *known = (record.first_seq, now);
        }
        now.since(known.1) >= CONGESTION_MILLIS
    }

    /// Whether a topic has durable subscribers, which are all connected and have reached a limit.
    /// A publisher never waits for itself, because its acknowledgements would wait too.
    pub(crate) fn are_all_behind(
        &self,
        now: Millis,
        topic: &str,
        publisher: &ClientId,
        messages: u64,
        bytes: u64,
    ) -> bool {
        let mut matched = Vec::new();
        let count = self.read_index().matching(topic, SUBSCRIPTIONS_MAX, &mut matched);
        (1..=SUBSCRIPTIONS_MAX).contains(&count)
            && matched.iter().all(|it| {
                self.shard_at(it.place.shard()).table.at(it.place.slot()).is_some_and(|record| {
                    record.holder.is_some()
                        && record.client_id != *publisher
                        && (record.messages >= messages || record.bytes > bytes)
                        && !self.is_hung(now, record)
                })
            })
    }
}

impl Applier<'_> {
    /// Whether a refusing queue lacks room for a QoS 1 or 2 message. Feeds need a `stamp`.
    pub(super) fn is_refused_by_queue(
        &self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: Option<&Stamp>,
        shards: u16,
        groups: &[GroupForm<'_>],
    ) -> bool {
        message.qos != QoS::AtMostOnce
            && (stamp.is_some_and(|stamp| self.store.feeds().refuse(topic, stamp))
                || self.limits.refuses
                    && self.sessions_refuse(topic, message.frame.len() as u64, shards, groups))
    }

    /// Whether a full queue would refuse messages on this topic.
    pub(super) fn can_refuse(&self, topic: &str) -> bool {
        self.limits.refuses || !self.store.feeds().refusing(topic).is_empty()
    }

    /// Like [`Self::is_refused_by_queue`], for a message to all subscribers.
    pub(super) fn is_refused_by_any_queue(
        &self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: &Stamp,
    ) -> bool {
        let mut route = DurableRoute::default();
        if self.limits.refuses {
            self.store.sessions().route(topic, &mut route);
        }
        let groups = Vec::from_iter(route.groups.iter().map(|it| super::apply::next_of(&it.key)));
        self.is_refused_by_queue(topic, message, Some(stamp), route.shards, &groups)
    }

    /// A broadcast is checked only against the total limit, and may then exceed a session's own.
    fn sessions_refuse(
        &self,
        topic: &str,
        bytes: u64,
        shards: u16,
        groups: &[GroupForm<'_>],
    ) -> bool {
        let (sessions, limits, count_max) =
            (&self.store.sessions, &self.limits, self.receivers_max());
        if groups
            .iter()
            .any(|it| sessions.is_overfull(it.key, limits.messages_max, limits.bytes_max))
        {
            return true;
        }
        let (index, mut matched) = (sessions.read_index(), Vec::new());
        let count = if shards == 0 { 0 } else { index.matching(topic, count_max, &mut matched) };
        let is_group_full = |form: &GroupForm<'_>| {
            let group =
                index.groups.get_key_value(share_tag::group(form.key)).filter(|_| !form.has_live);
            group.is_some_and(|(key, group)| {
                let members = |online| {
                    group
                        .candidates(form.pick, index.turns.value(key), online)
                        .take(MEMBERS_ASKED_MAX - 1)
                };
                !members(true).chain(members(false)).any(|(id, _)| {
                    sessions
                        .shard(id.as_str())
                        .get(id.as_str())
                        .is_some_and(|it| it.has_room(bytes, limits))
                })
            })
        };
        let is_session_full = match count > count_max {
            true => self.control.broadcasts.is_full(),
            false => matched.iter().any(|it| {
                let shard = sessions.shard_at(it.place.shard());
                shard.table.at(it.place.slot()).is_some_and(|it| !it.has_room(bytes, limits))
            }),
        };
        is_session_full
            || groups.iter().any(is_group_full)
            || (count > 0 || !groups.is_empty()) && self.lacks_room_for(bytes)
    }
}
