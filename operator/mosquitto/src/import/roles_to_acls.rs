//! Converts Mosquitto roles to MqttAcls.
//!
//! Each Mosquitto client orders its own roles, while an MqttAcl has one priority for all clients.
//! So a role becomes one MqttAcl for each position at which a client has it.

use std::collections::{BTreeMap, BTreeSet};

use broker_mosquitto::{EVERYTHING_ROLE, PATTERN_ROLE};
use broker_policy::external_user::{EVERYONE, group_of_user};
use broker_policy::{Policy, Record, Role};
use operator_api::acl::{Subject, UserSelector};
use operator_api::{ClusterRef, MqttAcl, MqttAclSpec, MqttUser};

use super::acl_rules::{is_per_user, role_rules};
use crate::roles::ordered_roles;
use crate::{Error, Manifests, Report};
use operator_migration::object_name;

/// Rules per MqttAcl: half the limit, to keep its record small.
const RULES_MAX: usize = 32;
/// The highest priority of an MqttAcl.
const PRIORITY_MAX: i32 = 1_000;
/// More users than this are selected by a label.
const NAMED_USERS_MAX: usize = 16;
/// The prefix of that label's key, followed by the MqttAcl's name.
const LABEL_PREFIX: &str = "acl.mqtt.dunlin.io/";

/// A role at one position, and the clients that have it at that position.
struct Holding<'a> {
    role: &'a Role,
    /// Indices of MqttUsers.
    users: Vec<usize>,
    /// Anonymous clients, and groups of external users.
    other_subjects: Vec<Subject>,
}

/// Holdings by role, priority and the user whose name is written into the rules.
type Holdings<'a> = BTreeMap<(&'a str, i32, Option<String>), Holding<'a>>;

fn role_assignments<'a>(manifests: &Manifests, policy: &'a Policy) -> Result<Holdings<'a>, Error> {
    let mut holdings = Holdings::new();
    let mut hold = |mut roles: Vec<&'a Role>,
                    username: Option<&str>,
                    user: Option<usize>,
                    other: Option<Subject>| {
        // The default access is equivalent.
        roles.retain(|role| role.name != EVERYTHING_ROLE);
        for (priority, role) in (0..).zip(roles.into_iter().rev()) {
            if priority > PRIORITY_MAX {
                let reason = "it has more than 1,001 roles: merge some";
                return Err(Error::invalid_object(
                    "the user",
                    username.unwrap_or_default(),
                    &[reason],
                ));
            }
            let key =
                (&*role.name, priority, username.filter(|_| is_per_user(role)).map(str::to_owned));
            let holding = holdings.entry(key).or_insert(Holding {
                role,
                users: Vec::new(),
                other_subjects: Vec::new(),
            });
            holding.users.extend(user);
            holding.other_subjects.extend(other.clone());
        }
        Ok(())
    };
    for (index, user) in manifests.users.iter().enumerate() {
        let username = user.username();
        hold(ordered_roles(policy, Some(&username)), Some(&username), Some(index), None)?;
    }
    let anonymous = Subject::anonymous();
    hold(ordered_roles(policy, None), None, None, Some(anonymous))?;
    if !manifests.cluster.spec.authentication.is_empty() {
        add_external_groups(&mut holdings, policy);
    }
    Ok(holdings)
}

/// Assigns an ACL file's general lines to all external users, and a user's lines to its group.
fn add_external_groups<'a>(holdings: &mut Holdings<'a>, policy: &'a Policy) {
    let personal = group_of_user("");
    for record in policy.records().records() {
        let Record::Group(group) = &**record else { continue };
        if group.name != EVERYONE && !group.name.starts_with(&personal) {
            continue;
        }
        // The names of these users are not known, so `%u` stays in the rules.
        for assigned in &group.roles {
            let Some(role) = policy.role(&assigned.name) else { continue };
            let is_general = policy.group(EVERYONE).is_some_and(|all| all.roles.contains(assigned));
            if role.name == EVERYTHING_ROLE || is_general && group.name != EVERYONE {
                continue;
            }
            let key = (&*role.name, assigned.priority, is_per_user(role).then(|| "%u".to_owned()));
            let holding = holdings.entry(key).or_insert(Holding {
                role,
                users: Vec::new(),
                other_subjects: Vec::new(),
            });
            holding.other_subjects.push(Subject::group(&group.name));
        }
    }
}

pub(super) fn import_acls(
    manifests: &mut Manifests,
    policy: &Policy,
    report: &mut Report,
) -> Result<(), Error> {
    let mut taken = BTreeSet::new();
    for ((role, priority, username), holding) in role_assignments(manifests, policy)? {
        let rules = role_rules(holding.role, username.as_deref(), report);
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
            // Names break ties between equal priorities. No other name has a dot.
            let name = if part == 0 { name.clone() } else { format!("{name}.{part:03}") };
            let mut rules = some.to_vec();
            rules.iter_mut().for_each(|rule| rule.priority -= some[0].priority);
            let cluster_ref = ClusterRef::new(manifests.name());
            let mut acl = MqttAcl::new(
                &name,
                MqttAclSpec::new(cluster_ref, subjects.clone(), priority, rules),
            );
            acl.metadata.namespace.clone_from(&manifests.cluster.metadata.namespace);
            manifests.acls.push(acl);
        }
    }
    Ok(())
}

fn subjects(
    users: &mut [MqttUser],
    holding: &Holding<'_>,
    policy: &Policy,
    name: &str,
) -> Vec<Subject> {
    let selecting = |selector| vec![Subject::users(selector)];
    let mut subjects = if holding.role.name == PATTERN_ROLE && !is_per_user(holding.role) {
        // Patterns also apply to users that are added later.
        selecting(UserSelector::default())
    } else if let Some(group) = matching_group(users, holding, policy) {
        vec![Subject::group(&group)]
    } else if holding.users.len() <= NAMED_USERS_MAX {
        let names = holding.users.iter().filter_map(|index| users[*index].metadata.name.as_deref());
        names.map(Subject::user).collect()
    } else {
        let match_labels = BTreeMap::from([(format!("{LABEL_PREFIX}{name}"), "true".to_owned())]);
        for index in &holding.users {
            users[*index].metadata.labels.get_or_insert_default().extend(match_labels.clone());
        }
        selecting(UserSelector { match_labels, ..UserSelector::default() })
    };
    subjects.extend(holding.other_subjects.iter().cloned());
    subjects
}

/// A group that has the role, and exactly these members.
fn matching_group(users: &[MqttUser], holding: &Holding<'_>, policy: &Policy) -> Option<String> {
    let fits = |name: &&String| {
        let mut roles = policy.group(name).into_iter().flat_map(|group| &group.roles);
        let members = (0..users.len()).filter(|index| users[*index].spec.groups.contains(name));
        roles.any(|role| role.name == holding.role.name)
            && members.eq(holding.users.iter().copied())
    };
    users[*holding.users.first()?].spec.groups.iter().find(fits).cloned()
}
