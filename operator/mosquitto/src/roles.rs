//! Lists the clients of a policy and their roles.

use std::collections::BTreeSet;

use broker_policy::{Client, Policy, Record, Role};

/// The clients by name.
pub(crate) fn sorted_clients(policy: &Policy) -> Vec<&Client> {
    let clients = policy.records().records().filter_map(|record| match &**record {
        Record::Client(client) => Some(client),
        _ => None,
    });
    let mut clients: Vec<&Client> = clients.collect();
    clients.sort_by_key(|client| &client.username);
    clients
}

/// The roles of a user, or of anonymous clients, in the order of their evaluation.
pub(crate) fn ordered_roles<'a>(policy: &'a Policy, username: Option<&str>) -> Vec<&'a Role> {
    let client = username.and_then(|name| policy.client(name));
    let anonymous = policy.settings().anonymous_group.as_ref().filter(|_| username.is_none());
    let groups = client.into_iter().flat_map(|client| &client.groups).map(|group| &group.name);
    let groups = groups.chain(anonymous).filter_map(|name| policy.group(name));
    let own = client.into_iter().flat_map(|client| &client.roles);
    let mut seen = BTreeSet::new();
    let assigned =
        own.chain(groups.flat_map(|group| &group.roles)).filter(|role| seen.insert(&role.name));
    assigned.filter_map(|role| policy.role(&role.name)).collect()
}
