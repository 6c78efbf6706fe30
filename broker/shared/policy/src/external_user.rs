//! External users, who are authenticated by an identity provider. Pure.
//!
//! An external user has no record. The provider's response is encoded in the stored username: `NUL
//! realm NUL name NUL provider NUL JSON`, where the realm may be empty. Every broker thus derives
//! the same permissions for a session, will or delayed message without querying the provider.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::login_acl::LoginRule;
use crate::realm::{self, MARK};
use crate::record::{ACLS_PER_ROLE_MAX, Acl, AclType, Quotas, Role, Substitution};

/// Maximum length of a stored username. Each of the user's sessions stores it.
pub const STORED_BYTES_MAX: usize = 60 * 1024;

/// Name prefix of the roles that contain permissions granted by an identity provider.
pub(crate) const SOURCE_ROLE: &str = "$source:";

/// The role used when there is no ACL file. It does not bypass a provider's per-topic checks.
pub const EVERYTHING_ROLE: &str = "mosquitto:everything";

/// The group of all external users.
pub const EVERYONE: &str = "$outside";

/// The name of an external user that sent no username. `%u` never matches it, because it has a wildcard.
pub const UNNAMED: &str = "#unnamed";

/// The username that rules and events show: none for [`UNNAMED`].
pub fn displayed_username(name: Option<&str>) -> Option<&str> {
    name.filter(|name| *name != UNNAMED)
}

/// The group whose only member is the external user with this name.
pub fn group_of_user(name: &str) -> String {
    format!("$user:{name}")
}

/// Whether a provider may assign users to this group. Others are reserved for the broker and
/// operator.
pub fn is_assignable_group(group: &str) -> bool {
    let is_reserved = group.starts_with('$') || group.starts_with("k8s:");
    !is_reserved && !group.is_empty() && !group.contains(char::is_control)
}

/// A permission from a mosquitto-go-auth table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// The action that it allows.
    pub acl_type: AclType,
    /// A topic filter. `%u` and `%c` may appear anywhere in a level.
    pub topic: String,
}

/// The user attributes that an identity provider returned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExternalUser {
    /// The provider's name.
    #[serde(skip)]
    pub source: String,
    /// The user's groups, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub groups: Vec<String>,
    /// Limits on the user's connections and messages.
    #[serde(skip_serializing_if = "is_default")]
    pub quotas: Quotas,
    /// Permissions that are evaluated before those of the groups, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub grants: Vec<Grant>,
    /// Whether the user may use every topic but `$CONTROL`.
    #[serde(skip_serializing_if = "is_default")]
    pub is_superuser: bool,
    /// Whether the provider authorises each topic that no ACL allows. The only grant is then for
    /// the will topic.
    #[serde(skip_serializing_if = "is_default")]
    pub is_asked: bool,
    /// The login's own ACL, in order.
    #[serde(skip_serializing_if = "is_default")]
    pub acl: Vec<LoginRule>,
    /// The mount point of the client's listener, if the login has an ACL.
    #[serde(skip_serializing_if = "is_default")]
    pub mount_point: Option<String>,
    /// The HTTP service that authorises the user.
    #[serde(skip_serializing_if = "is_default")]
    pub service: Option<AuthorizationService>,
}

/// How an HTTP service takes part in authorising a user's publishes and subscriptions. It may
/// leave a decision to the ACLs and default access.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AuthorizationService {
    /// Whether it decides before the ACLs. Otherwise it decides if no ACL matches.
    #[serde(skip_serializing_if = "is_default")]
    pub is_first: bool,
    /// The will topic unless the service denied it, and whether the service allowed it.
    #[serde(skip_serializing_if = "is_default")]
    pub will: Option<(String, bool)>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The JSON in a stored name.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    user: ExternalUser,
    /// Compact form for many grants: topics grouped by their set of actions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    topics: Vec<(Vec<AclType>, Vec<String>)>,
}

impl ExternalUser {
    /// Parses a stored username; `None` if it is malformed or not an external user's.
    pub fn parse(username: &str) -> Option<Self> {
        let source = realm::split(Some(username)).provider?.to_owned();
        let (_, json) = username.rsplit_once(MARK)?;
        let Stored { mut user, topics } = serde_json::from_str(json).ok()?;
        for (actions, topics) in &topics {
            for &acl_type in actions {
                user.grants.extend(topics.iter().cloned().map(|topic| Grant { acl_type, topic }));
            }
        }
        user.grants.sort_unstable();
        Some(Self { source, ..user })
    }

