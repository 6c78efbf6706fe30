//! Whether a new chain replaces the one in use. Pure: time is passed in, as Unix seconds.
//!
//! A reload must not make things worse: a chain that the other side would refuse never replaces one
//! that it accepts. Where both are refused, the new one is taken unless it is the worse of the two.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use super::error::TlsError;
use super::facts::{Facts, date};
use super::key::unusable_key;
use super::refusal::name_of;
use super::signature::{has_known_algorithm, is_signed_by};

/// How far the broker's clock may be behind the clients', in seconds.
const CLOCK_BEHIND_MAX: i64 = 3_600;
/// Most certificates of a chain among which a way to an authority is looked for.
const CHAIN_MAX: usize = 16;

/// What decides whether the other side accepts a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Standing {
    /// When the certificate and its intermediate are both valid.
    from: i64,
    until: i64,
    /// The name of the intermediate, where it ends before the certificate.
    ends_with: Option<String>,
    /// What no clock mends, and what to do.
    flaw: Option<String>,
    /// Some clients accept it despite the flaw, such as those that have the intermediate themselves.
    suits_some: bool,
}

impl Standing {
    /// Of a listener's chain. `in_use`: the chain that it is to replace, or none.
    pub(super) fn of_server(chain: &[CertificateDer<'_>], in_use: &[CertificateDer<'_>]) -> Self {
        match wrong_purpose(chain, false) {
            Some(flaw) => Self::of(chain, Some(flaw)),
            None => Self { suits_some: true, ..Self::of(chain, lacks_intermediate(chain, in_use)) },
        }
    }

