//! What metrics and the status say of enrolment. Like the log, it belongs to the process.

use std::sync::Mutex;

use broker_admin_api::{EnrolmentCas, ReloadError};

use broker_process::sync::lock;

static REPORT: Mutex<Option<Report>> = Mutex::new(None);

/// The requests since the start, and the state of the files.
#[derive(Debug, Clone, Default)]
pub(crate) struct Report {
    /// Certificates for a token or a factory certificate.
    pub(crate) enrolled: u64,
    /// Certificates for a certificate of the enrolment CA.
    pub(crate) renewed: u64,
    /// Requests that were malformed or not allowed.
    pub(crate) refused: u64,
    /// Requests beyond a limit.
    pub(crate) limited: u64,
    /// Requests that found the broker unable to issue.
    pub(crate) unavailable: u64,
    /// The names and addresses that the limits remember.
    pub(crate) remembered: u64,
    /// The end of the CA in Unix seconds; 0 without one.
    pub(crate) ca_not_after: u64,
    /// The CAs in force.
    pub(crate) cas: Option<EnrolmentCas>,
    /// Why the newest files are not in force.
    pub(crate) reload_error: Option<ReloadError>,
}

/// `None`: enrolment is off.
pub(crate) fn report() -> Option<Report> {
    lock(&REPORT).clone()
}

pub(super) fn update(change: impl FnOnce(&mut Report)) {
    change(lock(&REPORT).get_or_insert_default());
}
