//! Merges dynamic security with a password or ACL file. Pure.
//!
//! Mosquitto consults the plugin first, and the files if it defers. The plugin checks the password
//! of clients that have one there. It decides topic access if a rule matches or its default allows.
//! It always defers for unknown users.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use broker_policy::record::{DefaultAccess, GroupMembership, PRIORITY_LIMIT};
use broker_policy::{Client, Group, Record, Role, RoleAssignment, Settings};

use crate::policy::{ANONYMOUS_GROUP, PATTERN_ROLE};

/// The role with the plugin's default access, and the group of plugin-only clients.
const DEFAULTS: &str = "mosquitto:default-access";
/// Prefix of the per-user group for ACL file rules. These names appear in the audit trail.
const OWN_LINES: &str = "mosquitto:acl-file-of-user:";

/// Merges the document's records with the files' records. Without an ACL file, `files` must contain
/// the records of an empty one.
pub(crate) fn merge_records(
    document: Vec<Record>,
    files: Vec<Record>,
    has_acl_file: bool,
) -> Vec<Record> {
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

/// Adds a plugin client, with a lowest-priority group for decisions that the plugin defers.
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

/// A group that evaluates the `plugin` roles, the default access, then the `files` roles.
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
