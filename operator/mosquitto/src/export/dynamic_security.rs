//! Exports the dynamic-security plugin's file. In Mosquitto 2.0 it supports neither `%u` nor `%c`.

use std::collections::BTreeMap;

use broker_policy::dynsec_json::{DocumentForm, export};
use broker_policy::record::PRIORITY_LIMIT;
use broker_policy::{
    Acl, AclType, Client, Group, InvalidRecord, Policy, Record, Role, RoleAssignment,
};

use super::acls_for_username;
use crate::Difference::Gap;
use crate::Report;
use crate::acl_placeholders::{has_level, replace_level};
use crate::roles::{ordered_roles, sorted_clients};

pub(super) fn render_json(policy: &Policy, report: &mut Report) -> Result<String, InvalidRecord> {
    let mut roles = BTreeMap::new();
    let mut assign = |username: Option<&str>| {
        let mut assigned = Vec::new();
        let ordered = ordered_roles(policy, username);
        // Rules for $SYS come before every role's guard against leading wildcards.
        let system = Vec::from_iter(ordered.iter().filter_map(|role| system_role(role)));
        for (priority, role) in (0..).zip(system.iter().chain(ordered).rev()) {
            let is_personal = role.acls.iter().any(|acl| has_level(&acl.topic, "%u"));
            let own = username.filter(|_| is_personal);
            let name = own.map_or_else(|| role.name.clone(), |own| format!("{}:{own}", role.name));
            assigned.push(RoleAssignment::with_priority(name.clone(), priority));
            roles.entry(name).or_insert_with(|| role_acls(policy, role, own, report));
        }
        assigned
    };
    let mut records = vec![Record::Settings(policy.settings().clone())];
    for client in sorted_clients(policy) {
        let roles = assign(Some(&client.username));
        records.push(Record::Client(Client { roles, groups: Vec::new(), ..client.clone() }));
    }
    if let Some(name) = policy.settings().anonymous_group.clone() {
        records.push(Record::Group(Group { name, roles: assign(None), ..Group::default() }));
    }
    records.extend(
        roles.into_iter().map(|(name, acls)| Record::Role(Role { acls, ..Role::new(name) })),
    );
    Ok(export(&Policy::from_records(records)?, DocumentForm::V2_0))
}

fn system_role(role: &Role) -> Option<Role> {
    let acls =
        Vec::from_iter(role.acls.iter().filter(|acl| acl.topic.starts_with("$SYS")).cloned());
    (!acls.is_empty()).then(|| Role { name: format!("{}:$SYS", role.name), acls, ..role.clone() })
}

fn role_acls(
    policy: &Policy,
    role: &Role,
    username: Option<&str>,
    report: &mut Report,
) -> Vec<Acl> {
    let mut acls = acls_for_username(role, username);
    for acl in acls.iter_mut().filter(|acl| has_level(&acl.topic, "%c")) {
        if acl.allow {
            report.entry_for(Gap, "In these roles, ACLs with %c need Mosquitto 2.1", &role.name);
        } else {
            report.entry_for(
                Gap,
                "In these roles, denials with %c now apply to every client ID",
                &role.name,
            );
            acl.topic = replace_level(&acl.topic, "%c", "+");
        }
    }
    // To the plugin, a leading wildcard also covers subscriptions to $SYS.
    let defaults = policy.settings().default_access;
    for (acl_type, allow) in [
        (AclType::SubscribePattern, defaults.subscribe),
        (AclType::UnsubscribePattern, defaults.unsubscribe),
    ] {
        if acls.iter().any(|acl| acl.acl_type == acl_type && acl.topic.starts_with(['#', '+'])) {
            acls.extend(["$SYS/#", "$share/+/$SYS/#"].map(|topic| Acl {
                acl_type,
                topic: topic.to_owned(),
                priority: PRIORITY_LIMIT,
                allow,
                conditions: None,
            }));
        }
    }
    acls
}
