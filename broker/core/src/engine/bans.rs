//! Refuses banned clients, and closes the connections that they have.

use broker_policy::realm::name_of;

use super::Engine;
use super::close::WillFate;
use super::reason::Fault;
use crate::bans::Bans;
use crate::connection::{Connection, ConnectionSlot, Identity};
use crate::scan::BATCH_BUDGET;
use crate::types::{ClientId, ConnectionId, Millis};

impl Engine {
    /// A user name counts only once it is proved, so that a stranger learns nothing of it.
    #[inline]
    pub(super) fn check_bans(
        &self,
        now: Millis,
        id: ConnectionId,
        client_id: &ClientId,
        identity: Option<&Identity>,
    ) -> Result<(), Fault> {
        if !self.bans.any_holds(now) {
            return Ok(());
        }
        let username = name_of(identity.and_then(|identity| identity.username.as_deref()));
        let address = self.connections.address(id).map(|address| address.ip());
        let ban = self.bans.find(now, client_id.as_str(), username, address);
        let is_in = self.connections.get(id).is_some_and(Connection::is_open);
        ban.map_or(Ok(()), |(kind, until)| Err(Fault::Banned { kind, until, is_in }))
    }

    /// Takes the bans of a new policy. If they differ, all connections are to be looked at.
    pub(super) fn follow_bans(&mut self, now: Millis) {
        if !self.bans.are_those_of(&self.policy) {
            self.bans = Bans::of(&self.policy);
            let slots = self.connections.slot_count();
            self.ban_scan = self.ban_scan.restart(if self.bans.any_holds(now) { slots } else { 0 });
        }
    }

    /// Looks at some more connections; `false` when all are done.
    pub(super) fn continue_bans(&mut self, now: Millis) -> bool {
        self.ban_scan = self.ban_scan.advance(BATCH_BUDGET, |slot| {
            match self.ban_of(now, slot as ConnectionSlot) {
                Some((id, fault @ Fault::Banned { is_in: true, .. })) => {
                    self.close(now, id, Some(fault), WillFate::Dropped);
                }
                Some((id, fault)) => self.refuse_connect(now, id, fault),
                None => {}
            }
            0
        });
        self.ban_scan.cursor().is_some()
    }

    fn ban_of(&self, now: Millis, slot: ConnectionSlot) -> Option<(ConnectionId, Fault)> {
        let connection = self.connections.at(slot)?;
        let (client_id, identity) = connection.client(&self.sessions)?;
        Some((connection.id, self.check_bans(now, connection.id, client_id, identity).err()?))
    }
}
