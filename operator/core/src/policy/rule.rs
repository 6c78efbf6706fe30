//! Validates the rules of one MqttAcl, and sorts them into evaluation order. Pure.

use std::borrow::Cow;
use std::cmp::Reverse;

use broker_policy::bad_placeholders::{self, PlaceholderError};
use mqtt_protocol::topic::overlaps;
use operator_api::MqttAcl;
use operator_api::acl::{AclConditions, AclRule, Effect, RuleAction, TopicMatch};

use super::conditions::check_conditions;
use super::problem::{Problem, ProblemReason};
use super::validate_names_topics::{check_topic, has_placeholder_level};

/// The valid part of a rule.
#[derive(Debug, Clone)]
pub(super) struct ValidRule<'a> {
    /// Its index in `spec.rules`.
    pub(super) index: usize,
    pub(super) effect: Effect,
    pub(super) actions: Vec<RuleAction>,
    pub(super) topics: Vec<Cow<'a, str>>,
    pub(super) topic_match: TopicMatch,
    pub(super) priority: i32,
    /// The MqttAcl's conditions.
    pub(super) when: Option<&'a AclConditions>,
    /// Allowed topics with unsupported placeholders. They grant nothing, so the rest stays valid.
    pub(super) skipped: Vec<Problem>,
}

impl ValidRule<'_> {
    pub(super) fn allows(&self) -> bool {
        self.effect == Effect::Allow
    }
}

/// The valid parts of all rules, in evaluation order. Errors are added to `problems`.
pub(super) fn check_rules<'a>(acl: &'a MqttAcl, problems: &mut Vec<Problem>) -> Vec<ValidRule<'a>> {
    let rules = acl.spec.rules.iter().enumerate();
    let mut valid: Vec<_> = rules.map(|(index, rule)| check_rule(index, rule, problems)).collect();
    match check_conditions(acl) {
        // The MqttAcl then only denies, and does so unconditionally.
        Some(problem) => problems.push(problem),
        None => valid.iter_mut().for_each(|rule| rule.when = acl.spec.when.as_ref()),
    }
    valid.sort_by_key(|rule| (Reverse(rule.priority), rule.allows(), rule.index));
    valid
}

fn check_rule<'a>(index: usize, rule: &'a AclRule, problems: &mut Vec<Problem>) -> ValidRule<'a> {
    let mut report = |reason, field: &str, message: &str| {
        problems.push(Problem::new(reason, format!("spec.rules[{index}]{field}: {message}")));
    };
    if rule.actions.is_empty() {
        report(ProblemReason::InvalidRule, ".actions", "it is empty; specify at least one action");
    }
    if rule.topics.is_empty() {
        report(ProblemReason::InvalidRule, ".topics", "it is empty; specify at least one topic");
    }
    let is_literal = rule.match_ == TopicMatch::Literal;
    let mut actions = rule.actions.clone();
    actions.sort();
    actions.dedup();
    if is_literal && actions.iter().any(|action| !is_subscription(*action)) {
        report(
            ProblemReason::InvalidRule,
            ".match",
            "Literal is for the actions Subscribe and Unsubscribe; put the others into another rule",
        );
        actions.retain(|action| is_subscription(*action));
    }
    let (mut topics, mut skipped, mut topic_match) = (Vec::new(), Vec::new(), rule.match_);
    for (position, topic) in rule.topics.iter().enumerate() {
        let field = format!(".topics[{position}]");
        let mut topic = Cow::Borrowed(topic.as_str());
        if !is_literal && bad_placeholders::foreign_field(&topic).is_some() {
            topic = bad_placeholders::translate_placeholders(&topic).into();
        }
        if let Some(level) = bad_placeholders::foreign_field(&topic) {
            let mistake = PlaceholderError::Foreign(level.to_owned()).to_string();
            if rule.effect == Effect::Allow {
                let message = format!("spec.rules[{index}]{field}: {mistake}");
                skipped.push(Problem::new(ProblemReason::InvalidTopic, message));
                continue;
            }
            report(ProblemReason::InvalidTopic, &field, &mistake);
            // Another MqttAcl, or the default access, may allow what this was meant to deny.
            (topic, topic_match) =
                (bad_placeholders::widen_placeholders(&topic).into(), TopicMatch::Pattern);
        }
        if let Err(message) = check_topic(&topic) {
            report(ProblemReason::InvalidTopic, &field, &message);
        } else if is_literal && has_placeholder_level(&topic) {
            let message = format!(
                "{topic:?}: %u and %c are placeholders only if match is Pattern; change the topic \
                 or match"
            );
            report(ProblemReason::InvalidTopic, &field, &message);
        } else {
            topics.push(topic);
        }
    }
    ValidRule {
        index,
        effect: rule.effect,
        actions,
        topics,
        topic_match,
        priority: rule.priority,
        when: None,
        skipped,
    }
}

/// A note for each Deny on a prefix, which restricts only that feature.
pub(super) fn prefix_notes(rules: &[ValidRule<'_>]) -> impl Iterator<Item = String> {
    rules.iter().filter(|rule| !rule.allows()).filter_map(|rule| {
        let is_named = |prefix: &&str| rule.topics.iter().any(|topic| topic.starts_with(*prefix));
        let (index, prefix) = (rule.index, ["$delayed/", "$stream/"].into_iter().find(is_named)?);
        Some(format!(
            "spec.rules[{index}]: the topic behind {prefix} stays accessible without the prefix"
        ))
    })
}

/// A note for each rule with a topic that is valid, but does not do what it seems to.
pub(super) fn mistake_notes(rules: &[ValidRule<'_>]) -> impl Iterator<Item = String> {
    rules.iter().filter_map(|rule| {
        let is_reserved = |topic: &str| {
            topic.starts_with("$SYS/") && !overlaps(topic, "$SYS/broker/connection/+/state")
        };
        let only_publishes = rule.allows() && rule.actions == [RuleAction::Publish];
        rule.topics.iter().find_map(|topic| {
            let advice = if topic.contains('*') {
                "* is not a wildcard, and matches only itself; use + for one level or # for the rest"
            } else if only_publishes && is_reserved(topic) {
                "this never applies, because clients can't publish to $SYS"
            } else {
                return None;
            };
            Some(format!("spec.rules[{}]: {topic:?}: {advice}", rule.index))
        })
    })
}

pub(super) fn is_subscription(action: RuleAction) -> bool {
    matches!(action, RuleAction::Subscribe | RuleAction::Unsubscribe)
}
