//! Dynamic security commands that modify clients.

use broker_policy::dynsec_json::fields::{objects, text};
use broker_policy::{Client, ClientIdPattern, Record, RecordKey};

use super::Draft;
use super::groups::membership;
use crate::batch::{Command, check_mqtt_text};
use crate::failure::Failure;

pub(super) fn create(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let username = command.username()?;
    if username.is_empty() {
        return Err("Empty username".into());
    }
    let mut client = Client { username: username.to_owned(), ..Client::default() };
    command.optional_text("password", "password")?;
    client.password = command.password()?;
    client.client_ids = client_ids(command.optional_text("clientid", "client id")?)?;
    (client.text_name, client.text_description) = command.title_and_description()?;
    if draft.client(username).is_ok() {
        return Err("Client already exists".into());
    }
    client.roles = draft.listed_roles(command)?.unwrap_or_default();
    for (_, entry) in objects(&command.fields, "groups") {
        if let Some(name) = text(entry, "groupname") {
            client.groups.push(membership(draft.group(name)?, entry));
        }
    }
    draft.create(Record::Client(client))
}

pub(super) fn delete(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let username = draft.client(command.username()?)?.username.clone();
    draft.apply([], Some(RecordKey::client(&username)), vec![username.clone()])?;
    draft.deleted.insert(username);
    Ok(())
}

pub(super) fn enable(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let client = Client { disabled: false, ..draft.client(command.username()?)?.clone() };
    draft.apply([Record::Client(client)], None, Vec::new())
}

pub(super) fn disable(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    draft.put_client(Client { disabled: true, ..draft.client(command.username()?)?.clone() })
}

pub(super) fn set_id(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let username = command.username()?;
    let client_ids = client_ids(command.optional_text("clientid", "client ID")?)?;
    draft.put_client(Client { client_ids, ..draft.client(username)?.clone() })
}

pub(super) fn set_password(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let username = command.username()?;
    command.required_text("password")?;
    let password = Some(command.password()?.ok_or("Empty password is not allowed")?);
    draft.put_client(Client { password, scram: None, ..draft.client(username)?.clone() })
}

pub(super) fn modify(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let mut client = draft.client(command.username()?)?.clone();
    if let Some(client_id) = command.text_field("clientid") {
        client.client_ids = client_ids(client_id)?;
    }
    if let Some(hash) = command.password()? {
        (client.password, client.scram) = (Some(hash), None);
    }
    command.modify_texts(&mut client.text_name, &mut client.text_description);
    client.roles = draft.listed_roles(command)?.unwrap_or(client.roles);
    if command.has_list("groups") {
        client.groups.clear();
    }
    for (_, entry) in objects(&command.fields, "groups") {
        let name = text(entry, "groupname")
            .ok_or("'groups' contains an object with an invalid 'groupname'")?;
        let group = draft
            .group(name)
            .map_err(|_| "'groups' contains an object with a 'groupname' that does not exist")?;
        client.groups.push(membership(group, entry));
    }
    draft.put_client(client)
}

pub(super) fn add_role(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (username, _) = (command.username()?, command.rolename()?);
    let mut client = draft.client(username)?.clone();
    draft.assign_role(&mut client.roles, command, Failure::Internal)?;
    draft.put_client(client)
}

pub(super) fn remove_role(draft: &mut Draft<'_>, command: &Command) -> Result<(), Failure> {
    let (username, role) = (command.username()?, command.rolename()?);
    let mut client = draft.client(username)?.clone();
    draft.unassign_role(&mut client.roles, role)?;
    draft.put_client(client)
}

/// An empty string allows any client ID. An asterisk is literal here.
fn client_ids(text: &str) -> Result<Vec<ClientIdPattern>, Failure> {
    Ok(match check_mqtt_text(text, "Client ID")? {
        "" => Vec::new(),
        literal => vec![ClientIdPattern::Literal(literal.to_owned())],
    })
}
