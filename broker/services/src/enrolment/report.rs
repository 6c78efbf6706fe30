//! What metrics and the status say of enrolment. Like the log, it belongs to the process.

use std::sync::Mutex;

use broker_admin_api::{EnrolmentCas, ReloadError};

use broker_process::sync::lock;

static REPORT: Mutex<Option<Report>> = Mutex::new(None);

/// The requests since the start, and the state of the files.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Certificates for a token or a factory certificate.
    pub enrolled: u64,
    /// Certificates for a certificate of the enrolment CA.
    pub renewed: u64,
    /// Requests that were malformed or not allowed.
    pub refused: u64,
    /// Requests beyond a limit.
    pub limited: u64,
    /// Requests that found the broker unable to issue.
    pub unavailable: u64,
    /// The names and addresses that the limits remember.
    pub remembered: u64,
    /// The end of the CA in Unix seconds; 0 without one.
    pub ca_not_after: u64,
    /// The CAs in force.
    pub cas: Option<EnrolmentCas>,
    /// Why the newest files are not in force.
    pub reload_error: Option<ReloadError>,
}

/// `None`: enrolment is off.
pub fn report() -> Option<Report> {
    lock(&REPORT).clone()
}

pub(super) fn update(change: impl FnOnce(&mut Report)) {
    change(lock(&REPORT).get_or_insert_default());
}
