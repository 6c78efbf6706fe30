//! Moves unsent messages from busy and offline members to members with a free in-flight slot.
//!
//! Each engine checks its own members periodically, because only it knows what they were sent.
//! With the sticky and hash strategies, a connected member keeps its messages.

use crate::budget::Load;
use crate::connection::Connections;
use crate::engine::Engine;
use crate::engine::deliver::queue_limits;
use crate::engine::durable::{CommitLevel, Completion};
use crate::engine::split_borrows::{Balancing, Membership};
use crate::router::{GroupIndex, LocalMember, Router};
use crate::session::{Session, share_tag};
use crate::state::{BacklogSearch, DeclinedLimit, Operation, ReassignForm, SessionRef, Window};
use crate::types::Millis;

/// The interval between checks.
const IDLE_MILLIS: u64 = 50;
/// The interval while messages are moving, or members remain to be checked.
const ACTIVE_MILLIS: u64 = 10;
/// The interval between searches of offline durable members, while no local member changes.
const SEARCH_MILLIS: u64 = 1_000;
/// Maximum members per check.
const MEMBERS_MAX: usize = 256;
/// Maximum queue entries that one check reads, give or take one queue.
const ENTRIES_MAX: usize = 65_536;
/// The messages per move to an in-memory member, if it has fewer or more free slots.
const MOVED_MIN: usize = 16;
pub(in crate::engine) const MOVED_MAX: usize = 256;

/// The progress through an engine's group members.
#[derive(Debug, Default)]
pub(in crate::engine) struct Balancer {
    next_check: Millis,
    next_member: (GroupIndex, usize),
    entries_left: usize,
}

impl Balancer {
    pub(in crate::engine) fn next_check_at(
        &self,
        router: &Router,
        connections: &Connections,
    ) -> Option<Millis> {
        (router.groups().has_local() || !connections.declined.is_empty()).then_some(self.next_check)
    }
}

/// Whether a member can take more messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberLoad {
    Offline,
    /// It has this many free in-flight slots.
    Free(usize),
    Busy,
    /// At the total limit, messages are queued although no acknowledgement will send them.
    Stalled,
}

impl Engine {
    pub(in crate::engine) fn balance_groups(&mut self, now: Millis) {
        if self.balancer.next_check_at(&self.router, &self.connections).is_none_or(|at| at > now) {
            return;
        }
        let first = std::mem::take(&mut self.balancer.next_member);
        let members =
            Vec::from_iter(self.router.groups().members_from(first).take(MEMBERS_MAX + 1));
        let mut is_active = false;
        self.balancer.entries_left = ENTRIES_MAX;
        for (count, member) in members.iter().enumerate() {
            if count == MEMBERS_MAX || self.balancer.entries_left == 0 {
                (self.balancer.next_member, is_active) = ((member.group, member.position), true);
                break;
            }
            let slot = member.subscriber.session;
            if self.registry().resize_member_window(now, slot).is_some() {
                self.send_pending(now, slot);
            }
            let Some(load) = self.balancing().update_load(member) else { continue };
            if load == MemberLoad::Stalled
                || load == MemberLoad::Busy && self.balancing().double_window(now, member).is_some()
            {
                self.send_pending(now, slot);
            }
            is_active |= self.balancing().balance_member(now, member, load).is_some();
        }
        self.balancer.next_check = now.plus(if is_active { ACTIVE_MILLIS } else { IDLE_MILLIS });
    }
}

