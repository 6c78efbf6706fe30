//! Dynamic security commands that modify roles.

use broker_policy::bad_placeholders::PlaceholderError;
use broker_policy::dynsec_json::fields::{allows, field, flag, objects, priority, text};
use broker_policy::{Acl, AclType, Record, RecordKey, Role};
use mqtt_protocol::topic::validate_filter;
use serde_json::{Map, Value};

use super::Draft;
use crate::batch::{Command, check_mqtt_text};
use crate::failure::Failure;

pub(super) fn create(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let mut role = Role::new(command.rolename()?);
    if role.name.is_empty() {
        return Err("Empty rolename".into());
    }
    (role.text_name, role.text_description) = command.title_and_description()?;
    if let Some(allow) = field(&command.fields, "allowwildcardsubs") {
        role.allow_wildcard_subscriptions = allow.as_bool().ok_or("Invalid allowwildcardsubs")?;
    }
    if draft.role(&role.name).is_ok() {
        return Err("Role already exists".into());
    }
    role.acls = listed_acls(command)?;
    draft.create(Record::Role(role))
}

pub(super) fn delete(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let name = command.rolename()?;
    draft.role(name)?;
    let mut records = Vec::new();
    for mut client in draft.policy.clients_with_role(name).cloned() {
        draft.unassign_role(&mut client.roles, name)?;
        records.push(Record::Client(client));
    }
    for mut group in draft.policy.groups_with_role(name).cloned() {
        draft.unassign_role(&mut group.roles, name)?;
        records.push(Record::Group(group));
    }
    draft.apply(records, Some(RecordKey::role(name)), users_with_role(draft, name))
}

pub(super) fn modify(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let mut role = draft.role(command.rolename()?).map_err(|_| "Role does not exist")?.clone();
    command.modify_texts(&mut role.text_name, &mut role.text_description);
    let mut changes_permissions = command.has_list("acls");
    if changes_permissions {
        role.acls = listed_acls(command)?;
    }
    if let Some(allow) = flag(&command.fields, "allowwildcardsubs") {
        changes_permissions |= allow != role.allow_wildcard_subscriptions;
        role.allow_wildcard_subscriptions = allow;
    }
    match changes_permissions {
        true => draft.put_group_or_role(Record::Role(role), users_with_role),
        false => draft.apply([Record::Role(role)], None, Vec::new()),
    }
}

pub(super) fn add_acl(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let name = command.rolename()?;
    let (_, acl) = (draft.role(name)?, new_acl(&command.fields)?);
    draft.change_acls(name, &acl.topic, users_with_role, |acls| {
        if position(acls, &acl).is_some() {
            return Err("ACL with this topic already exists".into());
        }
        acls.push(acl.clone());
        Ok(())
    })
}

pub(super) fn remove_acl(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let name = command.rolename()?;
    let (_, acl) = (draft.role(name)?, parse_acl(&command.fields)?);
    draft.change_acls(name, &acl.topic, users_with_role, |acls| {
        acls.remove(position(acls, &acl).ok_or(Failure::NotFound("ACL"))?);
        Ok(())
    })
}

/// The users that hold a role, directly or through a group.
fn users_with_role(draft: &Draft<'_>, role: &str) -> Vec<String> {
    let direct = draft.policy.clients_with_role(role).map(|client| client.username.clone());
    let members = draft.policy.groups_with_role(role).flat_map(|group| draft.members(&group.name));
    direct.chain(members).collect()
}

fn position(acls: &[Acl], acl: &Acl) -> Option<usize> {
    acls.iter().position(|own| own.acl_type == acl.acl_type && own.topic == acl.topic)
}

/// Mosquitto silently skips malformed entries. That could drop a deny rule, so they fail here.
fn listed_acls(command: &Command) -> Result<Vec<Acl>, Failure> {
    objects(&command.fields, "acls").map(|(_, entry)| new_acl(entry)).collect()
}

fn new_acl(object: &Map<String, Value>) -> Result<Acl, Failure> {
    let acl = parse_acl(object)?;
    PlaceholderError::in_acl(&acl).map_or(Ok(acl), |mistake| Err(Failure::Placeholder(mistake)))
}

fn parse_acl(object: &Map<String, Value>) -> Result<Acl, Failure> {
    let required = |key| text(object, key).ok_or(Failure::Invalid(key));
    let acl_type = AclType::parse(required("acltype")?).ok_or("Unknown acltype")?;
    let topic = check_mqtt_text(required("topic")?, "Topic")?.to_owned();
    validate_filter(&topic).map_err(|_| "Invalid ACL topic")?;
    Ok(Acl {
        acl_type,
        topic,
        priority: priority(object, 0),
        allow: allows(object),
        conditions: None,
    })
}
