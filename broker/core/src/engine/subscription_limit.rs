//! Limits the number of a session's subscriptions.
//!
//! By default, those beyond the guaranteed ones draw on a budget of the whole broker.

use super::split_borrows::Deliveries;
use crate::budget::{Budget, Load, Reserve, SUBSCRIPTION_BYTES};
use crate::codec::ReasonCode;
use crate::session::{SessionSlot, Subscription};
use crate::topic::is_shared;

impl Deliveries<'_> {
    /// Whether a session with `count` subscriptions may add one, beside uncommitted ones of
    /// `pending_bytes`. Leaving a group searches the queue, so groups get no more than is guaranteed.
    pub(super) fn has_subscription_capacity(
        &self,
        filter: &str,
        count: usize,
        pending_bytes: u64,
    ) -> bool {
        let limits = &self.config.sessions;
        let budget = || {
            let used = self.config.budgets.subscription_bytes(self.durable.session_store());
            Budget {
                used: Load::one(used + pending_bytes),
                limit: Load::one(limits.queued_bytes_total_max / 2),
            }
        };
        count < limits.subscriptions_guaranteed()
            || count < limits.subscription_limit()
                && !is_shared(filter)
                && budget().admits(Load::one(count as u64 * SUBSCRIPTION_BYTES), Reserve::Common)
    }

    /// Refuses the filters of a durable session's SUBSCRIBE that do not fit once its uncommitted
    /// subscriptions count too.
    pub(super) fn limit_uncommitted_filters(
        &self,
        slot: SessionSlot,
        filters: &mut [Result<Subscription, ReasonCode>],
    ) {
        let is_default = self.config.sessions.subscriptions_max.is_none();
        let Some(session) = self.sessions.get(slot).filter(|_| is_default) else { return };
        let mut pending = session.durable.as_ref().map_or(0, |view| view.pending_filters.len());
        for result in filters {
            let Ok(Subscription { filter, .. }) = result else { continue };
            if session.subscription_index(filter).is_some() {
                continue;
            }
            let bytes = pending as u64 * (SUBSCRIPTION_BYTES + filter.len() as u64);
            match self.has_subscription_capacity(
                filter,
                session.subscription_count() + pending,
                bytes,
            ) {
                true => pending += 1,
                false => *result = Err(ReasonCode::QuotaExceeded),
            }
        }
    }
}
