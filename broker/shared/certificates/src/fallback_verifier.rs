//! Certification path validation for chains that webpki cannot parse.
//!
//! Any peer can force this fallback by adding a certificate that webpki fails on. It therefore
//! repeats all of webpki's checks, and rejects CAs with name constraints. Spec: RFC 5280 section
//! 6.1.

use rustls::pki_types::CertificateDer;

use crate::chain_error::ChainError;
use crate::parsed::{CertificateFields, Purpose};
use crate::signature::{is_signed_by, unknown_algorithm};

/// The maximum number of issuers tried per chain, each costing at most one signature check. Bounds
/// the work that a peer can cause.
const ISSUERS_MAX: u32 = 32;
/// The maximum number of intermediates in a path, as in webpki.
const INTERMEDIATES_MAX: usize = 6;

/// Builds certification paths that are valid at a given time.
pub(crate) struct PathBuilder<'a> {
    /// The trusted CAs.
    pub(crate) trusted: &'a [CertificateFields],
    /// The certificates that the peer sent in addition to its leaf.
    pub(crate) sent: &'a [(&'a CertificateDer<'a>, CertificateFields)],
    pub(crate) purpose: Purpose,
    pub(crate) now: i64,
}

impl PathBuilder<'_> {
    /// Verifies a certificate's issuers up to a trusted CA.
    ///
    /// # Errors
    /// The error of the last path for which an issuer was found.
    pub(crate) fn verify(
        &self,
        certificate: &[u8],
        facts: &CertificateFields,
    ) -> Result<(), ChainError> {
        self.verify_path(certificate, facts, 0, &mut { ISSUERS_MAX })
    }

    /// `below`: how many intermediates are below the issuer. `left`: how many issuers may still be tried.
    fn verify_path(
        &self,
        der: &[u8],
        facts: &CertificateFields,
        below: usize,
        left: &mut u32,
    ) -> Result<(), ChainError> {
        let trusted = self.trusted.iter().map(|issuer| (None, issuer));
        // A root sent by the peer cannot extend the path.
        let sent = self.sent.iter().filter(|(_, issuer)| !issuer.is_self_issued());
        let issuers = trusted.chain(sent.map(|(der, issuer)| (Some(*der), issuer)));
        let mut reason = ChainError::UnknownIssuer;
        for (sent, issuer) in issuers.filter(|(_, issuer)| issuer.subject == facts.issuer) {
            *left = left.checked_sub(1).ok_or(ChainError::TooComplex)?;
            // Verify the issuer first, so that an untrusted key is never used.
            let is_trusted = match sent {
                None => Ok(()),
                Some(_) if below == INTERMEDIATES_MAX => Err(ChainError::TooComplex),
                Some(sent) => self.verify_path(sent, issuer, below + 1, left).and_then(|()| {
                    issuer.is_explicit_ca().then_some(()).ok_or(ChainError::IssuerNoAuthority)
                }),
            };
            match is_trusted.and_then(|()| self.verify_issuer(issuer, der, below)) {
                Ok(()) => return Ok(()),
                Err(ChainError::UnknownIssuer) => {}
                Err(fault) => reason = fault,
            }
        }
        Err(reason)
    }

    fn verify_issuer(
        &self,
        issuer: &CertificateFields,
        certificate: &[u8],
        below: usize,
    ) -> Result<(), ChainError> {
        if !is_signed_by(certificate, &issuer.key) {
            let cause = issuer.unverifiable_key().map(ChainError::Key);
            let cause = cause.or_else(|| unknown_algorithm(certificate).map(ChainError::Algorithm));
            return Err(cause.unwrap_or(ChainError::BadSignature));
        }
        issuer.check_dates(self.now)?;
        issuer.check_as_issuer(self.purpose, below)
    }
}
