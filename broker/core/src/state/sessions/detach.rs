//! Detach, unsubscribe and session removal, with reassignment of shared subscription messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::is_membership;
use super::queue_entry::{Entry, Progress};
use super::record::{SPAN_MAX, SessionRecord};
use super::shard::Incoming;
use super::shared_subscription::Group;
use super::subscription_index::Place;
use crate::cluster_state::Feature;
use crate::session::{ReaderTag, share_tag};
use crate::state::apply_cost::{CHANGE, MESSAGE};
use crate::state::deferred_publish::DueWill;
use crate::state::{
    Applier, GroupForm, OperationOutcome, Pick, Ready, SessionHolder, SessionKey, SessionRef,
    shard_of,
};
use crate::topic::is_shared;
use crate::types::{ClientId, Millis, NodeId, QoS};

/// The changes that a client's DISCONNECT makes to its session.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::state) struct DisconnectOptions {
    pub(in crate::state) is_will_dropped: bool,
    /// A new Session Expiry Interval.
    pub(in crate::state) expiry_seconds: Option<u32>,
}

impl Applier<'_> {
    /// Detaches a session. Without `sent_to`, any message may have been sent. `live` lists its
    /// groups with connected non-durable members.
    pub(in crate::state) fn detach_session(
        &mut self,
        client_id: &str,
        sent_to: Option<u64>,
        disconnect: DisconnectOptions,
        live: &[&str],
    ) {
        let now = self.now;
        let (mut is_over, mut will, mut holder) = (false, None, None);
        let (mut is_member, mut former) = (false, BTreeSet::new());
        let has_former = self.store.has_feature(Feature::FormerMembers);
        let control = &mut self.bookkeeping;
        let window = self.store.sessions.take_send_window(client_id);
        self.store.sessions.shard(client_id).change(client_id, |record| {
            record.record_sent(sent_to, window);
            holder = record.holder.take();
            if holder.is_some() {
                control.add_offline(record);
            }
            record.expiry_seconds = disconnect.expiry_seconds.unwrap_or(record.expiry_seconds);
            if disconnect.is_will_dropped {
                record.will = None;
            }
            is_member = record.subscriptions.iter().any(|one| is_shared(&one.filter));
            if has_former {
                former = record.former_groups(record.sent_to);
                control.work.total += (record.sent_to + 1).saturating_sub(record.first_seq);
            }
            is_over = record.expiry_seconds == 0;
            record.expires_at = match record.expiry_seconds {
                u32::MAX => Millis::NEVER,
                seconds => now.plus_seconds(seconds),
            };
            // The will is due after its delay or when the session ends. [MQTT-3.1.3-9]
            record.will_at = match &record.will {
                Some(will) => now.plus_seconds(will.delay_seconds).min(record.expires_at),
                None => Millis::NEVER,
            };
            if record.will_at <= now {
                record.will_at = Millis::NEVER;
                will = take_will(record);
            }
        });
        self.bookkeeping.remove_connected(holder);
        if let Some(will) = will {
            self.publish_will(will);
        }
        if is_over {
            self.end_session(client_id);
        } else if is_member || !former.is_empty() {
            self.set_member_node(client_id, None);
            self.reassign_unacknowledged(client_id, former, live);
        }
    }

    /// Handles a takeover. The previous connection's will is published unless it has a delay, in
    /// which case resuming the session cancels it. [MQTT-3.1.3-9]
    pub(super) fn handle_takeover(&mut self, client_id: &str) {
        let (mut will, mut holder) = (None, None);
        let control = &mut self.bookkeeping;
        let window = self.store.sessions.take_send_window(client_id);
        self.store.sessions.shard(client_id).change(client_id, |record| {
            holder = record.holder.take();
            if holder.is_some() {
                control.add_offline(record);
            }
            let was_connected = holder.is_some();
            if was_connected {
                record.record_sent(None, window);
            }
            record.will_at = Millis::NEVER;
            let due = take_will(record);
            will = due.filter(|due| was_connected && due.will.delay_seconds == 0);
        });
        self.bookkeeping.remove_connected(holder);
        self.notify_previous_owner(client_id, holder);
        if let Some(will) = will {
            self.publish_will(will);
        }
    }

    /// Notifies the worker that lost the session, so that it closes the connection.
    fn notify_previous_owner(&mut self, client_id: &str, holder: Option<SessionHolder>) {
        if let Some(holder) = holder {
            self.applied.ready.push(Ready { holder, client_id: ClientId::new(client_id) });
        }
    }

    /// Removes a session, publishes its will and reassigns its shared subscription messages.
    pub(in crate::state) fn end_session(&mut self, client_id: &str) {
        self.remove_session(client_id, Self::emit_session_ended);
    }

    /// Like [`Self::end_session`], for a user that is removed. An event would name it.
    pub(in crate::state) fn erase_session(&mut self, client_id: &str) {
        self.remove_session(client_id, |_, _| {});
    }

    fn remove_session(&mut self, client_id: &str, announce: fn(&mut Self, &SessionRecord)) {
        let window = self.store.sessions.take_send_window(client_id);
        let Some(record) = self.store.remove(&mut self.bookkeeping, client_id) else { return };
        self.notify_previous_owner(client_id, record.holder);
        let mut record = Arc::unwrap_or_clone(record);
        if let Some(will) = take_will(&mut record) {
            self.publish_will(will);
        }
        announce(self, &record);
        if record.holder.is_some() {
            record.record_sent(None, window);
        }
        self.bookkeeping.work.total += CHANGE * (1 + record.subscriptions.len() as u64);
        self.dispose_of_queue(record);
    }

    /// Reassigns the shared subscription messages in a removed session's first `entries`.
    pub(super) fn reassign_shared_messages(&mut self, record: &SessionRecord, entries: usize) {
        self.bookkeeping.work.total += entries as u64 * MESSAGE;
        let left = reassignable_entries(record, entries, |_| true);
        let groups: BTreeSet<Arc<str>> =
            left.iter().filter_map(|(_, e)| e.share().cloned()).collect();
        let groups: Vec<&str> = groups.iter().map(|tag| share_tag::group_filter(tag)).collect();
        // Try non-durable members. Without any, the messages return for offline durable members.
        self.reassign_entries(&record.client_id, left, &groups);
    }

    /// `leaving` has the last message sent and the groups with connected non-durable members.
    /// Without it, any message may have been sent.
    pub(in crate::state) fn unsubscribe(
        &mut self,
        session: SessionRef<'_>,
        filters: &[&str],
        leaving: Option<(u64, &[&str])>,
    ) -> OperationOutcome {
        if !self.is_attached(session) {
            return OperationOutcome::Stale;
        }
        self.end_subscriptions(session.client_id, filters, leaving);
        OperationOutcome::Done
    }

    /// Removes an offline client's subscription.
    pub(in crate::state) fn revoke(&mut self, client_id: &str, filter: &str) -> OperationOutcome {
        let sent_to = match self.store.sessions.shard(client_id).get(client_id) {
            Some(it) if it.holder.is_none() && it.subscriptions.position(filter).is_some() => {
                self.bookkeeping.remove_offline(it);
                it.sent_to
            }
            Some(it) if it.holder.is_none() => {
                let closed = self.store.consumers.lock().close_reader(client_id, filter);
                return closed.map_or(OperationOutcome::Stale, |_| OperationOutcome::Done);
            }
            _ => return OperationOutcome::Stale,
        };
        // The group may have no non-durable members, and messages assigned to them would be lost.
        self.end_subscriptions(client_id, &[filter], Some((sent_to, &[])));
        if let Some(record) = self.store.sessions.shard(client_id).get(client_id) {
            self.bookkeeping.add_offline(record);
        }
        OperationOutcome::Done
    }

    fn end_subscriptions(
        &mut self,
        client_id: &str,
        filters: &[&str],
        leaving: Option<(u64, &[&str])>,
    ) {
        self.flush_broadcasts_to(client_id);
        let number = shard_of(client_id);
        let mut has_changed = false;
        for filter in filters {
            let mut shard = self.store.sessions.shard_at(number);
            let Some(slot) = shard.slot_of(client_id) else { continue };
            let Some(record) = shard.table.at_mut(slot) else { continue };
            let place = record.subscriptions.position(filter);
            let Some(place) = place else { continue };
            let subscription = record.subscriptions.swap_remove(place);
            let key = record.client_id.clone();
            shard.metadata_bytes -= crate::state::subscription_bytes(filter);
            let mut index = self.store.sessions.write_index();
            has_changed |= index.remove(&shard.table, Place::new(number, slot), &subscription);
            drop((shard, index));
            if is_membership(&subscription) {
                // Messages already sent remain in flight. [MQTT-3.10.4-3]
                if let Some((sent_to, live)) = leaving {
                    self.reassign_on_leave(&key, filter, sent_to, live);
                }
            }
        }
        if has_changed {
            self.store.sessions.index_changed();
        }
    }

    /// Updates the session's group memberships after a connect or disconnect.
    pub(super) fn set_member_node(&self, client_id: &str, node: Option<NodeId>) {
        let (key, filters) = self.shared_filters(client_id);
        if let Some(key) = key
            && !filters.is_empty()
        {
            let mut index = self.store.sessions.write_index();
            filters.iter().for_each(|filter| index.set_node(filter, &key, node));
            drop(index);
            self.store.sessions.index_changed();
        }
    }

    fn shared_filters(&self, client_id: &str) -> (Option<SessionKey>, Vec<Arc<str>>) {
        let shard = self.store.sessions.shard(client_id);
        let Some(record) = shard.get(client_id) else { return (None, Vec::new()) };
        let shared = record.subscriptions.iter().filter(|s| is_shared(&s.filter));
        (Some(record.client_id.clone()), shared.map(|s| Arc::clone(&s.filter)).collect())
    }

    /// Reassigns a disconnected client's unacknowledged messages to connected members, and those of
    /// its `former` groups to any member. Sent QoS 2 messages must be completed with this client.
    /// [MQTT-4.8.2-4]
    fn reassign_unacknowledged(
        &mut self,
        client_id: &str,
        former: BTreeSet<Arc<str>>,
        live: &[&str],
    ) {
        let (key, filters) = self.shared_filters(client_id);
        let Some(key) = key else { return };
        let others: Vec<Arc<str>> = {
            let index = self.store.sessions.read_index();
            let has_others = |filter: &Arc<str>| {
                let group = index.groups.get(filter);
                live.contains(&&**filter) || group.is_some_and(Group::has_connected)
            };
            filters.into_iter().filter(has_others).chain(former).collect()
        };
        if others.is_empty() {
            return;
        }
        let is_meant = |share: &str| others.iter().any(|other| **other == *share);
        let left = match self.store.sessions.shard(client_id).get(client_id) {
            Some(record) => reassignable_entries(record, SPAN_MAX, is_meant),
            None => return,
        };
        let given = self.reassign_entries(&key, left, live);
        self.complete_reassigned(client_id, &given);
    }

    /// Reassigns unsent messages after leaving a group. Messages that no member accepts remain.
    fn reassign_on_leave(&mut self, key: &SessionKey, filter: &str, sent_to: u64, live: &[&str]) {
        let left = match self.store.sessions.shard(key.as_str()).get(key.as_str()) {
            Some(record) => {
                let mut left = reassignable_entries(record, SPAN_MAX, |share| share == filter);
                left.retain(|(seq, _)| *seq > sent_to);
                left
            }
            None => return,
        };
        let given = self.reassign_entries(key, left, live);
        self.complete_reassigned(key.as_str(), &given);
    }

    /// Completes messages that were reassigned.
    pub(super) fn complete_reassigned(&mut self, client_id: &str, seqs: &[u64]) {
        let mut shard = self.store.sessions.shard(client_id);
        let Some(record) = shard.get_mut(client_id) else { return };
        self.change_queue(record, |record, ledger| {
            for seq in seqs {
                record.complete_message(*seq, ledger);
            }
        });
    }

    /// Reassigns group messages in order, and returns those accepted. The groups in `live` may have
    /// connected non-durable members.
    fn reassign_entries(
        &mut self,
        from: &SessionKey,
        left: Vec<(u64, Entry)>,
        live: &[&str],
    ) -> Vec<u64> {
        let (limits, log_index) = (self.limits, self.context.log_index);
        let mut given = Vec::new();
        for (seq, entry) in left {
            let share = entry.share().cloned();
            let (Some(message), Some(key)) =
                (entry.message(), share.as_deref().map(share_tag::group_filter))
            else {
                continue;
            };
            if message.expires_at() <= self.now {
                self.applied.drops.expired += 1;
                given.push(seq);
                continue;
            }
            let incoming = Incoming::addressed(&message, &limits, log_index, self.now);
            let has_live = live.contains(&key);
            let form = GroupForm { key, pick: Pick::Next, has_live };
            if self.assign_to_group(incoming, form, Some(from)).sessions > 0 {
                given.push(seq);
            }
        }
        given
    }
}