    /// Of a broker's chain towards its peers, who trust the `anchors` in the file `ca`.
    pub(super) fn of_peer(
        chain: &[CertificateDer<'_>],
        anchors: &[CertificateDer<'_>],
        ca: &Path,
    ) -> Self {
        let untrusted = (!leads_to(chain, anchors)).then(|| {
            format!(
                "leads to no authority in {}: add its intermediate behind it, or its authority to \
                 that file",
                ca.display()
            )
        });
        Self::of(chain, wrong_purpose(chain, true).or(untrusted))
    }

    /// Adds a flaw that only some clients meet, unless it has one.
    pub(super) fn or_flawed(self, flaw: Option<String>) -> Self {
        match self.flaw.is_none() && flaw.is_some() {
            true => Self { flaw, suits_some: true, ..self },
            false => self,
        }
    }

    /// Certificates above the first intermediate don't count: clients often have another path from there.
    fn of(chain: &[CertificateDer<'_>], flaw: Option<String>) -> Self {
        let mut this =
            Self { from: i64::MIN, until: i64::MAX, ends_with: None, flaw, suits_some: false };
        let Some(leaf) = chain.first().and_then(Facts::of) else { return this };
        (this.from, this.until) = (leaf.not_before, leaf.not_after);
        let above =
            signers(&chain[0], &leaf, &chain[1..]).filter(|(_, issuer)| !issuer.is_self_issued());
        if let Some((der, issuer)) = above.max_by_key(|(_, issuer)| issuer.not_after) {
            this.from = this.from.max(issuer.not_before);
            if issuer.not_after < this.until {
                (this.until, this.ends_with) = (issuer.not_after, Some(name_of(der)));
            }
        }
        this
    }

    /// Why the other side refuses it now and what to do, in words that follow "the certificate".
    pub(super) fn fault(&self, now: i64) -> Option<String> {
        if self.flaw.is_some() || self.is_good(now) {
            return self.flaw.clone();
        }
        let clock = format!("this broker's clock says {}", date(now));
        let until = date(self.until);
        Some(match &self.ends_with {
            _ if now <= self.until => format!(
                "is valid from {} on, and {clock}: wait until then, or set the clock",
                date(self.from)
            ),
            None => format!("is out of date since {until}, and {clock}: renew it"),
            Some(name) => format!(
                "has an intermediate, {name}, that is out of date since {until}, and {clock}: put a \
                 current one behind it"
            ),
        })
    }

    fn is_good(&self, now: i64) -> bool {
        self.flaw.is_none() && (self.from..=self.until).contains(&now)
    }

    /// Whether it is to be shown now in place of `old`.
    pub(super) fn replaces(&self, old: &Self, now: i64) -> bool {
        if self.is_good(now) {
            return true;
        }
        if self.flaw.is_some() {
            let outlasts = old.until < now && now <= self.until;
            let is_no_worse = old.flaw.is_some() && (self.suits_some || !old.suits_some);
            return is_no_worse || (self.suits_some && outlasts);
        }
        if now > self.until {
            return old.until <= self.until || (old.flaw.is_some() && !old.suits_some);
        }
        // If this clock is behind, clients already refuse the old one and accept the new one.
        let latest = now.saturating_add(CLOCK_BEHIND_MAX);
        !old.is_good(now) || (old.until < latest && self.from <= latest)
    }

    /// Compares it, read from the file `path`, with the chain in use.
    ///
    /// # Errors
    /// The chain in use is to stay.
    pub(super) fn check(&self, path: &Path, old: &Self, now: i64) -> Result<(), TlsError> {
        match self.fault(now).filter(|_| !self.replaces(old, now)) {
            Some(reason) => Err(TlsError::Unfit { path: path.to_owned(), reason }),
            None => Ok(()),
        }
    }
}

/// Those of `among` that have the name of a certificate's issuer.
fn issuers<'a, 'b>(
    of: &'a Facts,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, Facts)> {
    let all = among.iter().filter_map(|der| Some((der, Facts::of(der)?)));
    all.filter(move |(_, issuer)| issuer.subject == of.issuer)
}

/// Those of them whose key has signed it. Clients know more algorithms than the broker, so the name
/// decides where the signature can't be verified.
fn signers<'a, 'b>(
    certificate: &'a [u8],
    facts: &'a Facts,
    among: &'a [CertificateDer<'b>],
) -> impl Iterator<Item = (&'a CertificateDer<'b>, Facts)> {
    issuers(facts, among).filter(move |(der, issuer)| {
        is_signed_by(certificate, &issuer.key)
            || !has_known_algorithm(certificate)
            || unusable_key(der).is_some()
    })
}

/// Whether signatures lead from the first certificate of a chain to one of the `anchors`.
fn leads_to(chain: &[CertificateDer<'_>], anchors: &[CertificateDer<'_>]) -> bool {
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

/// A peer's certificate is a client's too.
fn wrong_purpose(chain: &[CertificateDer<'_>], is_client_too: bool) -> Option<String> {
    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    let usage = leaf.key_usage().ok().flatten().map(|usage| usage.value);
    let extended = leaf.extended_key_usage().ok().flatten().map(|usage| usage.value);
    let may_prove = usage.is_none_or(|u| u.digital_signature() || u.key_encipherment());
    let may_serve = extended.is_none_or(|u| u.server_auth && (u.client_auth || !is_client_too));
    let (whom, purposes) = match is_client_too {
        true => ("links between brokers", "serverAuth and clientAuth"),
        false => ("servers", "serverAuth"),
    };
    (!may_prove || !may_serve).then(|| {
        format!(
            "is not for {whom}: issue one whose key usage has digitalSignature and whose extended \
             key usage has {purposes}"
        )
    })
}

/// A certificate that stands alone in its file may be a root's. It lacks an intermediate where other
/// certificates follow it, or where the chain in use has one for it.
fn lacks_intermediate(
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
pub(super) fn drops_intermediate(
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

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;
    const HOUR: i64 = 3_600;

    fn valid(from: i64, until: i64) -> Standing {
        Standing {
            from: NOW + from,
            until: NOW + until,
            ends_with: None,
            flaw: None,
            suits_some: false,
        }
    }

    #[test]
    fn a_reload_never_makes_things_worse() {
        let good = || valid(-HOUR, 9 * HOUR);
        let flawed = || Standing { flaw: Some("is not for servers".to_owned()), ..good() };
        let short = || Standing { suits_some: true, ..flawed() };
        let expired = |hours: i64| valid(-99 * HOUR, -hours * HOUR);
        let early = |seconds| valid(seconds, 99 * HOUR);
        for (case, new, old, replaces) in [
            ("good for good", good(), good(), true),
            ("expired for good", expired(1), good(), false),
            ("expired for longer expired", expired(1), expired(2), true),
            ("expired for itself", expired(1), expired(1), true),
            ("longer expired for expired", expired(2), expired(1), false),
            ("expired for early", expired(1), early(HOUR), false),
            ("expired for flawed", expired(1), flawed(), true),
            ("flawed for good", flawed(), good(), false),
            ("flawed for flawed", flawed(), flawed(), true),
            ("flawed for expired", flawed(), expired(1), false),
            ("flawed for no intermediate", flawed(), short(), false),
            ("no intermediate for flawed", short(), flawed(), true),
            ("no intermediate for good", short(), good(), false),
            ("no intermediate for expired", short(), expired(1), true),
            ("expired for no intermediate", expired(1), short(), false),
            ("early for good", early(1), good(), false),
            ("early for expired", early(9 * HOUR), expired(1), true),
            ("early for early, by a clock that is years off", early(9 * HOUR), early(1), true),
            ("an hour early, and the old one ends within it", early(HOUR), valid(-9, 60), true),
            ("more than an hour early", early(HOUR + 1), valid(-9, 60), false),
        ] {
            assert_eq!(new.replaces(&old, NOW), replaces, "{case}");
        }
    }
}
