//! Dynamic security beside a password or ACL file. Pure.
//!
//! Mosquitto asks the plugin first, and the files about what it leaves open. The plugin decides over the
//! password of a client that has one there. It decides over a topic if one of its rules matches, or if its
//! default allows. It decides nothing for a user whom it doesn't know.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use broker_policy::record::{DefaultAccess, GroupMembership, PRIORITY_LIMIT};
use broker_policy::{Client, Group, Record, Role, RoleAssignment, Settings};

use crate::policy::{ANONYMOUS_GROUP, PATTERN_ROLE};

/// The role with the plugin's default access, and the group of clients that only the plugin knows.
const DEFAULTS: &str = "mosquitto:default-access";
/// Before a user's name: the group that adds its lines of the ACL file. The audit trail shows these names.
const OWN_LINES: &str = "mosquitto:acl-file-of-user:";

/// Joins the records of a document and those of the files. Without an ACL file, `files` must have those of
/// an empty one.
pub(crate) fn join(document: Vec<Record>, files: Vec<Record>, has_acl_file: bool) -> Vec<Record> {
    let plugin = document.iter().find_map(|record| match record {
        Record::Settings(settings) => Some(settings.clone()),
        _ => None,
    });
    let Settings { default_access, anonymous_group, .. } = plugin.unwrap_or_default();
    let anonymous = document.iter().find_map(|record| match record {
        Record::Group(group) if Some(&group.name) == anonymous_group.as_ref() => Some(&group.roles),
        _ => None,
    });
    let mut anonymous = anonymous.cloned().unwrap_or_default();
    anonymous.sort_by_key(|role| (Reverse(role.priority), role.name.clone()));
    let mut records = vec![
        Record::Role(Role { allows_rest: Some(default_access), ..Role::new(DEFAULTS) }),
        group(DEFAULTS, &[], &[RoleAssignment::new(PATTERN_ROLE)]),
    ];
    let mut listed = BTreeMap::new();
    for record in files {
        match record {
            Record::Client(client) => drop(listed.insert(client.username.clone(), client)),
            Record::Group(own) if own.name == ANONYMOUS_GROUP => {
                records.push(group(ANONYMOUS_GROUP, &anonymous, &own.roles));
            }
            Record::Settings(own) if !has_acl_file => {
                let default_access =
                    DefaultAccess { subscribe: false, unsubscribe: false, ..own.default_access };
                records.push(Record::Settings(Settings {
                    default_access,
                    guest_group: None,
                    ..own
                }));
            }
            other => records.push(other),
        }
    }
    for record in document {
        match record {
            Record::Client(client) => {
                let in_files = listed.remove(&client.username);
                add_client(client, in_files, &mut records);
            }
            Record::Group(own) if own.name == ANONYMOUS_GROUP => {}
            Record::Settings(_) => {}
            other => records.push(other),
        }
    }
    records.extend(listed.into_values().map(Record::Client));
    records
}

/// Adds a client of the plugin, with a last group for what the plugin leaves open.
fn add_client(mut client: Client, in_files: Option<Client>, records: &mut Vec<Record>) {
    let mut name = DEFAULTS.to_owned();
    if let Some(listed) = in_files {
        if client.password.is_none() {
            (client.password, client.scram) = (listed.password, listed.scram);
        }
        name = format!("{OWN_LINES}{}", client.username);
        records.push(group(&name, &[], &listed.roles));
    }
    client.groups.sort_by_key(|group| (Reverse(group.priority), group.name.clone()));
    client.groups.push(GroupMembership::new(name));
    client.groups.iter_mut().zip(descending()).for_each(|(group, rank)| group.priority = rank);
    records.push(Record::Client(client));
}

/// A group that asks the roles of the `plugin`, then its default access, then the roles of the `files`.
fn group(name: &str, plugin: &[RoleAssignment], files: &[RoleAssignment]) -> Record {
    let defaults = [RoleAssignment::new(DEFAULTS)];
    let roles = plugin.iter().chain(&defaults).chain(files).zip(descending());
    let roles = roles.map(|(role, rank)| RoleAssignment::with_priority(&role.name, rank)).collect();
    Record::Group(Group { name: name.to_owned(), roles, ..Group::default() })
}

/// Priorities that keep the order of a list.
fn descending() -> impl Iterator<Item = i32> {
    (0..).map(|place| PRIORITY_LIMIT - place)
}
