//! Teams: the Kubernetes namespaces that share another namespace's cluster. Pure.
//!
//! A team's usernames, client IDs and share names start with its [prefix](prefix_of). ACLs cannot
//! match part of a level, so a reserved [`role`] restricts the share names.

use crate::record::{Acl, AclType, Role};

const ROLE_PREFIX: &str = "k8s:team/";

/// The priority of the [`role`], which is above that of every other operator role.
pub const PRIORITY: i32 = 1002;

/// The prefix of a namespace's names. Namespace names contain no dot.
pub fn prefix_of(namespace: &str) -> String {
    format!("{namespace}.")
}

/// The name of a team's [`role`].
pub fn role_name(namespace: &str) -> String {
    format!("{ROLE_PREFIX}{namespace}")
}

/// The namespace, if this is the name of a team's [`role`].
pub fn of_role(name: &str) -> Option<&str> {
    name.strip_prefix(ROLE_PREFIX)
}

/// The role of all members of a team. It denies joining the shared subscriptions of others, which
/// would take their messages. Brokers below feature level 9 deny the team's own as well.
pub fn role(namespace: &str) -> Role {
    let (acl_type, topic) = (AclType::SubscribePattern, "$share/#".to_owned());
    let acls = vec![Acl { acl_type, topic, priority: 0, allow: false }];
    Role { acls, ..Role::new(role_name(namespace)) }
}
