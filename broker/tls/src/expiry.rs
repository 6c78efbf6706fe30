//! Certificate expiry monitoring: a metric, and warnings at 30, 14 and 7 days. IO: logging. Time is
//! a parameter.
//!
//! Certificates are registered when their file is applied, so a rejected file keeps its old dates
//! and does not affect other files. The thresholds match the operator's, for brokers without one.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use broker_certificates::expiry::{BUNDLE_MAX, threshold};
use broker_certificates::name::subject_name;
use broker_certificates::{CertificateFields, date};
use rustls::pki_types::CertificateDer;

use broker_process::poison_free_lock::lock;

/// Days left, the most urgent first.
const THRESHOLDS: [i64; 4] = [0, 7, 14, 30];

/// Expiry dates of the active certificates, by configured file or directory.
#[derive(Debug, Default)]
pub(super) struct Expiry(Mutex<BTreeMap<PathBuf, Vec<Dated>>>);

#[derive(Debug)]
struct Dated {
    subject: String,
    facts: CertificateFields,
    /// The last threshold that was logged.
    told: Option<i64>,
}

impl Dated {
    /// The most recently crossed threshold.
    fn threshold(&self, now: i64) -> Option<i64> {
        let CertificateFields { not_before, not_after, .. } = self.facts;
        THRESHOLDS.into_iter().find(|days| now >= threshold(not_before, not_after, *days))
    }

    fn tell(&self, path: &Path, days: i64) {
        let (file, subject) = (path.display(), &self.subject);
        let not_after = date(self.facts.not_after);
        let advice = "replace it with a renewed certificate; no restart is needed";
        match days {
            0 => tracing::warn!(%file, subject, not_after, advice, "a certificate has expired"),
            _ => {
                tracing::warn!(%file, subject, not_after, days, advice, "a certificate expires soon")
            }
        }
    }
}

impl Expiry {
    /// Registers the active certificates of a file or directory.
    pub(super) fn note(&self, path: &Path, certificates: &[CertificateDer<'_>]) {
        let mut found = that_count(certificates);
        let mut files = lock(&self.0);
        let known = files.entry(path.to_owned()).or_default();
        for new in &mut found {
            new.told = known.iter().find(|old| old.facts == new.facts).and_then(|old| old.told);
        }
        *known = found;
    }

    /// Logs each threshold once.
    pub(super) fn look(&self, now: i64) {
        for (path, all) in lock(&self.0).iter_mut() {
            for one in all {
                if let Some(days) = one.threshold(now).filter(|days| one.told != Some(*days)) {
                    one.tell(path, days);
                    one.told = Some(days);
                }
            }
        }
    }

    /// Returns (file, certificate) pairs in a stable order.
    pub(super) fn certificates(&self) -> Vec<(String, CertificateFields)> {
        let mut found = Vec::new();
        for (path, all) in lock(&self.0).iter() {
            found.extend(all.iter().map(|one| (path.display().to_string(), one.facts.clone())));
        }
        found.sort_by_cached_key(|(file, facts)| (file.clone(), facts.key.clone()));
        found
    }

    /// The earliest expiry per file, as Unix time.
    pub(super) fn ends(&self) -> Vec<(String, u64)> {
        let files = lock(&self.0);
        let ends = files.iter().filter_map(|(path, all)| {
            let end = all.iter().map(|one| one.facts.not_after).min()?;
            Some((path.display().to_string(), u64::try_from(end).unwrap_or(0)))
        });
        ends.collect()
    }
}

/// Selects the certificates to monitor. A reissue with the same key supersedes the older one. In a
/// general trust store only the last to expire counts, since some are always near expiry.
fn that_count(certificates: &[CertificateDer<'_>]) -> Vec<Dated> {
    let dated = certificates.iter().filter_map(|der| {
        let subject = subject_name(der).unwrap_or_default().to_string();
        Some(Dated { subject, facts: CertificateFields::of(der)?, told: None })
    });
    let mut all: Vec<Dated> = dated.collect();
    all.sort_by_key(|one| one.facts.not_after);
    let keyed =
        all.into_iter().map(|one| ((one.facts.subject.clone(), one.facts.key.clone()), one));
    let newest = keyed.collect::<HashMap<_, _>>().into_values();
    if newest.len() > BUNDLE_MAX {
        return newest.max_by_key(|one| one.facts.not_after).into_iter().collect();
    }
    newest.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600;

    /// A listener's files with a certificate valid for `days` from 2030, and that start time.
    fn living(days: u64) -> (Expiry, i64) {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(2030, 1, 1);
        params.not_after = params.not_before + std::time::Duration::from_hours(24 * days);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let expiry = Expiry::default();
        expiry.note(Path::new("tls.crt"), std::slice::from_ref(certificate.der()));
        (expiry, params.not_before.unix_timestamp())
    }

    #[test]
    fn thresholds_are_passed_at_30_14_and_7_days_and_later_in_a_short_life() {
        for (life, expected) in [(365, [30 * 24, 14 * 24, 7 * 24, 0]), (9, [71, 33, 16, 0])] {
            let (expiry, start) = living(life);
            let hours = i64::try_from(life).unwrap() * 24;
            let told = || lock(&expiry.0)[Path::new("tls.crt")][0].told;
            let mut passed = Vec::new();
            for hour in 0..=hours {
                let before = told();
                expiry.look(start + hour * HOUR);
                if told() != before {
                    passed.push(hours - hour);
                }
            }
            assert_eq!(passed, expected);
        }
    }
}
