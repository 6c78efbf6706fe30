//! The Secret of a user whose certificate comes from cert-manager. IO: random bytes for a new key.
//!
//! Brokers accept such a certificate by its key, which the user's record pins. So the key stays the same at a renewal, and
//! the device may use the old certificate until that expires.

use std::time::Duration;

use broker_policy::Digest;
use jiff::Timestamp;
use operator_api::{IssuerRef, KeyAlgorithm, MqttUser};
use operator_core::policy::{Problem, UserCredential};
use operator_core::user::credentials::certificates_since;
use operator_core::user::{SecretData, x509_secret};
use operator_pki::{CertificateFacts, Curve, DeviceRequest, check_client_chain, public_key_of};

use crate::error_chain::with_causes;
use crate::reconcile::credentials::{
    IssueRequest, Issued, certificate_report, lifetime_of, missing, parse_csr,
};

/// The entry that records the issuer and lifetime requested for `tls.crt`.
const ISSUER: &str = "issuer";
/// The entry with a private key that has no certificate yet.
const PENDING_KEY: &str = "pending.key";

/// The next action for a user's Secret.
pub(crate) enum RequiredAction<'a> {
    /// None: the certificate is valid.
    Nothing(Issued),
    /// These entries must be stored first, so that no certificate is ordered for a key that may get lost.
    Storing(SecretData),
    /// A new certificate.
    Certificate(Order<'a>),
}

/// A certificate that a user needs.
pub(crate) struct Order<'a> {
    issue_request: IssueRequest<'a>,
    /// The certificate signing request.
    pub(crate) request: DeviceRequest,
    /// The requested lifetime.
    pub(crate) lifetime: Duration,
    /// Whether the stored certificate is still valid and merely due for renewal.
    pub(crate) is_renewal: bool,
    /// The private key, unless the device keeps it.
    key: Option<&'a [u8]>,
    /// The content of [`ISSUER`].
    issuer_record: String,
}

/// Compares a user's Secret with its spec. `given` is the content of `csrSecretRef`.
///
/// # Errors
/// The signing request can't be used.
pub(crate) fn required_action<'a>(
    of: &IssueRequest<'a>,
    issuer: &IssuerRef,
    given: Option<&[u8]>,
    now: Timestamp,
) -> Result<RequiredAction<'a>, Problem> {
    let username = of.user.username();
    let entry = |name: &str| of.existing.and_then(|data| data.get(name)).map(Vec::as_slice);
    let own = |name| {
        entry(name).and_then(|key| Some((DeviceRequest::from_key(key, &username)?, Some(key))))
    };
    let curve = curve_of(of.user);
    // Devices already hold certified keys, so only a pending key follows spec changes.
    let pending =
        || own(PENDING_KEY).filter(|(_, key)| key.is_some_and(|key| curve.matches_key(key)));
    let found = match given {
        Some(given) => Some((restricted_csr(of, given)?, None)),
        None => own("tls.key").or_else(pending),
    };
    let Some((request, key)) = found.filter(|_| of.existing.is_some()) else {
        let mut data = of.existing.cloned().unwrap_or_default();
        if given.is_none() {
            let key =
                DeviceRequest::new_key(curve).map_err(|error| missing(with_causes(&error)))?;
            data.insert(PENDING_KEY.into(), key.as_bytes().to_vec());
        }
        return Ok(RequiredAction::Storing(data));
    };
    let lifetime = lifetime_of(of.user);
    let issuer_record = format!("{issuer}, {}s", lifetime.as_secs());
    let stored = entry("tls.crt").filter(|stored| {
        entry(ISSUER) == Some(issuer_record.as_bytes())
            && public_key_of(stored).is_some_and(|key| key == request.public_key())
    });
    let stored = stored.and_then(|stored| Some((stored, CertificateFacts::from_pem(stored).ok()?)));
    let stored = stored.filter(|(_, facts)| facts.common_name == username && now < facts.not_after);
    let order = Order {
        issue_request: *of,
        request,
        lifetime,
        is_renewal: stored.is_some(),
        key,
        issuer_record,
    };
    Ok(match stored {
        Some((stored, facts)) if now < facts.renew_at() => {
            RequiredAction::Nothing(order.build_issued(stored, &facts))
        }
        _ => RequiredAction::Certificate(order),
    })
}

