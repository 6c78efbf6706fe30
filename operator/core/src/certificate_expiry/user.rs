//! The expiry condition of an MqttUser's certificate. Pure.

use jiff::Timestamp;
use operator_api::{MqttUser, MqttUserStatus};

use super::CERTIFICATE_RENEWED;
use super::inventory::Place;
use super::thresholds::Validity;
use crate::condition::Finding;
use crate::user::credentials::CERTIFICATE;

/// The dates in a user's status; `None` if it has no certificate in use.
pub(super) fn validity_of_user(user: &MqttUser, status: &MqttUserStatus) -> Option<Validity> {
    if user.spec.suspended || user.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let report = user.spec.authentication.x509.as_ref().and(status.certificate.as_ref())?;
    Some(Validity {
        not_before: report.not_before.as_ref()?.0,
        not_after: report.not_after.as_ref()?.0,
    })
}

/// The user's condition; `None` while its certificate is far from expiry.
pub(crate) fn user_expiry_condition(
    user: &MqttUser,
    status: &MqttUserStatus,
    now: Timestamp,
) -> Option<Finding> {
    let validity = validity_of_user(user, status)?;
    let stage = validity.stage(now)?;
    let message = format!(
        "the certificate in {}, {} at {}: fix the problem that CredentialsIssued reports, then \
         give the device the new certificate",
        Place::secret(&user.secret_name(), CERTIFICATE),
        stage.expiry_phrase(),
        validity.not_after,
    );
    Some(Finding::new(CERTIFICATE_RENEWED, false, stage.as_str(), message))
}
