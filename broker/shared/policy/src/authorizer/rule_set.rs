//! Compiles ordered roles into ranked rules, and evaluates them. Pure.

use std::collections::HashMap;
use std::sync::Arc;

use super::conditional_rules::ConditionalRules;
use super::decision::AclDecision;
use super::explanation::Explanation;
use super::rule_set_cache::RuleSource;
use super::trie::{Search, Trie, UNRANKED};
use super::{Action, Identity, dollar_prefix_acls, shared_subscription};
use crate::bad_placeholders::corrected_denial;
use crate::digest::Digest;
use crate::external_user::AuthorizationService;
use crate::record::{Acl, AclType, DefaultAccess, Flags, Record, Role, Substitution};
use crate::record_set::Entry;
use crate::team;
use mqtt_protocol::topic::{has_wildcard, matches};

/// The only `$SYS` topic that clients may publish to. Bridges report their state on it.
const BRIDGE_STATE: &str = "$SYS/broker/connection/+/state";
pub(super) const CONTROL: &str = "$CONTROL";

/// The compiled rules shared by clients with the same ordered roles and default access.
#[derive(Debug)]
pub(crate) struct RuleSet {
    key: Digest,
    basis: Basis,
    pub(super) default_access: DefaultAccess,
    roles: Vec<Arc<Entry>>,
    /// Indexed by rank, which is the evaluation order.
    rules: Vec<Rule>,
    publish: Trie,
    receive: Trie,
    subscribe: Trie,
    unsubscribe: Trie,
    replay: Trie,
    pub(super) conditional: ConditionalRules,
    /// The group ACLs that [reach `$` filters](shared_subscription::reaches_dollar_filters), by action.
    dollar_groups: HashMap<Action, Trie>,
    /// The [prefix ACLs](dollar_prefix_acls), by action.
    prefixes: HashMap<Action, Trie>,
    /// The same rules with invalid placeholders treated as literal text, if there are any.
    pub(super) uncorrected: Option<Arc<Self>>,
    subscribe_literals: HashMap<Box<str>, u32>,
    unsubscribe_literals: HashMap<Box<str>, u32>,
    /// The rank of the first role that forbids wildcard subscriptions.
    wildcard_denial: u32,
    /// The prefix that a [team]'s share names need, and the rank of the rule that denies others.
    share_prefix: Option<(String, u32)>,
    /// Whether an Allow for a filter also covers shared subscriptions. Optional in Mosquitto's
    /// formats.
    extends_to_shared: bool,
    /// Per action: the first rank after a role whose [`Role::allows_rest`] allows it.
    allowed_from: [u32; Action::ALL.len()],
    /// Per action: whether any rule uses `%u` or `%c`.
    depends_on_identity: [bool; Action::ALL.len()],
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Basis {
    Roles,
    Asked,
    Service(Box<AuthorizationService>),
    UnknownUser,
    AnonymousRefused,
}

/// A compiled rule, with the role and ACL that it came from.
#[derive(Debug, Clone, Copy)]
struct Rule {
    /// Index among the roles.
    role: usize,
    /// Index among the role's ACLs; `None`: the role's denial of wildcard subscriptions.
    acl: Option<usize>,
    allow: bool,
}

impl RuleSet {
    pub(super) fn compile(key: Digest, source: RuleSource, default_access: DefaultAccess) -> Self {
        let (basis, roles) = match source {
            RuleSource::Roles(roles) => (Basis::Roles, roles),
            RuleSource::Asked(roles) => (Basis::Asked, roles),
            RuleSource::Service(roles, service) => (Basis::Service(service.into()), roles),
            RuleSource::UnknownUser => (Basis::UnknownUser, Vec::new()),
            RuleSource::AnonymousRefused => (Basis::AnonymousRefused, Vec::new()),
        };
        let mut compiled = Self::compile_uncorrected(key, basis.clone(), roles, default_access);
        if compiled.add_corrected_denials() {
            let uncorrected =
                Self::compile_uncorrected(key, basis, compiled.roles.clone(), default_access);
            compiled.uncorrected = Some(Arc::new(uncorrected));
            compiled.find_placeholders();
        }
        compiled
    }

