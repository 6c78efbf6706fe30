//! Writes a dynamic-security document, keys in Mosquitto's order, arrays sorted by name. Pure.

use serde::Serialize;

use crate::record::{
    Acl, AclType, Client, ClientIdPattern, DefaultAccess, Group, PRIORITY_UNSET, Quotas, Role,
    RoleAssignment,
};
use crate::snapshot::Policy;

/// The Mosquitto version that the document targets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DocumentForm {
    /// 2.0: `password`, `salt` and `iterations`. Hashes other than `$7$` use the 2.1 format, which
    /// 2.0 ignores, so those clients cannot log in there. `allowwildcardsubs` is written only if
    /// false. 2.1 also reads this format.
    #[default]
    V2_0,
    /// 2.1: `encoded_password`, `allowwildcardsubs`.
    V2_1,
}

/// Writes the policy as one document.
pub fn export(policy: &Policy, form: DocumentForm) -> String {
    export_at(policy, form, None)
}

/// Like [`export`], but adds a `changeIndex`, which Mosquitto 2.0 ignores.
pub fn export_at(policy: &Policy, form: DocumentForm, change_index: Option<u64>) -> String {
    let settings = policy.settings();
    let document = Document {
        change_index,
        default_access: settings.default_access.into(),
        clients: policy.clients().map(|client| client_entry(client, form)).collect(),
        groups: policy.groups().map(|group| group_entry(policy, group)).collect(),
        anonymous_group: settings.anonymous_group.as_deref(),
        roles: policy.roles().map(|role| role_entry(role, form)).collect(),
    };
    let mut json = serde_json::to_string_pretty(&document)
        .expect("invariant: the document has string keys and no fallible part");
    json.push('\n');
    json
}

fn group_entry<'a>(policy: &'a Policy, group: &'a Group) -> GroupEntry<'a> {
    let members = policy.members_of(&group.name).filter_map(|client| {
        let membership = client.groups.iter().find(|own| own.name == group.name)?;
        Some(Member { username: &client.username, priority: membership.priority })
    });
    GroupEntry {
        groupname: &group.name,
        textname: &group.text_name,
        textdescription: &group.text_description,
        roles: assignments(&group.roles),
        clients: members.collect(),
    }
}

fn client_entry(client: &Client, form: DocumentForm) -> ClientEntry<'_> {
    let client_ids = &client.client_ids[..];
    let (clientid, client_ids) = match client_ids {
        [ClientIdPattern::Literal(only)] => (only.as_str(), &[][..]),
        other => ("", other),
    };
    let extras = Extras { certificate: client.certificate, client_ids, quotas: &client.quotas };
    let mut entry = ClientEntry {
        username: &client.username,
        clientid,
        textname: &client.text_name,
        textdescription: &client.text_description,
        disabled: client.disabled,
        roles: assignments(&client.roles),
        encoded_password: None,
        password: None,
        salt: None,
        iterations: None,
        dunlin: Some(extras).filter(|extras| !extras.is_default()),
    };
    if let Some(hash) = &client.password {
        entry.set_password(hash.as_str(), form);
    }
    entry
}

/// Converts a role to its document representation.
pub fn role_entry(role: &Role, form: DocumentForm) -> RoleEntry<'_> {
    RoleEntry {
        rolename: &role.name,
        textname: &role.text_name,
        textdescription: &role.text_description,
        allowwildcardsubs: (form == DocumentForm::V2_1 || !role.allow_wildcard_subscriptions)
            .then_some(role.allow_wildcard_subscriptions),
        acls: role.acls.iter().map(AclEntry::from).collect(),
    }
}

/// Converts role assignments to their document representation.
pub fn assignments(roles: &[RoleAssignment]) -> Vec<Assignment<'_>> {
    roles.iter().map(|role| Assignment { rolename: &role.name, priority: role.priority }).collect()
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(rename = "changeIndex", skip_serializing_if = "Option::is_none")]
    change_index: Option<u64>,
    #[serde(rename = "defaultACLAccess")]
    default_access: AccessEntry,
    clients: Vec<ClientEntry<'a>>,
    groups: Vec<GroupEntry<'a>>,
    #[serde(rename = "anonymousGroup", skip_serializing_if = "Option::is_none")]
    anonymous_group: Option<&'a str>,
    roles: Vec<RoleEntry<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AccessEntry {
    publish_client_send: bool,
    publish_client_receive: bool,
    subscribe: bool,
    unsubscribe: bool,
}

impl From<DefaultAccess> for AccessEntry {
    fn from(access: DefaultAccess) -> Self {
        let DefaultAccess { publish_client_send, publish_client_receive, subscribe, unsubscribe } =
            access;
        Self { publish_client_send, publish_client_receive, subscribe, unsubscribe }
    }
}

#[derive(Serialize)]
struct ClientEntry<'a> {
    username: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    clientid: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textdescription: &'a str,
    #[serde(skip_serializing_if = "is_false")]
    disabled: bool,
    roles: Vec<Assignment<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoded_password: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    salt: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    iterations: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dunlin: Option<Extras<'a>>,
}

impl<'a> ClientEntry<'a> {
    fn set_password(&mut self, hash: &'a str, form: DocumentForm) {
        let parts: Vec<&str> = hash.split('$').collect();
        match (form, &parts[..]) {
            (DocumentForm::V2_0, ["", "7", iterations, salt, hash]) => {
                self.iterations = iterations.parse().ok();
                self.salt = Some(salt);
                self.password = Some(hash);
            }
            _ => self.encoded_password = Some(hash),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Extras<'a> {
    #[serde(skip_serializing_if = "is_false")]
    certificate: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    client_ids: &'a [ClientIdPattern],
    #[serde(skip_serializing_if = "is_unlimited")]
    quotas: &'a Quotas,
}

impl Extras<'_> {
    fn is_default(&self) -> bool {
        !self.certificate && self.client_ids.is_empty() && is_unlimited(&self.quotas)
    }
}

#[derive(Serialize)]
struct GroupEntry<'a> {
    groupname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textdescription: &'a str,
    roles: Vec<Assignment<'a>>,
    clients: Vec<Member<'a>>,
}

#[derive(Serialize)]
struct Member<'a> {
    username: &'a str,
    #[serde(skip_serializing_if = "is_unset")]
    priority: i32,
}

/// An element of `roles` in a client or a group.
#[derive(Serialize)]
pub struct Assignment<'a> {
    rolename: &'a str,
    #[serde(skip_serializing_if = "is_unset")]
    priority: i32,
}

/// An element of a document's `roles`.
#[derive(Serialize)]
pub struct RoleEntry<'a> {
    rolename: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textname: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    textdescription: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    allowwildcardsubs: Option<bool>,
    acls: Vec<AclEntry<'a>>,
}

#[derive(Serialize)]
struct AclEntry<'a> {
    acltype: &'static str,
    topic: &'a str,
    priority: i32,
    allow: bool,
}

impl<'a> From<&'a Acl> for AclEntry<'a> {
    fn from(acl: &'a Acl) -> Self {
        let Acl { acl_type, topic, priority, allow, .. } = acl;
        Self { acltype: AclType::as_str(*acl_type), topic, priority: *priority, allow: *allow }
    }
}

// serde passes references to these predicates.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature that serde calls")]
fn is_false(flag: &bool) -> bool {
    !flag
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature that serde calls")]
fn is_unset(priority: &i32) -> bool {
    *priority == PRIORITY_UNSET
}

fn is_unlimited(quotas: &&Quotas) -> bool {
    **quotas == Quotas::default()
}
