//! Remembers the clients that disconnected far over their rate limit, for their next connection.
//! Pure. The table is local: a debt is paid within half a minute, so snapshots omit it.

use std::collections::{BTreeMap, VecDeque};

use super::apply::Applier;
use super::{OperationOutcome, ReplicatedState, lock};
use crate::types::{ClientId, Millis};

/// Maximum debts. The oldest is forgiven.
const DEBTS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct QuotaDebts {
    refilled_at: BTreeMap<ClientId, Millis>,
    by_age: VecDeque<(ClientId, Millis)>,
}

impl ReplicatedState {
    /// When the rate limit of the client's previous connection has refilled.
    pub(crate) fn quota_debt(&self, client_id: &ClientId) -> Option<Millis> {
        lock(&self.quota_debts).refilled_at.get(client_id).copied()
    }
}

impl Applier<'_> {
    pub(super) fn add_quota_debt(&self, client_id: &str, until: Millis) -> OperationOutcome {
        let QuotaDebts { refilled_at, by_age } = &mut *lock(&self.store.quota_debts);
        while let is_full = by_age.len() >= DEBTS_MAX
            && let Some((old, at)) = by_age.pop_front_if(|it| is_full || it.1 <= self.now)
        {
            if refilled_at.get(&old) == Some(&at) {
                refilled_at.remove(&old);
            }
        }
        let client_id = ClientId::new(client_id);
        refilled_at.insert(client_id.clone(), until);
        by_age.push_back((client_id, until));
        OperationOutcome::Done
    }
}
