//! What a user proves itself with, the same on both platforms: a password or a certificate is issued, an existing one kept.
//! IO: random bytes; where the Secret lies is the platform's.

use std::time::Duration;

use broker_revocation::{KeyId, List};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::user::CertificateReport;
use operator_api::{MqttUser, measure};
use operator_core::backup::Handover;
use operator_core::policy::{Problem, ProblemReason, UserCredential};
use operator_core::user::credentials::{
    certificates_since, stored_certificates_since, stored_password,
};
use operator_core::user::{PasswordRequest, SecretData, password_secret, x509_secret};
use operator_pki::{
    Authority, CertificateFacts, DeviceRequest, LeafRequest, ensure_leaf, ensure_requested_leaf,
};

use super::revocation::{is_revoked_key, note_earlier, without_revoked_key};
use crate::error_chain::chain;
use crate::ordered_certificate::pinned_key;
use crate::random;

/// How soon a Secret that a person has to mend is looked at again, though nothing was seen to happen to it.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_secs(60);

/// What credentials are issued from.
#[derive(Clone, Copy)]
pub(crate) struct IssueRequest<'a> {
    pub(crate) user: &'a MqttUser,
    pub(crate) cluster_id: &'a str,
    pub(crate) authority: &'a Authority,
    /// Where its clients connect.
    pub(crate) uri: &'a str,
    /// What its Secret holds now.
    pub(crate) existing: Option<&'a SecretData>,
    /// The revoked certificates and keys.
    pub(crate) revoked: &'a List,
}

/// Credentials as they should be.
pub(crate) struct Issued {
    /// What its Secret shall hold.
    pub(crate) data: SecretData,
    /// What the brokers need to know.
    pub(crate) credential: UserCredential,
    /// Its certificate, where it has one.
    pub(crate) certificate: Option<CertificateReport>,
    /// When they must be looked at again; `None` for not before something changes.
    pub(crate) renew_at: Option<Timestamp>,
    /// Why they are not as the spec wants them yet.
    pub(crate) problem: Option<Problem>,
}

/// What a user's credentials start from: its `stored` Secret or that of an archive, without a revoked key.
pub(crate) fn existing(
    user: &MqttUser,
    stored: Option<SecretData>,
    handover: Option<&Handover>,
    revoked: &List,
) -> Option<SecretData> {
    let existing = match handover {
        Some(handover) => handover.identities.secret_of(user, stored),
        None => stored,
    };
    existing.map(|data| without_revoked_key(data, revoked))
}

/// The password or the signing request in the Secret `name`, which the user names.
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
            None => issue_password(self, given),
        }
    }

    /// What the Secret shall hold after an attempt to issue. A certificate that depends on others stays when they fail.
    pub(crate) fn conclude(
        &self,
        made: Result<Issued, Problem>,
        now: Timestamp,
    ) -> Result<Issued, Problem> {
        let x509 = self.user.spec.authentication.x509.as_ref();
        let depends_on_others = x509
            .is_some_and(|spec| spec.issuer_ref.is_some() || self.user.given_secret().is_some());
        let mut issued = match (made, self.existing.filter(|_| depends_on_others)) {
            (Err(problem), Some(existing)) => {
                let again = now.checked_add(LOOK_AGAIN).unwrap_or(now);
                unchanged(self, existing.clone(), Some(problem), again)
            }
            (made, _) => made?,
        };
        note_earlier(self.existing, &mut issued.data, now);
        Ok(issued)
    }
}

/// A password: the `chosen` one, the one that is there, or a new one.
fn issue_password(request: &IssueRequest<'_>, chosen: Option<&[u8]>) -> Result<Issued, Problem> {
    let data = password_secret(&PasswordRequest {
        user: request.user,
        cluster_id: request.cluster_id,
        uri: request.uri,
        ca: &request.authority.root_bundle_pem(),
        existing: request.existing,
        chosen,
        random: random::bytes(),
    })?;
    Ok(Issued { credential: stored(&data), data, certificate: None, renew_at: None, problem: None })
}

