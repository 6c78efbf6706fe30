//! Issues or keeps a user's password or certificate, on both platforms. IO: random bytes. The
//! platform stores the Secret.

use std::time::Duration;

use broker_revocation::{KeyId, List};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::user::CertificateReport;
use operator_api::{AccessObject as _, MqttUser, measure};
use operator_core::backup::IdentityImport;
use operator_core::policy::{Problem, ProblemReason, UserCredential};
use operator_core::user::credentials::{certificates_since, stored_certificates_since};
use operator_core::user::orphaned::RESTORED;
use operator_core::user::rotation::{next_update, stored_credential, waiting_problem};
use operator_core::user::{PasswordRequest, SecretData, password_secret, x509_secret};
use operator_pki::{
    Authority, CertificateFacts, DeviceRequest, LeafRequest, ensure_leaf, ensure_leaf_for_csr,
};

use super::revocation::{is_revoked_key, record_replaced, without_revoked_key};
use crate::cert_manager_user::pinned_key;
use crate::error_chain::with_causes;
use crate::random;

/// The recheck interval for a Secret that needs manual repair, if no change is observed.
pub(crate) const RECHECK_AFTER: Duration = Duration::from_secs(60);

/// The inputs for issuing credentials.
#[derive(Clone, Copy)]
pub(crate) struct IssueRequest<'a> {
    pub(crate) user: &'a MqttUser,
    pub(crate) cluster_id: &'a str,
    pub(crate) authority: &'a Authority,
    /// Where its clients connect.
    pub(crate) uri: &'a str,
    /// The current data of the user's Secret.
    pub(crate) existing: Option<&'a SecretData>,
    /// The revoked certificates and keys.
    pub(crate) revoked: &'a List,
}

/// The desired credentials.
pub(crate) struct Issued {
    /// The desired data of the user's Secret.
    pub(crate) data: SecretData,
    /// The credential that is sent to the brokers.
    pub(crate) credential: UserCredential,
    /// Its certificate, where it has one.
    pub(crate) certificate: Option<CertificateReport>,
    /// When to reconcile them again; `None` to wait for a change.
    pub(crate) renew_at: Option<Timestamp>,
    /// Why they do not match the spec yet.
    pub(crate) problem: Option<Problem>,
}

/// A user's existing credentials, from its `stored` Secret or an archive, minus any revoked key.
pub(crate) fn existing_credentials(
    user: &MqttUser,
    stored: Option<SecretData>,
    handover: Option<&IdentityImport>,
    revoked: &List,
) -> Option<SecretData> {
    let existing = match handover {
        Some(handover) => handover.identities.secret_of(user, stored),
        None => stored,
    };
    existing.map(|mut data| {
        data.remove(RESTORED);
        without_revoked_key(data, revoked)
    })
}

/// The password or CSR in the referenced Secret `name`.
pub(crate) fn given_entry(
    user: &MqttUser,
    name: &str,
    data: &SecretData,
) -> Result<Vec<u8>, Problem> {
    let key = given_key(user);
    data.get(key)
        .cloned()
        .ok_or_else(|| missing(format!("the Secret {name} has no key {key}: add it")))
}

impl IssueRequest<'_> {
    /// A password, or a certificate of the cluster's own CA. `given` is from [`given_entry`].
    pub(crate) fn issue(&self, given: Option<&[u8]>, now: Timestamp) -> Result<Issued, Problem> {
        match self.user.spec.authentication.x509 {
            Some(_) => issue_certificate(self, given, now),
            None => issue_password(self, given, now),
        }
    }

    /// The Secret's desired data after an attempt to issue. An existing certificate is kept if an
    /// external dependency fails.
    pub(crate) fn finish_issuance(
        &self,
        made: Result<Issued, Problem>,
        now: Timestamp,
    ) -> Result<Issued, Problem> {
        let x509 = self.user.spec.authentication.x509.as_ref();
        let depends_on_others = x509
            .is_some_and(|spec| spec.issuer_ref.is_some() || self.user.given_secret().is_some());
        let mut issued = match (made, self.existing.filter(|_| depends_on_others)) {
            (Err(problem), Some(existing)) => {
                let again = now.checked_add(RECHECK_AFTER).unwrap_or(now);
                keep_credentials(self, existing.clone(), Some(problem), again)
            }
            (made, _) => made?,
        };
        record_replaced(self.existing, &mut issued.data, now);
        Ok(issued)
    }
}

/// Returns the `chosen` password, the existing one, or a new one.
fn issue_password(
    request: &IssueRequest<'_>,
    provided: Option<&[u8]>,
    now: Timestamp,
) -> Result<Issued, Problem> {
    let data = password_secret(&PasswordRequest {
        user: request.user,
        cluster_id: request.cluster_id,
        uri: request.uri,
        ca: &request.authority.root_bundle_pem(),
        existing: request.existing,
        provided,
        random: random::secure_bytes(),
        now,
    })?;
    let (credential, renew_at) = (stored_credential(&data), next_update(&data));
    let problem = waiting_problem(&data);
    Ok(Issued { credential, data, certificate: None, renew_at, problem })
}

