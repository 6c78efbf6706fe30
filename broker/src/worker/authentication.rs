//! Authenticates a client from its credentials, the listener's methods and the policy. Pure.

use std::sync::Arc;

use broker_config::{Authentication, Listener};
use broker_core::codec::ReasonCode;
use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest, Profile};
use broker_policy::realm::qualify_username;
use broker_policy::{AuthDecision, Credential, PasswordHash, RefusalReason};

/// The authentication methods that a listener accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AuthMethods {
    pub(super) password: bool,
    pub(super) certificate: bool,
    /// The username is trusted without verification.
    pub(super) trusted_username: bool,
    /// No authentication: every client is anonymous, whatever its username.
    pub(super) none: bool,
    /// Clients without a username may connect if the policy has an anonymous group.
    pub(super) anonymous: bool,
}

impl AuthMethods {
    pub(super) fn of(listener: &Listener) -> Self {
        Self {
            password: listener.allows(Authentication::Password),
            certificate: listener.allows(Authentication::X509),
            trusted_username: listener.allows(Authentication::Believed),
            none: listener.allows(Authentication::Anonymous),
            anonymous: listener.anonymous,
        }
    }

    pub(super) const fn checks_passwords(self) -> bool {
        self.password && !self.trusted_username && !self.none
    }

    fn is_certificate_only(self) -> bool {
        self.certificate && !self.password && !self.trusted_username
    }
}

/// The authentication result, or a pending password check.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Final.
    Done(AuthOutcome),
    /// Refused, for this reason.
    Refused(RefusalReason),
    /// Accepted as this user if the request's password matches the hash.
    Password { username: Arc<str>, hash: PasswordHash },
}

/// As in Mosquitto, a certificate-only listener ignores the username in CONNECT.
pub(super) fn ignore_username(proofs: AuthMethods, profile: Profile, request: &mut AuthRequest) {
    let is_named = request.certificate_name.is_some();
    if profile == Profile::Mosquitto && proofs.is_certificate_only() && is_named {
        request.username = None;
    }
}

/// The parameters that the AWS IoT Device SDKs append to the User Name.
const SDK_METRICS: [&str; 6] =
    ["SDK=", "Version=", "Platform=", "Metadata=", "MQTTLib=", "OTALib="];

/// Removes the metrics of an AWS IoT Device SDK from the User Name: `pump?SDK=Java&Version=1` is
/// `pump`. The client must still prove the name that remains.
///
/// `outside`: the name in its certificate from an identity provider's CA.
pub(super) fn remove_sdk_metrics(
    proofs: AuthMethods,
    realm: Option<&str>,
    request: &mut AuthRequest,
    outside: Option<&Arc<str>>,
) {
    let Some(given) = &request.username else { return };
    let certified = outside.or(request.certificate_name.as_ref()).filter(|_| proofs.certificate);
    let is_certificate_login = certified.is_some() && request.password.is_none();
    // With metrics off, an SDK may send an empty name.
    if given.is_empty() && is_certificate_login {
        request.username = None;
        return;
    }
    let Some((base, query)) = given.split_once('?') else { return };
    let is_known = |name: &str| match name {
        "" => is_certificate_login,
        _ => certified.is_some_and(|it| **it == *name) || has_record(realm, request, &name.into()),
    };
    let has_metrics = query.split(['?', '&']).any(|parameter| parameter.starts_with("SDK="));
    if !has_metrics || is_known(given) || proofs.trusted_username && certified.is_none() {
        return;
    }
    // Identity providers and extensions get the other parameters, as a custom authorizer does.
    let is_other = |parameter: &&str| !SDK_METRICS.iter().any(|key| parameter.starts_with(key));
    let others: Vec<_> = query.split(['?', '&']).filter(is_other).collect();
    let full = format!("{base}?{}", others.join("&"));
    let name = if others.is_empty() || is_known(base) && !is_known(&full) { base } else { &full };
    request.username = Some(name).filter(|name| !name.is_empty()).map(Arc::from);
}

/// Authenticates a CONNECT.
///
/// A verified certificate's name is used if the listener allows it. A different username in CONNECT
/// requires that user's password.
///
/// `realm`: the listener's user namespace.
pub(super) fn check_login(
    proofs: AuthMethods,
    realm: Option<&str>,
    request: &AuthRequest,
) -> Decision {
    let policy = &request.policy;
    let certified = request.certificate_name.as_ref().filter(|_| proofs.certificate);
    let named = request.username.as_ref();
    if let Some(name) = certified
        && named.is_none_or(|named| named == name)
    {
        let user = realm_username(realm, Some(name));
        let (username, client_id) = (user.as_deref(), request.client_id.as_str());
        let credential = Credential::Certificate { valid_from: request.certificate_valid_from };
        match policy.authenticate(username, client_id, credential) {
            AuthDecision::Accepted => return accepted(user, AuthMethod::Certificate),
            // A password user may also present a certificate.
            AuthDecision::Refused(RefusalReason::CertificateNotAccepted)
                if request.password.is_some() => {}
            AuthDecision::Refused(reason) => return Decision::Refused(reason),
            AuthDecision::NeedsVerification(_) => {}
        }
    }
    // As in Mosquitto, an empty username counts as absent.
    let named = named.filter(|name| !proofs.none && !name.is_empty());
    if certified.is_none() && proofs.is_certificate_only() && !proofs.anonymous {
        return Decision::Refused(RefusalReason::CertificateMissing);
    }
    if named.is_none() && !proofs.anonymous {
        return Decision::Refused(RefusalReason::AnonymousRefused);
    }
    let credential = match request.password.as_deref() {
        _ if proofs.trusted_username => Credential::Believed,
        None => Credential::None,
        Some(_) if !proofs.password && named.is_some() => {
            return Decision::Refused(RefusalReason::PasswordNotAccepted);
        }
        Some(password) => Credential::Password(password),
    };
    let user = realm_username(realm, named);
    match policy.authenticate(user.as_deref(), request.client_id.as_str(), credential) {
        AuthDecision::Refused(reason) => Decision::Refused(reason),
        AuthDecision::Accepted => accepted(user, AuthMethod::None),
        AuthDecision::NeedsVerification(hash) => match user {
            Some(username) => Decision::Password { username, hash },
            None => Decision::Refused(RefusalReason::CredentialMissing),
        },
    }
}

