//! Roles -> MqttAcls.
//!
//! Each client of Mosquitto has its own order of roles, while an MqttAcl has one priority for all. So a
//! role becomes one MqttAcl for each place that it has in somebody's order.

use std::collections::{BTreeMap, BTreeSet};

use broker_mosquitto::{EVERYTHING_ROLE, PATTERN_ROLE};
use broker_policy::{Policy, Role};
use operator_api::acl::{Subject, UserSelector};
use operator_api::{ClusterRef, MqttAcl, MqttAclSpec, MqttUser};

use super::names::object_name;
use super::rules::{is_personal, rules};
use crate::{Error, Manifests, Report};

/// Rules in one MqttAcl: half of the most, so that its record stays small.
const RULES_MAX: usize = 32;
/// The highest priority of an MqttAcl.
const PRIORITY_MAX: i32 = 1_000;
/// More users than this are selected by a label.
const NAMED_USERS_MAX: usize = 16;
/// That label's key is this and the MqttAcl's name.
const LABEL_PREFIX: &str = "acl.mqtt.dunlin.io/";

/// A role at one place, and the clients that have it there.
struct Holding<'a> {
    role: &'a Role,
    /// Indices of MqttUsers.
    users: Vec<usize>,
    anonymous: bool,
}

pub(super) fn add(
    manifests: &mut Manifests,
    policy: &Policy,
    report: &mut Report,
) -> Result<(), Error> {
    let mut holdings = BTreeMap::new();
    for index in (0..manifests.users.len()).map(Some).chain([None]) {
        let username = index.map(|index| manifests.users[index].username());
        for (priority, role) in (0..).zip(roles_of(policy, username.as_deref()).into_iter().rev()) {
            if priority > PRIORITY_MAX {
                let reason = "it has more than 1,001 roles: merge some";
                return Err(Error::refused("the user", &username.unwrap_or_default(), &[reason]));
            }
            let key = (&role.name, priority, username.clone().filter(|_| is_personal(role)));
            let holding = holdings.entry(key).or_insert(Holding {
                role,
                users: Vec::new(),
                anonymous: false,
            });
            holding.users.extend(index);
            holding.anonymous |= index.is_none();
        }
    }
    let mut taken = BTreeSet::new();
    for ((role, priority, username), holding) in holdings {
        let rules =
            rules(holding.role, username.as_deref(), policy.settings().default_access, report);
        if rules.is_empty() {
            continue;
        }
        let role = role.trim_start_matches("mosquitto:").replacen("user:", "user-", 1);
        let words = [manifests.name(), &role].into_iter().chain(username.as_deref());
        let wanted = words.collect::<Vec<_>>().join("-");
        let (mut name, mut number) = (object_name(&wanted), 1);
        while !taken.insert(name.clone()) {
            number += 1;
            name = object_name(&format!("{wanted}-{number}"));
        }
        let subjects = subjects(&mut manifests.users, &holding, policy, &name);
        for (part, some) in rules.chunks(RULES_MAX).enumerate() {
            // Names decide between equal priorities. No other name has a dot.
            let name = if part == 0 { name.clone() } else { format!("{name}.{part:03}") };
            let mut rules = some.to_vec();
            rules.iter_mut().for_each(|rule| rule.priority -= some[0].priority);
            let cluster_ref = ClusterRef { name: manifests.name().to_owned() };
            let mut acl = MqttAcl::new(
                &name,
                MqttAclSpec { cluster_ref, subjects: subjects.clone(), priority, rules },
            );
            acl.metadata.namespace.clone_from(&manifests.cluster.metadata.namespace);
            manifests.acls.push(acl);
        }
    }
    Ok(())
}

/// The roles of a user or of anonymous clients, the deciding one first.
fn roles_of<'a>(policy: &'a Policy, username: Option<&str>) -> Vec<&'a Role> {
    let mut roles = crate::roles::in_order(policy, username);
    // The default access says the same.
    roles.retain(|role| role.name != EVERYTHING_ROLE);
    roles
}

fn subjects(
    users: &mut [MqttUser],
    holding: &Holding<'_>,
    policy: &Policy,
    name: &str,
) -> Vec<Subject> {
    let selecting = |selector| vec![Subject { users: Some(selector), ..Subject::default() }];
    let mut subjects = if holding.role.name == PATTERN_ROLE && !is_personal(holding.role) {
        // Patterns also hold for users that are added later.
        selecting(UserSelector::default())
    } else if let Some(group) = group_of(users, holding, policy) {
        vec![Subject { group: Some(group), ..Subject::default() }]
    } else if holding.users.len() <= NAMED_USERS_MAX {
        let names = holding.users.iter().map(|index| users[*index].metadata.name.clone());
        names.map(|user| Subject { user, ..Subject::default() }).collect()
    } else {
        let match_labels = BTreeMap::from([(format!("{LABEL_PREFIX}{name}"), "true".to_owned())]);
        for index in &holding.users {
            users[*index].metadata.labels.get_or_insert_default().extend(match_labels.clone());
        }
        selecting(UserSelector { match_labels, ..UserSelector::default() })
    };
    subjects
        .extend(holding.anonymous.then(|| Subject { anonymous: Some(true), ..Subject::default() }));
    subjects
}

/// A group that has the role, and exactly these members.
fn group_of(users: &[MqttUser], holding: &Holding<'_>, policy: &Policy) -> Option<String> {
    let fits = |name: &&String| {
        let mut roles = policy.group(name).into_iter().flat_map(|group| &group.roles);
        let members = (0..users.len()).filter(|index| users[*index].spec.groups.contains(name));
        roles.any(|role| role.name == holding.role.name)
            && members.eq(holding.users.iter().copied())
    };
    users[*holding.users.first()?].spec.groups.iter().find(fits).cloned()
}
