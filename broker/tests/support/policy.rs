//! Variations of the fixtures' policy.

use broker_policy::{Acl, AclType, Group, Policy, Record, Role, RoleAssignment};

use super::node::policy;

/// The group `pumps` and its role, which allows everything below `pumps/%u`.
pub(crate) fn pumps_group() -> Vec<Record> {
    let acl = |acl_type| Acl::new(acl_type, "pumps/%u/#", true);
    let role = Role { acls: AclType::ALL.map(acl).to_vec(), ..Role::new("pumps") };
    let roles = vec![RoleAssignment::new("pumps")];
    let group = Group { name: "pumps".into(), roles, ..Group::default() };
    vec![Record::Role(role), Record::Group(group)]
}

/// The [`policy`] of these users, with the [`pumps_group`].
pub(crate) fn permissions(own_users: &[&str]) -> Policy {
    let own = policy(own_users);
    own.apply(&own.change(pumps_group(), Vec::new()).unwrap()).unwrap()
}

/// A copy of `policy`, with `edit` applied to each record.
pub(crate) fn edited(policy: &Policy, edit: impl FnMut(&mut Record)) -> Policy {
    let mut records = Vec::from_iter(policy.records().records().map(|record| (**record).clone()));
    records.iter_mut().for_each(edit);
    Policy::from_records(records).unwrap()
}
