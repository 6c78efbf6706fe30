//! Attaches durable sessions to connections, or discards those that are not resumed.

use std::sync::Arc;

use broker_policy::realm::may_resume;

use super::record::{SessionRecord, StoredWill};
use crate::budget::{Budget, Load, Owner};
use crate::session::SubscriptionState;
use crate::state::{
    Applier, AttachForm, BatchOrigin, OperationOutcome, SessionHolder, SessionRef, lock,
};
use crate::types::{Claim, ClientId, Millis};

impl Applier<'_> {
    /// The session's newest claim including this one; `None` if the stored claim is newer. A
    /// proposal without a claim counts as new.
    pub(in crate::state) fn newest_claim(
        &self,
        client_id: &str,
        claim: Option<Claim>,
    ) -> Option<Claim> {
        let shard = self.store.sessions.shard(client_id);
        let known = shard.get(client_id).map(|record| record.claim).unwrap_or_default();
        claim.map_or(Some(known), |claim| (claim >= known).then_some(claim))
    }

    /// Discards the session, unless it has a newer claim.
    pub(in crate::state) fn discard_session(
        &mut self,
        client_id: &str,
        claim: Option<Claim>,
    ) -> OperationOutcome {
        if self.newest_claim(client_id, claim).is_none() {
            return OperationOutcome::Stale;
        }
        self.remove_if_cleanup_pending(client_id);
        if claim.is_some() {
            self.drop_will_on_reconnect(client_id, |_| true);
        }
        self.end_session(client_id);
        OperationOutcome::Done
    }

    /// Attaches the session to the connection, unless it has a newer claim.
    pub(in crate::state) fn attach(
        &mut self,
        request: AttachForm<'_>,
        claim: Option<Claim>,
    ) -> OperationOutcome {
        let client_id = request.client_id;
        let Some(claim) = self.newest_claim(client_id, claim) else {
            return OperationOutcome::Stale;
        };
        let access = self.access();
        // The proposer had an older policy. Its client must not replace an orphaned session.
        if access.is_some_and(|it| !it.admits(request.username, client_id, u64::MAX)) {
            return OperationOutcome::Stale;
        }
        self.remove_if_cleanup_pending(client_id);
        self.exclude_downtime(client_id);
        self.drop_will_on_reconnect(client_id, |owner| may_resume(owner, request.username));
        let goes_on = {
            let shard = self.store.sessions.shard(client_id);
            // An expired session cannot be resumed, even before it is removed. [MQTT-4.1.0-2]
            let found = shard.get(client_id).filter(|record| self.now < record.expires_at);
            found.is_some_and(|record| {
                let owner = record.username.as_deref();
                !request.clean_start
                    && may_resume(owner, request.username)
                    && !lock(&self.store.orphans).users.has_session(owner, record.attachment)
            })
        };
        if !goes_on {
            // Counted first, since the earlier session may leave a queue to clean up.
            let is_replaced = self.store.sessions().contains(client_id);
            let others = self.bookkeeping.totals.sessions - u64::from(is_replaced);
            self.end_session(client_id);
            if !self.has_space_for_session(
                others,
                is_replaced,
                Owner::of_single_item(client_id, request.username),
            ) {
                return OperationOutcome::Full;
            }
            let record = SessionRecord::new(ClientId::new(client_id));
            self.store.insert(&mut self.bookkeeping, Arc::new(record));
        } else {
            self.handle_takeover(client_id);
        }
        self.end_will(client_id, claim, false);
        self.bookkeeping.attachments += 1;
        let attachment = self.bookkeeping.attachments;
        let BatchOrigin { node, start, .. } = self.origin;
        let holder = SessionHolder { node, start, worker: request.worker };
        self.bookkeeping.add_connected(Some(holder));
        let control = &mut self.bookkeeping;
        let mut shard = self.store.sessions.shard(client_id);
        control
            .queues
            .users
            .remove(shard.get(client_id).map(|it| it.owner()).unwrap_or_default(), Load::one(0));
        shard.set_user(client_id, request.username);
        shard.change(client_id, |record| {
            control.queues.users.add(record.owner(), Load::one(0));
            control.remove_offline(record);
            (record.attachment, record.claim) = (attachment, claim);
            (record.holder, record.checked) = (Some(holder), Default::default());
            self.applied.is_congested |= record.is_congested(&self.limits);
            record.expiry_seconds = request.expiry_seconds;
            (record.expires_at, record.will_at) = (Millis::NEVER, Millis::NEVER);
            record.will = request.will.as_ref().map(|will| {
                Box::new(StoredWill {
                    message: Arc::new(will.message.to_message()),
                    message_expiry_seconds: will.message_expiry_seconds,
                    delay_seconds: will.delay_seconds,
                })
            });
        });
        drop(shard);
        self.set_member_node(client_id, Some(node));
        self.subscribe_all(SessionRef { client_id, attachment }, request.subscriptions);
        OperationOutcome::Attached { attachment, session_present: goes_on }
    }

    fn has_space_for_session(&self, others: u64, is_replaced: bool, owner: Owner) -> bool {
        let sessions = |count| Load { count, bytes: 0 };
        let budget =
            Budget { used: sessions(others + 1), limit: sessions(self.limits.sessions_max) };
        let Some(quotas) = self.store.quotas(self.context.policy) else {
            return budget.is_within_limit();
        };
        let users = &self.bookkeeping.queues.users;
        is_replaced
            || users.fits_quota(quotas, owner.team, sessions(1), budget.limit)
                && users.admits_single(&budget, owner, sessions(1))
    }

    /// Adds Subscriptions that the session does not have.
    fn subscribe_all(
        &mut self,
        session: SessionRef<'_>,
        mut subscriptions: Vec<SubscriptionState>,
    ) {
        {
            let shard = self.store.sessions.shard(session.client_id);
            let Some(record) = shard.get(session.client_id) else { return };
            let has = |filter: &str| record.subscriptions.position(filter).is_some();
            subscriptions.retain(|subscription| !has(&subscription.filter));
        }
        if !subscriptions.is_empty() {
            self.subscribe(session, subscriptions);
        }
    }
}
