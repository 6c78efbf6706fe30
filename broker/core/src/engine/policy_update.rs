//! Applies a new access policy to existing sessions.
//!
//! New ACLs apply immediately to every publish, delivery and subscribe. Disconnecting clients and
//! suspending subscriptions takes longer, so it runs in batches between the driver's other work.

use std::sync::Arc;

use broker_config::Limits;
use broker_policy::external_user::LoginEnd;
use broker_policy::preview::PublishWatch;
use broker_policy::{Digest, Policy};

use super::close::WillAction;
use super::connect::recheck_login;
use super::reason::Fault;
use super::{AuthMethod, Engine, Profile};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::incremental_scan::{BATCH_BUDGET, Scan};
use crate::session::{Orphan, Session, SessionSlot};
use crate::state::credential_digest;
use crate::types::{ConnectionId, Millis};

/// Sessions that still need a recheck, with their serial numbers.
pub(super) type Unchecked = Vec<(SessionSlot, u32)>;

/// Why the driver disconnects a client.
#[derive(Debug, Clone, Copy)]
pub enum DriverCause {
    /// Its `authorise` hook has failed. Its login stays valid, so its will is published, and the
    /// reason code invites a retry.
    HookFailure,
    /// Its certificate is revoked (0x98). Its will is dropped.
    Revoked,
}

impl Engine {
    /// Disconnects an external user. The session is kept for the next login.
    pub fn end_login(&mut self, now: Millis, connection: ConnectionId, end: LoginEnd) {
        let state = self.connections.get(connection);
        if state.is_some_and(|state| !state.is_open() && !state.is_closing()) {
            // Accepted from the cache, but no CONNACK yet. A retry gets the current result.
            return self.reject_and_log(now, connection, ReasonCode::ServerUnavailable);
        }
        // The will uses the login's permissions, so it is dropped if those may be revoked.
        let will = match end {
            LoginEnd::Expired | LoginEnd::PasswordChanged => WillAction::Published,
            LoginEnd::Revoked | LoginEnd::Changed | LoginEnd::Unconfirmed => WillAction::Dropped,
        };
        self.close(now, connection, Some(Fault::Login(end)), will);
    }

    /// Disconnects a client for a cause that only the driver knows.
    pub fn disconnect_for(&mut self, now: Millis, connection: ConnectionId, cause: DriverCause) {
        let (fault, will) = match cause {
            DriverCause::HookFailure => {
                (Fault::Code(ReasonCode::ImplementationSpecificError), WillAction::Published)
            }
            DriverCause::Revoked => (Fault::Revoked, WillAction::Dropped),
        };
        self.close(now, connection, Some(fault), will);
    }

    /// Shows each authorised publish to `watch`, until that is dropped.
    pub fn watch_publishers(&mut self, watch: &Arc<PublishWatch>) {
        self.sessions.watch = Arc::downgrade(watch);
        // Routes cache publish permissions, which bypasses the watch.
        self.router.invalidate_routes();
    }

    /// Applies a new policy and rechecks the affected sessions.
    ///
    /// A client whose user is deleted or suspended, or whose credential is no longer valid, is
    /// disconnected with 0x98. Its will is dropped, unless only its password has changed. Other
    /// clients stay connected. Their denied subscriptions become dormant.
    ///
    /// Persistent sessions are kept. Queued messages are authorised again when they are sent.
    pub fn set_policy(&mut self, now: Millis, policy: Arc<Policy>) {
        self.begin_policy_update(now, policy);
        while self.continue_policy_update(now) {}
    }

    /// Like [`set_policy`](Self::set_policy), but in batches: the policy is fully enforced once
    /// [`continue_policy_update`](Self::continue_policy_update) returns `false`.
    ///
    /// Forbidden messages are blocked from the start, and users whose records changed are handled
    /// immediately. A newer policy may start meanwhile, and takes over the remaining sessions.
    pub fn begin_policy_update(&mut self, now: Millis, policy: Arc<Policy>) {
        let earlier = std::mem::replace(&mut self.policy, policy);
        self.bans.apply_policy(now, &self.policy, self.connections.slot_count());
        self.sessions.set_teams(self.config.budgets.apply_team_quotas(self.policy.team_quotas()));
        let policy = Arc::clone(&self.policy);
        let mut renewal = policy.reauthorization_since(&earlier);
        if renewal.is_empty() {
            return;
        }
        let slots = self.sessions.affected_by(&renewal);
        if renewal.affects_admission() {
            // Restart the scan.
            self.unchecked.clear();
        }
        let mut urgent = Vec::new();
        for slot in slots {
            let Some(session) = self.sessions.get_mut(slot) else { continue };
            let username = session.identity.username.as_ref();
            let renewed = renewal.updated_authorizer(&session.authorizer, username, || {
                session.client_id.to_shared()
            });
            let is_named = renewal.has_record_changed(username.map(AsRef::as_ref));
            let is_changed = renewed.is_some();
            let is_unchecked = session.has_unchecked_filters;
            if let Some(authorizer) = renewed {
                session.authorizer = authorizer;
                session.needs_recheck = true;
                session.has_unchecked_filters = true;
            }
            // Retained delivery in progress does not recheck its subscription, so do it now.
            if is_named || is_changed && !session.retained_cursors.is_empty() {
                urgent.push(slot);
            } else if is_changed && !is_unchecked || renewal.affects_admission() {
                self.unchecked.push((slot, session.serial));
            }
        }
        // Routes cache publish and receive permissions.
        self.router.invalidate_routes();
        for slot in urgent {
            self.reauthorize_session(now, slot, &earlier);
        }
    }

