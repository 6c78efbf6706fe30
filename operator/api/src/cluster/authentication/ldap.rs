//! A directory as a source. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretName;
use crate::remote::RemoteTls;
use crate::schema;

/// An LDAP directory. A broker searches for the user's entry, and then binds as that entry.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.url.matches('^ldaps?://[^@ ]+$')",
     "message": "url must be ldaps://host or ldap://host, without credentials"},
    {"rule": "!has(self.userFilter) || self.userFilter.contains('{username}')",
     "message": "userFilter must use the user name: write {username} for it"},
    {"rule": "!has(self.groupFilter) || self.groupFilter.contains('{dn}') || self.groupFilter.contains('{username}')",
     "message": "groupFilter must name the user: write {dn} or {username}"},
]))]
#[serde(rename_all = "camelCase")]
pub struct LdapSource {
    /// `ldaps://host`, or `ldap://host`, which uses StartTLS unless `tls.mode` is Disable.
    #[schemars(schema_with = "schema::text::<512>")]
    pub url: String,
    /// The kind of directory. It chooses the defaults of other fields.
    #[serde(default)]
    pub flavor: LdapFlavor,
    /// A Secret with the account that searches: its DN in `username`, and its `password`. Without
    /// it searches are anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// The subtree with the users.
    #[serde(rename = "baseDN")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub base_dn: String,
    /// Finds a user by `{username}`; default: by `uid`, or in Active Directory by `sAMAccountName`
    /// or `userPrincipalName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub user_filter: Option<String>,
    /// The attribute with the user's name; default: `uid` or `sAMAccountName`; empty: the name
    /// stays as the client wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<128>")]
    pub username_attribute: Option<String>,
    /// The NetBIOS domain that `DOMAIN\user` must name in Active Directory; default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub domain: Option<String>,
    /// Only groups in this subtree count.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "groupBaseDN")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub group_base_dn: Option<String>,
    /// Finds a user's groups by `{dn}` or `{username}`; default: `memberOf` lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub group_filter: Option<String>,
    /// Whether the groups of groups count; default: only in Active Directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nested_groups: Option<bool>,
    /// How an MqttAcl names the directory's groups.
    #[serde(default)]
    pub group_names: GroupNames,
    /// For mosquitto-go-auth: a user that this filter finds by `{username}` may use every topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub superuser_filter: Option<String>,
    /// For mosquitto-go-auth: the attribute with topic filters, in the entries of `groupFilter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub acl_topic_attribute: Option<String>,
    /// For mosquitto-go-auth: the attribute with their access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub acl_access_attribute: Option<String>,
    /// How many connections each broker opens; default: 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections_max: Option<u16>,
    /// TLS towards the server. It is on by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The kinds of directories.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LdapFlavor {
    /// OpenLDAP, 389 Directory Server and the like.
    #[default]
    Generic,
    /// Microsoft Active Directory or Samba.
    ActiveDirectory,
}

/// How a directory's group is named in the cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupNames {
    /// By the first value of its distinguished name: `pumps`.
    #[default]
    CommonName,
    /// By its distinguished name: `cn=pumps,ou=groups,dc=example,dc=org`.
    Dn,
    /// Not at all: the directory's groups give no rights.
    None,
}
