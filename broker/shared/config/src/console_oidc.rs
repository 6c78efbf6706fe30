//! `[console.oidc]`: people log in to the console at an OpenID Connect provider. Pure.

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::remote::{RemoteTls, Secret};
use crate::table::{Mistake, Table};

/// `[console.oidc]`. It needs `console.external_url`, and the provider must allow that URL with
/// `/v1/oidc/callback` behind it as a redirect URI.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConsoleOidc {
    /// The provider's URL. The broker finds the rest by discovery. Required.
    pub issuer: String,
    /// The console's name at the provider. Required.
    pub client_id: String,
    /// The console's secret at the provider; absent for a public client.
    pub client_secret: Option<Secret>,
    /// The scopes that are asked for beside `openid`; absent: `profile` and `email`.
    pub scopes: Option<Vec<String>>,
    /// The claim of the ID token that names a person in the audit trail; absent: `sub`. Dots lead into
    /// nested objects.
    pub username_claim: Option<String>,
    /// The claim of the ID token with the groups; absent: `groups`. Dots lead into nested objects.
    pub groups_claim: Option<String>,
    /// The groups of each role. A person gets the highest role that fits, and is refused without one.
    pub roles: OidcRoles,
    /// The individual users of each role, by the value of `username_claim`. An email address counts
    /// only if the provider has verified it.
    #[serde(skip_serializing_if = "is_default")]
    pub users: OidcRoles,
    /// TLS towards the provider.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// Group names or user names, by role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OidcRoles {
    /// The names of the viewers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub viewer: Vec<String>,
    /// The names of the operators.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operator: Vec<String>,
    /// The names of the administrators.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub administrator: Vec<String>,
}

impl OidcRoles {
    /// The names of all three roles.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.viewer.iter().chain(&self.operator).chain(&self.administrator)
    }
}

impl ConsoleOidc {
    /// Checks the table. `has_external_url` says whether `console.external_url` is set.
    ///
    /// # Errors
    /// The key to change, from the top of the file on.
    pub fn validate(&self, has_external_url: bool) -> Result<(), Mistake> {
        let console = Table::default().inner("console");
        let advice = "give the console's URL, to which the provider sends people back";
        console.need(has_external_url, "external_url", advice)?;
        let table = console.inner("oidc");
        table.url("issuer", Some(&self.issuer), &self.tls)?;
        let advice = "give the console's name at the provider";
        table.need(!self.client_id.is_empty(), "client_id", advice)?;
        let advice = "give a secret that is not empty, or remove it";
        table.need(self.client_secret != Some("".into()), "client_secret", advice)?;
        let is_scope = |it: &String| !it.is_empty() && it.bytes().all(|b| b.is_ascii_graphic());
        let advice = "give each scope as an item of its own, without spaces";
        table.need(self.scopes.iter().flatten().all(is_scope), "scopes", advice)?;
        table.need(self.username_claim.as_deref() != Some(""), "username_claim", "name a claim")?;
        table.need(self.groups_claim.as_deref() != Some(""), "groups_claim", "name a claim")?;
        for (key, roles) in [("roles", &self.roles), ("users", &self.users)] {
            table.need(roles.names().all(|name| !name.is_empty()), key, "remove the empty name")?;
        }
        let has_any = self.roles.names().chain(self.users.names()).next().is_some();
        let advice = "name the groups of viewer, operator or administrator, or set users";
        table.need(has_any, "roles", advice)?;
        table.tls(&self.tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_names_its_key() {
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
