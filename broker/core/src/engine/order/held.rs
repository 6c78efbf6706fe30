//! Delivers a retained message only once its place in the Raft log is fixed, so that no answer can be
//! stored before it. Its client's later messages wait behind it, while their proposals do not.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use super::Barrier;
use crate::engine::Effect;
use crate::engine::outgoing::Outgoing;
use crate::engine::publish::Publisher;
use crate::engine::shared_subscriptions::HeldMember;
use crate::router::Message;
use crate::session::{SessionSlot, Sessions};
use crate::types::Millis;

/// Maximum bytes of held messages without RETAIN. The log's backlog limits the others.
const BYTES_MAX: usize = 512 * 1024;
/// A result that takes this long is a timeout, not a refusal.
const ABANDONED_MILLIS: u64 = 1_000;
/// The accounting overhead of a held message.
const ENTRY_BYTES: usize = 128;

/// A message that in-memory sessions have yet to receive.
#[derive(Debug)]
pub(in crate::engine) struct HeldMessage {
    pub(in crate::engine) message: Arc<Message>,
    /// The chosen members of shared subscriptions.
    pub(in crate::engine) members: Vec<HeldMember>,
    pub(in crate::engine) number: u64,
    /// When its publisher began to wait for the acknowledgement, if it does.
    pub(in crate::engine) awaited_since: Option<Millis>,
    /// The hash of the publisher's client ID.
    client: u64,
    /// The slot and serial number of its session.
    session: Option<(SessionSlot, u32)>,
}

impl HeldMessage {
    /// The publisher's session, unless it has ended.
    pub(in crate::engine) fn publisher(&self, sessions: &Sessions) -> Option<SessionSlot> {
        let (slot, serial) = self.session?;
        sessions.get(slot).filter(|it| it.serial == serial).map(|_| slot)
    }

    /// Whether its publisher has given up on the acknowledgement. It resends the message elsewhere, and
    /// may have published newer values since.
    pub(in crate::engine) fn is_abandoned(&self, now: Millis, sessions: &Sessions) -> bool {
        self.awaited_since.is_some_and(|at| now.since(at) >= ABANDONED_MILLIS)
            && self.publisher(sessions).is_none()
    }

    fn charged_bytes(&self) -> usize {
        if self.message.retain() { 0 } else { self.message.bytes() + ENTRY_BYTES }
    }
}

/// The held messages of an engine. A *position* is one of the log's backlog.
#[derive(Debug, Default)]
pub(in crate::engine) struct HeldMessages {
    /// By the position that each waits for, and in arrival order.
    messages: BTreeMap<(u64, u64), Box<HeldMessage>>,
    /// Each client's last key.
    clients: HashMap<u64, (u64, u64), foldhash::fast::FixedState>,
    /// Barriers, with the position of the last message that they cover.
    barriers: VecDeque<(u64, Barrier)>,
    count: u64,
    bytes: usize,
    held_at: Millis,
}

impl HeldMessages {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(in crate::engine) const fn last_held_at(&self) -> Millis {
        self.held_at
    }

    /// The number of messages that were ever held.
    pub(in crate::engine) const fn count(&self) -> u64 {
        self.count
    }

    /// Whether this publisher must pause, because too many messages are waiting.
    pub(super) fn is_full_for(&self, publisher: Publisher, sessions: &Sessions) -> bool {
        self.bytes > BYTES_MAX && self.clients.contains_key(&publisher.client_hash(sessions))
    }

    /// Marks a message as held, if it is retained or follows a held one.
    #[inline(never)]
    pub(in crate::engine) fn mark(
        &self,
        outgoing: &mut Outgoing<'_>,
        publisher: Publisher,
        sessions: &Sessions,
    ) {
        let client = publisher.client_hash(sessions);
        if (outgoing.publish.retain || self.clients.contains_key(&client))
            && let Some(message) = outgoing.stored_message()
        {
            let session = publisher.session().and_then(|it| Some((it, sessions.get(it)?.serial)));
            let (members, number) = (Vec::new(), outgoing.number);
            outgoing.held = Some(Box::new(HeldMessage {
                message,
                members,
                number,
                awaited_since: None,
                client,
                session,
            }));
        }
    }

    /// Adds a marked message. `position` follows its proposal.
    #[inline(never)]
    pub(in crate::engine) fn push(&mut self, now: Millis, held: Box<HeldMessage>, position: u64) {
        let earlier = self.clients.get(&held.client).filter(|_| !held.message.retain());
        (self.count, self.held_at) = (self.count + 1, now);
        let key = (earlier.map_or(position, |it| it.0), self.count);
        self.clients.insert(held.client, key);
        self.bytes += held.charged_bytes();
        self.messages.insert(key, held);
    }

    /// Removes the next message that waits for at most this position.
    pub(in crate::engine) fn pop(&mut self, position: u64) -> Option<Box<HeldMessage>> {
        let (key, held) =
            self.messages.first_entry().filter(|it| it.key().0 <= position)?.remove_entry();
        if self.clients.get(&held.client) == Some(&key) {
            self.clients.remove(&held.client);
        }
        self.bytes -= held.charged_bytes();
        Some(held)
    }

    /// Delays a barrier until the messages that are held now have been routed.
    pub(super) fn push_barrier(&mut self, barrier: Barrier) {
        self.barriers.push_back((self.messages.last_key_value().map_or(0, |it| it.0.0), barrier));
    }

    #[inline]
    pub(super) fn issue_barriers(&mut self, effects: &mut Vec<Effect>) {
        let is_due = |it: &mut (u64, Barrier)| {
            self.messages.first_key_value().is_none_or(|(first, _)| first.0 > it.0)
        };
        while let Some((_, barrier)) = self.barriers.pop_front_if(is_due) {
            // It includes the earlier ones of its kind.
            effects.pop_if(|it| matches!(it, Effect::Barrier(last) if last.kind == barrier.kind));
            effects.push(Effect::Barrier(barrier));
        }
    }
}
