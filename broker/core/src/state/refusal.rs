//! Decides whether a full queue refuses a message. Pure.
//!
//! With `whenFull: Refuse`, a message is checked before anything stores it, so that its
//! retransmission reaches no queue twice.

use broker_policy::team::prefix_of;

use super::SHARDS;
use super::apply::Applier;
use super::sessions::is_indexed;
use super::sessions::shard::Shard;
use super::sessions::shared_subscription::MEMBERS_ASKED_MAX;
use super::sessions::subscription_index::Index;
use super::sessions::table::Slot;
use super::{DurableRoute, GroupForm, MessageForm, Pick, SessionKey, SessionLimits, SessionStore};
use crate::feed::Stamp;
use crate::session::share_tag;
use crate::types::QoS;

/// The connected members of a group whose queues are checked for declined messages. In a larger
/// group, only the total limit may stop publishers.
const OVERFULL_CHECKED_MAX: usize = 16;
/// The queue entries that show which groups fill it.
const NEWEST_CHECKED: u64 = 16;

impl SessionStore {
    /// Whether a member is far beyond its limits, with messages that the others have declined.
    /// Among offline members, the excess goes to the first.
    pub(crate) fn is_overfull(&self, key: &str, limits: &SessionLimits) -> bool {
        let members = self.read_index().groups.get(key).map_or_else(Vec::new, |group| {
            let offline = group.candidates(Pick::Offline(0), None, false).take(1);
            let connected = group.candidates(Pick::Next, None, true).take(OVERFULL_CHECKED_MAX);
            Vec::from_iter(offline.chain(connected).map(|(id, _)| id.clone()))
        });
        members.iter().any(|id| {
            self.shard(id.as_str()).get(id.as_str()).is_some_and(|it| {
                let in_flight = if it.holder.is_some() { limits.in_flight_max } else { 0 };
                let is_overfull = it.messages.saturating_sub(in_flight) / 2 > limits.messages_max
                    || it.messages > 1 && it.bytes / 2 > limits.bytes_max;
                // The excess of a connected member may be another group's.
                let is_own = || {
                    let mut newest = it.entries_from(it.next_seq().saturating_sub(NEWEST_CHECKED));
                    newest.any(|(_, entry)| {
                        entry.share().is_some_and(|tag| share_tag::group_filter(tag) == key)
                    })
                };
                is_overfull && (it.holder.is_none() || is_own())
            })
        })
    }
}