    fn compile_uncorrected(
        key: Digest,
        basis: Basis,
        roles: Vec<Arc<Entry>>,
        default_access: DefaultAccess,
    ) -> Self {
        let mut compiled = Self {
            key,
            basis,
            default_access,
            roles,
            rules: Vec::new(),
            publish: Trie::default(),
            receive: Trie::default(),
            subscribe: Trie::default(),
            unsubscribe: Trie::default(),
            replay: Trie::default(),
            conditional: ConditionalRules::default(),
            dollar_groups: HashMap::new(),
            prefixes: HashMap::new(),
            uncorrected: None,
            subscribe_literals: HashMap::new(),
            unsubscribe_literals: HashMap::new(),
            wildcard_denial: UNRANKED,
            share_prefix: None,
            extends_to_shared: false,
            allowed_from: [UNRANKED; Action::ALL.len()],
            depends_on_identity: [false; Action::ALL.len()],
        };
        for index in 0..compiled.roles.len() {
            let entry = Arc::clone(&compiled.roles[index]);
            if let Record::Role(role) = &*entry.record {
                compiled.add_role(index, role);
            }
        }
        compiled.find_placeholders();
        compiled
    }

    fn find_placeholders(&mut self) {
        self.depends_on_identity = Action::ALL
            .map(|it| self.trie(it).has_placeholders() || self.conditional.has_placeholders(it));
    }

    const fn trie(&self, action: Action) -> &Trie {
        match action {
            Action::Publish => &self.publish,
            Action::Receive => &self.receive,
            Action::Subscribe => &self.subscribe,
            Action::Unsubscribe => &self.unsubscribe,
            Action::Replay => &self.replay,
        }
    }

    /// Whether the decision can depend on the username or client ID.
    pub(super) const fn depends_on_identity(&self, action: Action) -> bool {
        self.depends_on_identity[action as usize]
    }

    /// Whether there are patterns to search for this action.
    pub(super) fn has_rules(&self, action: Action) -> bool {
        !self.trie(action).is_empty()
    }

    /// Ranks a role's rules after those of the preceding roles. The ACLs are normalised: sorted by
    /// type (literals before patterns), then by priority.
    fn add_role(&mut self, index: usize, role: &Role) {
        if !role.allow_wildcard_subscriptions {
            let rank = self.push(Rule { role: index, acl: None, allow: false });
            self.wildcard_denial = self.wildcard_denial.min(rank);
        }
        self.extends_to_shared |= role.extends_to_shared;
        let names = role.substitution;
        for (position, acl) in role.evaluated_acls() {
            let rank = self.push(Rule { role: index, acl: Some(position), allow: acl.allow });
            if let Some(namespace) = team::namespace_of_role(&role.name) {
                self.share_prefix = Some((team::prefix_of(namespace), rank));
                continue;
            }
            self.extends_to_shared |=
                role.is_from_operator() && acl.allow && acl.acl_type.is_subscription();
            self.insert(role, acl, rank, names);
        }
        let next = u32::try_from(self.rules.len()).unwrap_or(UNRANKED);
        for (from, action) in self.allowed_from.iter_mut().zip(Action::ALL) {
            if role.allows_rest.is_some_and(|rest| is_allowed_by_default(rest, action)) {
                *from = next.min(*from);
            }
        }
    }

    /// Adds the intended form of each Deny with an invalid placeholder. Returns whether there were
    /// any.
    fn add_corrected_denials(&mut self) -> bool {
        let mut has_mistake = false;
        for rank in (0..UNRANKED).take(self.rules.len()) {
            let corrected =
                self.acl(rank).and_then(|(role, acl)| corrected_denial(acl, role.substitution));
            let Some(acl) = corrected else { continue };
            let entry = Arc::clone(&self.roles[self.rules[rank as usize].role]);
            if let Record::Role(role) = &*entry.record {
                self.insert(role, &acl, rank, Substitution::Anywhere);
                has_mistake = true;
            }
        }
        has_mistake
    }

    fn insert(&mut self, role: &Role, acl: &Acl, rank: u32, names: Substitution) {
        if let Some(conditions) = &acl.conditions {
            return self.conditional.insert(acl, conditions, rank, names);
        }
        let topic = acl.topic.as_str();
        if let Some((action, scope)) = dollar_prefix_acls::action_and_filter(role, acl) {
            self.prefixes.entry(action).or_default().insert(&scope, rank, names);
        }
        let pattern_of = match acl.acl_type {
            AclType::SubscribePattern => Some(Action::Subscribe),
            AclType::UnsubscribePattern => Some(Action::Unsubscribe),
            _ => None,
        };
        if let Some(action) =
            pattern_of.filter(|_| shared_subscription::reaches_dollar_filters(acl))
        {
            self.dollar_groups.entry(action).or_default().insert(topic, rank, names);
        }
        match acl.acl_type {
            AclType::PublishClientSend => self.publish.insert(topic, rank, names),
            AclType::PublishClientReceive => self.receive.insert(topic, rank, names),
            AclType::SubscribePattern => {
                self.subscribe.insert(topic, rank, names);
                if role.plus_covers_hash {
                    self.subscribe.insert_hash_for_plus(topic, rank, names);
                }
            }
            AclType::UnsubscribePattern => self.unsubscribe.insert(topic, rank, names),
            AclType::Replay => self.replay.insert(topic, rank, names),
            AclType::SubscribeLiteral => {
                self.subscribe_literals.entry(topic.into()).or_insert(rank);
            }
            AclType::UnsubscribeLiteral => {
                self.unsubscribe_literals.entry(topic.into()).or_insert(rank);
            }
        }
    }

