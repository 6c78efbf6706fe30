//! The `CertificateRequest` of a user. Pure.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::{SignedDuration, Timestamp};
use operator_api::IssuerRef;
use operator_api::cluster::authentication::CertificateSource;
use serde_json::{Value, json};

use super::{find_condition, issuer_ref, message_or_reason};
use crate::cluster::ValidatedCluster;
use crate::policy::{Problem, ProblemReason};

/// How old a failed request must be before another one replaces it. cert-manager waits as long.
pub const RETRY_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// The cluster's identity provider that offers this issuer to users.
///
/// # Errors
/// It has none.
pub fn provider_for_issuer<'a>(
    cluster: &'a ValidatedCluster,
    issuer: &IssuerRef,
) -> Result<&'a CertificateSource, Problem> {
    let mut sources = cluster.authentication.iter().filter_map(|one| one.certificates.as_ref());
    let offers = |source: &&CertificateSource| {
        source.issuer_ref.as_ref().is_some_and(|offered| offered.is_same(issuer))
    };
    sources.find(offers).ok_or_else(|| {
        let message = format!(
            "x509.issuerRef: the MqttCluster {} does not offer the {issuer}: have it added to \
             spec.authentication[].certificates.issuerRef there, or remove issuerRef",
            cluster.name
        );
        Problem::new(ProblemReason::IssuerNotOffered, message)
    })
}

/// The spec that asks an issuer to sign a PKCS#10 request in DER.
#[must_use]
pub fn request_spec(issuer: &IssuerRef, request: &[u8], lifetime: Duration) -> Value {
    let pem = broker_certificates::pem::encode("CERTIFICATE REQUEST", request);
    json!({
        "issuerRef": issuer_ref(issuer),
        "request": STANDARD.encode(pem),
        "duration": format!("{}s", lifetime.as_secs()),
        "usages": ["digital signature", "client auth"],
    })
}

/// The chain in the status of the `CertificateRequest` called `name`, PEM.
///
/// # Errors
/// [`ProblemReason::CertificatePending`], or [`ProblemReason::CertificateNotIssued`] if this request will never get one.
pub fn issued_chain(name: &str, issuer: &IssuerRef, status: &Value) -> Result<Vec<u8>, Problem> {
    let not_ready = find_condition(status, "Ready", false);
    let failed = find_condition(status, "InvalidRequest", true)
        .or(not_ready.filter(|ready| ready["reason"] == "Failed"));
    if let Some(denied) = find_condition(status, "Denied", true) {
        return Err(failure(name, &format!("it was denied: {}", message_or_reason(denied))));
    }
    if let Some(failed) = failed {
        return Err(failure(
            name,
            &format!("the {issuer} refused it: {}", message_or_reason(failed)),
        ));
    }
    let chain = status["certificate"].as_str().and_then(|chain| STANDARD.decode(chain).ok());
    if let Some(chain) = chain.filter(|chain| !chain.is_empty()) {
        return Ok(chain);
    }
    let why = match not_ready {
        _ if find_condition(status, "Approved", true).is_none() => {
            "is waiting for approval. If this persists, approve it or check that cert-manager is running".into()
        }
        Some(ready) => {
            format!("is waiting for the {issuer}: {}. If this persists, check the issuer", message_or_reason(ready))
        }
        None => format!("is waiting for the {issuer}. If this persists, check the issuer"),
    };
    let message = format!("x509.issuerRef: the CertificateRequest {name} {why}");
    Err(Problem::new(ProblemReason::CertificatePending, message))
}

/// The problem of a `CertificateRequest` that gave no usable certificate.
#[must_use]
pub fn failure(name: &str, why: &str) -> Problem {
    let message = format!(
        "x509.issuerRef: the CertificateRequest {name} failed: {why}. Fix the cause. The request \
         is retried after an hour, or when you delete it"
    );
    Problem::new(ProblemReason::CertificateNotIssued, message)
}

/// When to poll a pending request created at `made`: soon at first, then once a minute.
#[must_use]
pub fn next_poll_time(made: Timestamp, now: Timestamp) -> Timestamp {
    let pause = now.duration_since(made);
    let pause = pause.clamp(SignedDuration::from_secs(1), SignedDuration::from_mins(1));
    now.checked_add(pause).unwrap_or(now)
}
