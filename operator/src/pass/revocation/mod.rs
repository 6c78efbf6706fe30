//! The operator's part in revocation, the same on both platforms.
//!
//! The brokers keep the list. The operator adds the certificates of deleted users, follows the list,
//! replaces the revoked certificates of users that remain, and signs a CRL for others.

mod crl;
mod follower;
mod secret;

use broker_admin_api::Reason;
use broker_revocation::{Revocation, RevokeRequest};

pub(crate) use crl::{CrlInput, CrlSchedule, Revocations};
pub(crate) use follower::Follower;
pub(crate) use secret::{certificates_in, certificates_of, is_listed};
pub(super) use secret::{is_revoked_key, note_earlier, without_revoked_key};

use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// Certificates in one request. A broker plans them on the thread of its acceptors.
pub(crate) const BATCH: usize = 500;

/// Puts the certificates of deleted users on the list. The brokers refuse those users already, so
/// this doesn't wait for them, and gives up on a request that they will never take.
///
/// # Errors
/// The broker gave no answer, or has no quorum. Try again.
pub(crate) async fn revoke_deleted(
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
        tracing::error!(error = error.chain(), "the certificates of deleted users are not listed");
    }
    Ok(())
}