    /// The first [prefix ACL](dollar_prefix_acls) that matches, if it is a Deny.
    pub(super) fn prefix_denial(
        &self,
        action: Action,
        text: std::fmt::Arguments<'_>,
        identity: &Identity,
    ) -> Option<Explanation> {
        let patterns = self.prefixes.get(&action)?;
        let rank = patterns.search(Search::TopicName, &text.to_string(), identity, UNRANKED);
        let allow = self.rules.get(rank as usize)?.allow;
        (!allow).then(|| self.explain(action, AclDecision::Rule { rank, allow }))
    }

    /// The ACLs for an action, in evaluation order.
    pub(super) fn acls(&self, action: Action) -> impl Iterator<Item = &Acl> {
        let all = (0..UNRANKED).take(self.rules.len()).filter_map(|rank| Some(self.acl(rank)?.1));
        all.filter(move |acl| Action::of(acl.acl_type) == action)
    }

    fn push(&mut self, rule: Rule) -> u32 {
        let rank = u32::try_from(self.rules.len()).unwrap_or(UNRANKED);
        self.rules.push(rule);
        rank
    }

    pub(super) const fn key(&self) -> &Digest {
        &self.key
    }

    /// The central authorisation decision. The caller resolves all prefixes except `$share/GROUP/`.
    pub(super) fn decide(
        &self,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        let verdict = self.decide_by_basis(action, topic, flags, identity);
        match verdict {
            AclDecision::Rule { allow: true, .. } | AclDecision::Default { allow: true }
                if identity.username_only_denies && self.depends_on_identity(action) =>
            {
                self.decide_without_username(action, topic, flags, identity)
            }
            _ => verdict,
        }
    }

    #[cold]
    fn decide_without_username(
        &self,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        self.decide_by_basis(action, topic, flags, &Identity { username: None, ..identity.clone() })
    }

    #[inline(always)]
    fn decide_by_basis(
        &self,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        match &self.basis {
            Basis::Roles => self.decide_by_rules(action, topic, flags, identity),
            Basis::Asked => self.decide_or_defer(action, topic, flags, identity),
            Basis::Service(service) => {
                self.decide_with_service(service, action, topic, flags, identity)
            }
            Basis::UnknownUser => AclDecision::UnknownUser,
            Basis::AnonymousRefused => AclDecision::AnonymousRefused,
        }
    }

    #[inline(always)]
    pub(super) fn decide_by_rules(
        &self,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        if action == Action::Publish && is_reserved(topic) {
            return AclDecision::ReservedTopic;
        }
        let real = shared_subscription::without_share_prefix(action, topic);
        let mut rank = self.lowest_rank(self.trie(action), action, real, identity);
        if !self.conditional.is_empty() {
            rank = self.conditional.lowest_rank(action, [topic, real], flags, identity, rank);
        }
        if real.len() == topic.len() || action == Action::Replay {
            return self.decision_at_rank(action, real, rank);
        }
        self.decide_shared(action, topic, rank, identity)
    }

    /// Applies the [group ACLs](shared_subscription) to a shared subscription whose filter matched at `rank`.
    #[cold]
    fn decide_shared(
        &self,
        action: Action,
        topic: &str,
        rank: u32,
        identity: &Identity,
    ) -> AclDecision {
        let group = topic.split('/').nth(1).filter(|_| action == Action::Subscribe);
        if let Some(denial) = group.and_then(|group| self.foreign_share_denial(group)) {
            return denial;
        }
        let filter = shared_subscription::without_share_prefix(action, topic);
        let by_filter = self.decision_at_rank(action, filter, rank);
        let patterns = match filter.starts_with('$') && !by_filter.is_allowed() {
            true => self.dollar_groups.get(&action),
            false => Some(self.trie(action)),
        };
        let group_rank = match patterns {
            Some(patterns) => self.lowest_rank(patterns, action, topic, identity),
            None => self.lowest_rank(&Trie::default(), action, topic, identity),
        };
        let by_group = self.decision_at_rank(action, filter, group_rank);
        let is_first_mqtt_acl =
            rank < group_rank && self.acl(rank).is_some_and(|(role, _)| role.is_from_operator());
        let filter_decides = match (by_filter, by_group) {
            _ if is_first_mqtt_acl => true,
            (AclDecision::Rule { allow: false, .. }, AclDecision::Rule { allow: true, .. }) => {
                !self.overrides_denial(group_rank, rank)
            }
            (_, AclDecision::Rule { .. }) => false,
            _ => self.extends_to_shared || !by_filter.is_allowed(),
        };
        if filter_decides { by_filter } else { by_group }
    }

