//! Validates and compiles `spec.when` of an MqttAcl. Pure.

use broker_policy::record::{Conditions, Share, flags_matching};
use operator_api::MqttAcl;
use operator_api::acl::{AclConditions, RuleAction, Subject};

use super::problem::{Problem, ProblemReason};

/// Whether the MqttAcl has anything that Mosquitto cannot enforce.
pub(crate) fn has_conditions(acl: &MqttAcl) -> bool {
    acl.spec.when.is_some() || acl.spec.subjects.iter().any(Subject::selects_clients)
}

/// The conditions of the ACL entries for an action.
pub(super) fn conditions_for(
    when: Option<&AclConditions>,
    action: RuleAction,
) -> Option<Box<Conditions>> {
    let when = when?;
    let levels = when.qos.iter().flatten().copied();
    let share = Share::new(when.shared, when.share_name.clone());
    match action {
        RuleAction::Publish => Conditions::new(flags_matching(levels, when.retain), Share::Any),
        RuleAction::Subscribe => Conditions::new(flags_matching(levels, None), share),
        RuleAction::Receive | RuleAction::Unsubscribe | RuleAction::Replay => None,
    }
}

/// The error in `spec.when`, if there is one.
pub(super) fn check_conditions(acl: &MqttAcl) -> Option<Problem> {
    let when = acl.spec.when.as_ref()?;
    let is_restricted = |action: &RuleAction| conditions_for(Some(when), *action).is_some();
    let restricted = || acl.spec.rules.iter().filter(|rule| rule.actions.iter().any(is_restricted));
    let has = |action| acl.spec.rules.iter().any(|rule| rule.actions.contains(&action));
    let is_prefix =
        |topic: &String| topic.starts_with("$delayed/") || topic.starts_with("$stream/");
    let is_bad_name = |name: &String| {
        name.is_empty() || name.contains(|c: char| "/+#".contains(c) || c.is_control())
    };
    let message = if when
        .qos
        .as_ref()
        .is_some_and(|it| it.is_empty() || it.iter().any(|qos| *qos > 2))
    {
        "spec.when.qos: list at least one of 0, 1 and 2"
    } else if when.share_name.as_ref().is_some_and(is_bad_name) {
        "spec.when.shareName: write one name, without $share/, + or #; for any name, use shared: true"
    } else if when.retain.is_some() && !has(RuleAction::Publish) {
        "spec.when.retain: it restricts only Publish, which no rule has; remove it"
    } else if (when.shared.is_some() || when.share_name.is_some()) && !has(RuleAction::Subscribe) {
        "spec.when: shared and shareName restrict only Subscribe, which no rule has; remove them"
    } else if when.qos.is_some() && !has(RuleAction::Publish) && !has(RuleAction::Subscribe) {
        "spec.when.qos: it restricts only Publish and Subscribe, which no rule has; remove it"
    } else if restricted().any(|rule| rule.topics.iter().any(is_prefix)) {
        "spec.when: it can't restrict a rule for $delayed/ or $stream/; write the topic without the prefix"
    } else {
        return None;
    };
    Some(Problem::new(ProblemReason::InvalidRule, message))
}
