//! The role record and its ACLs. Pure data.

use std::cmp::Reverse;
use std::collections::HashSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Conditions, DefaultAccess, clamp_priority};

/// A named list of ACLs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "RoleRecord")]
pub struct Role {
    /// Unique among roles, never empty.
    pub name: String,
    /// The display name.
    #[serde(default)]
    pub text_name: String,
    /// A free-text description.
    #[serde(default)]
    pub text_description: String,
    /// If false, a subscription with `+` or `#` is denied when evaluation reaches this role.
    #[serde(default = "yes")]
    pub allow_wildcard_subscriptions: bool,
    /// The ACLs in insertion order, which breaks ties between equal priorities.
    #[serde(default)]
    pub acls: Vec<Acl>,
    /// Where `%u` and `%c` are substituted in the ACLs. Only Mosquitto's ACL file sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub substitution: Substitution,
    /// For a client with this role, a subscription to `$share/GROUP/FILTER` that no rule covers is
    /// decided by the rules for `FILTER`. Only Mosquitto's dynamic-security file sets it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extends_to_shared: bool,
    /// Whether `+` in a subscribe ACL also covers `#` at that level. Set only for mosquitto-go-auth
    /// permissions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub plus_covers_hash: bool,
    /// The actions allowed if neither this role nor an earlier one has a matching ACL, except on
    /// `$CONTROL` topics. Later roles decide other actions. Set only when dynamic security is
    /// combined with Mosquitto's files.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allows_rest: Option<DefaultAccess>,
}

/// Where `%u` and `%c` are substituted. Elsewhere they are literal text, as in `caf%c3%a9`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Substitution {
    /// No substitution.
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
    /// An empty role that does not forbid wildcard subscriptions.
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

    /// Whether the role has a replay ACL.
    pub fn has_replay_acl(&self) -> bool {
        self.acls.iter().any(|acl| acl.acl_type == AclType::Replay)
    }

    /// Whether any ACL has conditions.
    pub fn has_conditions(&self) -> bool {
        self.acls.iter().any(|acl| acl.conditions.is_some())
    }

    /// Whether the operator generated the role. Its name prefix is reserved for the operator.
    pub(crate) fn is_from_operator(&self) -> bool {
        self.name.starts_with("k8s:")
    }

    /// The ACLs that the authoriser evaluates, with their indices.
    ///
    /// The operator duplicates each subscription ACL under `$share/+/`, for exports to
    /// Mosquitto. Those copies are only approximate, so they are skipped.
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
        // A later ACL with the same type, topic and conditions would never be evaluated.
        let mut seen = HashSet::new();
        self.acls
            .retain(|acl| seen.insert((acl.acl_type, acl.topic.clone(), acl.conditions.clone())));
        // This is the evaluation order. The sort is stable, so ties keep their order.
        self.acls.sort_by_key(|acl| (acl.acl_type, Reverse(acl.priority)));
    }
}

/// A rule that allows or denies an action on a set of topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Acl {
    /// The action that the ACL applies to.
    pub acl_type: AclType,
    /// A topic filter. A `%u` level is replaced by the username, and `%c` by the client ID. Literal
    /// ACL types compare the text exactly.
    pub topic: String,
    /// Higher priorities are evaluated first, among a role's ACLs of the same type.
    #[serde(default)]
    pub priority: i32,
    /// True to allow, false to deny.
    pub allow: bool,
    /// Restricts a publish or subscribe ACL to some packets. Only an MqttAcl sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<Box<Conditions>>,
}

impl Acl {
    /// An ACL with priority 0 and no conditions.
    pub fn new(acl_type: AclType, topic: impl Into<String>, allow: bool) -> Self {
        Self { acl_type, topic: topic.into(), priority: 0, allow, conditions: None }
    }

    /// The topic, followed by any conditions.
    pub fn described_topic(&self) -> String {
        self.conditions.as_ref().map_or(self.topic.clone(), |it| format!("{}{it}", self.topic))
    }
}

/// The action that an ACL applies to. A role's ACLs are listed in this order.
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
    /// A client replays these topics from a stream. Not supported by Mosquitto.
    Replay,
}

impl AclType {
    /// All ACL types, in order.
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

    /// Parses a name case-insensitively, as Mosquitto does.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str().eq_ignore_ascii_case(text))
    }

    /// Whether the type applies to subscribing or unsubscribing.
    pub(crate) const fn is_subscription(self) -> bool {
        self.is_literal() || matches!(self, Self::SubscribePattern | Self::UnsubscribePattern)
    }

    /// The pattern type for the same action.
    pub(crate) const fn as_pattern(self) -> Self {
        match self {
            Self::SubscribeLiteral => Self::SubscribePattern,
            Self::UnsubscribeLiteral => Self::UnsubscribePattern,
            other => other,
        }
    }

    /// Whether the topic is compared literally, without wildcards or substitution.
    pub const fn is_literal(self) -> bool {
        matches!(self, Self::SubscribeLiteral | Self::UnsubscribeLiteral)
    }
}
