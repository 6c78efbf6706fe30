//! May this client do this with that topic? Rule sets are compiled, shared and explained. Pure.
//!
//! A rule set is an ordered list of roles, flattened into ranked rules: the matching rule with the
//! lowest rank decides. It is compiled once for all clients with the same ordered roles; what
//! differs between them, the names that `%u` and `%c` stand for, is given with each question.

mod cache;
mod decision_cache;
mod explanation;
mod grants;
mod prefixes;
mod rule_set;
mod shared;
mod trie;

#[cfg(test)]
mod naive;
#[cfg(test)]
mod property_test;

use std::sync::Arc;

use mqtt_protocol::types::QoS;

pub use decision_cache::DecisionCache;
pub use explanation::{Because, Explanation};
pub use grants::Grants;
pub use shared::after_group;

pub(crate) use cache::{RuleSetCache, RuleSource};
use rule_set::{RuleSet, Verdict};

use crate::digest::Digest;
use crate::login_acl::{self, ANY_FLAGS, Flags, LoginAcl};
use crate::record::AccessKind;

/// What a client is about to do, or the broker for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// The client publishes to a topic name; a Will Message too.
    Publish,
    /// The broker delivers a message with a topic name to the client, retained ones too.
    Receive,
    /// The client subscribes to a topic filter, `$share/...` included.
    Subscribe,
    /// The client unsubscribes from a topic filter.
    Unsubscribe,
    /// The client reads the past of a stream: with a topic filter, or one message with a topic name.
    /// Only a rule of the policy allows it. No default does, and no source of identity is asked.
    Replay,
}

impl Action {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::Publish, Self::Receive, Self::Subscribe, Self::Unsubscribe, Self::Replay];

    /// The default access that decides where no ACL matches; `None`: the action is then denied.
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

/// The names a client has; `%u` and `%c` stand for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) username: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    /// Whether a Deny with `%u` applies, but an Allow with it grants nothing.
    pub(crate) username_only_denies: bool,
}

impl Identity {
    /// Whether both are copies of one. Cheaper than a comparison of the names.
    fn is_same_allocation(&self, other: &Self) -> bool {
        let is_same_username = match (&self.username, &other.username) {
            (Some(own), Some(other)) => Arc::ptr_eq(own, other),
            (None, None) => true,
            _ => false,
        };
        is_same_username && Arc::ptr_eq(&self.client_id, &other.client_id)
    }
}

/// The rights of one client. A copy is cheap; the rules are shared with the clients that have the
/// same roles in the same order.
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

    /// Decides as brokers below feature level 9 do, so that all apply the log alike. They skip a Deny
    /// with `%u` for an identity provider's username with `/`, and read a mistaken placeholder as text.
    pub fn act_as_below_level_9(&mut self) {
        if let Some(rules) = self.rules.uncorrected.clone() {
            self.rules = rules;
        }
        if self.identity.username_only_denies {
            self.identity.username = None;
        }
    }

    /// Names the content of the rules.
    pub(crate) fn rules_key(&self) -> &Digest {
        self.rules.key()
    }

    /// The same client with the rules of another one.
    pub(crate) fn under_rules_of(&self, other: &Self) -> Self {
        Self {
            rules: Arc::clone(&other.rules),
            identity: self.identity.clone(),
            acl: self.acl.clone(),
        }
    }

    /// Whether the client may do this with the topic name (publish, receive) or the topic filter
    /// (subscribe, unsubscribe). Replay takes either.
    ///
    /// Cost: a search down the topic's levels. At each level it follows the rules' literal level,
    /// their `+`, `%u` and `%c`, those that exist and could still beat the best rule found; it
    /// visits no node of the rules twice. It allocates nothing. Who asks often the same asks
    /// through a [`DecisionCache`].
    ///
    /// Where the client's source [is asked](Self::is_asked), receiving and subscribing count as
    /// allowed, so that nothing is dropped before the answer. Publishing does not, except on the topic of the will.
    pub fn allows(&self, action: Action, topic: &str) -> bool {
        self.decide(action, topic, ANY_FLAGS).is_allowed()
    }

    /// Whether a decision can depend on QoS or RETAIN, so that it can't be cached by topic.
    #[inline]
    pub fn reads_flags(&self) -> bool {
        self.acl.as_ref().is_some_and(|acl| acl.reads_flags)
    }

    /// The second check of a publish or subscription, for its QoS and RETAIN flag. The other methods
    /// answer for the most favourable ones.
    #[inline]
    pub fn allows_flags(&self, action: Action, topic: &str, qos: QoS, retain: bool) -> bool {
        !self.reads_flags() || {
            let verdict = self.decide(action, topic, login_acl::flags(qos, retain));
            verdict.is_allowed() || matches!(verdict, Verdict::Asked { .. })
        }
    }

    /// Whether the client may hold a subscription with this QoS.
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

    /// The login's ACL can deny anything, but it allows only in place of default access.
    #[inline]
    fn decide(&self, action: Action, topic: &str, flags: Flags) -> Verdict {
        let verdict = self.rules.decide(action, topic, &self.identity);
        let Some(acl) = &self.acl else { return verdict };
        match acl.decide(action, shared::real_filter(action, topic), flags) {
            Some((rank, allow)) if !allow || matches!(verdict, Verdict::Default { .. }) => {
                Verdict::Login { rank, allow }
            }
            _ => verdict,
        }
    }

    /// Whether the client's source of identity has the last word about this.
    pub fn is_asked(&self, action: Action, topic: &str) -> bool {
        matches!(self.decide(action, topic, ANY_FLAGS), Verdict::Asked { .. })
    }

    /// The decision with the reason: which ACL of which role, or which default.
    pub fn explain(&self, action: Action, topic: &str) -> Explanation {
        self.explain_for(action, topic, ANY_FLAGS)
    }

    /// As [`Self::explain`], for a publish with this QoS and RETAIN flag.
    pub fn explain_flags(&self, topic: &str, qos: QoS, retain: bool) -> Explanation {
        self.explain_for(Action::Publish, topic, login_acl::flags(qos, retain))
    }

    fn explain_for(&self, action: Action, topic: &str, flags: Flags) -> Explanation {
        match (self.decide(action, topic, flags), &self.acl) {
            (Verdict::Login { rank, .. }, Some(acl)) => acl.explain(action, rank as usize),
            (verdict, _) => self.rules.explain(action, verdict),
        }
    }

    /// Whether the other has the same rights: the same names, and rules of the same content. A
    /// session whose rights stayed the same needs no second look after a policy change.
    pub fn has_same_rights(&self, other: &Self) -> bool {
        self.rules.key() == other.rules.key()
            && self.identity == other.identity
            && self.acl == other.acl
    }
}