    /// The prefix that the share names of the client's team need.
    pub(super) fn share_prefix(&self) -> Option<&str> {
        Some(&self.share_prefix.as_ref()?.0)
    }

    /// The denial of a share name without the prefix of the client's team.
    pub(super) fn foreign_share_denial(&self, name: &str) -> Option<AclDecision> {
        let (prefix, rank) = self.share_prefix.as_ref()?;
        (!name.starts_with(prefix)).then_some(AclDecision::Rule { rank: *rank, allow: false })
    }

    /// Whether a group ACL is an exception to a Deny and has enough priority to override it.
    fn overrides_denial(&self, group_rank: u32, denial_rank: u32) -> bool {
        let is_first = group_rank < denial_rank;
        let Some(((role, group), (other, denial))) =
            self.acl(group_rank).zip(self.acl(denial_rank))
        else {
            return is_first;
        };
        shared_subscription::is_exception(group, denial)
            && (is_first
                || shared_subscription::applies_at_any_priority(group, denial)
                || role.name == other.name && group.priority >= denial.priority)
    }

    pub(super) const fn uses_http_authorizer(&self) -> bool {
        matches!(self.basis, Basis::Service(_))
    }

    /// The name of the role that has the rule with this rank.
    pub(super) fn role_name(&self, rank: u32) -> &str {
        self.roles[self.rules[rank as usize].role].key.name()
    }

    /// The ACL with this rank, and its role.
    pub(super) fn acl(&self, rank: u32) -> Option<(&Role, &Acl)> {
        let rule = self.rules.get(rank as usize)?;
        let Record::Role(role) = &*self.roles[rule.role].record else { return None };
        Some((role, &role.acls[rule.acl?]))
    }

    /// The decision of the rule with this rank, falling back to default access.
    #[inline(always)]
    fn decision_at_rank(&self, action: Action, topic: &str, rank: u32) -> AclDecision {
        let allowed_from = self.allowed_from[action as usize];
        if allowed_from != UNRANKED && rank >= allowed_from && !topic.starts_with(CONTROL) {
            return AclDecision::Default { allow: true };
        }
        if let Some(rule) = self.rules.get(rank as usize) {
            return AclDecision::Rule { rank, allow: rule.allow };
        }
        if topic.starts_with(CONTROL) {
            return AclDecision::ControlTopic;
        }
        AclDecision::Default { allow: is_allowed_by_default(self.default_access, action) }
    }

    fn lowest_rank(
        &self,
        patterns: &Trie,
        action: Action,
        topic: &str,
        identity: &Identity,
    ) -> u32 {
        let literal = |literals: &HashMap<Box<str>, u32>| {
            if literals.is_empty() { UNRANKED } else { *literals.get(topic).unwrap_or(&UNRANKED) }
        };
        let (search, bound) = match action {
            Action::Publish | Action::Receive => (Search::TopicName, UNRANKED),
            Action::Subscribe => {
                let is_denied = self.wildcard_denial != UNRANKED && has_wildcard(topic);
                let denial = if is_denied { self.wildcard_denial } else { UNRANKED };
                (Search::TopicFilter, denial.min(literal(&self.subscribe_literals)))
            }
            Action::Unsubscribe => (Search::TopicFilter, literal(&self.unsubscribe_literals)),
            // A topic name is a filter that covers only itself.
            Action::Replay => (Search::TopicFilter, UNRANKED),
        };
        patterns.search(search, topic, identity, bound)
    }
}

/// Whether this default access allows the action.
fn is_allowed_by_default(access: DefaultAccess, action: Action) -> bool {
    action.access_kind().is_some_and(|kind| access.allows(kind))
}

/// Whether publishing to the topic is forbidden regardless of ACLs.
fn is_reserved(topic: &str) -> bool {
    topic.starts_with('$')
        && (topic.starts_with("$share")
            || topic.starts_with("$SYS") && !matches(BRIDGE_STATE, topic))
}
