//! Settings of the LDAP identity provider. Pure.

use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;

/// `[authentication.ldap]`. The broker searches for the user's entry, and then binds as that entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LdapSource {
    /// `ldaps://host`, or `ldap://host`, which uses StartTLS unless `tls.mode` is `disable`.
    pub url: String,
    /// The LDAP server type, which determines other keys' defaults.
    #[serde(skip_serializing_if = "is_default")]
    pub flavor: LdapFlavor,
    /// The bind DN for searches; if unset, searches are anonymous.
    pub bind_dn: Option<Secret>,
    /// The password for `bind_dn`.
    pub bind_password: Option<Secret>,
    /// The base DN for user searches.
    pub base_dn: String,
    /// The user search filter, with `{username}`. The default matches `uid`, or in Active Directory
    /// `sAMAccountName` or `userPrincipalName`.
    pub user_filter: Option<String>,
    /// The username attribute; default: `uid` or `sAMAccountName`. If empty, the client's username
    /// is used unchanged.
    pub username_attribute: Option<String>,
    /// Active Directory: the NetBIOS domain required in `DOMAIN\user`; default: any.
    pub domain: Option<String>,
    /// Restricts groups to this subtree; default: the whole domain.
    pub group_base_dn: Option<String>,
    /// The group search filter, with `{dn}` or `{username}`; if unset, `memberOf` is used.
    pub group_filter: Option<String>,
    /// Whether nested groups are resolved; default: only in Active Directory.
    pub nested_groups: Option<bool>,
    /// How LDAP groups map to group names.
    #[serde(skip_serializing_if = "is_default")]
    pub group_names: GroupNames,
    /// For mosquitto-go-auth: a filter with `{username}`. Matching users may use every topic.
    pub superuser_filter: Option<String>,
    /// For mosquitto-go-auth: the topic filter attribute of `group_filter` entries.
    pub acl_topic_attribute: Option<String>,
    /// For mosquitto-go-auth: the access mask attribute, a sum of 1, 2 and 4.
    pub acl_access_attribute: Option<String>,
    /// Maximum connections per broker, for searches and binds each, 1 to 256; default: 4.
    pub connections_max: Option<u16>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// The LDAP server type.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LdapFlavor {
    /// OpenLDAP, 389 Directory Server and the like.
    #[default]
    Generic,
    /// Microsoft Active Directory or Samba.
    ActiveDirectory,
}

/// How LDAP groups map to group names.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum GroupNames {
    /// The first value of the distinguished name: `pumps`.
    #[default]
    CommonName,
    /// The full distinguished name: `cn=pumps,ou=groups,dc=example,dc=org`.
    Dn,
    /// LDAP groups are ignored and grant no permissions.
    None,
}
