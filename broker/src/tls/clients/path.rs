//! The way from a certificate up to an authority that is trusted, where webpki can't read the certificate.
//! Pure.

use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

use crate::tls::facts::Facts;
use crate::tls::signature::is_signed_by;

/// Signatures that are verified for one client. What it sends must not keep a worker busy.
const SIGNATURES_MAX: u32 = 32;

/// Looks for ways up, at one moment.
pub(super) struct Paths<'a> {
    /// Authorities that are trusted.
    trusted: &'a [Facts],
    /// What the client has sent beside its own.
    sent: Vec<(&'a CertificateDer<'a>, Facts)>,
    now: i64,
    signatures_left: u32,
}

impl<'a> Paths<'a> {
    pub(super) fn new(trusted: &'a [Facts], sent: &'a [CertificateDer<'a>], now: i64) -> Self {
        let sent = sent.iter().filter_map(|der| Some((der, Facts::of(der)?))).collect();
        Self { trusted, sent, now, signatures_left: SIGNATURES_MAX }
    }

    /// Who has issued a certificate, where that leads to an authority that is trusted. `below`: how many
    /// intermediates are below it.
    ///
    /// # Errors
    /// The reason why the last way that was tried ends.
    pub(super) fn issuer_of(
        &mut self,
        certificate: &[u8],
        facts: &Facts,
        below: usize,
    ) -> Result<Facts, CertificateError> {
        let mut reason = CertificateError::UnknownIssuer;
        for authority in self.trusted.iter().filter(|known| known.subject == facts.issuer) {
            reason = match self.is_signed(certificate, authority) {
                false => CertificateError::BadSignature,
                true if !authority.is_valid_at(self.now) => CertificateError::Expired,
                true if !authority.may_vouch(below) => CertificateError::UnknownIssuer,
                true => return Ok(authority.clone()),
            };
        }
        for at in 0..self.sent.len() {
            let (der, sent) = &self.sent[at];
            let is_usable = sent.subject == facts.issuer
                && !sent.is_self_issued()
                && sent.is_marked_authority()
                && sent.may_vouch(below)
                && sent.is_valid_at(self.now);
            if !is_usable {
                continue;
            }
            let (der, sent) = (*der, sent.clone());
            if !self.is_signed(certificate, &sent) {
                reason = CertificateError::BadSignature;
                continue;
            }
            match self.issuer_of(der, &sent, below + 1) {
                Ok(_) => return Ok(sent),
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    /// Whether it is signed so, as far as that may still be found out. Each step up takes one, so no ring of
    /// issuers goes on for ever.
    fn is_signed(&mut self, certificate: &[u8], by: &Facts) -> bool {
        let Some(left) = self.signatures_left.checked_sub(1) else { return false };
        self.signatures_left = left;
        is_signed_by(certificate, &by.key)
    }
}
