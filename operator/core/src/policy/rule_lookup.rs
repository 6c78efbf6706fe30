//! Maps a compiled ACL entry back to its MqttAcl rule. Pure.

use broker_policy::Acl;
use operator_api::MqttAcl;

use super::acl_entries::acl_entries;
use super::rule::check_rules;
use super::undecodable_objects::DENY_ONLY;
use super::{CompiledPolicy, ROLE_PREFIX};

/// The namespace and name of a role's MqttAcl; `None` if the operator does not manage the role.
#[must_use]
pub fn acl_of_role(role: &str) -> Option<(&str, &str)> {
    role.strip_prefix(ROLE_PREFIX)?.trim_end_matches(DENY_ONLY).split_once(':')
}

impl CompiledPolicy {
    /// The key of a role's MqttAcl in `acls`, if it is there.
    pub(super) fn key_of_role(&self, role: &str) -> Option<String> {
        let (namespace, name) = acl_of_role(role)?;
        let is_it = |key: &String| {
            self.acls.get(key).is_some_and(|facts| facts.role == role.trim_end_matches(DENY_ONLY))
        };
        [name.to_owned(), format!("{namespace}/{name}")].into_iter().find(is_it)
    }
}

/// The index in `spec.rules` of the rule that compiles to `entry`; `None` if it was edited since.
#[must_use]
pub fn rule_of_entry(acl: &MqttAcl, entry: &Acl) -> Option<usize> {
    let mut rules = check_rules(acl, &mut Vec::new()).into_iter();
    let rule = rules.find(|rule| acl_entries(std::slice::from_ref(rule)).contains(entry))?;
    Some(rule.index)
}