/// A certificate of the cluster's own CA: the one that is there while it is right and young enough, or a new one. `given` is
/// the content of `csrSecretRef`.
fn issue_certificate(
    request: &IssueRequest<'_>,
    given: Option<&[u8]>,
    now: Timestamp,
) -> Result<Issued, Problem> {
    let IssueRequest { user, authority, uri, existing, .. } = *request;
    let wanted = LeafRequest::client(&user.username(), lifetime_of(user));
    let ensured = match given.map(|given| read_request(request, given)).transpose()? {
        Some(device) => ensure_requested_leaf(existing, authority, &wanted, &device, now),
        None => ensure_leaf(existing, authority, &wanted, now)
            .map(|leaf| (leaf.value().secret_data(), leaf.into_value().facts)),
    };
    let (entries, facts) = ensured
        .map_err(|error| missing(format!("the certificate can't be issued: {}", chain(&error))))?;
    let since = certificates_since(existing, facts.not_before);
    Ok(Issued {
        renew_at: Some(facts.renew_at()),
        data: x509_secret(user, uri, entries, since),
        credential: UserCredential::certificate_since(since),
        certificate: Some(report(&facts)),
        problem: None,
    })
}

/// How long a user's certificate shall live.
pub(crate) fn lifetime_of(user: &MqttUser) -> Duration {
    let lifetime = user.spec.authentication.x509.as_ref().map(|spec| &spec.lifetime);
    lifetime.and_then(|text| measure::duration(text)).unwrap_or(Duration::from_hours(2160))
}

/// The entry of a Secret that [`MqttUser::given_secret`] names.
fn given_key(user: &MqttUser) -> &str {
    let default = if user.spec.authentication.x509.is_some() { "tls.csr" } else { "password" };
    user.given_secret().and_then(|given| given.key.as_deref()).unwrap_or(default)
}

/// Reads the content of `csrSecretRef`.
pub(crate) fn read_request(of: &IssueRequest<'_>, given: &[u8]) -> Result<DeviceRequest, Problem> {
    let user = of.user;
    let read = DeviceRequest::read(given).and_then(|request| {
        let key = request.public_key();
        if of.revoked.has_key(KeyId::of(key))
            || of.existing.is_some_and(|data| is_revoked_key(data, key))
        {
            return Err(
                "the certificate of its key is revoked: store a request for a new key".to_owned()
            );
        }
        Ok(request)
    });
    read.map_err(|why| {
        let secret = user.given_secret().map_or("", |secret| &secret.name);
        missing(format!("x509.csrSecretRef: {} of the Secret {secret}: {why}", given_key(user)))
    })
}

/// A certificate as a status tells of it.
pub(crate) fn report(facts: &CertificateFacts) -> CertificateReport {
    CertificateReport {
        serial_number: Some(facts.serial_number.clone()),
        not_before: Some(Time(facts.not_before)),
        not_after: Some(Time(facts.not_after)),
    }
}

/// A user that gets no new certificate now keeps what is in `data`. It still learns whom to trust, and where to connect.
pub(crate) fn unchanged(
    request: &IssueRequest<'_>,
    mut data: SecretData,
    problem: Option<Problem>,
    look_again_at: Timestamp,
) -> Issued {
    data.insert("ca.crt".into(), request.authority.root_bundle_pem().into_bytes());
    data.insert("uri".into(), request.uri.as_bytes().to_vec());
    let facts = data.get("tls.crt").and_then(|pem| CertificateFacts::from_pem(pem).ok());
    Issued {
        credential: kept(request.user, None, Some(&data)),
        certificate: facts.as_ref().map(report),
        renew_at: Some(look_again_at),
        data,
        problem,
    }
}

/// What a user keeps proving itself with while its Secret can't be brought up to date: what was known `before`, or what the
/// Secret holds.
pub(crate) fn kept(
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
        (Some(before @ UserCredential::Password(..)), _) => before,
        (_, Some(existing)) => stored(existing),
        (_, None) => UserCredential::Missing,
    }
}

/// The password that a Secret holds already.
fn stored(data: &SecretData) -> UserCredential {
    stored_password(data)
        .map_or(UserCredential::Missing, |(hash, scram)| UserCredential::Password(hash, scram))
}

/// Why credentials are not there.
pub(crate) fn missing(message: String) -> Problem {
    Problem { reason: ProblemReason::CredentialsMissing, message }
}
