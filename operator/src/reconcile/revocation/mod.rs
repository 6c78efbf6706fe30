//! The operator's certificate revocation logic, shared by both platforms.
//!
//! The brokers store the revocation list. The operator revokes the certificates of deleted users,
//! syncs and saves the list, replaces remaining users' revoked certificates, and signs a CRL.

mod crl;
mod list_replica;
mod saved_list;
mod user_certificates;

use broker_admin_api::Reason;
use broker_revocation::{Revocation, RevokeRequest};

pub(crate) use crl::{CrlInput, CrlSchedule, Revocations};
pub(crate) use list_replica::{Follower, fetch_current_list};
pub(crate) use saved_list::{MergeSchedule, Outcome};
pub(crate) use user_certificates::{
    certificates_in, certificates_of, is_serial_revoked, key_in, record_replaced, unlisted_key,
};
pub(super) use user_certificates::{is_revoked_key, without_revoked_key};

use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// Certificates per request. A broker processes them on its acceptor thread.
pub(crate) const BATCH: usize = 500;

/// Adds entries to the revocation list. Does not wait for enforcement, and drops a request that is
/// rejected permanently.
///
/// # Errors
/// The broker is unreachable, or has no quorum. The call can be retried.
pub(crate) async fn add_revocations(
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
    certificates: &[Revocation],
) -> Result<(), AdminError> {
    for batch in certificates.chunks(BATCH) {
        let request = RevokeRequest { certificates: batch.to_vec(), no_wait: true };
        let Err(error) = admin.revoke(broker, &request).await else { continue };
        if !matches!(error.reason(), Some(Reason::InvalidField | Reason::NotFound)) {
            return Err(error);
        }
        tracing::error!(
            error = error.with_causes(),
            "cannot add some certificates to the revocation list"
        );
    }
    Ok(())
}
