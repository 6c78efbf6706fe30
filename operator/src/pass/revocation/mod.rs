//! The operator's part in revocation, the same on both platforms.
//!
//! The brokers keep the list. The operator adds the certificates of deleted users, follows the list,
//! keeps a copy of it, replaces the revoked certificates of users that remain, and signs a CRL for
//! others.

mod crl;
mod follower;
mod kept;
mod secret;

use broker_admin_api::Reason;
use broker_revocation::{Revocation, RevokeRequest};

pub(crate) use crl::{CrlInput, CrlSchedule, Revocations};
pub(crate) use follower::{Follower, caught_up};
pub(crate) use kept::{Keeper, Outcome};
pub(crate) use secret::{certificates_in, certificates_of, is_listed, key_in, unlisted_key};
pub(super) use secret::{is_revoked_key, note_earlier, without_revoked_key};

use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// Certificates in one request. A broker plans them on the thread of its acceptors.
pub(crate) const BATCH: usize = 500;

/// Puts entries on the list. It doesn't wait until the brokers enforce them, and gives up on a request
/// that they will never take.
///
/// # Errors
/// The broker gave no answer, or has no quorum. Try again.
pub(crate) async fn put_on_list(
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
        tracing::error!(error = error.chain(), "some revoked certificates are not listed");
    }
    Ok(())
}
