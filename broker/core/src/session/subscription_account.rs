//! Charges the subscriptions of an engine's sessions to the broker's total.

use crate::budget::{Account, Load, SUBSCRIPTION_BYTES};

/// The subscriptions of one engine.
#[derive(Debug, Default)]
pub(crate) struct SubscriptionAccount {
    account: Account,
    own: Load,
}

const fn cost(filter: &str) -> Load {
    Load::one(SUBSCRIPTION_BYTES + filter.len() as u64)
}

impl SubscriptionAccount {
    pub(crate) fn new(account: Account) -> Self {
        Self { account, own: Load::default() }
    }

    pub(crate) fn add(&mut self, filter: &str) {
        self.own = self.own + cost(filter);
        self.account.report(self.own);
    }

    pub(crate) fn remove(&mut self, filter: &str) {
        self.own = self.own - cost(filter);
        self.account.report(self.own);
    }
}