impl Balancing<'_> {
    /// Tells the router whether a member is busy. `None` if its messages must not move now.
    fn update_load(&mut self, member: &LocalMember) -> Option<MemberLoad> {
        let slot = member.subscriber.session;
        let session = self.sessions.get(slot).filter(|it| it.handover.is_none())?;
        let Some(connection) = self.connections.of_session(session) else {
            return Some(MemberLoad::Offline);
        };
        // Some clients expect their SUBACK before a backlog.
        let is_subscribed = connection.flow.as_ref().is_none_or(|it| it.subscribes == 0);
        (connection.is_open() && is_subscribed).then_some(())?;
        let is_behind =
            self.connections.is_output_full(connection, self.config.mqtt.output_bytes_max);
        let free_slots = session.in_flight.free_capacity(connection.send_window);
        let budget = self.sessions.budget(self.config, self.counters, Load::one(1));
        let lacks_memory =
            !member.subscriber.is_served_by_state && !session.has_budget_for(&budget, 1);
        let is_busy = free_slots == 0 || is_behind || !session.queue.is_empty() || lacks_memory;
        let is_stalled =
            !session.queue.is_empty() && session.in_flight.unacknowledged() == 0 && !is_behind;
        if session.durable.is_none()
            && !self.config.strategy_preserves_order()
            && is_busy != member.subscriber.is_busy
        {
            self.router.set_busy(member.group, slot, is_busy);
        }
        Some(match is_busy {
            false => MemberLoad::Free(free_slots),
            true if is_stalled => MemberLoad::Stalled,
            true => MemberLoad::Busy,
        })
    }

    /// Doubles the window of a member that may wait for a batch, unless another member is free.
    fn double_window(&mut self, now: Millis, member: &LocalMember) -> Option<()> {
        let session = self.sessions.get(member.subscriber.session)?;
        let connection = self.connections.of_session(session)?;
        let before = connection.send_window;
        (connection.flow.as_ref()?.member.as_ref()?.may_await_batch(now, before)
            && !self.router.has_live_member(&member.key)
            && !self.membership().has_free_durable_member(&member.key, session))
        .then_some(())?;
        let connection = self.connections.at_mut(session.connection?)?;
        let window = connection.flow.as_mut()?.member.as_mut()?.double(now, before);
        connection.send_window = window;
        if member.subscriber.is_served_by_state {
            // Otherwise the state would keep other members' backlogs from it.
            self.propose_busy(member, window);
        }
        Some(())
    }

    /// `None` unless messages move.
    fn balance_member(
        &mut self,
        now: Millis,
        member: &LocalMember,
        load: MemberLoad,
    ) -> Option<()> {
        match load {
            MemberLoad::Free(free_slots) => self.take_backlog(now, member, free_slots),
            MemberLoad::Offline => self.redispatch_oldest(now, member),
            _ if member.subscriber.is_served_by_state => self.reassign_durable_queue(member),
            _ if self.config.strategy_preserves_order() => None,
            _ => self.redispatch_oldest(now, member),
        }
    }

    /// Redispatches the oldest messages of a busy or offline in-memory member.
    fn redispatch_oldest(&mut self, now: Millis, member: &LocalMember) -> Option<()> {
        let session =
            self.sessions.get(member.subscriber.session).filter(|it| !it.queue.is_empty())?;
        let can_propose = !self.durable.backlog.is_full() && self.durable.next_retry_at().is_none();
        (self.router.has_live_member(&member.key)
            || can_propose && self.membership().has_free_durable_member(&member.key, session))
        .then_some(())?;
        // Only a part, so that the receiver's queue does not overflow before it is marked as busy.
        let (limits, length) = (queue_limits(self.config), session.queue.len());
        let part = length.div_ceil(2).min(MOVED_MAX).min(limits.messages_max.div_ceil(4));
        let mut count = if self.config.strategy_preserves_order() { length } else { part };
        let mut bytes = limits.bytes_max / 4;
        self.balancer.entries_left = self.balancer.entries_left.saturating_sub(length);
        let rounds_max = self.membership().decline_rounds_max(&member.key);
        let next_round = |tag: &str| share_tag::next_round(tag, &member.key, rounds_max);
        let mut moved = self.deliveries().take_queued_if(member.subscriber.session, |delivery| {
            let is_moved = count > 0
                && bytes > 0
                && delivery
                    .share
                    .as_ref()
                    .is_some_and(|it| *it == member.key || next_round(it).is_some());
            if is_moved {
                (count, bytes) = (count - 1, bytes.saturating_sub(delivery.message.bytes()));
            }
            is_moved
        });
        moved.first()?;
        for declined in moved.extract_if(.., |it| it.share.as_ref() != Some(&member.key)) {
            let tag = declined.share.as_deref().and_then(next_round);
            self.connections.decline(now, tag.as_ref(), || Some(declined.message));
        }
        self.sharing().redispatch(now, moved);
        Some(())
    }

    /// Passes on a busy durable member's unsent messages, or records its window for the first time.
    fn reassign_durable_queue(&mut self, member: &LocalMember) -> Option<()> {
        let (slot, key) = (member.subscriber.session, &*member.key);
        self.sessions.has_durable_pending(slot).then_some(())?;
        let declined = DeclinedLimit::Rounds(self.membership().decline_rounds_max(key));
        let keeps_order = self.config.strategy_preserves_order();
        let (stored, session) =
            (self.durable.session_store()?.sessions(), self.sessions.get(slot)?);
        let max = self.connections.of_session(session)?.send_window_max();
        let (client_id, view) =
            (&session.client_id, session.durable.as_ref().filter(|it| it.leaving == 0)?);
        let is_useful = (stored.window(client_id).is_none_or(|it| it.max != max)
            || !keeps_order
                && (self.router.has_live_member(key)
                    || self.membership().has_free_durable_member(key, session)))
            && stored.has_unsent(
                client_id,
                key,
                view.next_seq,
                declined,
                &mut self.balancer.entries_left,
            );
        is_useful.then_some(())?;
        let busy_at =
            if keeps_order { u16::MAX } else { session.in_flight.unacknowledged().max(1) as u16 };
        self.propose_busy(member, busy_at)
    }

    /// Proposes recording that a durable member is busy at this many messages, and reassigning its
    /// unsent ones.
    fn propose_busy(&mut self, member: &LocalMember, busy_at: u16) -> Option<()> {
        let (slot, key) = (member.subscriber.session, &*member.key);
        let declined = DeclinedLimit::Rounds(self.membership().decline_rounds_max(key));
        let session = self.sessions.get_mut(slot)?;
        let (id, max) =
            self.connections.of_session(session).map(|it| (it.id, it.send_window_max()))?;
        let (client_id, view) =
            (&session.client_id, session.durable.as_mut().filter(|it| it.leaving == 0)?);
        view.leaving += 1;
        let form = ReassignForm {
            session: SessionRef { client_id: client_id.as_str(), attachment: view.attachment },
            key,
            busy: Some((view.next_seq, Window { busy_at, max })),
            live_max: if self.router.has_live_member(key) { MOVED_MIN as u32 } else { 0 },
            keeps_order: self.config.strategy_preserves_order(),
            declined,
        };
        let wait = Completion::Leave(slot, session.serial, Box::new(Completion::Yield(id)));
        self.durable.push_operation(&Operation::Reassign(form), wait, CommitLevel::AppliedHere);
        Some(())
    }

    /// Proposes reassigning the messages of an offline durable member, because this member is free.
    fn take_backlog(&mut self, now: Millis, member: &LocalMember, free_slots: usize) -> Option<()> {
        let stored = self.durable.session_store()?.sessions();
        let (key, keeps_order) = (&*member.key, self.config.strategy_preserves_order());
        let session = self.sessions.get(member.subscriber.session);
        let claim = Some(session.filter(|it| stored.has_free_slot(&it.client_id))?.claim);
        let state = self.router.pick_state(member.group).filter(|it| !it.is_reassigning)?;
        if claim > state.searched_by {
            (state.search, state.searched_by, state.search_at) =
                (BacklogSearch::default(), claim, now);
        }
        (state.search_at <= now).then_some(())?;
        let found = stored.find_backlog(key, &mut state.search, &mut self.balancer.entries_left);
        if found.is_none() && state.search.is_between_passes() {
            state.search_at = now.plus(SEARCH_MILLIS);
        }
        let (client_id, attachment, declined) = found?;
        state.is_reassigning = true;
        let live_max = if member.subscriber.is_served_by_state {
            0
        } else {
            free_slots.clamp(MOVED_MIN, MOVED_MAX) as u32
        };
        let session = SessionRef { client_id: client_id.as_str(), attachment };
        let operation = Operation::Reassign(ReassignForm {
            session,
            key,
            busy: None,
            live_max,
            keeps_order,
            declined,
        });
        self.durable.push_operation(
            &operation,
            Completion::Reassign(member.group),
            CommitLevel::AppliedHere,
        );
        Some(())
    }

    pub(in crate::engine) fn on_reassigned(&mut self, group: GroupIndex) {
        self.router.pick_state(group).into_iter().for_each(|state| state.is_reassigning = false);
    }
}

impl Membership<'_> {
    /// Whether a busy in-memory member can pass its messages on.
    pub(in crate::engine) fn has_other_free_member(&self, key: &str, session: &Session) -> bool {
        !self.config.strategy_preserves_order()
            && (self.router.has_live_member(key) && self.router.in_memory_members(key) > 1
                || self.has_free_durable_member(key, session))
    }

    fn has_free_durable_member(&self, key: &str, except: &Session) -> bool {
        self.durable.session_store().is_some_and(|it| {
            it.sessions().has_free_member(key, &except.client_id, it.access(self.policy))
        })
    }

    /// How often busy members may pass on a declined message: twice for each other member, because
    /// one that joins shifts the positions.
    fn decline_rounds_max(&self, key: &str) -> u8 {
        let durable =
            self.durable.session_store().map_or(0, |it| it.sessions().connected_members(key));
        let others = (durable + self.router.in_memory_members(key)).saturating_sub(1);
        (2 * others).try_into().unwrap_or(u8::MAX)
    }
}
