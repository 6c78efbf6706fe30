//! Rate-limits viewers' audit entries, so they cannot evict others from the bounded trail.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use broker_admin_api::AdminRole;
use broker_process::poison_free_lock::lock;
use broker_records::audit::PendingAuditEntry;

use crate::caller::Caller;
use broker_services::audit::{log_unstored, record_action};
use broker_services::rate_limit::RateLimit;

/// Burst size and entries per period, for each name and [`ViewerAction`].
const ENTRIES_MAX: u32 = 30;
const PERIOD: Duration = Duration::from_hours(5);

/// The audited actions that a viewer can perform.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum ViewerAction {
    /// A login, a link or a logout.
    Session,
    NewPassword,
}

/// The remaining audit quota of each name on this broker.
pub(super) struct AuditQuotas {
    started: Instant,
    limit: Mutex<RateLimit<(ViewerAction, String)>>,
}

impl Default for AuditQuotas {
    fn default() -> Self {
        Self { started: Instant::now(), limit: Mutex::new(RateLimit::new(ENTRIES_MAX, PERIOD)) }
    }
}

impl AuditQuotas {
    /// Counts an entry; `false` if the name has none left.
    pub(super) fn try_consume(&self, deed: ViewerAction, name: &str) -> bool {
        let (key, now) = ((deed, name.to_owned()), self.started.elapsed());
        let mut limit = lock(&self.limit);
        let is_left = limit.wait_time(&key, now).is_none();
        if is_left {
            limit.record_event(key, now);
        }
        is_left
    }

    /// Audits a login, link or logout. Beyond a viewer's quota, it is only logged.
    pub(super) fn audit(&self, caller: &Caller, deed: String) {
        let note = PendingAuditEntry::action(caller.actor(), deed);
        match caller.role > AdminRole::Viewer
            || self.try_consume(ViewerAction::Session, &caller.name)
        {
            true => record_action(note),
            false => log_unstored(vec![note.truncated()]),
        }
    }
}