impl Applier<'_> {
    /// Whether a refusing queue lacks room for a QoS 1 or 2 message. Feeds need a `stamp`.
    pub(super) fn is_refused_by_queue(
        &mut self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: Option<&Stamp>,
        shards: u16,
        groups: &[GroupForm<'_>],
    ) -> bool {
        message.qos != QoS::AtMostOnce
            && (stamp.is_some_and(|stamp| self.store.feeds().is_refused(topic, stamp))
                || self.limits.refuses
                    && self.sessions_refuse(topic, message.frame.len() as u64, shards, groups))
    }

    /// Whether a full queue would refuse messages on this topic.
    pub(super) fn can_refuse(&self, topic: &str) -> bool {
        self.limits.refuses || !self.store.feeds().refusing_feeds(topic).is_empty()
    }

    /// Like [`Self::is_refused_by_queue`], for a message to all subscribers.
    pub(super) fn is_refused_by_any_queue(
        &mut self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: &Stamp,
    ) -> bool {
        let mut route = DurableRoute::default();
        if self.limits.refuses {
            self.store.sessions().fill_route(topic, &mut route);
        }
        let groups =
            Vec::from_iter(route.groups.iter().map(|it| super::apply::round_robin_group(&it.key)));
        self.is_refused_by_queue(topic, message, Some(stamp), route.shards, &groups)
    }

    /// A broadcast is checked only against the total limit and quotas, and may then exceed a session's own.
    fn sessions_refuse(
        &mut self,
        topic: &str,
        bytes: u64,
        shards: u16,
        groups: &[GroupForm<'_>],
    ) -> bool {
        let (sessions, limits, count_max) =
            (&self.store.sessions, self.with_budget(self.limits, bytes), self.receivers_max());
        if groups.iter().any(|it| sessions.is_overfull(it.key, &limits)) {
            return true;
        }
        let (index, mut matched) = (sessions.read_index(), Vec::new());
        let count =
            if shards == 0 { 0 } else { index.collect_matching(topic, count_max, &mut matched) };
        let is_session_full = match count > count_max {
            true => {
                self.bookkeeping.broadcasts.is_full()
                    || !limits.budget.is_within_limit()
                    || self.reaches_full_team(&index, topic, bytes)
            }
            false => {
                let visits_all = self.payload_bytes.is_some();
                let mut full = matched.iter().filter(|it| {
                    let mut shard = sessions.shard_at(it.place.shard());
                    !self.make_space(&mut shard, it.place.slot(), bytes, &limits)
                        && self.access().zip(shard.table.at(it.place.slot())).is_none_or(
                            |(access, record)| {
                                access.has_active(record, |it| {
                                    it.subscriptions.matching(topic).filter(|it| is_indexed(it))
                                })
                            },
                        )
                });
                // Making room changes a queue, and brokers visit the queues in different orders.
                if visits_all { full.count() > 0 } else { full.next().is_some() }
            }
        };
        let is_group_full = |form: &GroupForm<'_>| {
            let group = index
                .groups
                .get_key_value(share_tag::group_filter(form.key))
                .filter(|_| !form.has_live);
            group.is_some_and(|(key, group)| {
                let members = |online| {
                    group
                        .candidates(form.pick, index.last_picks.value(key), online)
                        .take(MEMBERS_ASKED_MAX - 1)
                };
                let (access, all) = (self.access(), || members(true).chain(members(false)));
                let is_dormant =
                    |id: &SessionKey| sessions.is_dormant_member(access, id.as_str(), key);
                // A group of only dormant members is no subscriber, unless the search has missed some.
                let is_absent = all().all(|it| is_dormant(&it.0))
                    && (1..MEMBERS_ASKED_MAX - 1).contains(&all().count());
                !is_absent
                    && !all().filter(|it| !is_dormant(&it.0)).any(|(id, _)| {
                        let mut shard = sessions.shard(id.as_str());
                        shard
                            .slot_of(id.as_str())
                            .is_some_and(|slot| self.make_space(&mut shard, slot, bytes, &limits))
                    })
            })
        };
        is_session_full
            || groups.iter().any(is_group_full)
            || (count > 0 || !groups.is_empty()) && self.lacks_space_for(bytes)
    }

    /// Whether a topic has a subscriber in a team that is at its limit.
    fn reaches_full_team(&self, index: &Index, topic: &str, bytes: u64) -> bool {
        self.context.policy.team_quotas().iter().any(|(team, quota)| {
            let measured = self.bookkeeping.queues.teams.of_batch.get(&team);
            let subscribes = |number| {
                let (shard, prefix) =
                    (self.store.sessions.shard_at(number), prefix_of(&quota.namespace));
                let first = index.receivers(topic, (number, &shard.table), Some(&prefix), 1);
                first.iter().filter_map(|slot| shard.table.at(*slot)).any(|it| it.team == team)
            };
            measured.is_some_and(|it| !it.budget(bytes, self.limits.total()).is_within_limit())
                && (0..SHARDS).any(subscribes)
        })
    }

    /// Whether a session has room for a message, if necessary after dropping expired ones. Reports a
    /// full one.
    fn make_space(
        &mut self,
        shard: &mut Shard,
        slot: Slot,
        bytes: u64,
        limits: &SessionLimits,
    ) -> bool {
        shard
            .table
            .at(slot)
            .is_none_or(|it| it.has_capacity(bytes, limits, &self.bookkeeping.queues))
            || shard.table.at_mut(slot).is_some_and(|record| {
                record.drop_expired(
                    self.now,
                    limits,
                    &mut self.bookkeeping.queues,
                    &mut self.applied,
                );
                let has_capacity = record.has_capacity(bytes, limits, &self.bookkeeping.queues);
                if !has_capacity {
                    self.applied.drops.add_full_queue(record);
                }
                has_capacity
            })
    }
}
