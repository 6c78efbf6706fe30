//! Metrics for external CRLs and OCSP.

use std::collections::BTreeMap;

use broker_admin_api::RevocationCheck;

use super::Metrics;
use super::exposition::{Kind, Page, Written};

impl Metrics {
    pub(super) fn write_revocation_checks(&self, page: &mut Page) -> Written {
        let all = self.parts.tls.revocation_checks();
        let mut groups: BTreeMap<[&str; 2], Vec<&RevocationCheck>> = BTreeMap::new();
        for check in &all {
            groups.entry([&check.check, &check.scope]).or_default().push(check);
        }
        let mut gauge = |name: &str, help: &str, value: fn(&[&RevocationCheck]) -> u64| {
            let values = groups.iter().map(|(labels, checks)| (*labels, value(checks)));
            page.labelled(Kind::Gauge, name, help, ["check", "scope"], values)
        };
        gauge("revocation_check_stale", "1 while the data is stale or missing.", |checks| {
            checks.iter().any(|check| check.stale.is_some()).into()
        })?;
        gauge("revocation_check_failing", "1 after a failed refresh.", |checks| {
            checks.iter().any(|check| check.failure.is_some()).into()
        })?;
        gauge("revocation_check_revoked", "Certificates reported as revoked.", |checks| {
            checks.iter().map(|check| check.revoked).sum()
        })?;
        gauge("revocation_check_next_update_seconds", "Expiry, Unix time.", |checks| {
            let first = checks.iter().filter_map(|check| check.next_update).min();
            first.and_then(|end| u64::try_from(end).ok()).unwrap_or(0)
        })?;
        self.write_ocsp(page)
    }

    fn write_ocsp(&self, page: &mut Page) -> Written {
        let all = self.parts.tls.ocsp_counts();
        let answers = all.iter().flat_map(|(scope, counts)| {
            [
                ([&**scope, "good"], counts.good),
                ([&**scope, "revoked"], counts.revoked),
                ([&**scope, "unknown"], counts.unknown),
                ([&**scope, "failed"], counts.failed),
            ]
        });
        let help = "OCSP requests for client certificates.";
        page.labelled(Kind::Counter, "ocsp_questions_total", help, ["scope", "result"], answers)?;
        let values = all.iter().map(|(scope, counts)| ([&**scope], counts.entries));
        page.labelled(Kind::Gauge, "ocsp_entries", "Certificates tracked.", ["scope"], values)?;
        let values = all.iter().map(|(scope, counts)| ([&**scope], counts.waiting));
        page.labelled(Kind::Gauge, "ocsp_waiting", "Pending OCSP requests.", ["scope"], values)?;
        let values = all.iter().map(|(scope, counts)| ([&**scope], counts.evicted));
        let help = "Certificates evicted from the full OCSP cache.";
        page.labelled(Kind::Counter, "ocsp_evicted_total", help, ["scope"], values)
    }
}
