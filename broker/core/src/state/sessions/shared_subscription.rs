//! The durable members of a shared subscription, and their selection order. Pure.

use std::collections::BTreeMap;

use crate::codec::packet::SubscriptionOptions;
use crate::sorted_list::Sorted;
use crate::state::{Pick, SessionKey};
use crate::types::{NodeId, SubscriptionId};

/// Maximum full members tried per message. The next message continues after them.
pub(in crate::state) const MEMBERS_ASKED_MAX: usize = 1_000;

/// A session that shares a Subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::state) struct Member {
    pub(in crate::state) options: SubscriptionOptions,
    pub(in crate::state) id: Option<SubscriptionId>,
    /// Where its client is connected.
    pub(in crate::state) node: Option<NodeId>,
}

/// The durable sessions that share a Subscription.
#[derive(Debug, Default)]
pub(in crate::state) struct Group {
    connected: Sorted<(SessionKey, Member)>,
    offline: Sorted<(SessionKey, Member)>,
    /// The number of connected members by node, never zero.
    pub(super) by_node: BTreeMap<NodeId, u32>,
}

impl Group {
    /// Adds a member or replaces it.
    pub(in crate::state) fn insert(&mut self, session: &SessionKey, member: Member) {
        self.remove(session);
        let Some(node) = member.node else { return self.offline.set(session, member) };
        *self.by_node.entry(node).or_default() += 1;
        self.connected.set(session, member);
    }

    pub(in crate::state) fn remove(&mut self, session: &SessionKey) -> Option<Member> {
        let member = self.connected.take(session).or_else(|| self.offline.take(session))?;
        self.by_node.retain(|node, count| {
            *count -= u32::from(member.node == Some(*node));
            *count > 0
        });
        Some(member)
    }

    pub(in crate::state) const fn is_empty(&self) -> bool {
        self.connected.is_empty() && self.offline.is_empty()
    }

    pub(super) const fn has_connected(&self) -> bool {
        !self.connected.is_empty()
    }

    pub(super) fn offline_after(&self, last: Option<&SessionKey>) -> Option<&SessionKey> {
        self.offline.iter_after(&|(key, _)| Some(key) <= last).next().map(|(key, _)| key)
    }

    /// The connected or the offline members, in selection order. `last` is the previous recipient.
    pub(in crate::state) fn candidates<'a>(
        &'a self,
        pick: Pick,
        last: Option<&'a SessionKey>,
        are_connected: bool,
    ) -> impl Iterator<Item = &'a (SessionKey, Member)> {
        let members = if are_connected { &self.connected } else { &self.offline };
        let (mark, begins_at_mark) = match pick {
            Pick::Next | Pick::Near(_) => (last, false),
            Pick::Sticky => (last, true),
            Pick::At(at) | Pick::Offline(at) => {
                (members.nth(at as usize % members.len().max(1)).map(|it| &it.0), true)
            }
        };
        let is_passed = |(key, _): &(SessionKey, Member)| match begins_at_mark {
            true => Some(key) < mark,
            false => Some(key) <= mark,
        };
        let count = match pick {
            Pick::Offline(_) if are_connected => 0,
            Pick::Offline(at) => members.len().saturating_sub(at as usize),
            _ => members.len(),
        };
        let circle = || members.iter_after(&is_passed).chain(members.iter()).take(count);
        let near = match pick {
            Pick::Near(node) if are_connected && self.by_node.contains_key(&node) => Some(node),
            _ => None,
        };
        let first = near.map(|_| circle().filter(move |(_, member)| member.node == near));
        let others = circle().filter(move |(_, member)| near.is_none() || member.node != near);
        first.into_iter().flatten().chain(others)
    }
}
