//! Process-wide enrolment statistics for metrics and the status.

use std::sync::Mutex;

use broker_admin_api::{EnrolmentCas, ReloadError};

use broker_process::poison_free_lock::lock;

static REPORT: Mutex<Option<Report>> = Mutex::new(None);

/// Request counts since startup, and the state of the files.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Certificates for a token or a factory certificate.
    pub enrolled: u64,
    /// Certificates renewed.
    pub renewed: u64,
    /// Requests that were malformed or not allowed.
    pub refused: u64,
    /// Requests that were rate limited.
    pub limited: u64,
    /// Requests that found the broker unable to issue.
    pub unavailable: u64,
    /// The names and addresses tracked for rate limits.
    pub tracked: u64,
    /// The CA's expiry in Unix seconds; 0 without a CA.
    pub ca_not_after: u64,
    /// The active CAs.
    pub cas: Option<EnrolmentCas>,
    /// Why the latest files could not be applied.
    pub reload_error: Option<ReloadError>,
}

/// The current statistics; `None` if enrolment is disabled.
pub fn report() -> Option<Report> {
    lock(&REPORT).clone()
}

pub(super) fn update(change: impl FnOnce(&mut Report)) {
    change(lock(&REPORT).get_or_insert_default());
}
