//! Client authentication. Cheap checks run first; password verification is a separate, final step.
//! Pure.

use std::sync::Arc;

use crate::password::PasswordHash;
use crate::realm::{self, RealmUser};
use crate::record::ClientIdPattern;
use crate::snapshot::Policy;
use crate::{service_account, team};

/// The credential that a client presents.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Credential<'a> {
    /// The Password field of CONNECT.
    Password(&'a [u8]),
    /// A client certificate that the listener verified and took the username from.
    Certificate {
        /// The start of the validity period, in Unix seconds.
        valid_from: u64,
    },
    /// The listener trusts the username without verification.
    Believed,
    /// No credential.
    None,
}

/// The result of authenticating a client.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum AuthDecision {
    /// The client may connect.
    Accepted,
    /// The client is rejected.
    Refused(RefusalReason),
    /// The client may connect if [`PasswordHash::verify`] accepts its password.
    /// [`PasswordHash::cost`] determines whether to verify inline or on another thread.
    NeedsVerification(PasswordHash),
}

/// Why a client is rejected, for logs and metrics. The client receives less detail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum RefusalReason {
    /// No client record has this username.
    #[error("no such user")]
    UnknownUser,
    /// The user is suspended.
    #[error("the user is suspended")]
    Suspended,
    /// The user is not allowed to use this client ID.
    #[error("the user may not use this client ID")]
    ClientIdNotAllowed,
    /// A username without password or certificate.
    #[error("no password or client certificate was provided")]
    CredentialMissing,
    /// A password for a user that has none.
    #[error("the user has no password")]
    PasswordNotAccepted,
    /// A certificate for a user that has to send a password.
    #[error("the user may not authenticate with a certificate")]
    CertificateNotAccepted,
    /// The certificate predates the user, so it was issued to an earlier user of that name.
    #[error("the certificate is older than the user: use the certificate in the user's Secret")]
    CertificateTooOld,
    /// The listener accepts only certificates, and none with a username was presented.
    #[error("the listener requires a client certificate that contains a username")]
    CertificateMissing,
    /// The password is wrong.
    #[error("wrong password")]
    WrongPassword,
    /// No username, and the policy has no anonymous group.
    #[error("anonymous clients are refused")]
    AnonymousRefused,
    /// The identity provider has disabled or locked the account.
    #[error("the user is disabled in the identity provider")]
    DisabledAtSource,
    /// The token, the account or the certificate has expired.
    #[error("the credential has expired")]
    CredentialExpired,
    /// The token's signature, algorithm or claims are wrong.
    #[error("the token is invalid")]
    TokenInvalid,
    /// The identity provider rejected the user without a reason.
    #[error("the identity provider rejected the user")]
    DeniedBySource,
    /// The identity provider's entry for this user is invalid.
    #[error("the identity provider's entry for this user is unusable: see the broker's log")]
    UnusableIdentity,
    /// An identity provider that might have the user is not responding.
    #[error("an identity provider is unavailable")]
    SourceUnavailable,
    /// An identity provider returned the name of a built-in user.
    #[error("the username belongs to a built-in user")]
    NameTaken,
}

impl RefusalReason {
    /// A label for metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::UnknownUser => "UnknownUser",
            Self::Suspended => "Suspended",
            Self::ClientIdNotAllowed => "ClientIdNotAllowed",
            Self::CredentialMissing => "CredentialMissing",
            Self::PasswordNotAccepted => "PasswordNotAccepted",
            Self::CertificateNotAccepted => "CertificateNotAccepted",
            Self::CertificateTooOld => "CertificateTooOld",
            Self::CertificateMissing => "CertificateMissing",
            Self::WrongPassword => "WrongPassword",
            Self::AnonymousRefused => "AnonymousRefused",
            Self::DisabledAtSource => "DisabledAtSource",
            Self::CredentialExpired => "CredentialExpired",
            Self::TokenInvalid => "TokenInvalid",
            Self::DeniedBySource => "DeniedBySource",
            Self::UnusableIdentity => "UnusableIdentity",
            Self::SourceUnavailable => "SourceUnavailable",
            Self::NameTaken => "NameTaken",
        }
    }
}

