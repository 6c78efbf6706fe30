//! Moves a shared subscription's messages from a busy or offline durable member to free ones. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SessionStore;
use super::queue_entry::{Entry, Progress};
use super::record::{SPAN_MAX, SessionRecord};
use super::shard::Incoming;
use super::shared_subscription::{MEMBERS_ASKED_MAX, Member};
use crate::state::apply::Applier;
use crate::state::{OperationOutcome, Pick, SessionKey, SessionRef, lock};
use crate::types::{ClientId, QoS};

/// Maximum messages that one operation moves, unless it must keep their order.
const MOVED_MAX: usize = 1_024;
/// Maximum members that one operation moves them to.
const RECEIVERS_MAX: usize = 32;
/// Maximum entries searched in one queue. Moved messages leave entries behind those in flight.
const SEARCHED_MAX: usize = 4 * SPAN_MAX;
/// The cost of looking at a session, in queue entries.
const SESSION_COST: usize = 16;

/// A request to reassign the messages of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReassignForm<'a> {
    /// The member, with its latest attachment.
    #[serde(borrow)]
    pub session: SessionRef<'a>,
    /// The group's whole Topic Filter.
    pub key: &'a str,
    /// For a connected member: its first unsent message, and the number of messages in flight.
    pub busy: Option<(u64, u16)>,
    /// Maximum messages for in-memory members, if no durable member is free.
    pub live_max: u32,
    /// Whether all messages go to one member.
    pub keeps_order: bool,
}

impl SessionRecord {
    /// Whether an entry can move. A sent QoS 2 message cannot. [MQTT-4.8.2-5]
    fn can_reassign(&self, key: &str, (seq, entry): (u64, &Entry)) -> bool {
        entry.progress() == Progress::Waiting
            && (entry.qos() == QoS::AtLeastOnce || seq > self.sent_to)
            && entry.share().is_some_and(|share| **share == *key)
    }
}

impl SessionStore {
    /// Whether a connected member has a free in-flight slot, as far as the state knows.
    pub(in crate::state) fn is_free(&self, client_id: &SessionKey) -> bool {
        let window = lock(&self.windows).value(client_id).copied();
        window.is_none_or(|window| self.backlog(client_id.as_str()) < Some(window.into()))
    }

    fn free_members(
        &self,
        key: &str,
        pick: Pick,
        except: &str,
    ) -> impl Iterator<Item = (SessionKey, Member)> {
        // The index lock must not be held while a worker locks a shard.
        let index = self.read_index();
        let group = index.groups.get_key_value(key).into_iter();
        let members =
            group.flat_map(|(key, group)| group.candidates(pick, index.turns.value(key), true));
        let members = Vec::from_iter(members.take(MEMBERS_ASKED_MAX).cloned());
        members.into_iter().filter(move |(id, _)| id.as_str() != except && self.is_free(id))
    }

    pub(crate) fn has_free_member(&self, key: &str, except: &ClientId) -> bool {
        self.free_members(key, Pick::Next, except.as_str()).next().is_some()
    }

    /// Whether a session has messages of the group from `seq` on. Charges `budget` for the search.
    pub(crate) fn has_unsent(
        &self,
        client_id: &ClientId,
        key: &str,
        seq: u64,
        budget: &mut usize,
    ) -> bool {
        *budget = budget.saturating_sub(SESSION_COST);
        self.shard(client_id.as_str()).get(client_id.as_str()).is_some_and(|record| {
            let entries = record.entries_from(seq).take(SEARCHED_MAX);
            entries
                .inspect(|_| *budget = budget.saturating_sub(1))
                .any(|it| record.can_reassign(key, it))
        })
    }

    /// The next offline member with messages of the group, and its attachment. `cursor` is the last
    /// member without any, and `None` after the last member.
    pub(crate) fn find_backlog(
        &self,
        key: &str,
        cursor: &mut Option<ClientId>,
        budget: &mut usize,
    ) -> Option<(ClientId, u64)> {
        while *budget > 0 {
            let last = cursor.take();
            let next = self.read_index().groups.get(key)?.offline_after(last.as_ref())?.clone();
            if self.has_unsent(&next, key, 0, budget) {
                *cursor = last;
                let attachment = self.shard(next.as_str()).get(next.as_str())?.attachment;
                return Some((next, attachment));
            }
            *cursor = Some(next);
        }
        None
    }
}

impl Applier<'_> {
    pub(in crate::state) fn reassign_unsent(
        &mut self,
        form: &ReassignForm<'_>,
    ) -> OperationOutcome {
        let (sessions, client_id) = (&self.store.sessions, form.session.client_id);
        let (pick, receivers_max, count_max) = match form.keeps_order {
            true => (Pick::Sticky, 1, SPAN_MAX),
            false => (Pick::Next, RECEIVERS_MAX, MOVED_MAX),
        };
        let receivers =
            Vec::from_iter(sessions.free_members(form.key, pick, client_id).take(receivers_max));
        let live_max = u64::from(form.live_max).min(self.limits.messages_max.div_ceil(4)) as usize;
        let Some(entries) =
            self.unsent_entries(form, if receivers.is_empty() { live_max } else { count_max })
        else {
            return OperationOutcome::Stale;
        };
        let (limits, key, mut moved) = (self.limits, Arc::from(form.key), Vec::new());
        let (mut receivers, mut live_bytes) = (receivers.iter().cycle(), 0);
        for (seq, message) in
            entries.iter().filter_map(|(seq, entry)| Some((*seq, entry.message()?)))
        {
            let incoming = Incoming::addressed(&message, &limits, self.context.log_index, self.now);
            match receivers.next() {
                Some((id, member))
                    if self.give_member(&incoming, &key, id, *member).sessions > 0 => {}
                None if live_bytes <= limits.bytes_max / 8 => {
                    live_bytes += message.bytes() as u64;
                    self.reassign(form.key, &message);
                }
                _ => break,
            }
            moved.push(seq);
        }
        self.finish_all(client_id, &moved);
        OperationOutcome::Done
    }

    /// Also records a busy member's window. It keeps half of its backlog.
    fn unsent_entries(
        &self,
        form: &ReassignForm<'_>,
        mut count_max: usize,
    ) -> Option<Vec<(u64, Entry)>> {
        let SessionRef { client_id, attachment } = form.session;
        let shard = self.store.sessions.shard(client_id);
        let record = shard.get(client_id).filter(|it| {
            it.attachment == attachment && it.holder.is_some() == form.busy.is_some()
        })?;
        if let Some((_, window)) = form.busy {
            lock(&self.store.sessions.windows).set(&record.client_id, window);
            count_max =
                count_max.min(record.messages.saturating_sub(window.into()) as usize / 2 + 1);
        }
        let entries = record.entries_from(form.busy.map_or(0, |(seq, _)| seq)).take(SEARCHED_MAX);
        let entries = entries.filter(|it| record.can_reassign(form.key, *it)).take(count_max);
        Some(entries.map(|(seq, entry)| (seq, entry.clone())).collect())
    }
}
