//! `[console.oidc]`: OpenID Connect login for the console. Pure.

use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;
use crate::validate_helpers::{KeyError, Table};

/// `[console.oidc]`. Requires `console.external_url`. Register that URL followed by
/// `/v1/oidc/callback` as a redirect URI with the provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConsoleOidc {
    /// The issuer URL, used for OIDC discovery. Required.
    pub issuer: String,
    /// The OAuth client ID. Required.
    pub client_id: String,
    /// The OAuth client secret; omit for a public client.
    pub client_secret: Option<Secret>,
    /// Scopes requested in addition to `openid`; default: `profile` and `email`.
    pub scopes: Option<Vec<String>>,
    /// The ID token claim that identifies the user in the audit trail; default: `sub`. Use dots for
    /// nested claims.
    pub username_claim: Option<String>,
    /// The ID token's groups claim; default: `groups`. Use dots for nested claims.
    pub groups_claim: Option<String>,
    /// Groups by role. Users get their highest matching role, and are rejected without one.
    pub roles: OidcRoles,
    /// Individual users by role, matched against `username_claim`. An email address must be
    /// verified by the provider.
    #[serde(skip_serializing_if = "is_default")]
    pub users: OidcRoles,
    /// TLS settings for the provider.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// Group names or usernames, by role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OidcRoles {
    /// Names with the viewer role.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub viewer: Vec<String>,
    /// Names with the operator role.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operator: Vec<String>,
    /// Names with the administrator role.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub administrator: Vec<String>,
}

impl OidcRoles {
    /// Returns the names listed under any role.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.viewer.iter().chain(&self.operator).chain(&self.administrator)
    }
}

impl ConsoleOidc {
    /// Validates the table. `has_external_url` is whether `console.external_url` is set.
    ///
    /// # Errors
    /// Returns the full path of the first invalid key.
    pub fn validate(&self, has_external_url: bool) -> Result<(), KeyError> {
        let console = Table::default().subtable("console");
        let advice = "specify the console's URL, to which the provider redirects after login";
        console.require(has_external_url, "external_url", advice)?;
        let table = console.subtable("oidc");
        table.check_url("issuer", Some(&self.issuer), &self.tls)?;
        let advice = "specify the console's OAuth client ID";
        table.require(!self.client_id.is_empty(), "client_id", advice)?;
        let advice = "must not be empty; omit it for a public client";
        table.require(self.client_secret != Some("".into()), "client_secret", advice)?;
        let is_scope = |it: &String| !it.is_empty() && it.bytes().all(|b| b.is_ascii_graphic());
        let advice = "list each scope as a separate item, without spaces";
        table.require(self.scopes.iter().flatten().all(is_scope), "scopes", advice)?;
        table.require(
            self.username_claim.as_deref() != Some(""),
            "username_claim",
            "must not be empty",
        )?;
        table.require(
            self.groups_claim.as_deref() != Some(""),
            "groups_claim",
            "must not be empty",
        )?;
        for (key, roles) in [("roles", &self.roles), ("users", &self.users)] {
            table.require(
                roles.names().all(|name| !name.is_empty()),
                key,
                "remove the empty name",
            )?;
        }
        let has_any = self.roles.names().chain(self.users.names()).next().is_some();
        let advice = "list groups for viewer, operator or administrator, or set users";
        table.require(has_any, "roles", advice)?;
        table.check_tls(&self.tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_error_names_its_key() {
        let valid = "issuer = 'https://login.example'\nclient_id = 'c'\nroles.viewer = ['staff']\n";
        let key = |text: &str, has_external_url| {
            let oidc: ConsoleOidc = toml::from_str(text).unwrap();
            oidc.validate(has_external_url).err().map(|mistake| mistake.path.to_string())
        };
        assert_eq!(key(valid, true), None);
        assert_eq!(key(&valid.replace("roles", "users"), true), None);
        assert_eq!(key(valid, false).unwrap(), "console.external_url");
        for (text, wrong) in [
            (valid.replace("https", "http"), "issuer"),
            (valid.replace("'c'", "''"), "client_id"),
            (valid.replace("'staff'", ""), "roles"),
            (valid.replace("staff", ""), "roles"),
            (format!("{valid}scopes = ['email groups']"), "scopes"),
            (format!("{valid}users.viewer = ['']"), "users"),
            (format!("{valid}client_secret = ''"), "client_secret"),
            (format!("{valid}groups_claim = ''"), "groups_claim"),
        ] {
            assert_eq!(key(&text, true).unwrap(), format!("console.oidc.{wrong}"));
        }
    }
}
