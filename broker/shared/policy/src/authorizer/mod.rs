//! Topic authorisation: compiles ACLs into shared rule sets, evaluates them and explains decisions.
//! Pure.
//!
//! A rule set flattens an ordered list of roles into ranked rules, and the matching rule with the
//! lowest rank decides. It is compiled once for all clients with the same ordered roles. The
//! per-client values of `%u` and `%c` are passed with each check.

mod conditional_rules;
mod decision;
mod decision_cache;
mod deferral;
mod dollar_prefix_acls;
mod explanation;
mod external_user_grants;
pub(crate) mod permission_diff;
mod rule_set;
mod rule_set_cache;
mod shared_subscription;
mod trie;

#[cfg(test)]
mod naive;
#[cfg(test)]
mod property_test;

use std::sync::Arc;

use mqtt_protocol::types::QoS;

pub use decision_cache::DecisionCache;
pub use explanation::{Because, Explanation};
pub use external_user_grants::Grants;
pub use shared_subscription::strip_share_prefix;

use decision::AclDecision;
use rule_set::RuleSet;
pub(crate) use rule_set_cache::{RuleSetCache, RuleSource};

use crate::digest::Digest;
use crate::login_acl::LoginAcl;
use crate::record::{ANY_FLAGS, AccessKind, AclType, Flags, each_flag, flags};

/// An operation that requires authorisation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// The client publishes to a topic name. Includes Will Messages.
    Publish,
    /// The broker delivers a message to the client. Includes retained messages.
    Receive,
    /// The client subscribes to a topic filter, `$share/...` included.
    Subscribe,
    /// The client unsubscribes from a topic filter.
    Unsubscribe,
    /// The client replays a stream by topic filter, or one message by topic name. Only a policy ACL
    /// can allow this; default access and identity providers cannot.
    Replay,
}

impl Action {
    /// All actions.
    pub const ALL: [Self; 5] =
        [Self::Publish, Self::Receive, Self::Subscribe, Self::Unsubscribe, Self::Replay];

    /// The action that an ACL of this type applies to.
    const fn of(acl_type: AclType) -> Self {
        match acl_type {
            AclType::PublishClientSend => Self::Publish,
            AclType::PublishClientReceive => Self::Receive,
            AclType::SubscribeLiteral | AclType::SubscribePattern => Self::Subscribe,
            AclType::UnsubscribeLiteral | AclType::UnsubscribePattern => Self::Unsubscribe,
            AclType::Replay => Self::Replay,
        }
    }

    /// The default access that applies if no ACL matches; `None` means deny.
    pub const fn access_kind(self) -> Option<AccessKind> {
        Some(match self {
            Self::Publish => AccessKind::PublishClientSend,
            Self::Receive => AccessKind::PublishClientReceive,
            Self::Subscribe => AccessKind::Subscribe,
            Self::Unsubscribe => AccessKind::Unsubscribe,
            Self::Replay => return None,
        })
    }
}

/// A client's username and client ID, substituted for `%u` and `%c`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) username: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    /// Whether a Deny with `%u` applies, but an Allow with it grants nothing.
    pub(crate) username_only_denies: bool,
}

impl Identity {
    /// Pointer equality, which is cheaper than comparing the names.
    fn is_same_allocation(&self, other: &Self) -> bool {
        let is_same_username = match (&self.username, &other.username) {
            (Some(own), Some(other)) => Arc::ptr_eq(own, other),
            (None, None) => true,
            _ => false,
        };
        is_same_username && Arc::ptr_eq(&self.client_id, &other.client_id)
    }
}

/// A client's permissions. Cheap to clone: the rule set is shared by all clients with the same
/// ordered roles.
#[derive(Debug, Clone)]
pub struct Authorizer {
    rules: Arc<RuleSet>,
    identity: Identity,
    acl: Option<Arc<LoginAcl>>,
}

impl Authorizer {
    pub(crate) const fn new(
        rules: Arc<RuleSet>,
        identity: Identity,
        acl: Option<Arc<LoginAcl>>,
    ) -> Self {
        Self { rules, identity, acl }
    }

    /// Emulates brokers below feature level 9, so that all apply the Raft log identically. They
    /// skip a Deny with `%u` for an external username containing `/`, and treat invalid
    /// placeholders as literal text.
    pub fn emulate_below_level_9(&mut self) {
        if let Some(rules) = self.rules.uncorrected.clone() {
            self.rules = rules;
        }
        if self.identity.username_only_denies {
            self.identity.username = None;
        }
    }

