//! A directory as a source. Pure.

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::remote::{RemoteTls, Secret};

/// `[authentication.ldap]`. The broker searches for the user's entry, and then binds as that entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LdapSource {
    /// `ldaps://host`, or `ldap://host`, which uses StartTLS unless `tls.mode` is `disable`.
    pub url: String,
    /// The kind of directory. It chooses the defaults of other keys.
    #[serde(skip_serializing_if = "is_default")]
    pub flavor: LdapFlavor,
    /// The account that searches; absent: searches are anonymous.
    pub bind_dn: Option<Secret>,
    /// That account's password.
    pub bind_password: Option<Secret>,
    /// The subtree with the users.
    pub base_dn: String,
    /// Finds a user by `{username}`; absent: by `uid`, or in Active Directory by
    /// `sAMAccountName` or `userPrincipalName`.
    pub user_filter: Option<String>,
    /// The attribute with the user's name; absent: `uid` or `sAMAccountName`; empty: the name
    /// stays as the client wrote it.
    pub username_attribute: Option<String>,
    /// The NetBIOS domain that `DOMAIN\user` must name in Active Directory; absent: any.
    pub domain: Option<String>,
    /// Only groups in this subtree count; absent: all groups of the domain.
    pub group_base_dn: Option<String>,
    /// Finds a user's groups by `{dn}` or `{username}`; absent: `memberOf` lists them.
    pub group_filter: Option<String>,
    /// Whether the groups of groups count; absent: only in Active Directory.
    pub nested_groups: Option<bool>,
    /// How groups are named.
    #[serde(skip_serializing_if = "is_default")]
    pub group_names: GroupNames,
    /// For mosquitto-go-auth: a user that this filter finds by `{username}` may use every topic.
    pub superuser_filter: Option<String>,
    /// For mosquitto-go-auth: the attribute with topic filters, in the entries of `group_filter`.
    pub acl_topic_attribute: Option<String>,
    /// For mosquitto-go-auth: the attribute with their access, a sum of 1, 2 and 4.
    pub acl_access_attribute: Option<String>,
    /// Most connections of one broker for searches, and as many for binds, 1 to 256; absent: 4.
    pub connections_max: Option<u16>,
    /// TLS towards the directory.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// The kinds of directories.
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

/// How a directory's group is named in the cluster.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum GroupNames {
    /// By the first value of its distinguished name: `pumps`.
    #[default]
    CommonName,
    /// By its distinguished name: `cn=pumps,ou=groups,dc=example,dc=org`.
    Dn,
    /// Not at all: the directory's groups give no rights.
    None,
}
