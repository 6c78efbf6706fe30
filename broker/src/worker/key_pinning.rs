//! Key pinning for built-in users with certificates from an external CA. Pure.
//!
//! Such a CA may issue a certificate with any name to anyone, so the name alone is not trusted: the
//! user's record pins the accepted key.

use std::sync::Arc;

use broker_core::engine::AuthRequest;
use broker_policy::RefusalReason;

use super::authentication::realm_username;
use broker_tls::ExternalCertificate;

/// Sets a certificate with a pinned key as the built-in user's credential in `request`. Returns the
/// certificate if its identity provider must handle it.
///
/// # Errors
/// The provider accepts only pinned keys, and this key is not pinned.
pub(super) fn apply_pinned_key(
    realm: Option<&str>,
    request: &mut AuthRequest,
    certificate: Option<Box<ExternalCertificate>>,
) -> Result<Option<Box<ExternalCertificate>>, RefusalReason> {
    let Some(certificate) = certificate else { return Ok(None) };
    let user = realm_username(realm, Some(&certificate.name));
    let client = user.as_deref().and_then(|user| request.policy.client(user));
    let is_known = client.is_some();
    let pinned = client.and_then(|client| client.pinned_key.as_deref());
    if pinned.is_some_and(|key| certificate.has_key(key)) {
        request.certificate_name = Some(Arc::clone(&certificate.name));
        // The key shows that it was not issued to an earlier user of the name.
        request.certificate_valid_from = u64::MAX;
        return Ok(None);
    }
    if !certificate.is_pinned_only() {
        return Ok(Some(certificate));
    }
    // The cluster's own CA may chain to the same root.
    if request.certificate_name.is_some() {
        return Ok(None);
    }
    request.username = Some(Arc::clone(&certificate.name));
    Err(if is_known { RefusalReason::CertificateNotAccepted } else { RefusalReason::UnknownUser })
}