/// Returns a certificate from the cluster's CA: the existing one if it matches and is not due for
/// renewal, otherwise a new one. `given` is the content of `csrSecretRef`.
fn issue_certificate(
    request: &IssueRequest<'_>,
    given: Option<&[u8]>,
    now: Timestamp,
) -> Result<Issued, Problem> {
    let IssueRequest { user, authority, uri, existing, .. } = *request;
    // A clock that is behind must not move the cut-off date back, and readmit a deleted predecessor.
    let now = user.metadata.creation_timestamp.as_ref().map_or(now, |created| now.max(created.0));
    let wanted = LeafRequest::client(&user.username(), lifetime_of(user));
    let ensured = match given.map(|given| parse_csr(request, given)).transpose()? {
        Some(device) => ensure_leaf_for_csr(existing, authority, &wanted, &device, now),
        None => ensure_leaf(existing, authority, &wanted, now)
            .map(|leaf| (leaf.value().secret_data(), leaf.into_value().facts)),
    };
    let (entries, facts) = ensured.map_err(|error| {
        missing(format!("the certificate can't be issued: {}", with_causes(&error)))
    })?;
    let since = certificates_since(existing, facts.not_before);
    Ok(Issued {
        renew_at: Some(facts.renew_at()),
        data: x509_secret(user, uri, entries, since),
        credential: UserCredential::certificate_since(since),
        certificate: Some(certificate_report(&facts)),
        problem: None,
    })
}

/// The lifetime of a user's certificate. A team's is limited, because it delays a CA's retirement.
pub(crate) fn lifetime_of(user: &MqttUser) -> Duration {
    let lifetime = user.spec.authentication.x509.as_ref().map(|spec| &spec.lifetime);
    let lifetime =
        lifetime.and_then(|text| measure::duration(text)).unwrap_or(Duration::from_hours(2160));
    user.team().map_or(lifetime, |_| lifetime.min(Duration::from_hours(8760)))
}

/// The entry of a Secret that [`MqttUser::given_secret`] names.
fn given_key(user: &MqttUser) -> &str {
    let default = if user.spec.authentication.x509.is_some() { "tls.csr" } else { "password" };
    user.given_secret().and_then(|given| given.key.as_deref()).unwrap_or(default)
}

/// Reads the content of `csrSecretRef`.
pub(crate) fn parse_csr(of: &IssueRequest<'_>, given: &[u8]) -> Result<DeviceRequest, Problem> {
    let user = of.user;
    let read = DeviceRequest::read(given).and_then(|request| {
        let key = request.public_key();
        if of.revoked.has_key(KeyId::of(key))
            || of.existing.is_some_and(|data| is_revoked_key(data, key))
        {
            return Err(
                "a certificate for its key is revoked: store a request for a new key".to_owned()
            );
        }
        Ok(request)
    });
    read.map_err(|why| {
        let secret = user.given_secret().map_or("", |secret| &secret.name);
        missing(format!("x509.csrSecretRef: {} of the Secret {secret}: {why}", given_key(user)))
    })
}

/// Summarises a certificate for the status.
pub(crate) fn certificate_report(facts: &CertificateFacts) -> CertificateReport {
    CertificateReport {
        serial_number: Some(facts.serial_number.clone()),
        not_before: Some(Time(facts.not_before)),
        not_after: Some(Time(facts.not_after)),
    }
}

/// Keeps the credentials in `data`, but still updates the CA bundle and the URI.
pub(crate) fn keep_credentials(
    request: &IssueRequest<'_>,
    mut data: SecretData,
    problem: Option<Problem>,
    recheck_at: Timestamp,
) -> Issued {
    data.insert("ca.crt".into(), request.authority.root_bundle_pem().into_bytes());
    data.insert("uri".into(), request.uri.as_bytes().to_vec());
    let facts = data.get("tls.crt").and_then(|pem| CertificateFacts::from_pem(pem).ok());
    Issued {
        credential: fallback_credential(request.user, None, Some(&data)),
        certificate: facts.as_ref().map(certificate_report),
        renew_at: Some(recheck_at),
        data,
        problem,
    }
}

/// The credential that stays valid while a user's Secret cannot be updated: the one from `before`,
/// or the one in the Secret.
pub(crate) fn fallback_credential(
    user: &MqttUser,
    before: Option<UserCredential>,
    existing: Option<&SecretData>,
) -> UserCredential {
    match (before, existing) {
        (before, existing) if user.spec.authentication.x509.is_some() => match before {
            Some(before @ (UserCredential::CertificateSince(_) | UserCredential::Pinned(..))) => {
                before
            }
            _ => {
                let own =
                    UserCredential::certificate_since(existing.and_then(stored_certificates_since));
                match existing.and_then(pinned_key) {
                    Some(key) => UserCredential::Pinned(key, own.into()),
                    None => own,
                }
            }
        },
        (Some(before @ (UserCredential::Password(..) | UserCredential::Rotating(..))), _) => before,
        (_, Some(existing)) => stored_credential(existing),
        (_, None) => UserCredential::Missing,
    }
}

/// The problem for missing credentials.
pub(crate) fn missing(message: String) -> Problem {
    Problem { reason: ProblemReason::CredentialsMissing, message }
}
