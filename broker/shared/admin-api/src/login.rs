//! Logging in to the console: links, sessions and local accounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::AdminRole;

/// The header that a request needs if it logs in, or if it has only a cookie and is no `GET`.
pub const CONSOLE_HEADER: &str = "x-dunlin-console";

/// The ways to log in, beside links and tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginMethods {
    /// Whether an OpenID Connect provider is configured.
    pub oidc: bool,
    /// Whether a local account exists.
    pub accounts: bool,
}

/// A link, or a token, or a username with its password. It has no `Debug`, because it holds a secret.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LoginRequest {
    /// The secret of a one-time link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// A token of the admin API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The name of a local account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// That account's password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// Answer to a logout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoggedOut {
    /// Whether every broker now refuses copies of the cookie too.
    pub ended: bool,
}

/// Asks for a one-time link in the caller's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LinkRequest {
    /// A lower role than the caller's; the caller's if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<AdminRole>,
}

/// A one-time link. It has no `Debug`, because it holds the secret.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct LoginLink {
    /// What follows `#/login?link=`.
    pub secret: String,
    /// The whole link, if the broker knows the console's address.
    pub url: Option<String>,
    /// The first second in which it is refused, Unix seconds.
    pub expires_at: i64,
}

impl LoginLink {
    /// The whole link for a console at `base`, such as `http://127.0.0.1:8080`.
    #[must_use]
    pub fn at(&self, base: &str) -> String {
        format!("{}/#/login?link={}", base.trim_end_matches('/'), self.secret)
    }
}

/// The query with which a provider sends the browser back. Other parameters are ignored.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OidcCallback {
    /// The authorisation code.
    pub code: Option<String>,
    /// The value that the broker sent along.
    pub state: Option<String>,
    /// The provider's code for a refusal.
    pub error: Option<String>,
}

/// Creates or changes a local account. It has no `Debug`, because it holds the password.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountRequest {
    /// 1 to 128 letters, digits, `-`, `.`, `_` and `@`.
    pub name: String,
    /// Its role.
    pub role: AdminRole,
    /// At least 12 characters. A new account needs one. A new password ends the account's sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// Changes the password of the caller's own account. It has no `Debug`, because it holds passwords.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    /// The present password.
    pub old_password: String,
    /// At least 12 characters.
    pub new_password: String,
}

/// A local account without its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountSummary {
    /// Its name. As a caller it is `account:NAME`.
    pub name: String,
    /// Its role.
    pub role: AdminRole,
    /// When it was created, Unix seconds.
    pub created_at: i64,
    /// When its password was set, Unix seconds.
    pub password_changed_at: i64,
}
