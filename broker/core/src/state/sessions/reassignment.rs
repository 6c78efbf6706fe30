//! Moves a shared subscription's messages from a busy or offline durable member to free ones. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SessionStore;
use super::dormancy::Access;
use super::queue_entry::{Entry, Progress};
use super::record::{SPAN_MAX, SessionRecord};
use super::shard::Incoming;
use super::shared_subscription::{MEMBERS_ASKED_MAX, Member};
use crate::session::share_tag;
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
    /// For a connected member: its first unsent message, and its in-flight window.
    pub busy: Option<(u64, Window)>,
    /// Maximum messages for in-memory members, if no durable member is free.
    pub live_max: u32,
    /// Whether all messages go to one member. A connected member then keeps them.
    pub keeps_order: bool,
    /// Which declined messages move too.
    pub declined: DeclinedLimit,
}

/// A connected member's in-flight window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The number of queued messages at which it is busy.
    pub busy_at: u16,
    /// The most messages that it can have in flight.
    pub max: u16,
}

/// Keeps a message that members have declined from moving endlessly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeclinedLimit {
    /// Those before this sequence number start over, because a member has joined.
    Before(u64),
    /// Those that have had fewer rounds go to the next member.
    Rounds(u8),
}

/// The progress of a search through a group's offline members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BacklogSearch {
    /// The last member without messages to move.
    after: Option<ClientId>,
    /// The end of the next member's queue when the search reached it.
    queue_end: Option<u64>,
    /// Only the first pass moves declined messages.
    is_repeated: bool,
}

impl BacklogSearch {
    pub(crate) const fn is_between_passes(&self) -> bool {
        self.after.is_none()
    }
}

impl SessionRecord {
    /// Whether an entry can move. A sent QoS 2 message cannot. [MQTT-4.8.2-5]
    fn can_reassign(
        &self,
        key: &str,
        declined: DeclinedLimit,
        (seq, entry): (u64, &Entry),
    ) -> bool {
        entry.progress() == Progress::Waiting
            && (entry.qos() == QoS::AtLeastOnce || seq > self.sent_to)
            && entry.share().map(|tag| share_tag::split(tag)).is_some_and(|(group, offers)| {
                group == key
                    && offers.is_none_or(|offers| match declined {
                        DeclinedLimit::Before(end) => seq < end,
                        DeclinedLimit::Rounds(max) => offers.round < max,
                    })
            })
    }
}

impl SessionStore {
    /// Whether a connected member has a free in-flight slot, as far as the state knows.
    pub(crate) fn has_free_slot(&self, client_id: &SessionKey) -> bool {
        self.window(client_id)
            .is_none_or(|window| self.backlog(client_id.as_str()) < Some(window.busy_at.into()))
    }

    pub(crate) fn window(&self, client_id: &SessionKey) -> Option<Window> {
        lock(&self.windows).value(client_id).copied()
    }

    /// Forgets the window of a connection that has ended, and returns its maximum.
    pub(super) fn take_send_window(&self, client_id: &str) -> Option<u16> {
        let mut windows = Some(lock(&self.windows)).filter(|it| !it.is_empty())?;
        windows.take(&ClientId::new(client_id)).map(|it| it.max)
    }

    fn free_members(
        &self,
        key: &str,
        pick: Pick,
        except: &str,
        access: Option<Access<'_>>,
    ) -> impl Iterator<Item = (SessionKey, Member)> {
        self.active_members(key, pick, access)
            .filter(move |(id, _)| id.as_str() != except && self.has_free_slot(id))
    }

    /// The connected members whose membership is not dormant.
    pub(super) fn active_members(
        &self,
        key: &str,
        pick: Pick,
        access: Option<Access<'_>>,
    ) -> impl Iterator<Item = (SessionKey, Member)> {
        // The index lock must not be held while a worker locks a shard.
        let index = self.read_index();
        let group = index.groups.get_key_value(key).into_iter();
        let members = group
            .flat_map(|(key, group)| group.candidates(pick, index.last_picks.value(key), true));
        let members = Vec::from_iter(members.take(MEMBERS_ASKED_MAX).cloned());
        members.into_iter().filter(move |(id, _)| !self.is_dormant_member(access, id.as_str(), key))
    }

    pub(crate) fn has_free_member(
        &self,
        key: &str,
        except: &ClientId,
        access: Option<Access<'_>>,
    ) -> bool {
        self.free_members(key, Pick::Next, except.as_str(), access).next().is_some()
    }

    /// Whether a session has messages of the group from `seq` on. Charges `budget` for the search.
    pub(crate) fn has_unsent(
        &self,
        client_id: &ClientId,
        key: &str,
        seq: u64,
        declined: DeclinedLimit,
        budget: &mut usize,
    ) -> bool {
        *budget = budget.saturating_sub(SESSION_COST);
        self.shard(client_id.as_str()).get(client_id.as_str()).is_some_and(|record| {
            let entries = record.entries_from(seq).take(SEARCHED_MAX);
            entries
                .inspect(|_| *budget = budget.saturating_sub(1))
                .any(|it| record.can_reassign(key, declined, it))
        })
    }