impl Policy {
    /// Authenticates a connecting client, leaving password verification to the caller.
    ///
    /// A client without a username is anonymous, regardless of its credential.
    pub fn authenticate(
        &self,
        username: Option<&str>,
        client_id: &str,
        credential: Credential<'_>,
    ) -> AuthDecision {
        if let Err(reason) = self.admits(username, client_id) {
            return AuthDecision::Refused(reason);
        }
        let Some(username) = username.filter(|_| realm::login_name(username).is_some()) else {
            return AuthDecision::Accepted;
        };
        let Some(client) = self.client(username) else { return authenticate_guest(credential) };
        match (credential, &client.password) {
            (Credential::Believed, _) => AuthDecision::Accepted,
            (Credential::Certificate { .. }, _) if !client.certificate => {
                AuthDecision::Refused(RefusalReason::CertificateNotAccepted)
            }
            (Credential::Certificate { valid_from }, _) => {
                match client.certificates_since.is_some_and(|since| valid_from < since.get().into())
                {
                    true => AuthDecision::Refused(RefusalReason::CertificateTooOld),
                    false => AuthDecision::Accepted,
                }
            }
            // An empty password is never accepted, even if the stored hash matches it.
            (Credential::None | Credential::Password([]), _) => {
                AuthDecision::Refused(RefusalReason::CredentialMissing)
            }
            (Credential::Password(_), None) => {
                AuthDecision::Refused(RefusalReason::PasswordNotAccepted)
            }
            (Credential::Password(_), Some(hash)) => AuthDecision::NeedsVerification(hash.clone()),
        }
    }

    /// Checks that the policy permits this identity, ignoring credentials. Established connections
    /// are rechecked with it after a policy change. A username without a record is a guest.
    ///
    /// # Errors
    /// `UnknownUser`, `Suspended`, `ClientIdNotAllowed`, `AnonymousRefused` or `NameTaken`.
    pub fn admits(&self, username: Option<&str>, client_id: &str) -> Result<(), RefusalReason> {
        let Some(username) = username.filter(|_| realm::login_name(username).is_some()) else {
            let is_open = self.realm_defaults(username).anonymous_group.is_some();
            return if is_open { Ok(()) } else { Err(RefusalReason::AnonymousRefused) };
        };
        if let RealmUser { provider: Some(source), name, .. } = realm::split(Some(username)) {
            return match self.client(realm::record_name(username)) {
                Some(_) => Err(RefusalReason::NameTaken),
                None if source == service_account::PROVIDER => {
                    self.check_account_admission(name.unwrap_or_default(), client_id)
                }
                None => Ok(()),
            };
        }
        let Some(client) = self.client(username) else {
            let is_open = self.realm_defaults(Some(username)).guest_group.is_some();
            return if is_open { Ok(()) } else { Err(RefusalReason::UnknownUser) };
        };
        if client.disabled {
            Err(RefusalReason::Suspended)
        } else if client.allows_client_id(client_id) {
            Ok(())
        } else {
            Err(RefusalReason::ClientIdNotAllowed)
        }
    }

    fn check_account_admission(&self, subject: &str, client_id: &str) -> Result<(), RefusalReason> {
        let (namespace, name) =
            service_account::parse(subject).ok_or(RefusalReason::UnknownUser)?;
        self.group(&service_account::group(namespace, name)).ok_or(RefusalReason::UnknownUser)?;
        let is_own = client_id.starts_with(&team::prefix_of(namespace))
            || client_id == mqtt_protocol::types::ClientId::HTTP;
        is_own.then_some(()).ok_or(RefusalReason::ClientIdNotAllowed)
    }

    /// Whether [teams](team) keep this user from opening a session with an otherwise admitted client
    /// ID. Others cannot use a team's prefix. A team cannot use the ID that all share for HTTP, or
    /// replace another's session from before its admission. `holder` returns that session's user.
    pub fn is_reserved_client_id(
        &self,
        username: Option<&str>,
        client_id: &str,
        holder: impl FnOnce() -> Option<Arc<str>>,
    ) -> bool {
        let is_of_team = |username: Option<&str>| match username.and_then(|it| self.client(it)) {
            Some(client) => {
                client.roles.iter().any(|role| team::namespace_of_role(&role.name).is_some())
            }
            None => realm::split(username).provider == Some(service_account::PROVIDER),
        };
        match client_id.split_once('.') {
            Some((start, _)) if self.role(&team::role_name(start)).is_some() => {
                !is_of_team(username) || holder().is_some_and(|name| !is_of_team(Some(&name)))
            }
            _ => client_id == mqtt_protocol::types::ClientId::HTTP && is_of_team(username),
        }
    }

    /// The prefix that a server-assigned client ID needs for this user to be admitted, if any.
    pub fn client_id_prefix(&self, username: &str) -> Option<String> {
        let Some(client) = self.client(username) else {
            return Some(team::prefix_of(service_account::parse(username)?.0));
        };
        client.client_ids.iter().find_map(|pattern| match pattern {
            ClientIdPattern::Prefix(prefix) => Some(prefix.clone()),
            ClientIdPattern::Literal(_) => None,
        })
    }
}

/// Authenticates a guest by trusted username or certificate. A guest has no hash to check a
/// password against.
fn authenticate_guest(credential: Credential<'_>) -> AuthDecision {
    match credential {
        Credential::Certificate { .. } | Credential::Believed => AuthDecision::Accepted,
        Credential::Password(_) | Credential::None => {
            AuthDecision::Refused(RefusalReason::UnknownUser)
        }
    }
}
