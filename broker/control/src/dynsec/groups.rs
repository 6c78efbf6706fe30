//! Dynamic security commands that modify groups. Membership is stored in the client record, so a
//! client created by this API can join an operator-managed group.

use std::collections::BTreeMap;

use broker_policy::dynsec_json::fields::{objects, priority, text};
use broker_policy::record::PRIORITY_UNSET;
use broker_policy::{Client, Group, GroupMembership, Record, RecordKey};
use serde_json::{Map, Value};

use super::Draft;
use super::working_copy::INVALID_ROLES;
use crate::batch::Command;
use crate::failure::Failure;

pub(super) fn create(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let name = command.groupname()?.to_owned();
    if name.is_empty() {
        return Err("Empty groupname".into());
    }
    let (text_name, text_description) = command.title_and_description()?;
    if draft.group(&name).is_ok() {
        return Err("Group already exists".into());
    }
    let roles = match draft.listed_roles(command) {
        Err(failure) if failure == INVALID_ROLES => return Err(Failure::Internal),
        roles => roles?.unwrap_or_default(),
    };
    draft.create(Record::Group(Group { name, text_name, text_description, roles }))
}

pub(super) fn delete(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let name = command.groupname()?;
    draft.group(name)?;
    if draft.is_anonymous_group(name) {
        return Err("Deleting the anonymous group is forbidden".into());
    }
    let members = draft.policy.members_of(name).map(|client| without_group(client, name));
    let members: Vec<_> = members.map(Record::Client).collect();
    draft.apply(members, Some(RecordKey::group(name)), draft.members(name))
}

pub(super) fn modify(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let before = draft.group(command.groupname()?)?;
    let mut group = before.clone();
    command.modify_texts(&mut group.text_name, &mut group.text_description);
    group.roles = draft.listed_roles(command)?.unwrap_or(group.roles);
    let clients = match command.has_list("clients") {
        true => changed_members(draft, &group, command)?,
        false => Vec::new(),
    };
    let mut kicks = draft.members(&group.name);
    kicks.extend(clients.iter().map(|client| client.username.clone()));
    let group = (group != *before).then_some(Record::Group(group));
    draft.apply(group.into_iter().chain(clients.into_iter().map(Record::Client)), None, kicks)
}

/// The clients that leave the group, join it, or get another priority in it.
fn changed_members(
    draft: &Draft<'_>,
    group: &Group,
    command: &Command,
) -> Result<Vec<Client>, Failure> {
    let mut listed = BTreeMap::new();
    for (_, entry) in objects(&command.fields, "clients") {
        let username = text(entry, "username")
            .ok_or("'clients' contains an object with an invalid 'username'")?;
        let client = draft
            .client(username)
            .map_err(|_| "'clients' contains an object with a 'username' that does not exist")?;
        listed.entry(username).or_insert((client, membership(group, entry)));
    }
    let members = draft.policy.members_of(&group.name);
    let leaving = members.filter(|client| !listed.contains_key(client.username.as_str()));
    let mut changed: Vec<_> = leaving.map(|client| without_group(client, &group.name)).collect();
    for (client, membership) in listed.into_values() {
        if !client.groups.contains(&membership) {
            let mut client = without_group(client, &group.name);
            client.groups.push(membership);
            changed.push(client);
        }
    }
    Ok(changed)
}

pub(super) fn add_role(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (name, _) = (command.groupname()?, command.rolename()?);
    let mut group = draft.group(name)?.clone();
    draft.assign_role(&mut group.roles, command, "Group is already in this role".into())?;
    draft.put_group_or_role(Record::Group(group), Draft::members)
}

pub(super) fn remove_role(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (name, role) = (command.groupname()?, command.rolename()?);
    let mut group = draft.group(name)?.clone();
    draft.unassign_role(&mut group.roles, role)?;
    draft.put_group_or_role(Record::Group(group), Draft::members)
}

pub(super) fn add_client(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (username, name) = (command.username()?, command.groupname()?);
    let mut client = draft.client(username)?.clone();
    let joined = match draft.group(name) {
        Ok(_) if is_member(&client, name) => Err("Client is already in this group".into()),
        group => group.map(|group| membership(group, &command.fields)),
    };
    client.groups.push(joined.inspect_err(|_| force_disconnect(draft, username))?);
    draft.put_client(client)
}

pub(super) fn remove_client(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (username, name) = (command.username()?, command.groupname()?);
    let client = draft.client(username)?;
    // A client can leave a group that its owner has deleted.
    if let (false, Err(failure)) = (is_member(client, name), draft.group(name)) {
        force_disconnect(draft, username);
        return Err(failure);
    }
    let client = without_group(client, name);
    draft.put_client(client)
}

/// Mosquitto kicks the user of a membership command even if the command fails.
fn force_disconnect(draft: &mut Draft<'_>, username: &str) {
    draft.disconnects.insert(username.to_owned());
}

/// Builds a membership with the priority specified in `object`.
pub(super) fn membership(group: &Group, object: &Map<String, Value>) -> GroupMembership {
    GroupMembership { name: group.name.clone(), priority: priority(object, PRIORITY_UNSET) }
}

fn is_member(client: &Client, group: &str) -> bool {
    client.groups.iter().any(|membership| membership.name == group)
}

fn without_group(client: &Client, group: &str) -> Client {
    let mut client = client.clone();
    client.groups.retain(|membership| membership.name != group);
    client
}
