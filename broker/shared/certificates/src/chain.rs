//! Completes the local certificate chain and checks that peers can verify it.

use rustls::pki_types::CertificateDer;

use crate::name::printable_subject;
use crate::parsed::CertificateFields;
use crate::signature::{is_signed_by, unknown_algorithm};

/// The maximum length of a completed chain.
const COMPLETED_MAX: usize = 8;
/// The maximum number of certificates searched for a path to a CA.
const CHAIN_MAX: usize = 16;

/// Adds missing intermediates to `chain`, as OpenSSL does. The root is omitted, since verifiers
/// already have it. Prefers an issuer that is currently valid, then a root, then the latest expiry.
pub fn add_intermediates(
    chain: &mut Vec<CertificateDer<'static>>,
    known: &[CertificateDer<'static>],
    now: i64,
) {
    let known: Vec<_> =
        known.iter().filter_map(|der| Some((der, CertificateFields::parse(der)?))).collect();
    while let Some(last) = chain.last()
        && let Some(facts) = CertificateFields::parse(last)
        && !facts.is_self_issued()
        && chain.len() < COMPLETED_MAX
    {
        let issuers = known.iter().filter(|(_, issuer)| {
            issuer.subject == facts.issuer && is_signed_by(last, &issuer.key)
        });
        let best = issuers.max_by_key(|(_, issuer)| {
            (issuer.is_valid_at(now), issuer.is_self_issued(), issuer.not_after)
        });
        match best {
            Some((der, issuer))
                if !issuer.is_self_issued() && issuer.is_ca() && !chain.contains(der) =>
            {
                chain.push((*der).clone());
            }
            _ => return,
        }
    }
}

/// The intermediate that issued the leaf; of several, the one that expires last. Higher
/// intermediates are ignored, because clients often have another path from there.
pub fn intermediate<'a, 'b>(
    chain: &'a [CertificateDer<'b>],
) -> Option<(&'a CertificateDer<'b>, CertificateFields)> {
    let (leaf, behind) = chain.split_first()?;
    let facts = CertificateFields::parse(leaf)?;
    let above = signers(leaf, &facts, behind).filter(|(_, issuer)| !issuer.is_self_issued());
    above.max_by_key(|(_, issuer)| issuer.not_after)
}

/// The certificates in `among` whose subject matches a certificate's issuer name.
fn issuers<'a, 'b>(
    of: &CertificateFields,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, CertificateFields)> {
    let all = among.iter().filter_map(|der| Some((der, CertificateFields::parse(der)?)));
    all.filter(move |(_, issuer)| issuer.subject == of.issuer)
}

/// The issuers whose key signed the certificate. Clients support more algorithms than this crate,
/// so a name match suffices if the algorithm is unsupported.
fn signers<'a, 'b>(
    certificate: &[u8],
    facts: &CertificateFields,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, CertificateFields)> {
    issuers(facts, among).filter(move |(_, issuer)| {
        is_signed_by(certificate, &issuer.key)
            || unknown_algorithm(certificate).is_some()
            || issuer.unverifiable_key().is_some()
    })
}

/// Whether the leaf of `chain` has a signature path to one of the `anchors`.
pub fn chains_to(chain: &[CertificateDer<'_>], anchors: &[CertificateDer<'_>]) -> bool {
    let chain = &chain[..chain.len().min(CHAIN_MAX)];
    let mut reached: Vec<_> = chain.iter().take(1).collect();
    let mut at = 0;
    while let Some(&certificate) = reached.get(at) {
        let Some(facts) = CertificateFields::parse(certificate) else { return true };
        let has_signed = |issuer: &CertificateFields| {
            issuer.subject == facts.issuer && is_signed_by(certificate, &issuer.key)
        };
        if anchors.iter().filter_map(CertificateFields::parse).any(|anchor| has_signed(&anchor)) {
            return true;
        }
        for der in chain {
            if !reached.contains(&der)
                && CertificateFields::parse(der).is_some_and(|one| has_signed(&one))
            {
                reached.push(der);
            }
        }
        at += 1;
    }
    false
}

/// Detects a missing intermediate. A lone leaf may be issued by a root, so it is reported only if
/// the chain in use contains its intermediate. The text follows "the certificate".
pub fn lacks_intermediate(
    chain: &[CertificateDer<'_>],
    in_use: &[CertificateDer<'_>],
) -> Option<String> {
    let (leaf, behind) = chain.split_first()?;
    let facts = CertificateFields::parse(leaf).filter(|facts| !facts.is_self_issued())?;
    if signers(leaf, &facts, behind).next().is_some() {
        return None;
    }
    if let Some((namesake, _)) = issuers(&facts, behind).next() {
        return Some(format!(
            "is followed by a certificate for {} whose key did not sign it: append the issuing \
             intermediate",
            printable_subject(namesake)
        ));
    }
    let is_known = issuers(&facts, in_use).any(|(_, issuer)| !issuer.is_self_issued());
    (is_known || !behind.is_empty()).then(|| {
        "is not followed by its issuer, so clients cannot build a path to their root CA: append \
         the issuing intermediate"
            .to_owned()
    })
}

/// Detects a lone leaf replacing a chain with an intermediate, which usually means the wrong one of
/// a CA's two files. Accepted if its issuer is a root in `known`, or the root of `in_use`.
pub fn drops_intermediate(
    chain: &[CertificateDer<'_>],
    in_use: &[CertificateDer<'_>],
    known: &[CertificateDer<'_>],
) -> Option<String> {
    let [leaf] = chain else { return None };
    let facts = CertificateFields::parse(leaf).filter(|facts| !facts.is_self_issued())?;
    let behind = in_use.iter().skip(1).filter_map(CertificateFields::parse);
    let intermediates: Vec<_> = behind.filter(|one| !one.is_self_issued()).collect();
    let is_of_root = intermediates.last()?.issuer == facts.issuer
        || signers(leaf, &facts, known).any(|(_, issuer)| issuer.is_self_issued());
    (!is_of_root).then(|| {
        "has no intermediate, unlike the certificate in use: append the issuing intermediate, as \
         in fullchain.pem. If a root CA issued it, append that root"
            .to_owned()
    })
}
