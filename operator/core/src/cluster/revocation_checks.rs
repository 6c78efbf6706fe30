//! The broker settings and status condition for external CRLs and OCSP. Pure.

use broker_admin_api::{BrokerStatus, RevocationCheck};
use broker_config as config;
use operator_api::cluster as api;
use operator_api::cluster::authentication::CertificateSource;

use super::ValidatedCluster;
use super::authentication::parse_seconds;
use super::secret_files::{Content, SecretFiles};
use super::status::REVOCATION_CURRENT;
use crate::certificate_expiry::Place;
use crate::condition::Finding;
use crate::enum_conversion::ToConfig;

/// The default key of `crlSecretRef`.
pub(super) const LIST_KEY: &str = "ca.crl";

/// Required CRLs that brokers receive only through the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredCrl {
    /// The identity provider whose devices are rejected once the CRLs are stale.
    pub provider: String,
    /// The user's Secret entry with the CRLs.
    pub location: Place,
    /// The entry with the brokers' copy.
    pub copy: String,
}

/// `[authentication.certificates.revocation]`.
pub(super) fn provider_config(spec: &CertificateSource) -> config::RevocationChecks {
    config::RevocationChecks {
        crl_urls: spec.crl_urls.clone(),
        crl_refresh_seconds: spec.crl_refresh.as_deref().map(parse_seconds),
        when_stale: spec.when_stale.map(ToConfig::to_config),
        ocsp: spec.ocsp.as_ref().map(|ocsp| config::ClientOcsp {
            url: ocsp.url.clone(),
            url_from_certificate: ocsp.url_from_certificate,
            refresh_seconds: ocsp.refresh.as_deref().map(parse_seconds),
            requests_per_second: ocsp.requests_per_second,
            cache_entries_max: ocsp.cache_entries_max,
        }),
    }
}

/// `[tls.ocsp_stapling]`.
pub(super) fn stapling(cluster: &ValidatedCluster) -> Option<config::OcspStapling> {
    cluster.ocsp_stapling.as_ref().map(|spec| config::OcspStapling {
        url: spec.url.clone(),
        url_from_certificate: spec.url_from_certificate,
    })
}

fn certificate_providers(cluster: &ValidatedCluster) -> impl Iterator<Item = &CertificateSource> {
    cluster.authentication.iter().filter_map(|source| source.certificates.as_ref())
}

/// Whether the cluster has the condition.
pub(super) fn is_used(cluster: &ValidatedCluster) -> bool {
    cluster.ocsp_stapling.is_some()
        || certificate_providers(cluster)
            .any(|source| provider_config(source) != config::RevocationChecks::default())
        || certificate_providers(cluster).any(|source| source.crl_secret_ref.is_some())
        || cluster.enrolment.as_ref().is_some_and(|spec| spec.factory_crl_secret_ref.is_some())
}

impl ValidatedCluster {
    /// The fail-closed CRLs of `crlSecretRef`. With `crlURLs`, brokers fetch updates themselves.
    #[must_use]
    pub fn required_crls(&self) -> Vec<RequiredCrl> {
        let needed = self.authentication.iter().filter_map(|source| {
            let spec = source.certificates.as_ref().filter(|spec| {
                spec.when_stale != Some(api::WhenStale::Keep) && spec.crl_urls.is_empty()
            })?;
            let at = spec.crl_secret_ref.as_ref()?;
            let copy = SecretFiles::default().add_ref(at, LIST_KEY, Content::RevocationList);
            Some(RequiredCrl {
                provider: source.name.clone(),
                location: Place::secret(&at.name, at.key.as_deref().unwrap_or(LIST_KEY)),
                copy: copy.to_string_lossy().into_owned(),
            })
        });
        needed.collect()
    }
}

/// A warning that does not affect `Ready`; `None` without CRLs or OCSP responders.
pub(super) fn revocation_condition<'a>(
    cluster: &ValidatedCluster,
    answers: impl Iterator<Item = &'a BrokerStatus>,
) -> Option<Finding> {
    if !is_used(cluster) {
        return None;
    }
    let checks = answers.flat_map(|answer| {
        answer.certificates.revocation_checks.iter().map(move |check| (&*answer.name, check))
    });
    let checks: Vec<(&str, &RevocationCheck)> = checks.collect();
    let worst = checks.iter().find(|(_, check)| check.stale.is_some());
    let worst = worst.or_else(|| checks.iter().find(|(_, check)| check.failure.is_some()));
    let Some((_, worst)) = worst else {
        let message = "no broker reports a stale CRL or a failing OCSP responder";
        return Some(Finding::new(REVOCATION_CURRENT, true, "Current", message));
    };
    let is_alike = |check: &RevocationCheck| {
        (&check.scope, &check.origin) == (&worst.scope, &worst.origin)
            && check.stale.is_some() == worst.stale.is_some()
            && check.failure.is_some() == worst.failure.is_some()
    };
    let brokers = checks.iter().filter(|(_, check)| is_alike(check)).map(|(name, _)| *name);
    let brokers = brokers.collect::<Vec<_>>().join(", ");
    let causes = worst.stale.iter().chain(&worst.failure).map(String::as_str);
    // A cause may quote a server.
    let causes = causes.collect::<Vec<_>>().join("; ").replace(char::is_control, " ");
    let message = format!("{}, {:.200}, on {brokers}: {causes:.800}", worst.scope, worst.origin);
    Some(match worst.stale {
        Some(_) => Finding::new(REVOCATION_CURRENT, false, "Stale", message),
        None => Finding::new(REVOCATION_CURRENT, false, "RefreshFailed", message),
    })
}