    /// The content digest of the rule set.
    pub(crate) fn rules_key(&self) -> &Digest {
        self.rules.key()
    }

    /// An authorizer with this client's identity and the rule set of `other`.
    pub(crate) fn with_rules_of(&self, other: &Self) -> Self {
        Self {
            rules: Arc::clone(&other.rules),
            identity: self.identity.clone(),
            acl: self.acl.clone(),
        }
    }

    /// An authorizer with this client's identity and only default access.
    pub(crate) fn without_roles(&self) -> Self {
        let (source, defaults) = (RuleSource::Roles(Vec::new()), self.rules.default_access);
        let rules = Arc::new(RuleSet::compile(source.key(defaults), source, defaults));
        Self { rules, identity: self.identity.clone(), acl: None }
    }

    /// Whether the client may perform the action on a topic name (publish, receive) or topic filter
    /// (subscribe, unsubscribe). Replay accepts either.
    ///
    /// Cost: one trie search, without allocation. At each topic level it follows only the literal,
    /// `+`, `%u` and `%c` branches that could beat the best match so far, and it visits no node
    /// twice. Use a [`DecisionCache`] for repeated checks.
    ///
    /// If the decision is [deferred to the provider](Self::is_deferred), receiving and subscribing are
    /// provisionally allowed, so nothing is dropped before the response. Publishing is not, except
    /// to the will topic.
    pub fn allows(&self, action: Action, topic: &str) -> bool {
        self.decide(action, topic, ANY_FLAGS).is_allowed()
    }

    /// Whether a decision can depend on QoS or RETAIN, so that it can't be cached by topic.
    #[inline]
    pub fn depends_on_flags(&self) -> bool {
        self.rules.conditional.depends_on_flags != [false; Action::ALL.len()]
            || self.acl.as_ref().is_some_and(|acl| acl.depends_on_flags)
    }

    /// Whether a rule has a condition on shared subscriptions.
    pub fn depends_on_share(&self) -> bool {
        self.rules.conditional.depends_on_share
    }

    /// Rechecks a publish or subscription with its QoS and RETAIN flag. The other methods assume
    /// the most permissive values.
    #[inline]
    pub fn allows_flags(&self, action: Action, topic: &str, qos: QoS, retain: bool) -> bool {
        !self.depends_on_flags()
            || match self.decide(action, topic, flags(qos, retain)) {
                AclDecision::Asked { .. } if !self.has_flag_conditions(action) => true,
                verdict => verdict.is_allowed(),
            }
    }

    /// Whether an ACL of the policy for this action has a condition on QoS or RETAIN.
    #[inline]
    pub fn has_flag_conditions(&self, action: Action) -> bool {
        self.rules.conditional.depends_on_flags[action as usize]
    }

    /// Whether the action is denied without asking the identity provider.
    pub fn denies(&self, action: Action, topic: &str, qos: QoS, retain: bool) -> bool {
        let verdict = self.decide(action, topic, flags(qos, retain));
        !verdict.is_allowed() && !matches!(verdict, AclDecision::Asked { .. })
    }

    /// Whether the client may have a subscription with this QoS.
    pub fn allows_subscription(&self, filter: &str, qos: QoS) -> bool {
        self.allows(Action::Subscribe, filter)
            && self.allows_flags(Action::Subscribe, filter, qos, false)
    }

    /// The Deny on `$delayed/…` that forbids this delay, even if the client may publish to `topic`.
    pub fn delay_denial(&self, seconds: u32, topic: &str) -> Option<Explanation> {
        self.rules.prefix_denial(
            Action::Publish,
            format_args!("$delayed/{seconds}/{topic}"),
            &self.identity,
        )
    }

    /// The Deny on `$stream/…` or `$share/…` that forbids reading a stream with any topic filter.
    pub fn stream_denial(
        &self,
        stream: &str,
        group: Option<&str>,
        is_replay: bool,
    ) -> Option<Explanation> {
        let (rules, client) = (&self.rules, &self.identity);
        if let Some(denial) = group.and_then(|group| rules.foreign_share_denial(group)) {
            return Some(rules.explain(Action::Subscribe, denial));
        }
        let actions = [Action::Subscribe, Action::Receive].into_iter();
        actions.chain(is_replay.then_some(Action::Replay)).find_map(|action| {
            let denial = rules.prefix_denial(action, format_args!("$stream/{stream}"), client);
            denial.or_else(|| {
                rules.prefix_denial(
                    action,
                    format_args!("$share/{}/$stream/{stream}", group?),
                    client,
                )
            })
        })
    }

