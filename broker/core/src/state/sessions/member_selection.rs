//! Assigns a shared subscription's message to one durable member. Pure.

use std::sync::Arc;

use super::queue_entry::Entry;
use super::shard::{EnqueueCount, Incoming};
use super::shared_subscription::{MEMBERS_ASKED_MAX, Member};
use crate::cluster_state::Feature;
use crate::session::share_tag;
use crate::state::apply::Applier;
use crate::state::{GroupForm, Pick, SessionKey, lock};
use crate::types::QoS;

/// Maximum busy members that a message skips.
const SKIPPED_MAX: usize = 16;

impl Applier<'_> {
    /// Assigns a message to one group member with capacity, preferring connected members (durable
    /// or not) to offline ones. `left` is the session that it is being reassigned from.
    pub(in crate::state) fn assign_to_group(
        &mut self,
        incoming: Incoming<'_>,
        form: GroupForm<'_>,
        left: Option<&SessionKey>,
    ) -> EnqueueCount {
        let mut kept = EnqueueCount::default();
        if self.assign_to_member(&incoming, form, true, left, &mut kept) {
            return kept;
        }
        if form.has_live {
            self.reassign(form.key, incoming.message);
            return EnqueueCount { sessions: 1, ..EnqueueCount::default() };
        }
        if !self.assign_to_member(&incoming, form, false, left, &mut kept)
            && incoming.limits.refuses
        {
            // It is too late to refuse the message.
            return self.assign_to_group(
                Incoming { limits: &incoming.limits.times(u64::MAX), ..incoming },
                form,
                left,
            );
        }
        kept
    }

    /// Assigns a message to the first connected or offline member with capacity; false if none.
    fn assign_to_member(
        &mut self,
        incoming: &Incoming<'_>,
        form: GroupForm<'_>,
        are_connected: bool,
        left: Option<&SessionKey>,
        kept: &mut EnqueueCount,
    ) -> bool {
        let sessions = &self.store.sessions;
        let (index, mut last, mut is_taken) = (sessions.read_index(), None, false);
        let (key, offers) = share_tag::split(form.key);
        let Some((key, group)) = index.groups.get_key_value(key) else { return false };
        let tag = if offers.is_none() { Arc::clone(key) } else { form.key.into() };
        // A declined message cannot be refused, and this member may be the only one that can take it.
        let is_forced = incoming.limits.refuses && offers.is_some() && are_connected;
        let limits = if is_forced { incoming.limits.times(u64::MAX) } else { *incoming.limits };
        let incoming = &Incoming { limits: &limits, ..*incoming };
        let candidates = || group.candidates(form.pick, index.last_picks.value(key), are_connected);
        let prefers_free = are_connected
            && matches!(form.pick, Pick::Next | Pick::Near(_))
            && !lock(&sessions.windows).is_empty();
        let free = prefers_free
            .then(|| candidates().take(SKIPPED_MAX).find(|it| sessions.has_free_slot(&it.0)));
        for (attempts, (session, member)) in
            (1..).zip(free.flatten().into_iter().chain(candidates()))
        {
            if left == Some(session) || incoming.message.qos() == QoS::AtMostOnce {
                continue;
            }
            if !sessions.is_dormant_member(self.access(), session.as_str(), key) {
                let one = self.enqueue_for_member(incoming, &tag, session, *member);
                if one.sessions > 0 {
                    (*kept, last, is_taken) = (one, Some(session.clone()), true);
                    break;
                }
                kept.full = 1;
            }
            if attempts >= MEMBERS_ASKED_MAX && self.store.has_feature(Feature::BoundedSearches) {
                (kept.full, last) = (1, Some(session.clone()));
                break;
            }
        }
        let key = Arc::clone(key);
        drop(index);
        if let Some(last) = last {
            sessions.write_index().last_picks.set(&key, last);
        }
        is_taken
    }

    /// Enqueues a QoS 1 or 2 message for one member, if it has capacity.
    pub(super) fn enqueue_for_member(
        &mut self,
        incoming: &Incoming<'_>,
        tag: &Arc<str>,
        session: &SessionKey,
        member: Member,
    ) -> EnqueueCount {
        let (message, id) = (incoming.message, session.as_str());
        let retain = member.options.retain_as_published && message.retain();
        let entry = Entry::new(message, member.options.qos.min(message.qos()), retain);
        let entry =
            entry.with_subscriptions(member.id.map(|id| [id].into()), Some(Arc::clone(tag)));
        self.flush_broadcasts_to(id);
        let mut shard = self.store.sessions.shard(id);
        // Spares the next message the evaluation of the ACLs.
        if let Some((access, record)) = self.access().zip(shard.get_mut(id)) {
            access.has_dormant(record);
        }
        let kept =
            shard.enqueue(id, entry, incoming, &mut self.bookkeeping.queues, &mut self.applied);
        drop(shard);
        self.count_enqueued(kept, incoming);
        kept
    }
}
