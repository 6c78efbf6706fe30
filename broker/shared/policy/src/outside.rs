//! Users whom a source of identity vouches for. Pure.
//!
//! Such a user has no record. The source's answer travels in the stored user name:
//! `NUL realm NUL name NUL source NUL JSON`, where the realm may be empty. So every broker derives the
//! same rights for a session, a will or a delayed message, without asking the source.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::login_acl::LoginRule;
use crate::realm::{self, MARK};
use crate::record::{ACLS_PER_ROLE_MAX, Acl, AclType, Quotas, Role, Substitution};

/// The longest stored name. Each session of the user stores it.
pub const STORED_BYTES_MAX: usize = 60 * 1024;

/// The start of the names of the roles that hold a source's own rights.
pub(crate) const SOURCE_ROLE: &str = "$source:";

/// The role that stands for the absence of an ACL file. It does not overrule a source that is asked.
pub const EVERYTHING_ROLE: &str = "mosquitto:everything";

/// The group of all outside users.
pub const EVERYONE: &str = "$outside";

/// The group whose only member is the outside user with this name.
pub fn group_of_user(name: &str) -> String {
    format!("$user:{name}")
}

/// Whether a source may put its users into this group. The broker and the operator reserve the others.
pub fn is_open_group(group: &str) -> bool {
    let is_reserved = group.starts_with('$') || group.starts_with("k8s:");
    !is_reserved && !group.is_empty() && !group.contains(char::is_control)
}

/// A right from a table of mosquitto-go-auth.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// The action that it allows.
    pub acl_type: AclType,
    /// A topic filter. `%u` and `%c` may stand anywhere in a level.
    pub topic: String,
}

/// What a source has said about a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct OutsideUser {
    /// The source's name.
    #[serde(skip)]
    pub source: String,
    /// The user's groups, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub groups: Vec<String>,
    /// Limits on the user's connections and messages.
    #[serde(skip_serializing_if = "is_default")]
    pub quotas: Quotas,
    /// Rights that are asked before those of the groups, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub grants: Vec<Grant>,
    /// Whether the user may use every topic but `$CONTROL`.
    #[serde(skip_serializing_if = "is_default")]
    pub is_superuser: bool,
    /// Whether the source decides about each topic that no rule allows. The only grant is then that
    /// of the will. Brokers that don't know this field go by the rules.
    #[serde(skip_serializing_if = "is_default")]
    pub is_asked: bool,
    /// The login's own ACL, in order. Brokers below feature level 9 would ignore it.
    #[serde(skip_serializing_if = "is_default")]
    pub acl: Vec<LoginRule>,
    /// The mount point of the client's listener, if the login has an ACL.
    #[serde(skip_serializing_if = "is_default")]
    pub mount_point: Option<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The JSON in a stored name.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    user: OutsideUser,
    /// Many grants: the actions, and the topics that have just these. Brokers that don't know this
    /// field grant nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    topics: Vec<(Vec<AclType>, Vec<String>)>,
}

impl OutsideUser {
    /// Reads a stored user name. `None`: it is no outside user's, or it is damaged.
    pub fn of(username: &str) -> Option<Self> {
        let source = realm::split(Some(username)).source?.to_owned();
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

    /// As [`Self::of`], but `None` unless the login has an ACL. Other names are not parsed.
    pub fn with_acl(username: &str) -> Option<Self> {
        let may_have = username.starts_with(MARK) && username.contains(r#""acl":"#);
        may_have.then(|| Self::of(username))?.filter(|user| !user.acl.is_empty())
    }

    /// The user name that sessions store, outside any realm. `name` must not hold NUL.
    pub fn stored_name(&self, name: &str) -> Arc<str> {
        let with = |json: serde_json::Result<String>| {
            format!("{MARK}{MARK}{name}{MARK}{}{MARK}{}", self.source, json.unwrap_or_default())
        };
        let plain = with(serde_json::to_string(self));
        match plain.len() {
            ..=STORED_BYTES_MAX => plain.into(),
            _ => with(serde_json::to_string(&self.grouped())).into(),
        }
    }

    fn grouped(&self) -> Stored {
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

    /// The role that holds the rights of a superuser. Replay is not among them.
    pub(crate) fn superuser_role(&self) -> Option<Role> {
        let types =
            AclType::ALL.into_iter().filter(|kind| !kind.is_literal() && *kind != AclType::Replay);
        let rights = types.flat_map(|kind| ["#", "$SYS/#", "$share/#"].map(|topic| (kind, topic)));
        self.is_superuser.then(|| self.role("superuser", rights))
    }

    /// The roles that hold the grants: one, unless they are too many for a role.
    pub(crate) fn granted_roles(&self) -> impl Iterator<Item = Role> {
        self.grants.chunks(ACLS_PER_ROLE_MAX).map(|grants| {
            self.role("grants", grants.iter().map(|grant| (grant.acl_type, grant.topic.as_str())))
        })
    }

    fn role<'a>(&self, what: &str, rights: impl Iterator<Item = (AclType, &'a str)>) -> Role {
        let acls = rights.map(|(acl_type, topic)| Acl {
            acl_type,
            topic: topic.to_owned(),
            priority: 0,
            allow: true,
        });
        Role {
            acls: acls.collect(),
            substitution: Substitution::Anywhere,
            plus_covers_hash: true,
            ..Role::new(format!("{SOURCE_ROLE}{}:{what}", self.source))
        }
    }
}

/// The stored name of an [asked](OutsideUser::is_asked) user whose source allows the topic of its
/// will. Every broker can then publish the will. `None`: no grant can name just this topic.
pub fn with_will(username: &str, topic: &str) -> Option<Arc<str>> {
    let grant = Grant { acl_type: AclType::PublishClientSend, topic: topic.to_owned() };
    let user = OutsideUser { grants: vec![grant], ..OutsideUser::of(username)? };
    let stored = user.stored_name(realm::name_of(Some(username))?);
    (!has_placeholder(topic) && stored.len() <= STORED_BYTES_MAX).then_some(stored)
}

/// The stored name on a listener with this mount point; `None` if it is unchanged.
pub fn mounted(username: &str, mount_point: Option<&str>) -> Option<Arc<str>> {
    let mount_point = Some(mount_point?.to_owned());
    let user = OutsideUser { mount_point, ..OutsideUser::with_acl(username)? };
    let parts = realm::split(Some(username));
    Some(in_realm(parts.realm, &user.stored_name(parts.name?)))
}

/// Whether a grant with this topic would stand for a name.
pub fn has_placeholder(topic: &str) -> bool {
    topic.contains("%u") || topic.contains("%c")
}

/// Moves a name from [`OutsideUser::stored_name`] into a listener's realm.
pub fn in_realm(realm: Option<&str>, username: &Arc<str>) -> Arc<str> {
    match realm.zip(username.strip_prefix(MARK)) {
        Some((realm, rest)) => format!("{MARK}{realm}{rest}").into(),
        None => Arc::clone(username),
    }
}

/// Why the connection of an outside user ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginEnd {
    /// The token, the account or the certificate has expired.
    Expired,
    /// The source no longer accepts the user or the credential.
    Revoked,
    /// The source gives other groups or quotas. The next login gets them.
    Changed,
    /// The source has been down for longer than its grace period.
    Unconfirmed,
}

impl LoginEnd {
    /// The reason, for the client and the log.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Expired => "the credential has expired: connect with a new one",
            Self::Revoked => "the source of identity no longer accepts this login",
            Self::Changed => "the user's groups or quotas have changed: connect again",
            Self::Unconfirmed => "the source of identity has been unavailable for too long",
        }
    }
}
