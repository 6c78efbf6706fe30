//! Maps a compiled ACL entry back to its MqttAcl rule. Pure.

use broker_policy::Acl;
use operator_api::MqttAcl;

use super::ROLE_PREFIX;
use super::acl_entries::acl_entries;
use super::rule::check_rules;
use super::undecodable_objects::DENY_ONLY;

/// The name of a role's MqttAcl; `None` if the operator does not manage the role.
#[must_use]
pub fn acl_of_role(role: &str) -> Option<&str> {
    Some(role.strip_prefix(ROLE_PREFIX)?.split_once(':')?.1.trim_end_matches(DENY_ONLY))
}

/// The index in `spec.rules` of the rule that compiles to `entry`; `None` if it was edited since.
#[must_use]
pub fn rule_of_entry(acl: &MqttAcl, entry: &Acl) -> Option<usize> {
    let mut rules = check_rules(acl, &mut Vec::new()).into_iter();
    let rule = rules.find(|rule| acl_entries(std::slice::from_ref(rule)).contains(entry))?;
    Some(rule.index)
}
