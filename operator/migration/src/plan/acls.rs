//! Turns rules of which the first match decides into MqttAcls with priorities.
//!
//! Only rules with opposite effects need an order, and only if a client can have both. Each rule
//! therefore gets the first *level* after all such earlier rules, and a level is a priority.

use std::collections::{BTreeMap, BTreeSet};

use broker_policy::external_user::{EVERYONE, group_of_user};
use operator_api::acl::{
    self, AclConditions, Effect, RuleAction, Subject, TopicMatch, UserSelector,
};
use operator_api::{ClusterRef, MqttAcl, MqttAclSpec};

use super::Plan;
use crate::{Difference, Error, object_name};

const PRIORITY_MAX: i32 = 1_000;
/// Maximum subjects and rules of an MqttAcl.
const ENTRIES_MAX: usize = 64;
const TOPICS_MAX: usize = 32;

/// A set of clients.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// All MqttUsers.
    Users,
    /// All users of identity providers.
    External,
    /// The MqttUser with this username.
    User(String),
    /// An identity provider's user with this username.
    ExternalUser(String),
    /// The MqttUsers in this group.
    Group(String),
    /// All clients that meet these conditions.
    Clients(Selector),
}

/// The fields of an MqttAcl's subject that select clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    /// `clientID`.
    pub client_id: Option<String>,
    /// `clientIDPattern`.
    pub client_id_pattern: Option<String>,
    /// `usernamePattern`.
    pub username_pattern: Option<String>,
}

/// An action on a topic filter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleTopic {
    /// Publishing to matching topics.
    Publish(String),
    /// Subscribing to the filters that it covers.
    Subscribe(String),
    /// Subscribing to exactly this filter.
    SubscribeLiteral(String),
    /// Receiving messages of matching topics, through any subscription.
    Receive(String),
}

/// A rule with valid topics.
#[derive(Debug, Clone)]
pub struct AclRule {
    /// Whether it allows or denies.
    pub allows: bool,
    /// The clients that it applies to.
    pub audience: BTreeSet<Audience>,
    /// What it allows or denies.
    pub topics: Vec<RuleTopic>,
}

/// The rules so far, merged by level, effect, audience and conditions.
#[derive(Default)]
pub(super) struct Levels {
    rules: BTreeMap<(i32, bool, BTreeSet<Audience>, AclConditions), BTreeSet<RuleTopic>>,
    /// By effect, the first level after its rules: all of them, those for many users, and those for one.
    after_any: [i32; 2],
    after_many: [i32; 2],
    after_one: BTreeMap<Audience, [i32; 2]>,
}

/// What the report says about a rule that was expanded for each user.
pub const EXPANSION_ADVICE: &str = "The placeholders within topic levels of these rules were applied to the imported users. Add new users to their MqttAcls";

/// Replaces `${username}` within a level, where `%u` cannot stand. `None` if the result would be
/// read differently.
#[must_use]
pub fn expand_username(topic: &str, username: &str) -> Option<String> {
    let is_plain = !username.contains(['+', '#', '%', '$', '{']);
    is_plain.then(|| topic.replace("${username}", username))
}

