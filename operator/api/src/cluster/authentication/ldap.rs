//! Settings of the LDAP identity provider. Pure.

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
     "message": "userFilter must contain the {username} placeholder"},
    {"rule": "!has(self.groupFilter) || self.groupFilter.contains('{dn}') || self.groupFilter.contains('{username}')",
     "message": "groupFilter must contain {dn} or {username}"},
]))]
#[serde(rename_all = "camelCase")]
pub struct LdapSource {
    /// `ldaps://host`, or `ldap://host`, which uses StartTLS unless `tls.mode` is Disable.
    #[schemars(schema_with = "schema::text::<512>")]
    pub url: String,
    /// The LDAP server type, which determines other fields' defaults.
    #[serde(default)]
    pub flavor: LdapFlavor,
    /// A Secret with the search account's DN in `username`, and its `password`. If unset, searches
    /// are anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// The base DN for user searches.
    #[serde(rename = "baseDN")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub base_dn: String,
    /// The user search filter, with `{username}`. The default matches `uid`, or in Active Directory
    /// `sAMAccountName` or `userPrincipalName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub user_filter: Option<String>,
    /// The username attribute; default: `uid` or `sAMAccountName`. If empty, the client's username
    /// is used unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<128>")]
    pub username_attribute: Option<String>,
    /// Active Directory: the NetBIOS domain required in `DOMAIN\user`; default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub domain: Option<String>,
    /// Restricts groups to this subtree.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "groupBaseDN")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub group_base_dn: Option<String>,
    /// The group search filter, with `{dn}` or `{username}`; if unset, `memberOf` is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub group_filter: Option<String>,
    /// Whether nested groups are resolved; default: only in Active Directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nested_groups: Option<bool>,
    /// How LDAP groups map to MqttAcl group names.
    #[serde(default)]
    pub group_names: GroupNames,
    /// For mosquitto-go-auth: a filter with `{username}`. Matching users may use every topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<2048>")]
    pub superuser_filter: Option<String>,
    /// For mosquitto-go-auth: the topic filter attribute of `groupFilter` entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub acl_topic_attribute: Option<String>,
    /// For mosquitto-go-auth: the access mask attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<128>")]
    pub acl_access_attribute: Option<String>,
    /// Maximum connections per broker; default: 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections_max: Option<u16>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The LDAP server type.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LdapFlavor {
    /// OpenLDAP, 389 Directory Server and the like.
    #[default]
    Generic,
    /// Microsoft Active Directory or Samba.
    ActiveDirectory,
}

/// How LDAP groups map to group names.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupNames {
    /// The first value of the distinguished name: `pumps`.
    #[default]
    CommonName,
    /// The full distinguished name: `cn=pumps,ou=groups,dc=example,dc=org`.
    Dn,
    /// LDAP groups are ignored and grant no permissions.
    None,
}
