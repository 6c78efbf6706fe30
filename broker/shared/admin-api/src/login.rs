//! Console login: one-time links, sessions and local accounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::AdminRole;

/// The header required on login requests and on cookie-authenticated requests other than `GET`.
pub const CONSOLE_HEADER: &str = "x-dunlin-console";

/// The login methods available in addition to links and tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginMethods {
    /// Whether an OpenID Connect provider is configured.
    pub oidc: bool,
    /// Whether a local account exists.
    pub accounts: bool,
}

/// Secret login credentials: a one-time link, a token, or a username and password.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LoginRequest {
    /// The secret of a one-time link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// An admin API token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The name of a local account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// That account's password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// The result of a logout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoggedOut {
    /// Whether the session cookie is now revoked on every broker.
    pub ended: bool,
}

/// Requests a one-time login link for the caller.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LinkRequest {
    /// The role to grant, no higher than the caller's. Defaults to the caller's role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<AdminRole>,
}

/// A one-time login link. It is secret and must not be logged.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct LoginLink {
    /// The value that follows `#/login?link=`.
    pub secret: String,
    /// The full URL, if the console's address is known.
    pub url: Option<String>,
    /// The expiry time, in Unix seconds.
    pub expires_at: i64,
}

impl LoginLink {
    /// The full URL for a console at `base`, such as `http://127.0.0.1:8080`.
    #[must_use]
    pub fn at(&self, base: &str) -> String {
        format!("{}/#/login?link={}", base.trim_end_matches('/'), self.secret)
    }
}

/// Query parameters of the OpenID Connect redirect. Other parameters are ignored.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OidcCallback {
    /// The authorisation code.
    pub code: Option<String>,
    /// The `state` value from the broker's authorisation request.
    pub state: Option<String>,
    /// The provider's error code.
    pub error: Option<String>,
}

/// Creates or updates a local account. The request contains a password and must not be logged.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountRequest {
    /// 1 to 128 letters, digits, `-`, `.`, `_` and `@`.
    pub name: String,
    /// Its role.
    pub role: AdminRole,
    /// At least 12 characters; required for a new account. Changing it ends the account's sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// Changes the caller's own password. The request must not be logged.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    /// The current password.
    pub old_password: String,
    /// At least 12 characters.
    pub new_password: String,
}

/// A local account without its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountSummary {
    /// The account name. The caller is identified as `account:NAME`.
    pub name: String,
    /// Its role.
    pub role: AdminRole,
    /// When it was created, Unix seconds.
    pub created_at: i64,
    /// When its password was set, Unix seconds.
    pub password_changed_at: i64,
}
