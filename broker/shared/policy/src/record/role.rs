//! The role record and its ACLs. Pure data.

use std::cmp::Reverse;
use std::collections::HashSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DefaultAccess, clamp_priority};

/// A named list of ACLs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "RoleRecord")]
pub struct Role {
    /// Unique among roles, never empty.
    pub name: String,
    /// A title for people.
    #[serde(default)]
    pub text_name: String,
    /// A description for people.
    #[serde(default)]
    pub text_description: String,
    /// `false`: where this role is asked, a subscription with `+` or `#` is denied at once.
    #[serde(default = "yes")]
    pub allow_wildcard_subscriptions: bool,
    /// In the order they were added, which decides between equal priorities.
    #[serde(default)]
    pub acls: Vec<Acl>,
    /// Where `%u` and `%c` stand for names in the ACLs. Only Mosquitto's ACL file sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub substitution: Substitution,
    /// For a client with this role, a subscription to `$share/GROUP/FILTER` that no rule covers is
    /// decided by the rules for `FILTER`. Only Mosquitto's dynamic-security file sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extends_to_shared: bool,
    /// In a rule about subscribing, a `+` also covers a `#` in its place. Only the rights of
    /// mosquitto-go-auth set it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub plus_covers_hash: bool,
    /// What is allowed if neither this role nor an earlier one has a matching ACL, except on `$CONTROL`
    /// topics. Later roles decide the rest. Only dynamic security beside Mosquitto's files sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allows_rest: Option<DefaultAccess>,
}

/// Where `%u` and `%c` stand for a client's names. Elsewhere they are plain text, as in `caf%c3%a9`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Substitution {
    /// The topic is taken as written.
    Nowhere,
    /// As a whole level: `fleet/%c/state`.
    #[default]
    WholeLevels,
    /// Also within a level: `dev-%c/state`.
    Anywhere,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

const fn yes() -> bool {
    true
}

impl Role {
    /// A role without ACLs that leaves subscriptions with wildcards to them.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            text_name: String::new(),
            text_description: String::new(),
            allow_wildcard_subscriptions: true,
            acls: Vec::new(),
            substitution: Substitution::default(),
            extends_to_shared: false,
            plus_covers_hash: false,
            allows_rest: None,
        }
    }

    /// Whether an ACL is about replay. Brokers below feature level 8 can't read such a role.
    pub fn names_replay(&self) -> bool {
        self.acls.iter().any(|acl| acl.acl_type == AclType::Replay)
    }

    /// Whether the operator has compiled it. No other writer may use the prefix.
    pub(crate) fn is_from_operator(&self) -> bool {
        self.name.starts_with("k8s:")
    }

    /// The ACLs that the authoriser evaluates, with their positions.
    ///
    /// The operator repeats each subscription ACL below `$share/+/`, for Mosquitto and for brokers
    /// before 0.3.0. Those copies only approximate their originals, so they are left out.
    pub fn evaluated_acls(&self) -> impl Iterator<Item = (usize, &Acl)> {
        let compiled = if self.is_from_operator() { &self.acls[..] } else { &[] };
        let originals: HashSet<_> =
            compiled.iter().map(|acl| (&*acl.topic, acl.priority, acl.allow)).collect();
        self.acls.iter().enumerate().filter(move |(_, acl)| {
            let filter = acl.topic.strip_prefix("$share/+/");
            !filter.is_some_and(|filter| originals.contains(&(filter, acl.priority, acl.allow)))
        })
    }

    pub(super) fn normalise(&mut self) {
        for acl in &mut self.acls {
            acl.priority = clamp_priority(acl.priority.into());
        }
        // A second ACL with the type and the topic of another was never asked.
        let mut seen = HashSet::new();
        self.acls.retain(|acl| seen.insert((acl.acl_type, acl.topic.clone())));
        // Asked in this order anyhow: the sort is stable, so ties keep theirs.
        self.acls.sort_by_key(|acl| (acl.acl_type, Reverse(acl.priority)));
    }
}

/// One rule: what may (not) be done with which topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Acl {
    /// What it is about.
    pub acl_type: AclType,
    /// A topic filter, in which a level `%u` stands for the username and `%c` for the client
    /// identifier; for the literal types the very text of the topic filter.
    pub topic: String,
    /// Higher is asked first, among the ACLs of one type in one role.
    #[serde(default)]
    pub priority: i32,
    /// Whether it is allowed or denied.
    pub allow: bool,
}

/// What an ACL is about. The order is the one in which a role's ACLs are listed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub enum AclType {
    /// A client publishes to the broker.
    PublishClientSend,
    /// The broker delivers to a client.
    PublishClientReceive,
    /// A client subscribes to exactly this topic filter.
    SubscribeLiteral,
    /// A client subscribes to a topic filter that this one covers.
    SubscribePattern,
    /// A client unsubscribes from exactly this topic filter.
    UnsubscribeLiteral,
    /// A client unsubscribes from a topic filter that this one covers.
    UnsubscribePattern,
    /// A client reads the past of these topics from a stream. Mosquitto doesn't know it.
    Replay,
}

impl AclType {
    /// All of them, in order.
    pub const ALL: [Self; 7] = [
        Self::PublishClientSend,
        Self::PublishClientReceive,
        Self::SubscribeLiteral,
        Self::SubscribePattern,
        Self::UnsubscribeLiteral,
        Self::UnsubscribePattern,
        Self::Replay,
    ];

    /// The name in a dynamic-security document.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PublishClientSend => "publishClientSend",
            Self::PublishClientReceive => "publishClientReceive",
            Self::SubscribeLiteral => "subscribeLiteral",
            Self::SubscribePattern => "subscribePattern",
            Self::UnsubscribeLiteral => "unsubscribeLiteral",
            Self::UnsubscribePattern => "unsubscribePattern",
            Self::Replay => "replay",
        }
    }

    /// Reads a name in any case, as Mosquitto does.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str().eq_ignore_ascii_case(text))
    }

    /// Whether it is about subscribing or unsubscribing.
    pub(crate) const fn is_subscription(self) -> bool {
        self.is_literal() || matches!(self, Self::SubscribePattern | Self::UnsubscribePattern)
    }

    /// The type for the same action whose topic is a filter.
    pub(crate) const fn as_pattern(self) -> Self {
        match self {
            Self::SubscribeLiteral => Self::SubscribePattern,
            Self::UnsubscribeLiteral => Self::UnsubscribePattern,
            other => other,
        }
    }

    /// Whether the topic is compared as a text, without wildcards and substitution.
    pub const fn is_literal(self) -> bool {
        matches!(self, Self::SubscribeLiteral | Self::UnsubscribeLiteral)
    }
}
