//! Certificate expiry monitoring: a metric, and warnings at 30, 14 and 7 days. IO: logging. Time is
//! a parameter.
//!
//! Certificates are registered when their file is applied, so a rejected file keeps its old dates
//! and does not affect other files. The thresholds match the operator's, for brokers without one.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use broker_certificates::expiry::{BUNDLE_MAX, warning_time};
use broker_certificates::name::subject_name;
use broker_certificates::{CertificateFields, format_date};
use rustls::pki_types::CertificateDer;

use broker_process::poison_free_lock::lock;

/// Days left, the most urgent first.
const THRESHOLDS: [i64; 4] = [0, 7, 14, 30];

/// Expiry dates of the active certificates, by configured file or directory.
#[derive(Debug, Default)]
pub(super) struct Expiry(Mutex<BTreeMap<PathBuf, Vec<MonitoredCertificate>>>);

#[derive(Debug)]
struct MonitoredCertificate {
    subject: String,
    fields: CertificateFields,
    /// The last threshold that was logged.
    last_logged: Option<i64>,
}

impl MonitoredCertificate {
    /// The most recently crossed threshold.
    fn threshold(&self, now: i64) -> Option<i64> {
        let CertificateFields { not_before, not_after, .. } = self.fields;
        THRESHOLDS.into_iter().find(|days| now >= warning_time(not_before, not_after, *days))
    }

    fn log_expiry(&self, path: &Path, days: i64) {
        let (file, subject) = (path.display(), &self.subject);
        let not_after = format_date(self.fields.not_after);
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
    pub(super) fn track(&self, path: &Path, certificates: &[CertificateDer<'_>]) {
        let mut found = certificates_to_monitor(certificates);
        let mut files = lock(&self.0);
        let known = files.entry(path.to_owned()).or_default();
        for new in &mut found {
            new.last_logged =
                known.iter().find(|old| old.fields == new.fields).and_then(|old| old.last_logged);
        }
        *known = found;
    }

    /// Logs each threshold once.
    pub(super) fn log_crossed_thresholds(&self, now: i64) {
        for (path, all) in lock(&self.0).iter_mut() {
            for one in all {
                if let Some(days) = one.threshold(now).filter(|days| one.last_logged != Some(*days))
                {
                    one.log_expiry(path, days);
                    one.last_logged = Some(days);
                }
            }
        }
    }

    /// Returns (file, certificate) pairs in a stable order.
    pub(super) fn certificates(&self) -> Vec<(String, CertificateFields)> {
        let mut found = Vec::new();
        for (path, all) in lock(&self.0).iter() {
            found.extend(all.iter().map(|one| (path.display().to_string(), one.fields.clone())));
        }
        found.sort_by_cached_key(|(file, facts)| (file.clone(), facts.key.clone()));
        found
    }

    /// The earliest expiry per file, as Unix time.
    pub(super) fn earliest_expiries(&self) -> Vec<(String, u64)> {
        let files = lock(&self.0);
        let ends = files.iter().filter_map(|(path, all)| {
            let end = all.iter().map(|one| one.fields.not_after).min()?;
            Some((path.display().to_string(), u64::try_from(end).unwrap_or(0)))
        });
        ends.collect()
    }
}

/// Selects the certificates to monitor. A reissue with the same key supersedes the older one. In a
/// general trust store only the last to expire counts, since some are always near expiry.
fn certificates_to_monitor(certificates: &[CertificateDer<'_>]) -> Vec<MonitoredCertificate> {
    let dated = certificates.iter().filter_map(|der| {
        let subject = subject_name(der).unwrap_or_default().to_string();
        Some(MonitoredCertificate {
            subject,
            fields: CertificateFields::parse(der)?,
            last_logged: None,
        })
    });
    let mut all: Vec<MonitoredCertificate> = dated.collect();
    all.sort_by_key(|one| one.fields.not_after);
    let keyed =
        all.into_iter().map(|one| ((one.fields.subject.clone(), one.fields.key.clone()), one));
    let newest = keyed.collect::<HashMap<_, _>>().into_values();
    if newest.len() > BUNDLE_MAX {
        return newest.max_by_key(|one| one.fields.not_after).into_iter().collect();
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
        expiry.track(Path::new("tls.crt"), std::slice::from_ref(certificate.der()));
        (expiry, params.not_before.unix_timestamp())
    }

    #[test]
    fn thresholds_are_passed_at_30_14_and_7_days_and_later_in_a_short_life() {
        for (life, expected) in [(365, [30 * 24, 14 * 24, 7 * 24, 0]), (9, [71, 33, 16, 0])] {
            let (expiry, start) = living(life);
            let hours = i64::try_from(life).unwrap() * 24;
            let told = || lock(&expiry.0)[Path::new("tls.crt")][0].last_logged;
            let mut passed = Vec::new();
            for hour in 0..=hours {
                let before = told();
                expiry.log_crossed_thresholds(start + hour * HOUR);
                if told() != before {
                    passed.push(hours - hour);
                }
            }
            assert_eq!(passed, expected);
        }
    }
}
