//! The budgets that all engines of a broker share, so that no result depends on their number.

use std::sync::{Arc, Mutex, OnceLock};

use super::rate_limit::ListenerLimits;
use crate::budget::{Load, Owners, Pool};

/// The use of a broker's limits. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Budgets {
    /// The queues and in-flight windows of in-memory sessions.
    pub(super) queues: Pool,
    /// The subscriptions of the engines' sessions.
    pub(super) subscriptions: Pool,
    /// The total and the owners of the delayed messages that engines hold.
    pub(super) delayed: Arc<Mutex<(Load, Owners)>>,
    pub(super) listeners: Arc<OnceLock<ListenerLimits>>,
}

/// Budgets are state, and not settings, so they make no difference between configurations.
impl PartialEq for Budgets {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Budgets {}