    /// As [`Self::parse`], but `None` unless the login has an ACL. Other names are not parsed.
    pub fn parse_if_has_acl(username: &str) -> Option<Self> {
        let may_have = username.starts_with(MARK) && username.contains(r#""acl":"#);
        may_have.then(|| Self::parse(username))?.filter(|user| !user.acl.is_empty())
    }

    /// Encodes the username that sessions store, without a realm. `name` must not contain NUL.
    pub fn stored_name(&self, name: &str) -> Arc<str> {
        let with = |json: serde_json::Result<String>| {
            format!("{MARK}{MARK}{name}{MARK}{}{MARK}{}", self.source, json.unwrap_or_default())
        };
        let plain = with(serde_json::to_string(self));
        match plain.len() {
            ..=STORED_BYTES_MAX => plain.into(),
            _ => with(serde_json::to_string(&self.to_stored())).into(),
        }
    }

    fn to_stored(&self) -> Stored {
        let (mut actions, mut topics) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for Grant { acl_type, topic } in &self.grants {
            actions.entry(topic).or_default().push(*acl_type);
        }
        for (topic, actions) in actions {
            topics.entry(actions).or_default().push(topic.clone());
        }
        let user = Self { grants: Vec::new(), ..self.clone() };
        Stored { user, topics: topics.into_iter().collect() }
    }

    /// The role with a superuser's permissions, which exclude replay.
    pub(crate) fn superuser_role(&self) -> Option<Role> {
        let types =
            AclType::ALL.into_iter().filter(|kind| !kind.is_literal() && *kind != AclType::Replay);
        let permissions =
            types.flat_map(|kind| ["#", "$SYS/#", "$share/#"].map(|topic| (kind, topic)));
        self.is_superuser.then(|| self.role("superuser", permissions))
    }

    /// The grants as one role, or several if they exceed a role's ACL limit.
    pub(crate) fn granted_roles(&self) -> impl Iterator<Item = Role> {
        self.grants.chunks(ACLS_PER_ROLE_MAX).map(|grants| {
            self.role("grants", grants.iter().map(|grant| (grant.acl_type, grant.topic.as_str())))
        })
    }

    fn role<'a>(&self, what: &str, permissions: impl Iterator<Item = (AclType, &'a str)>) -> Role {
        let acls = permissions.map(|(acl_type, topic)| Acl::new(acl_type, topic, true));
        Role {
            acls: acls.collect(),
            substitution: Substitution::Anywhere,
            plus_covers_hash: true,
            ..Role::new(format!("{SOURCE_ROLE}{}:{what}", self.source))
        }
    }
}

/// Adds a will topic that the provider [authorised](ExternalUser::is_asked) to a stored username, so
/// any broker can publish the will. `None` if it was denied, or no grant can match exactly this topic.
/// `is_allowed` is `None` if the provider left the decision to the ACLs.
pub fn with_will(username: &str, topic: &str, is_allowed: Option<bool>) -> Option<Arc<str>> {
    let mut user = ExternalUser::parse(username)?;
    match (&mut user.service, is_allowed) {
        (Some(service), None | Some(true)) => {
            service.will = Some((topic.to_owned(), is_allowed.is_some()));
        }
        (None, Some(true)) if !has_placeholder(topic) => {
            user.grants =
                vec![Grant { acl_type: AclType::PublishClientSend, topic: topic.to_owned() }];
        }
        _ => return None,
    }
    let stored = user.stored_name(realm::login_name(Some(username))?);
    (stored.len() <= STORED_BYTES_MAX).then_some(stored)
}

/// The stored name on a listener with this mount point; `None` if it is unchanged.
pub fn mounted(username: &str, mount_point: Option<&str>) -> Option<Arc<str>> {
    let mount_point = Some(mount_point?.to_owned());
    let user = ExternalUser { mount_point, ..ExternalUser::parse_if_has_acl(username)? };
    let parts = realm::split(Some(username));
    Some(in_realm(parts.realm, &user.stored_name(parts.name?)))
}

/// Whether a grant would interpret part of this topic as `%u` or `%c`.
pub fn has_placeholder(topic: &str) -> bool {
    topic.contains("%u") || topic.contains("%c")
}

/// Moves a name from [`ExternalUser::stored_name`] into a listener's realm.
pub fn in_realm(realm: Option<&str>, username: &Arc<str>) -> Arc<str> {
    match realm.zip(username.strip_prefix(MARK)) {
        Some((realm, rest)) => format!("{MARK}{realm}{rest}").into(),
        None => Arc::clone(username),
    }
}

/// Why an external user is disconnected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginEnd {
    /// The token, the account or the certificate has expired.
    Expired,
    /// The provider no longer accepts the user or the credential.
    Revoked,
    /// The provider has another password for the user, who is otherwise unchanged.
    PasswordChanged,
    /// The provider returned different groups or quotas, which apply from the next login.
    Changed,
    /// The provider has been down for longer than its grace period.
    Unconfirmed,
}

impl LoginEnd {
    /// The reason, for the client and the log.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Expired => "the credential has expired: connect with a new one",
            Self::Revoked => "the identity provider no longer accepts this login",
            Self::PasswordChanged => "the password has changed: connect with the new one",
            Self::Changed => "the user's groups or quotas have changed: connect again",
            Self::Unconfirmed => "the identity provider has been unavailable for too long",
        }
    }
}
