//! The sessions of an engine, by slot, user and Client Identifier. Pure.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use broker_policy::Reauthorization;
use broker_policy::team::TeamId;

use super::by_client_id::ByClientId;
use super::{
    ByUser, Delivery, QueueAccount, Session, SessionSlot, SubscriptionAccount, TeamAccount,
    UserHash,
};
use crate::budget::Pool;
use crate::paged_slab::Slots;
use crate::types::Millis;

/// All sessions of an engine.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    by_client_id: ByClientId,
    slots: Slots<Session>,
    /// A session never changes its user.
    by_user: ByUser,
    serial: u32,
    /// The sessions whose queues may have become full or have room again, and when.
    pub(crate) changed_queues: BTreeMap<SessionSlot, Millis>,
    /// The session whose queue was the fullest when it last grew.
    pub(crate) fullest_queue: SessionSlot,
    pub(crate) account: QueueAccount,
    /// The teams with a quota.
    teams: BTreeMap<TeamId, Arc<TeamAccount>>,
    pub(crate) subscriptions: SubscriptionAccount,
    /// The preview that checks their messages, while it lasts.
    pub(crate) watch: std::sync::Weak<broker_policy::preview::PublishWatch>,
}

impl Sessions {
    /// No sessions. Their messages and subscriptions will be charged to these pools.
    pub(crate) fn new(queues: &Pool, subscriptions: &Pool) -> Self {
        Self {
            account: QueueAccount::new(queues.open_account()),
            subscriptions: SubscriptionAccount::new(subscriptions.open_account()),
            ..Self::default()
        }
    }

    /// Charges a message that a session is about to keep.
    pub(crate) fn charge_delivery(
        &mut self,
        slot: SessionSlot,
        mut delivery: Delivery,
    ) -> Delivery {
        let session = self.slots.get(slot as usize).filter(|_| !self.teams.is_empty());
        self.account.charge(&mut delivery, session.and_then(|it| it.team.as_deref()));
        delivery
    }

    /// Finds a session's team, and charges the messages that it already has.
    pub(crate) fn charge_all(&mut self, slot: SessionSlot) {
        let Some(session) = self.slots.get_mut(slot as usize) else { return };
        let id = (!self.teams.is_empty()).then(|| TeamId::of_name(session.client_id.as_str()));
        session.team = id.and_then(|id| self.teams.get(&id)).cloned();
        let team = session.team.as_deref();
        if session.in_flight.bytes() > 0 {
            session.in_flight.deliveries_mut().for_each(|it| self.account.charge(it, team));
        }
        if !session.queue.is_empty() {
            session.queue.iter_mut().for_each(|it| self.account.charge(it, team));
        }
    }

    /// Replaces the teams with a quota.
    pub(crate) fn set_teams(&mut self, teams: BTreeMap<TeamId, Arc<TeamAccount>>) {
        let earlier = std::mem::replace(&mut self.teams, teams);
        if earlier.keys().eq(self.teams.keys()) {
            return;
        }
        let has_changed = |(_, session): &(SessionSlot, &Session)| {
            session.team.is_some()
                != self.teams.contains_key(&TeamId::of_name(session.client_id.as_str()))
        };
        let slots = Vec::from_iter(self.iter().filter(has_changed).map(|it| it.0));
        slots.into_iter().for_each(|slot| self.charge_all(slot));
    }

    /// The session's client, as the author of a message.
    pub(crate) fn author(&self, slot: SessionSlot) -> Option<crate::router::Author<'_>> {
        let session = self.get(slot)?;
        let username = session.identity.username.as_deref();
        Some(crate::router::Author { client_id: session.client_id.as_str(), username })
    }

    /// A number for the next session.
    pub(crate) const fn next_serial(&mut self) -> u32 {
        self.serial = self.serial.wrapping_add(1);
        self.serial
    }

    /// Adds a session with an unused client ID. HTTP callers are not indexed by client ID.
    pub(crate) fn insert(&mut self, session: Session) -> SessionSlot {
        let client_id = session.client_id.clone();
        let slot = self.slots.vacant() as SessionSlot;
        self.by_user.insert(session.identity.username.as_deref(), slot);
        self.slots.insert(session);
        if !client_id.is_http() {
            let earlier = self.by_client_id.insert(client_id, slot);
            debug_assert!(earlier.is_none(), "one session per client identifier");
        }
        slot
    }

    pub(crate) fn remove(&mut self, slot: SessionSlot) -> Option<Session> {
        self.release_client_id(slot);
        let session = self.slots.try_remove(slot as usize)?;
        session.subscriptions.iter().for_each(|it| self.subscriptions.remove(&it.filter));
        self.by_user.remove(session.identity.username.as_deref(), slot);
        Some(session)
    }

    /// The sessions of these users, and perhaps of others. The empty name stands for clients without
    /// one. They are in no index, so asking for them gives all sessions.
    pub(crate) fn of_users(&self, users: &HashSet<String>) -> Vec<&Session> {
        let hash = |user: &String| UserHash::of(Some(user.as_str())).filter(|_| !user.is_empty());
        let Some(hashes) = users.iter().map(hash).collect::<Option<BTreeSet<_>>>() else {
            return self.iter().map(|(_, session)| session).collect();
        };
        self.by_user.slots(&hashes).filter_map(|slot| self.get(slot)).collect()
    }

    /// The sessions affected by a policy change.
    pub(crate) fn affected_by(&self, renewal: &Reauthorization<'_>) -> Vec<SessionSlot> {
        let Some(users) = renewal.affected_users().map(UserHash::all) else {
            return self.iter().map(|(slot, _)| slot).collect();
        };
        let is_concerned =
            |session: &Session| renewal.affects_user(session.identity.username.as_deref());
        self.by_user
            .slots(&users)
            .filter(|slot| self.get(*slot).is_some_and(is_concerned))
            .collect()
    }

    /// Frees the client ID for another session. This session keeps its slot.
    pub(crate) fn release_client_id(&mut self, slot: SessionSlot) {
        let Some(session) = self.slots.get(slot as usize) else { return };
        self.by_client_id.remove(session.client_id.as_str(), slot);
    }

    pub(crate) fn slot_of(&self, client_id: &str) -> Option<SessionSlot> {
        self.by_client_id.get(client_id).copied()
    }

    pub(crate) fn get(&self, slot: SessionSlot) -> Option<&Session> {
        self.slots.get(slot as usize)
    }

    pub(crate) fn get_mut(&mut self, slot: SessionSlot) -> Option<&mut Session> {
        self.slots.get_mut(slot as usize)
    }

    /// Every slot in use is below this number.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.capacity()
    }

    /// Number of sessions indexed by client ID.
    pub(crate) fn len(&self) -> usize {
        self.by_client_id.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionSlot, &Session)> {
        self.slots.iter().map(|(slot, session)| (slot as SessionSlot, session))
    }
}
