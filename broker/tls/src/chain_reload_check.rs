//! Decides whether a new certificate chain may replace the active one. Pure: time is a parameter.
//!
//! A chain that clients or peers would reject never replaces one that they accept. If both are
//! invalid, the new one is used unless it is worse. Times are Unix seconds.

use std::path::Path;

use broker_certificates::chain::{chains_to, intermediate, lacks_intermediate};
use broker_certificates::name::printable_subject;
use broker_certificates::{CertificateFields, Purpose, format_date};
use rustls::pki_types::CertificateDer;

use super::error::TlsError;

/// How far the broker's clock may be behind the clients', in seconds.
const CLOCK_BEHIND_MAX: i64 = 3_600;

/// The validity period and defects of a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ChainValidity {
    /// When the certificate and its intermediate are both valid.
    from: i64,
    until: i64,
    /// The intermediate's name, if it expires before the leaf.
    expiring_intermediate: Option<String>,
    /// A defect that is independent of time, with its remedy.
    defect: Option<String>,
    /// Some clients accept it despite the flaw, such as those that have the intermediate themselves.
    suits_some: bool,
}

impl ChainValidity {
    /// Evaluates a listener's chain. `in_use` is the chain to replace, or empty.
    pub(super) fn of_server(chain: &[CertificateDer<'_>], in_use: &[CertificateDer<'_>]) -> Self {
        match key_usage_error(chain, false) {
            Some(flaw) => Self::of(chain, Some(flaw)),
            None => Self { suits_some: true, ..Self::of(chain, lacks_intermediate(chain, in_use)) },
        }
    }

    /// Evaluates a peer chain against `anchors`, read from the file `ca`.
    pub(super) fn of_peer(
        chain: &[CertificateDer<'_>],
        anchors: &[CertificateDer<'_>],
        ca: &Path,
    ) -> Self {
        let untrusted = (!chains_to(chain, anchors)).then(|| {
            format!(
                "does not chain to a CA in {}: append the issuing intermediate, or add its CA to \
                 that file",
                ca.display()
            )
        });
        Self::of(chain, key_usage_error(chain, true).or(untrusted))
    }

    /// Records a defect that affects only some clients, unless one is already recorded.
    pub(super) fn with_partial_defect(self, defect: Option<String>) -> Self {
        match self.defect.is_none() && defect.is_some() {
            true => Self { defect, suits_some: true, ..self },
            false => self,
        }
    }

    fn of(chain: &[CertificateDer<'_>], defect: Option<String>) -> Self {
        let mut this = Self {
            from: i64::MIN,
            until: i64::MAX,
            expiring_intermediate: None,
            defect,
            suits_some: false,
        };
        let Some(leaf) = chain.first().and_then(CertificateFields::parse) else { return this };
        (this.from, this.until) = (leaf.not_before, leaf.not_after);
        if let Some((der, issuer)) = intermediate(chain) {
            this.from = this.from.max(issuer.not_before);
            if issuer.not_after < this.until {
                (this.until, this.expiring_intermediate) =
                    (issuer.not_after, Some(printable_subject(der)));
            }
        }
        this
    }

    /// Why the chain is invalid now, with a remedy, as a phrase that follows "the certificate".
    pub(super) fn invalid_reason(&self, now: i64) -> Option<String> {
        if self.defect.is_some() || self.is_valid(now) {
            return self.defect.clone();
        }
        let clock = format!("this broker's clock reads {}", format_date(now));
        let until = format_date(self.until);
        Some(match &self.expiring_intermediate {
            _ if now <= self.until => format!(
                "is not valid until {}, and {clock}: wait until then, or correct the clock",
                format_date(self.from)
            ),
            None => format!("expired at {until}, and {clock}: renew it"),
            Some(name) => format!(
                "has an intermediate, {name}, that expired at {until}, and {clock}: replace the \
                 intermediate"
            ),
        })
    }

    fn is_valid(&self, now: i64) -> bool {
        self.defect.is_none() && (self.from..=self.until).contains(&now)
    }

    /// Whether this chain should replace `old` now.
    pub(super) fn should_replace(&self, old: &Self, now: i64) -> bool {
        if self.is_valid(now) {
            return true;
        }
        if self.defect.is_some() {
            let outlasts = old.until < now && now <= self.until;
            let is_no_worse = old.defect.is_some() && (self.suits_some || !old.suits_some);
            return is_no_worse || (self.suits_some && outlasts);
        }
        if now > self.until {
            return old.until <= self.until || (old.defect.is_some() && !old.suits_some);
        }
        // If this clock is behind, clients already refuse the old one and accept the new one.
        let latest = now.saturating_add(CLOCK_BEHIND_MAX);
        !old.is_valid(now) || (old.until < latest && self.from <= latest)
    }

    /// Compares this chain, read from `path`, with the active chain.
    ///
    /// # Errors
    /// The active chain must be kept.
    pub(super) fn check_replacement(
        &self,
        path: &Path,
        old: &Self,
        now: i64,
    ) -> Result<(), TlsError> {
        match self.invalid_reason(now).filter(|_| !self.should_replace(old, now)) {
            Some(reason) => Err(TlsError::Unfit { path: path.to_owned(), reason }),
            None => Ok(()),
        }
    }
}

/// Checks key usage. A peer certificate also serves as a client certificate.
fn key_usage_error(chain: &[CertificateDer<'_>], is_client_too: bool) -> Option<String> {
    let leaf = CertificateFields::parse(chain.first()?)?;
    let is_fit =
        leaf.is_usable_for(Purpose::Server) && (!is_client_too || leaf.eku_allows(Purpose::Client));
    let (peer, purposes) = match is_client_too {
        true => ("links between brokers", "serverAuth and clientAuth"),
        false => ("servers", "serverAuth"),
    };
    (!is_fit).then(|| {
        format!(
            "is not valid for {peer}: issue one whose key usage has digitalSignature and whose \
             extended key usage has {purposes}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;
    const HOUR: i64 = 3_600;

    fn valid(from: i64, until: i64) -> ChainValidity {
        ChainValidity {
            from: NOW + from,
            until: NOW + until,
            expiring_intermediate: None,
            defect: None,
            suits_some: false,
        }
    }

    #[test]
    fn a_reload_never_replaces_a_chain_with_a_worse_one() {
        let good = || valid(-HOUR, 9 * HOUR);
        let flawed = || ChainValidity { defect: Some("is not for servers".to_owned()), ..good() };
        let short = || ChainValidity { suits_some: true, ..flawed() };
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
            assert_eq!(new.should_replace(&old, NOW), replaces, "{case}");
        }
    }
}