    /// The most permissive decision for any of `flags`.
    #[inline]
    fn decide(&self, action: Action, topic: &str, flags: Flags) -> AclDecision {
        match self.has_flag_conditions(action) {
            true => self.decide_each_flag(action, topic, flags),
            false => self.decide_once(action, topic, flags),
        }
    }

    /// Deferral comes first: whether a provider is queried must not depend on the flags.
    #[cold]
    fn decide_each_flag(&self, action: Action, topic: &str, flags: Flags) -> AclDecision {
        let all = each_flag(flags).map(|one| self.decide_once(action, topic, one));
        all.min_by_key(|it| (!matches!(it, AclDecision::Asked { .. }), !it.is_allowed()))
            .unwrap_or(AclDecision::Default { allow: false })
    }

    /// The login ACL can deny anything, but its Allow rules only override default access.
    #[inline]
    fn decide_once(&self, action: Action, topic: &str, flags: Flags) -> AclDecision {
        let verdict = self.rules.decide(action, topic, flags, &self.identity);
        let Some(acl) = &self.acl else { return verdict };
        let real = shared_subscription::without_share_prefix(action, topic);
        let Some((rank, allow)) = acl.decide(action, real, flags) else { return verdict };
        match verdict {
            _ if !allow => AclDecision::Login { rank, allow },
            AclDecision::Default { .. } => AclDecision::Login { rank, allow },
            // Whether the service is queried must not depend on the flags.
            AclDecision::Asked { yields_to_login: true, for_now, .. } if acl.depends_on_flags => {
                AclDecision::Asked { by_rules: true, for_now, yields_to_login: true }
            }
            AclDecision::Asked { yields_to_login: true, .. } => AclDecision::Login { rank, allow },
            _ => verdict,
        }
    }

    /// Whether this decision is deferred to the client's identity provider.
    pub fn is_deferred(&self, action: Action, topic: &str) -> bool {
        matches!(self.decide(action, topic, ANY_FLAGS), AclDecision::Asked { .. })
    }

    /// Whether an [HTTP service](crate::external_user::AuthorizationService) authorises the client.
    pub fn uses_http_authorizer(&self) -> bool {
        self.rules.uses_http_authorizer()
    }

    /// The decision if the provider leaves it to the ACLs and default access.
    pub fn allows_locally(&self, action: Action, topic: &str, qos: QoS, retain: bool) -> bool {
        match self.decide(action, topic, flags(qos, retain)) {
            AclDecision::Asked { by_rules, .. } => by_rules,
            verdict => verdict.is_allowed(),
        }
    }

    /// Whether the client may read a stream with this filter. An HTTP service cannot grant that
    /// alone, because it is not told the stream's name. Conditions on share names also apply to a
    /// consumer `group`.
    pub fn allows_stream_filter(&self, filter: &str, group: Option<&str>, qos: QoS) -> bool {
        let group = group.filter(|_| self.depends_on_share());
        self.allows_subscription(filter, qos)
            && group
                .is_none_or(|it| self.allows_subscription(&format!("$share/{it}/{filter}"), qos))
            && (!self.uses_http_authorizer()
                || self.allows_locally(Action::Subscribe, filter, qos, false))
    }

    /// Returns the decision with the role and ACL, or the default, that determined it.
    pub fn explain(&self, action: Action, topic: &str) -> Explanation {
        self.explain_for(action, topic, ANY_FLAGS)
    }

    /// As [`Self::explain`], for a publish with this QoS and RETAIN flag.
    pub fn explain_flags(&self, topic: &str, qos: QoS, retain: bool) -> Explanation {
        self.explain_for(Action::Publish, topic, flags(qos, retain))
    }

    /// As [`Self::explain`], for the most permissive of these flags.
    pub fn explain_for(&self, action: Action, topic: &str, flags: Flags) -> Explanation {
        match (self.decide(action, topic, flags), &self.acl) {
            (AclDecision::Login { rank, .. }, Some(acl)) => acl.explain(action, rank as usize),
            (verdict, _) => self.rules.explain(action, verdict),
        }
    }

    /// Whether both have the same identity and rule content. A session with unchanged permissions
    /// needs no recheck after a policy change.
    pub fn has_same_permissions(&self, other: &Self) -> bool {
        self.rules.key() == other.rules.key()
            && self.identity == other.identity
            && self.acl == other.acl
    }
}