    pub(crate) fn connected_members(&self, key: &str) -> usize {
        self.read_index().groups.get(key).map_or(0, |it| it.by_node.values().sum::<u32>() as usize)
    }

    /// The next offline member with messages of the group, and its attachment.
    pub(crate) fn find_backlog(
        &self,
        key: &str,
        search: &mut BacklogSearch,
        budget: &mut usize,
    ) -> Option<(ClientId, u64, DeclinedLimit)> {
        while *budget > 0 {
            let next = self
                .read_index()
                .groups
                .get(key)
                .and_then(|it| it.offline_after(search.after.as_ref()).cloned());
            let Some(next) = next else {
                *search = BacklogSearch { is_repeated: true, ..BacklogSearch::default() };
                break;
            };
            let (attachment, end) = self
                .shard(next.as_str())
                .get(next.as_str())
                .map_or((0, 0), |it| (it.attachment, it.next_seq()));
            let declined = DeclinedLimit::Before(if search.is_repeated {
                0
            } else {
                *search.queue_end.get_or_insert(end)
            });
            if self.has_unsent(&next, key, 0, declined, budget) {
                return Some((next, attachment, declined));
            }
            (search.after, search.queue_end) = (Some(next), None);
        }
        None
    }
}

impl Applier<'_> {
    pub(in crate::state) fn reassign_unsent(
        &mut self,
        form: &ReassignForm<'_>,
    ) -> OperationOutcome {
        let store = self.store;
        let (sessions, client_id) = (&store.sessions, form.session.client_id);
        let (pick, receivers_max, count_max) = match form.keeps_order {
            true => (Pick::Sticky, 1, SPAN_MAX),
            false => (Pick::Next, RECEIVERS_MAX, MOVED_MAX),
        };
        let receivers = Vec::from_iter(
            sessions.free_members(form.key, pick, client_id, self.access()).take(receivers_max),
        );
        let live_max = u64::from(form.live_max).min(self.limits.messages_max.div_ceil(4)) as usize;
        let Some(entries) =
            self.unsent_entries(form, if receivers.is_empty() { live_max } else { count_max })
        else {
            return OperationOutcome::Stale;
        };
        let (limits, key, mut moved) = (self.limits, Arc::from(form.key), Vec::new());
        let (mut receivers, mut live_bytes) = (receivers.iter().cycle(), 0);
        for (seq, entry) in entries {
            let Some(message) = entry.message() else { continue };
            let incoming = Incoming::addressed(&message, &limits, self.context.log_index, self.now);
            let next_round =
                form.busy.and_then(|_| share_tag::next_round(entry.share()?, form.key, u8::MAX));
            match receivers.next().filter(|_| next_round.is_none()) {
                Some((id, member))
                    if self.enqueue_for_member(&incoming, &key, id, *member).sessions > 0 => {}
                None if live_bytes <= limits.bytes_max / 8 => {
                    live_bytes += message.bytes() as u64;
                    self.reassign(next_round.as_deref().unwrap_or(form.key), &message);
                }
                Some((id, _)) => {
                    // A full member is busy, whatever its window.
                    let backlog = sessions.backlog(id.as_str()).unwrap_or(0);
                    let busy_at = backlog.clamp(1, u16::MAX.into()) as u16;
                    let max = sessions.window(id).map_or(u16::MAX, |it| it.max);
                    lock(&sessions.windows).set(id, Window { busy_at, max });
                    break;
                }
                None => break,
            }
            moved.push(seq);
        }
        self.complete_reassigned(client_id, &moved);
        OperationOutcome::Done
    }

    /// Makes a closing connection's messages unsent, so that they can move to other members. After
    /// a takeover they stay, because the new connection may have sent them.
    pub(in crate::state) fn requeue(
        &mut self,
        session: SessionRef<'_>,
        seqs: &[u64],
    ) -> OperationOutcome {
        if !self.is_attached(session) {
            return OperationOutcome::Stale;
        }
        if let Some(record) =
            self.store.sessions.shard(session.client_id).get_mut(session.client_id)
        {
            self.change_queue(record, |record, ledger| {
                for &seq in seqs {
                    let Some(entry) = record.complete_message(seq, ledger) else { continue };
                    entry
                        .stored()
                        .into_iter()
                        .for_each(|message| ledger.add_entries(message, 1, false));
                    ledger.teams.add_entry(record.team, &entry);
                    record.push(entry);
                }
            });
        }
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
            let half = record.messages.saturating_sub(window.busy_at.into()) as usize / 2 + 1;
            count_max = if form.keeps_order { 0 } else { count_max.min(half) };
        }
        let entries = record.entries_from(form.busy.map_or(0, |(seq, _)| seq)).take(SEARCHED_MAX);
        let entries =
            entries.filter(|it| record.can_reassign(form.key, form.declined, *it)).take(count_max);
        Some(entries.map(|(seq, entry)| (seq, entry.clone())).collect())
    }
}