impl Plan<'_> {
    /// Adds a rule that applies unless an earlier one matches.
    pub fn add_rule(&mut self, rule: AclRule) {
        self.add_rule_when(rule, &AclConditions::default());
    }

    /// As [`Self::add_rule`], for some messages and subscriptions.
    pub fn add_rule_when(
        &mut self,
        AclRule { allows, audience, mut topics }: AclRule,
        when: &AclConditions,
    ) {
        if *when != AclConditions::default() {
            // Rules for these prefixes have no conditions, so an Allow is omitted and a Deny grows.
            let is_prefix = |it: &mut RuleTopic| {
                let (RuleTopic::Publish(text)
                | RuleTopic::Subscribe(text)
                | RuleTopic::SubscribeLiteral(text)
                | RuleTopic::Receive(text)) = it;
                text.starts_with("$delayed/") || text.starts_with("$stream/")
            };
            let topics = Vec::from_iter(topics.extract_if(.., is_prefix).filter(|_| !allows));
            self.add_rule(AclRule { allows, audience: audience.clone(), topics });
        }
        if audience.is_empty() || topics.is_empty() {
            return;
        }
        let (levels, own, opposite) = (&mut self.acls, usize::from(allows), usize::from(!allows));
        let is_one = |who: &Audience| matches!(who, Audience::User(_) | Audience::ExternalUser(_));
        let first_level = |who| match is_one(who) {
            true => levels.after_many[opposite]
                .max(levels.after_one.get(who).map_or(0, |it| it[opposite])),
            false => levels.after_any[opposite],
        };
        let level = audience.iter().map(first_level).max().unwrap_or(0);
        for who in &audience {
            let after = match is_one(who) {
                true => &mut levels.after_one.entry(who.clone()).or_default()[own],
                false => &mut levels.after_many[own],
            };
            *after = (*after).max(level + 1);
        }
        levels.after_any[own] = levels.after_any[own].max(level + 1);
        levels.rules.entry((level, allows, audience, when.clone())).or_default().extend(topics);
    }

    /// Hides dead letters from all but these users, since each contains a message whose topic may be
    /// denied. This includes those of rules and bridges that are added later, as for a cut-over.
    pub fn deny_dead_letters(&mut self, superusers: &[String]) {
        let topic = RuleTopic::Receive("dead-letter/+".to_owned());
        let audience = superusers.iter().cloned().map(Audience::User).collect();
        self.add_rule(AclRule { allows: true, audience, topics: vec![topic.clone()] });
        self.deny_everyone(topic);
    }

    /// Adds a Deny rule for all MqttUsers and external users.
    pub fn deny_everyone(&mut self, topic: RuleTopic) {
        let audience = [Audience::Users, Audience::External].into();
        self.add_rule(AclRule { allows: false, audience, topics: vec![topic] });
    }

    /// An MqttAcl names an MqttUser by its object name, which a later one must therefore have.
    pub(super) fn report_missing_users(&mut self) {
        for who in self.acls.rules.keys().flat_map(|(.., audience, _)| audience) {
            if let Audience::User(name) = who
                && !self.users.contains_key(name)
            {
                let text = "MqttAcls refer to these users, who are not imported. Their rules, including Deny rules, apply only if you give each MqttUser the name in brackets";
                self.report.entry_for(
                    Difference::Different,
                    text,
                    format!("{name} ({})", object_name(name)),
                );
            }
        }
    }

    pub(super) fn acl_manifests(&self) -> Result<Vec<MqttAcl>, Error> {
        let mut manifests = Vec::new();
        for ((level, allows, audience, when), topics) in &self.acls.rules {
            if *level > 2 * PRIORITY_MAX {
                let reason =
                    "Allow and Deny alternate more than 2000 times: group the rules by effect";
                return Err(Error::invalid_object("MqttAcl", "priorities", &[reason]));
            }
            let subjects = Vec::from_iter(audience.iter().map(audience_subject));
            let rules = build_rules(if *allows { Effect::Allow } else { Effect::Deny }, topics);
            let parts = subjects
                .chunks(ENTRIES_MAX)
                .flat_map(|it| rules.chunks(ENTRIES_MAX).map(move |rules| (it, rules)));
            for (part, (subjects, rules)) in parts.enumerate() {
                let effect = if *allows { "allow" } else { "deny" };
                let who = Vec::from_iter(audience.iter().map(audience_label)).join(" ");
                let suffix = if *when == AclConditions::default() {
                    String::new()
                } else {
                    format!("-{}", serde_json::json!(when))
                };
                let name = object_name(&format!(
                    "{}-{level}-{effect}-{who}-{part}{suffix}",
                    self.options.name
                ));
                let cluster = ClusterRef::new(self.options.name);
                let mut spec = MqttAclSpec::new(
                    cluster,
                    subjects.to_vec(),
                    PRIORITY_MAX - level,
                    rules.to_vec(),
                );
                spec.when = relevant_conditions(when, rules);
                let mut manifest = MqttAcl::new(&name, spec);
                manifest.metadata.namespace = self.options.namespace.map(str::to_owned);
                manifests.push(manifest);
            }
        }
        Ok(manifests)
    }
}

/// An MqttAcl rejects a condition that restricts none of its rules.
fn relevant_conditions(when: &AclConditions, rules: &[acl::AclRule]) -> Option<AclConditions> {
    let (mut when, has) =
        (when.clone(), |action| rules.iter().any(|it| it.actions.contains(&action)));
    when.retain.take_if(|_| !has(RuleAction::Publish));
    Some(when).filter(|it| *it != AclConditions::default())
}

fn audience_label(who: &Audience) -> String {
    match who {
        Audience::Users => "users".to_owned(),
        Audience::External => "external".to_owned(),
        Audience::User(name) => format!("user-{name}"),
        Audience::ExternalUser(name) => format!("external-user-{name}"),
        Audience::Group(name) => format!("group-{name}"),
        Audience::Clients(Selector { client_id, client_id_pattern, username_pattern }) => {
            let parts = [
                ("client", client_id),
                ("clients", client_id_pattern),
                ("users", username_pattern),
            ];
            Vec::from_iter(
                parts
                    .into_iter()
                    .filter_map(|(kind, text)| Some(format!("{kind}-{}", text.as_ref()?))),
            )
            .join("\0")
        }
    }
}

fn audience_subject(who: &Audience) -> Subject {
    match who {
        Audience::Users => Subject::users(UserSelector::default()),
        Audience::External => Subject::group(EVERYONE),
        Audience::User(name) => Subject::user(&object_name(name)),
        Audience::ExternalUser(name) => Subject::group(&group_of_user(name)),
        Audience::Group(name) => Subject::group(name),
        Audience::Clients(selector) => {
            let mut subject = Subject::default();
            Selector {
                client_id: subject.client_id,
                client_id_pattern: subject.client_id_pattern,
                username_pattern: subject.username_pattern,
            } = selector.clone();
            subject
        }
    }
}

fn build_rules(effect: Effect, topics: &BTreeSet<RuleTopic>) -> Vec<acl::AclRule> {
    let mut by_kind: [Vec<String>; 4] = Default::default();
    for topic in topics {
        match topic {
            RuleTopic::Publish(text) => by_kind[0].push(text.clone()),
            RuleTopic::Subscribe(text) => by_kind[1].push(text.clone()),
            RuleTopic::SubscribeLiteral(text) => by_kind[2].push(text.clone()),
            RuleTopic::Receive(text) => by_kind[3].push(text.clone()),
        }
    }
    let kinds = [
        (RuleAction::Publish, TopicMatch::Pattern),
        (RuleAction::Subscribe, TopicMatch::Pattern),
        (RuleAction::Subscribe, TopicMatch::Literal),
        (RuleAction::Receive, TopicMatch::Pattern),
    ];
    let rules = kinds.into_iter().zip(&by_kind).flat_map(|((action, match_), topics)| {
        topics.chunks(TOPICS_MAX).map(move |topics| acl::AclRule {
            effect,
            actions: vec![action],
            topics: topics.to_vec(),
            match_,
            priority: 0,
        })
    });
    rules.collect()
}