    /// Rechecks the next batch of affected sessions. Returns `false` when all are done.
    pub fn continue_policy_update(&mut self, now: Millis) -> bool {
        if self.continue_ban_scan(now) {
            return true;
        }
        let policy = Arc::clone(&self.policy);
        let scan = Scan::new(0..self.unchecked.len()).advance(BATCH_BUDGET, |_| {
            let Some((slot, serial)) = self.unchecked.pop() else { return 0 };
            let session = self.sessions.get(slot).filter(|session| session.serial == serial);
            let Some(work) = session.map(|session| session.subscription_count()) else { return 0 };
            // Users whose records changed have already been handled.
            self.reauthorize_session(now, slot, &policy);
            work
        });
        scan.cursor().is_some()
    }

    /// Closes the session's connection if it is no longer authorised, and rechecks its subscriptions.
    fn reauthorize_session(&mut self, now: Millis, slot: SessionSlot, earlier: &Policy) {
        let Some(session) = self.sessions.get(slot) else { return };
        let (identity, client_id) = (&session.identity, &session.client_id);
        let verdict = recheck_login(&self.policy, earlier, identity, client_id);
        if verdict.is_err()
            && let Some(id) = self.connections.of_session(session).map(|c| c.id)
        {
            let fault = Some(ReasonCode::AdministrativeAction.into());
            match session.is_user_gone(&self.policy, earlier) {
                true => self.close(now, id, fault, WillAction::Dropped),
                // Mosquitto and its dynamic security drop the will after a new password too.
                false
                    if identity.auth_method == AuthMethod::Certificate
                        || self.config.mqtt.profile == Profile::Mosquitto
                        || self.command_connection.is_some_and(|(sender, _)| sender == id) =>
                {
                    self.disconnect_by_command(now, id);
                }
                false => self.close(now, id, fault, WillAction::Published),
            }
        }
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let is_gone = session.is_user_gone(&self.policy, earlier);
        let name = session.identity.username.as_deref();
        let credential = |policy: &Policy| credential_digest(policy.client(name?)?);
        session.orphan.take_if(|it| Some(it.credential) == credential(&self.policy));
        let is_due =
            std::mem::take(&mut session.has_unchecked_filters) || !session.dormant.is_empty();
        if is_gone {
            let deleted = credential(earlier).filter(|_| credential(&self.policy).is_none());
            return self.suspend_session(now, slot, deleted);
        }
        self.rate_limits().set_rate_limit(slot);
        if !is_due {
            return;
        }
        self.readers.on_permissions_changed(slot);
        self.recheck_subscriptions(now, slot);
    }

    /// Keeps a persistent in-memory session for a user that may return, as an orphan if the user
    /// with this credential was deleted. The replicated state does the same for durable sessions.
    fn suspend_session(&mut self, now: Millis, slot: SessionSlot, deleted: Option<Digest>) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        self.durable.drop_will(session);
        let is_kept = session.is_persistent() && session.durable.is_none() && session.has_claim();
        if !is_kept || session.connection.is_some() {
            return self.erase_session(now, slot);
        }
        if let Some(credential) = deleted {
            let seconds = self.durable.store().and_then(|it| it.orphan_retention());
            let until = now.plus_seconds(seconds.unwrap_or(Limits::ORPHAN_RETENTION_SECONDS));
            session.orphan.get_or_insert_with(|| Box::new(Orphan { credential, until }));
        }
        self.recheck_subscriptions(now, slot);
        self.check_offline_session(now, slot);
    }
}

impl Session {
    #[cold]
    pub(super) fn show_publish(
        &self,
        watch: &PublishWatch,
        publish: &Publish<'_>,
        delay: Option<u32>,
    ) {
        let client = (self.identity.username.as_ref(), self.client_id.to_shared());
        watch.observe(client, (publish.topic, publish.qos, publish.retain), delay);
    }

    pub(super) fn is_admitted_by(&self, policy: &Policy) -> bool {
        policy.admits(self.identity.username.as_deref(), self.client_id.as_str()).is_ok()
    }

    /// Whether the session's user has been deleted or suspended.
    fn is_user_gone(&self, policy: &Policy, earlier: &Policy) -> bool {
        let is_deleted = |name| earlier.client(name).is_some() && policy.client(name).is_none();
        self.identity.username.as_deref().is_some_and(is_deleted) || !self.is_admitted_by(policy)
    }
}
