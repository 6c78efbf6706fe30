//! Rejects banned clients and closes their existing connections.

use broker_policy::realm::name_of;

use super::Engine;
use super::close::WillAction;
use super::reason::Fault;
use crate::bans::Bans;
use crate::connection::{Connection, ConnectionSlot, Identity};
use crate::incremental_scan::BATCH_BUDGET;
use crate::types::{ClientId, ConnectionId, Millis};

impl Engine {
    /// Username bans apply only after authentication, so that they leak no information.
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
        let ban =
            self.bans.find(now, self.durable.date(now), client_id.as_str(), username, address);
        let is_in = self.connections.get(id).is_some_and(Connection::is_open);
        ban.map_or(Ok(()), |(kind, until)| Err(Fault::Banned { kind, until, is_in }))
    }

    /// Applies a new policy's bans, and starts a scan of all connections if they changed.
    pub(super) fn follow_bans(&mut self, now: Millis) {
        if !self.bans.are_those_of(&self.policy) {
            self.bans = Bans::of(&self.policy);
            let slots = self.connections.slot_count();
            self.ban_scan = self.ban_scan.restart(if self.bans.any_holds(now) { slots } else { 0 });
        }
    }

    /// Checks the next batch of connections. Returns `false` when the scan is complete.
    pub(super) fn continue_bans(&mut self, now: Millis) -> bool {
        self.ban_scan = self.ban_scan.advance(BATCH_BUDGET, |slot| {
            match self.ban_of(now, slot as ConnectionSlot) {
                Some((id, fault @ Fault::Banned { is_in: true, .. })) => {
                    self.close(now, id, Some(fault), WillAction::Dropped);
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
