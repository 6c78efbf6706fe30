//! Rejects banned clients and closes their existing connections.

use broker_policy::realm::login_name;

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
        if !self.bans.has_active(now) {
            return Ok(());
        }
        let username = login_name(identity.and_then(|identity| identity.username.as_deref()));
        let address = self.connections.address(id).map(|address| address.ip());
        let ban =
            self.bans.find(now, self.durable.date(now), client_id.as_str(), username, address);
        let is_in = self.connections.get(id).is_some_and(Connection::is_open);
        ban.map_or(Ok(()), |(kind, until)| Err(Fault::Banned { kind, until, is_in }))
    }

    /// Applies a new policy's bans, and starts a scan of all connections if they changed.
    pub(super) fn apply_policy_bans(&mut self, now: Millis) {
        if !self.bans.matches_policy(&self.policy) {
            self.bans = Bans::from_policy(&self.policy);
            let slots = self.connections.slot_count();
            self.ban_scan =
                self.ban_scan.restart(if self.bans.has_active(now) { slots } else { 0 });
        }
    }

    /// Checks the next batch of connections. Returns `false` when the scan is complete.
    pub(super) fn continue_ban_scan(&mut self, now: Millis) -> bool {
        self.ban_scan = self.ban_scan.advance(BATCH_BUDGET, |slot| {
            match self.matching_ban(now, slot as ConnectionSlot) {
                Some((id, fault @ Fault::Banned { is_in: true, .. })) => {
                    self.close(now, id, Some(fault), WillAction::Dropped);
                }
                Some((id, fault)) => self.reject_and_log(now, id, fault),
                None => {}
            }
            0
        });
        self.ban_scan.cursor().is_some()
    }

    fn matching_ban(&self, now: Millis, slot: ConnectionSlot) -> Option<(ConnectionId, Fault)> {
        let connection = self.connections.at(slot)?;
        let (client_id, identity) = connection.client(&self.sessions)?;
        Some((connection.id, self.check_bans(now, connection.id, client_id, identity).err()?))
    }
}
