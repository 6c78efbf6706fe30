//! The way from a certificate up to a trusted authority, for chains that webpki can't read.
//!
//! Anybody can bring a chain here, by adding a certificate that webpki stumbles over. So this checks
//! all that webpki checks, and refuses an authority with name constraints. Spec: RFC 5280 section 6.1.

use rustls::pki_types::CertificateDer;

use crate::facts::{Facts, Purpose};
use crate::fault::Fault;
use crate::signature::{is_signed_by, unknown_algorithm};

/// Issuers that are tried for one chain, each with at most one signature. What the other side sends
/// must not keep a worker busy.
const ISSUERS_MAX: u32 = 32;
/// Most intermediates of a path, as in webpki.
const INTERMEDIATES_MAX: usize = 6;

/// Looks for ways up, at one moment.
pub(crate) struct Paths<'a> {
    /// Authorities that are trusted.
    pub(crate) trusted: &'a [Facts],
    /// What the other side has sent beside its own.
    pub(crate) sent: &'a [(&'a CertificateDer<'a>, Facts)],
    pub(crate) purpose: Purpose,
    pub(crate) now: i64,
}

impl Paths<'_> {
    /// Verifies the issuers of a certificate, up to one that is trusted.
    ///
    /// # Errors
    /// Why the last way ends that has an issuer at all.
    pub(crate) fn verify(&self, certificate: &[u8], facts: &Facts) -> Result<(), Fault> {
        self.up(certificate, facts, 0, &mut { ISSUERS_MAX })
    }

    /// `below`: how many intermediates are below the issuer. `left`: how many issuers may still be tried.
    fn up(&self, der: &[u8], facts: &Facts, below: usize, left: &mut u32) -> Result<(), Fault> {
        let trusted = self.trusted.iter().map(|issuer| (None, issuer));
        // A root that is sent along leads nowhere.
        let sent = self.sent.iter().filter(|(_, issuer)| !issuer.is_self_issued());
        let issuers = trusted.chain(sent.map(|(der, issuer)| (Some(*der), issuer)));
        let mut reason = Fault::UnknownIssuer;
        for (sent, issuer) in issuers.filter(|(_, issuer)| issuer.subject == facts.issuer) {
            *left = left.checked_sub(1).ok_or(Fault::TooComplex)?;
            // The issuer comes first, so that no stranger's key is ever computed with.
            let is_trusted = match sent {
                None => Ok(()),
                Some(_) if below == INTERMEDIATES_MAX => Err(Fault::TooComplex),
                Some(sent) => self.up(sent, issuer, below + 1, left).and_then(|()| {
                    issuer.is_marked_authority().then_some(()).ok_or(Fault::IssuerNoAuthority)
                }),
            };
            match is_trusted.and_then(|()| self.vouches(issuer, der, below)) {
                Ok(()) => return Ok(()),
                Err(Fault::UnknownIssuer) => {}
                Err(fault) => reason = fault,
            }
        }
        Err(reason)
    }

    fn vouches(&self, issuer: &Facts, certificate: &[u8], below: usize) -> Result<(), Fault> {
        if !is_signed_by(certificate, &issuer.key) {
            let cause = issuer.unverifiable_key().map(Fault::Key);
            let cause = cause.or_else(|| unknown_algorithm(certificate).map(Fault::Algorithm));
            return Err(cause.unwrap_or(Fault::BadSignature));
        }
        issuer.check_dates(self.now)?;
        issuer.check_as_issuer(self.purpose, below)
    }
}