impl SessionRecord {
    /// The groups that it has left, and whose messages up to `sent_to` are unacknowledged.
    pub(super) fn former_groups(&self, sent_to: u64) -> BTreeSet<Arc<str>> {
        let sent = self.entries_from(0).take_while(|(seq, _)| *seq <= sent_to);
        let tags =
            sent.filter_map(|(_, entry)| entry.share()).filter(|tag| !ReaderTag::is_tag(tag));
        let groups = BTreeSet::from_iter(tags.map(|tag| share_tag::group_filter(tag)));
        groups
            .into_iter()
            .filter(|it| self.subscriptions.position(it).is_none())
            .map(Arc::from)
            .collect()
    }
}

/// A session's reassignable messages for the selected groups, within a limited number of entries.
/// Sent QoS 2 messages are never reassigned. [MQTT-4.8.2-5]
fn reassignable_entries(
    record: &SessionRecord,
    entries_max: usize,
    is_meant: impl Fn(&str) -> bool,
) -> Vec<(u64, Entry)> {
    let places = record.entries_from(0).take(entries_max);
    let meant = places.filter(|(seq, entry)| {
        entry.progress() == Progress::Waiting
            && (entry.qos() == QoS::AtLeastOnce || *seq > record.sent_to)
            && entry.share().is_some_and(|share| {
                !ReaderTag::is_tag(share) && is_meant(share_tag::group_filter(share))
            })
    });
    meant.map(|(seq, entry)| (seq, entry.clone())).collect()
}

pub(in crate::state) fn take_will(record: &mut SessionRecord) -> Option<DueWill> {
    let will = *record.will.take()?;
    Some(DueWill {
        client_id: record.client_id.clone(),
        username: record.username.clone(),
        attachment: record.attachment,
        will,
    })
}