/// Admission refuses RSA for a user.
fn curve_of(user: &MqttUser) -> Curve {
    match user.spec.authentication.x509.as_ref().and_then(|x509| x509.key_algorithm) {
        Some(KeyAlgorithm::EcdsaP384) => Curve::P384,
        Some(KeyAlgorithm::Ed25519) => Curve::Ed25519,
        _ => Curve::P256,
    }
}

/// Issuers copy the names in a CSR, so restrict them to stop an MqttUser's author from obtaining
/// other certificates.
fn restricted_csr(of: &IssueRequest<'_>, given: &[u8]) -> Result<DeviceRequest, Problem> {
    let (request, username) = (parse_csr(of, given)?, of.user.username());
    if request.requests_only(&username) {
        return Ok(request);
    }
    let secret = of.user.given_secret().map_or("", |secret| &secret.name);
    Err(missing(format!(
        "x509.csrSecretRef: Secret {secret}: with issuerRef the request must have the common name \
         {username:?}, and no other name or extension: recreate it"
    )))
}

impl Order<'_> {
    /// A unique ID for this request. `secret_uid` ensures that a recreated Secret gets a new
    /// certificate.
    pub(crate) fn request_id(&self, secret_uid: &str) -> String {
        let replaced = self.issue_request.existing.and_then(|data| data.get("tls.crt"));
        let [key, replaced] =
            [self.request.public_key(), replaced.map_or(&[][..], Vec::as_slice)].map(Digest::of);
        let all = format!(
            "{secret_uid} {key} {replaced} {} {}",
            self.issuer_record,
            self.issue_request.user.username()
        );
        Digest::of(all.as_bytes()).to_string()
    }

    /// Accepts the issued chain if it is valid for brokers that trust `anchors`.
    ///
    /// # Errors
    /// The certificate is unacceptable.
    pub(crate) fn accept_chain(
        &self,
        chain: &[u8],
        anchors: &[u8],
        now: Timestamp,
    ) -> Result<Issued, String> {
        let (username, key) = (self.issue_request.user.username(), self.request.public_key());
        let facts = check_client_chain(chain, &username, key, anchors, now)?;
        if now >= facts.renew_at() {
            // Accepting it would cause an endless renewal loop.
            return Err(format!(
                "it expires at {}, and is due for renewal already",
                facts.not_after
            ));
        }
        Ok(self.build_issued(chain, &facts))
    }

    fn build_issued(&self, chain: &[u8], facts: &CertificateFacts) -> Issued {
        let IssueRequest { user, authority, uri, existing, .. } = self.issue_request;
        let roots = authority.root_bundle_pem();
        let entries = [
            ("tls.crt", Some(chain)),
            ("tls.key", self.key),
            ("ca.crt", Some(roots.as_bytes())),
            (ISSUER, Some(self.issuer_record.as_bytes())),
        ];
        let entries = entries.into_iter();
        let entries =
            entries.filter_map(|(name, content)| Some((name.to_owned(), content?.to_vec())));
        // The date applies to certificates from the cluster's CA. An external issuer may backdate.
        let begins = match existing.is_some_and(|data| data.contains_key("tls.crt")) {
            true => Timestamp::MAX,
            false => facts.not_before,
        };
        let since = certificates_since(existing, begins);
        let own = Box::new(UserCredential::certificate_since(since));
        Issued {
            data: x509_secret(user, uri, entries.collect(), since),
            credential: UserCredential::Pinned(Digest::of(self.request.public_key()), own),
            certificate: Some(certificate_report(facts)),
            renew_at: Some(facts.renew_at()),
            problem: None,
        }
    }
}

/// The key that brokers must pin for the certificate in a user's Secret; `None` if cert-manager did not issue that.
pub(crate) fn pinned_key(data: &SecretData) -> Option<Digest> {
    data.get(ISSUER)?;
    public_key_of(data.get("tls.crt")?).map(|key| Digest::of(&key))
}
