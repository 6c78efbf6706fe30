//! The budgets that all engines of a broker share, so that no result depends on their number.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};

use broker_policy::team::{Quotas, TeamId};

use super::rate_limit::ListenerLimits;
use crate::budget::{Load, Owners, Pool, SUBSCRIPTION_BYTES};
use crate::session::TeamAccount;
use crate::state::{ReplicatedState, lock};

/// The use of a broker's limits. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Budgets {
    /// The queues and in-flight windows of in-memory sessions.
    pub(super) queues: Pool,
    /// The same for each team that has had a quota.
    teams: Arc<Mutex<BTreeMap<TeamId, Arc<TeamAccount>>>>,
    /// The output of connections whose sockets are full.
    pub(super) blocked_output: Pool,
    /// Large messages that are not committed yet.
    pub(super) uncommitted: Pool,
    /// The subscriptions of the engines' sessions.
    pub(super) subscriptions: Pool,
    /// The total and the owners of the delayed messages that engines hold.
    pub(super) delayed: Arc<Mutex<(Load, Owners)>>,
    pub(super) listeners: Arc<OnceLock<ListenerLimits>>,
}

impl Budgets {
    /// Sets these quotas, and returns the accounts of their teams.
    pub(super) fn apply_team_quotas(&self, quotas: &Quotas) -> BTreeMap<TeamId, Arc<TeamAccount>> {
        let mut all = lock(&self.teams);
        let accounts = quotas.iter().map(|(id, quota)| {
            let account =
                all.entry(id).or_insert_with(|| Arc::new(TeamAccount { id, ..Default::default() }));
            account.percent.store(quota.percent, Relaxed);
            (id, Arc::clone(account))
        });
        accounts.collect()
    }

    /// A team's in-memory queues and delayed messages.
    #[must_use]
    pub fn team_usage(&self, team: TeamId) -> [Load; 2] {
        let queues = lock(&self.teams).get(&team).map(|it| it.used.load());
        [queues.unwrap_or_default(), lock(&self.delayed).1.team_load(team)]
    }

    /// The memory of all subscriptions, including those of the durable sessions in `store`.
    #[must_use]
    pub fn subscription_bytes(&self, store: Option<&ReplicatedState>) -> u64 {
        let stored = store.map_or(0, |it| {
            it.sessions().metadata_bytes() + it.totals().offline.subscriptions * SUBSCRIPTION_BYTES
        });
        self.subscriptions.load().bytes + stored
    }
}

/// Budgets are state, and not settings, so they make no difference between configurations.
impl PartialEq for Budgets {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Budgets {}