/// Whether a provider's certificate for `certified` authenticates this CONNECT. Not if the client
/// sends a different username, or another credential for the built-in user of that name.
pub(super) fn uses_certificate_provider(
    realm: Option<&str>,
    request: &AuthRequest,
    certified: &Arc<str>,
) -> bool {
    let is_own = |name: &Arc<str>| has_record(realm, request, name);
    let named = request.username.as_ref().filter(|name| !name.is_empty());
    named.is_none_or(|named| named == certified)
        && !request.certificate_name.as_ref().is_some_and(is_own)
        && !(request.password.is_some() && named.is_some_and(is_own))
}

/// Whether to query identity providers before applying `own`: for an unknown username, or a
/// password without a username, which may be a token. With `takes_any`, also without both.
pub(super) fn needs_password_providers(
    proofs: AuthMethods,
    realm: Option<&str>,
    request: &AuthRequest,
    own: &Decision,
    takes_any: bool,
) -> bool {
    let named = request.username.as_ref().filter(|name| !name.is_empty());
    own.is_unknown_user()
        && proofs.checks_passwords()
        && named.map_or(takes_any || request.password.is_some(), |name| {
            !has_record(realm, request, name)
        })
}

/// Whether to query extensions before applying `own`: for an unknown username, if the listener
/// checks passwords or has verified the client's certificate.
pub(super) fn needs_extensions(
    proofs: AuthMethods,
    realm: Option<&str>,
    request: &AuthRequest,
    own: &Decision,
) -> bool {
    let certified = request.certificate_name.as_ref().filter(|_| proofs.certificate);
    let named = request.username.as_ref().filter(|name| !name.is_empty());
    let is_certified = certified.is_some_and(|name| named.is_none_or(|named| named == name));
    let is_guest = matches!(own, Decision::Done(AuthOutcome::Accepted { .. }));
    named.or(certified).is_none_or(|name| !has_record(realm, request, name))
        && (own.is_unknown_user() || is_guest && is_certified)
        && (proofs.checks_passwords() || is_certified)
}

impl Decision {
    /// Whether the client matches no built-in user.
    const fn is_unknown_user(&self) -> bool {
        matches!(
            self,
            Self::Refused(RefusalReason::UnknownUser | RefusalReason::AnonymousRefused)
                | Self::Done(AuthOutcome::Accepted { proof: AuthMethod::None, .. })
        )
    }
}

fn has_record(realm: Option<&str>, request: &AuthRequest, name: &Arc<str>) -> bool {
    realm_username(realm, Some(name)).is_some_and(|user| request.policy.client(&user).is_some())
}

/// Redacts a rejected username for logging and auditing. Some clients send a JWT in it.
pub(super) fn redact_token(username: &str) -> &str {
    if username.contains("eyJ") && username.matches('.').count() >= 2 {
        "(token)"
    } else if let Some(at) = username.find('?').filter(|at| username[*at..].contains('=')) {
        // Devices for AWS's custom authorizers send their token as a query parameter.
        &username[..=at]
    } else {
        username
    }
}

fn accepted(username: Option<Arc<str>>, proof: AuthMethod) -> Decision {
    Decision::Done(AuthOutcome::Accepted { username, proof })
}

/// Qualifies a username with the listener's realm.
pub(super) fn realm_username(realm: Option<&str>, name: Option<&Arc<str>>) -> Option<Arc<str>> {
    match realm {
        None => name.cloned(),
        Some(realm) => Some(qualify_username(realm, name.map(AsRef::as_ref))),
    }
}

/// The reason code for the client, which must not reveal whether a user exists.
pub(super) fn reason_code(reason: RefusalReason, profile: Profile) -> ReasonCode {
    match reason {
        RefusalReason::CertificateMissing => ReasonCode::BadUserNameOrPassword,
        RefusalReason::SourceUnavailable => ReasonCode::ServerUnavailable,
        // Mosquitto uses one code for all other reasons.
        _ if profile == Profile::Mosquitto => ReasonCode::NotAuthorized,
        RefusalReason::UnknownUser
        | RefusalReason::CredentialMissing
        | RefusalReason::PasswordNotAccepted
        | RefusalReason::CertificateNotAccepted
        | RefusalReason::CertificateTooOld
        | RefusalReason::CredentialExpired
        | RefusalReason::TokenInvalid
        | RefusalReason::DeniedBySource
        | RefusalReason::UnusableIdentity
        | RefusalReason::WrongPassword => ReasonCode::BadUserNameOrPassword,
        RefusalReason::Suspended
        | RefusalReason::DisabledAtSource
        | RefusalReason::NameTaken
        | RefusalReason::ClientIdNotAllowed
        | RefusalReason::AnonymousRefused => ReasonCode::NotAuthorized,
    }
}
