//! The chain that this side shows: whether the other side can follow it.

use rustls::pki_types::CertificateDer;

use crate::facts::Facts;
use crate::name::name_of;
use crate::signature::{is_signed_by, unknown_algorithm};

/// Longest chain that is completed.
const COMPLETED_MAX: usize = 8;
/// Most certificates of a chain among which a way to an authority is looked for.
const CHAIN_MAX: usize = 16;

/// Adds the intermediates that `chain` lacks, as OpenSSL does. The root is left out: who trusts it has
/// it. Of several that would do, one that is valid now is taken first, then a root, then the one
/// that stays valid longest.
pub fn complete(
    chain: &mut Vec<CertificateDer<'static>>,
    known: &[CertificateDer<'static>],
    now: i64,
) {
    let known: Vec<_> = known.iter().filter_map(|der| Some((der, Facts::of(der)?))).collect();
    while let Some(last) = chain.last()
        && let Some(facts) = Facts::of(last)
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
                if !issuer.is_self_issued() && issuer.is_authority() && !chain.contains(der) =>
            {
                chain.push((*der).clone());
            }
            _ => return,
        }
    }
}

/// The intermediate behind the first certificate that has issued it; of several the one that ends last.
/// Those above it don't count: clients often have another path from there.
pub fn intermediate<'a, 'b>(
    chain: &'a [CertificateDer<'b>],
) -> Option<(&'a CertificateDer<'b>, Facts)> {
    let (leaf, behind) = chain.split_first()?;
    let facts = Facts::of(leaf)?;
    let above = signers(leaf, &facts, behind).filter(|(_, issuer)| !issuer.is_self_issued());
    above.max_by_key(|(_, issuer)| issuer.not_after)
}

/// Those of `among` that have the name of a certificate's issuer.
fn issuers<'a, 'b>(
    of: &Facts,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, Facts)> {
    let all = among.iter().filter_map(|der| Some((der, Facts::of(der)?)));
    all.filter(move |(_, issuer)| issuer.subject == of.issuer)
}

/// Those of them whose key has signed it. Clients know more algorithms than this crate, so the name
/// decides where the signature can't be verified.
fn signers<'a, 'b>(
    certificate: &[u8],
    facts: &Facts,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, Facts)> {
    issuers(facts, among).filter(move |(_, issuer)| {
        is_signed_by(certificate, &issuer.key)
            || unknown_algorithm(certificate).is_some()
            || issuer.unverifiable_key().is_some()
    })
}

/// Whether signatures lead from the first certificate of a chain to one of the `anchors`.
pub fn leads_to(chain: &[CertificateDer<'_>], anchors: &[CertificateDer<'_>]) -> bool {
    let chain = &chain[..chain.len().min(CHAIN_MAX)];
    let mut reached: Vec<_> = chain.iter().take(1).collect();
    let mut at = 0;
    while let Some(&certificate) = reached.get(at) {
        let Some(facts) = Facts::of(certificate) else { return true };
        let has_signed = |issuer: &Facts| {
            issuer.subject == facts.issuer && is_signed_by(certificate, &issuer.key)
        };
        if anchors.iter().filter_map(Facts::of).any(|anchor| has_signed(&anchor)) {
            return true;
        }
        for der in chain {
            if !reached.contains(&der) && Facts::of(der).is_some_and(|one| has_signed(&one)) {
                reached.push(der);
            }
        }
        at += 1;
    }
    false
}

/// A certificate that stands alone in its file may be a root's. It lacks an intermediate where other
/// certificates follow it, or where the chain in use has one for it. The words follow "the certificate".
pub fn lacks_intermediate(
    chain: &[CertificateDer<'_>],
    in_use: &[CertificateDer<'_>],
) -> Option<String> {
    let (leaf, behind) = chain.split_first()?;
    let facts = Facts::of(leaf).filter(|facts| !facts.is_self_issued())?;
    if signers(leaf, &facts, behind).next().is_some() {
        return None;
    }
    if let Some((namesake, _)) = issuers(&facts, behind).next() {
        return Some(format!(
            "is followed by a certificate of {} that has another key than its issuer: put the right \
             intermediate behind it",
            name_of(namesake)
        ));
    }
    let is_known = issuers(&facts, in_use).any(|(_, issuer)| !issuer.is_self_issued());
    (is_known || !behind.is_empty()).then(|| {
        "is not followed by the intermediate that issued it, so clients can't reach their root: put \
         that intermediate behind it"
            .to_owned()
    })
}

/// A certificate that stands alone, in place of one with an intermediate, is most often the wrong one
/// of a CA's two files. Not so if its issuer is a root among `known`, or the one that `in_use` leads to.
pub fn drops_intermediate(
    chain: &[CertificateDer<'_>],
    in_use: &[CertificateDer<'_>],
    known: &[CertificateDer<'_>],
) -> Option<String> {
    let [leaf] = chain else { return None };
    let facts = Facts::of(leaf).filter(|facts| !facts.is_self_issued())?;
    let behind = in_use.iter().skip(1).filter_map(Facts::of);
    let intermediates: Vec<_> = behind.filter(|one| !one.is_self_issued()).collect();
    let is_of_root = intermediates.last()?.issuer == facts.issuer
        || signers(leaf, &facts, known).any(|(_, issuer)| issuer.is_self_issued());
    (!is_of_root).then(|| {
        "stands alone, while the one in use has an intermediate: put its intermediate behind it, as in \
         fullchain.pem. If a root has issued it, put that root behind it"
            .to_owned()
    })
}
