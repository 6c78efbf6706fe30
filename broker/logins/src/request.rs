//! Request and response types for identity providers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use broker_policy::external_user::Grant;
use broker_policy::login_acl::LoginRule;
use broker_policy::{Action, PasswordHash, Quotas, RefusalReason};
use zeroize::Zeroizing;

/// An authentication or authorisation request for one user.
#[derive(Clone, Default)]
pub struct ProviderRequest {
    /// The username from CONNECT; empty if the client sent only a token.
    pub username: String,
    /// The client ID.
    pub client_id: String,
    /// The password or token, never empty. `None` requests a lookup without authentication.
    pub password: Option<Zeroizing<Vec<u8>>>,
    /// The action and topic to authorise for a connected user. [`ProviderResponse::Accepted`] allows it.
    pub access: Option<(Action, Box<str>)>,
    /// The values of a request template's other placeholders. They identify the connection.
    pub placeholders: Option<Arc<Placeholders>>,
}

/// Placeholder values by name.
pub type Placeholders = BTreeMap<String, String>;

impl fmt::Debug for ProviderRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Question").field("username", &self.username).finish_non_exhaustive()
    }
}

/// An unvalidated user, as returned by a provider.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The name that `%u` expands to.
    pub name: String,
    /// Names of groups in the policy.
    pub groups: Vec<String>,
    /// Limits on the user's connections and messages.
    pub quotas: Quotas,
    /// The login's expiry, in Unix seconds.
    pub expires_at: Option<u64>,
    /// Topics that mosquitto-go-auth's tables grant.
    pub grants: Vec<Grant>,
    /// Whether the user is a superuser of mosquitto-go-auth.
    pub is_superuser: bool,
    /// Whether the provider authorises each topic individually.
    pub is_checked_per_topic: bool,
    /// The login's own ACL, in order.
    pub acl: Vec<LoginRule>,
    /// The `client_attrs` placeholders of authorisation requests.
    pub attributes: Placeholders,
}

impl Identity {
    /// A user with a name and nothing else.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }
}

/// A provider's response. Its strings are logged and contain no secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProviderResponse {
    /// The credential is valid or, for a lookup, the user exists and is enabled.
    Accepted(Identity),
    /// The client is this user if its password matches the hash.
    Hash(PasswordHash, Identity),
    /// The user is unknown to this provider. The next provider is tried.
    NotMine,
    /// The user exists but is rejected.
    Refused(Refusal),
    /// The provider is healthy, but its entry for this user is invalid.
    Unusable(String),
    /// The provider failed.
    Unavailable(String),
}

/// Why a provider rejects a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The password is wrong.
    WrongPassword,
    /// The account is disabled or locked.
    Disabled,
    /// The token has expired.
    TokenExpired,
    /// The token's signature, algorithm or claims are wrong.
    TokenInvalid,
    /// The provider gave no reason.
    Denied,
}

impl From<Refusal> for RefusalReason {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::WrongPassword => Self::WrongPassword,
            Refusal::Disabled => Self::DisabledAtSource,
            Refusal::TokenExpired => Self::CredentialExpired,
            Refusal::TokenInvalid => Self::TokenInvalid,
            Refusal::Denied => Self::DeniedBySource,
        }
    }
}

/// Describes which request fields a provider uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProviderTraits {
    /// How the provider verifies credentials.
    pub proof: CredentialCheck,
    /// Whether its response may depend on the client ID.
    pub uses_client_id: bool,
}

/// How a provider verifies credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialCheck {
    /// It returns a hash, and never sees the password.
    StoredHash,
    /// It verifies the password, and also supports lookups.
    PasswordAndLookUp,
    /// It requires a password in every request.
    Password,
    /// It verifies a token that identifies the user.
    Token,
    /// It decides on any CONNECT, even one without a username or password.
    Connection,
}

impl CredentialCheck {
    /// Whether the provider supports lookups without a password.
    pub const fn can_look_up(self) -> bool {
        matches!(self, Self::StoredHash | Self::PasswordAndLookUp)
    }
}
