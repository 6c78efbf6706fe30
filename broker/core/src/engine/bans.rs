//! Rejects banned clients and closes their existing connections.

use broker_policy::Policy;
use broker_policy::realm::login_name;

use super::Engine;
use super::close::WillAction;
use super::reason::Fault;
use super::split_borrows::BanChecks;
use crate::bans::Bans;
use crate::connection::{Connection, ConnectionSlot, Identity};
use crate::incremental_scan::{BATCH_BUDGET, Scan};
use crate::types::{ClientId, ConnectionId, Millis};

/// The bans of the active policy, and the scan that applies them to existing connections.
#[derive(Debug)]
pub(super) struct BanEnforcer {
    active: Bans,
    scan: Scan,
}

impl BanEnforcer {
    pub(super) fn new(policy: &Policy) -> Self {
        Self { active: Bans::from_policy(policy), scan: Scan::default() }
    }

    pub(super) const fn active(&self) -> &Bans {
        &self.active
    }

    /// Applies a new policy's bans, and starts a scan of all connection `slots` if they changed.
    pub(super) fn apply_policy(&mut self, now: Millis, policy: &Policy, slots: usize) {
        if !self.active.matches_policy(policy) {
            self.active = Bans::from_policy(policy);
            self.scan = self.scan.restart(if self.active.has_active(now) { slots } else { 0 });
        }
    }
}

impl Engine {
    /// Checks the next batch of connections. Returns `false` when the scan is complete.
    pub(super) fn continue_ban_scan(&mut self, now: Millis) -> bool {
        self.bans.scan = self.bans.scan.advance(BATCH_BUDGET, |slot| {
            match self.ban_checks().matching_ban(now, slot as ConnectionSlot) {
                Some((id, fault @ Fault::Banned { is_in: true, .. })) => {
                    self.close(now, id, Some(fault), WillAction::Dropped);
                }
                Some((id, fault)) => self.reject_and_log(now, id, fault),
                None => {}
            }
            0
        });
        self.bans.scan.cursor().is_some()
    }
}

impl BanChecks<'_> {
    /// Username bans apply only after authentication, so that they leak no information.
    #[inline]
    pub(super) fn check(
        &self,
        now: Millis,
        id: ConnectionId,
        client_id: &ClientId,
        identity: Option<&Identity>,
    ) -> Result<(), Fault> {
        if !self.bans.active.has_active(now) {
            return Ok(());
        }
        let username = login_name(identity.and_then(|identity| identity.username.as_deref()));
        let address = self.connections.address(id).map(|address| address.ip());
        let ban = self.bans.active.find(
            now,
            self.durable.date(now),
            client_id.as_str(),
            username,
            address,
        );
        let is_in = self.connections.get(id).is_some_and(Connection::is_open);
        ban.map_or(Ok(()), |(kind, until)| Err(Fault::Banned { kind, until, is_in }))
    }

    fn matching_ban(&self, now: Millis, slot: ConnectionSlot) -> Option<(ConnectionId, Fault)> {
        let connection = self.connections.at(slot)?;
        let (client_id, identity) = connection.client(self.sessions)?;
        Some((connection.id, self.check(now, connection.id, client_id, identity).err()?))
    }
}
