//! Parses a dynamic-security document. Invalid entries are skipped, as in Mosquitto, and reported.
//! Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Map, Value};

use super::DocumentForm;
use super::fields::{allows, field, flag, names, objects, priority, text, texts, truncate_numbers};
use super::malformed_acl::add_intended_denials;
use crate::bad_placeholders::PlaceholderError;
use crate::password::PasswordHash;
use crate::record::{
    AccessKind, Acl, AclType, Client, ClientIdPattern, DefaultAccess, Group, GroupMembership,
    PRIORITY_UNSET, Quotas, Record, RecordKey, Role, RoleAssignment, Settings,
};

/// An error that makes the whole document unreadable.
#[derive(Debug, thiserror::Error)]
pub enum DocumentError {
    /// It is not JSON.
    #[error("the dynamic-security document is not valid JSON")]
    NotJson {
        /// The parse error.
        source: serde_json::Error,
    },
    /// It is JSON, but not an object.
    #[error("the dynamic-security document is not a JSON object; write {{...}}")]
    NotAnObject,
}

/// The contents of an imported document.
#[derive(Debug, Default)]
pub struct Imported {
    /// Its records, the settings first.
    pub records: Vec<Record>,
    /// The skipped entries.
    pub skipped: Vec<SkippedEntry>,
    /// ACLs that were kept, but have an [invalid placeholder](PlaceholderError).
    pub bad_placeholders: Vec<SkippedEntry>,
    /// The paths of all Deny ACLs and of their roles. A skipped Deny is still enforced.
    pub denials: BTreeSet<String>,
    /// The document format, detected from its passwords.
    pub form: DocumentForm,
    /// The number of commands that have changed it.
    pub change_index: u64,
}

/// An entry that was fully or partly skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedEntry {
    /// The entry's path for [`line_of`](super::line_of), such as `clients/3`.
    pub path: String,
    /// The entry's label, such as `clients[3]` or `role "pumps"`.
    pub entry: String,
    /// Why it was skipped.
    pub reason: String,
}

/// Parses a document in either format.
///
/// # Errors
/// The document as a whole is unreadable; a single bad entry is skipped instead.
pub fn import(json: &str) -> Result<Imported, DocumentError> {
    let mut value: Value =
        serde_json::from_str(json).map_err(|source| DocumentError::NotJson { source })?;
    truncate_numbers(&mut value);
    let document = value.as_object().ok_or(DocumentError::NotAnObject)?;
    let mut reader = Reader::default();
    reader.read_roles(document);
    reader.read_clients(document);
    reader.read_groups(document);
    reader.disable_unrestricted_members(document);
    let settings = reader.read_settings(document);
    let has = |name| objects(document, "clients").any(|(_, client)| text(client, name).is_some());
    let form = match has("encoded_password") && !has("salt") {
        true => DocumentForm::V2_1,
        false => DocumentForm::V2_0,
    };
    let change_index = field(document, "changeIndex").and_then(Value::as_u64).unwrap_or(0);
    Ok(Imported { denials: denial_paths(document), form, change_index, ..reader.finish(settings) })
}

type JsonType = (&'static str, fn(&Value) -> bool);

/// Mosquitto treats a value of another type as the default, which these values mean anyway.
const FALSE_BY_DEFAULT: JsonType =
    ("true or false", |it| it.is_boolean() || *it == 0 || *it == "false");
const TRUE_BY_DEFAULT: JsonType =
    ("true or false", |it| it.is_boolean() || *it == 1 || *it == "true");
const STRING: JsonType = ("a string", Value::is_string);
const LIST: JsonType =
    ("a list of objects", |it| it.as_array().is_some_and(|all| all.iter().all(Value::is_object)));

#[derive(Default)]
struct Reader {
    roles: BTreeMap<String, Role>,
    clients: BTreeMap<String, Client>,
    groups: BTreeMap<String, Group>,
    /// The document path of each record.
    record_paths: BTreeMap<RecordKey, String>,
    skipped: Vec<SkippedEntry>,
    bad_placeholders: Vec<SkippedEntry>,
}

impl Reader {
    fn skip(&mut self, path: &str, entry: impl Into<String>, reason: impl ToString) {
        let (path, entry) = (path.to_owned(), entry.into());
        self.skipped.push(SkippedEntry { path, entry, reason: reason.to_string() });
    }

    /// Reports a field of the wrong JSON type. Treating it as absent would remove a restriction.
    fn is_mistyped(
        &mut self,
        path: &str,
        what: &str,
        entry: &Map<String, Value>,
        (key, (expected, fits)): (&str, JsonType),
    ) -> bool {
        let is_mistyped = field(entry, key).is_some_and(|value| !value.is_null() && !fits(value));
        if is_mistyped {
            self.skip(&format!("{path}/{key}"), what, format!("it must be {expected}"));
        }
        is_mistyped
    }

    fn read_roles(&mut self, document: &Map<String, Value>) {
        for (index, entry) in objects(document, "roles") {
            let Some(name) = self.name(entry, "roles", "rolename", index) else { continue };
            let path = format!("roles/{index}");
            if let Some(first) = self.roles.get_mut(&name) {
                objects(entry, "acls")
                    .for_each(|(_, acl)| add_intended_denials(&mut first.acls, acl));
                self.skip(&path, format!("role {name:?}"), "another entry has the same name");
                continue;
            }
            let mut role = Role::new(name.clone());
            (role.text_name, role.text_description) = texts(entry);
            let what = format!("role {name:?}, allowwildcardsubs (so wildcards are denied)");
            role.allow_wildcard_subscriptions = flag(entry, "allowwildcardsubs").unwrap_or(true)
                && !self.is_mistyped(&path, &what, entry, ("allowwildcardsubs", TRUE_BY_DEFAULT));
            self.is_mistyped(&path, &format!("role {name:?}, acls"), entry, ("acls", LIST));
            role.acls = self.read_acls(&path, &name, entry);
            self.record_paths.insert(RecordKey::role(&name), path);
            self.roles.insert(name, role);
        }
    }

    fn read_acls(&mut self, path: &str, role: &str, entry: &Map<String, Value>) -> Vec<Acl> {
        let mut acls: Vec<Acl> = Vec::new();
        let mut seen = BTreeSet::new();
        if let Some(only) = field(entry, "acls").and_then(Value::as_object) {
            add_intended_denials(&mut acls, only);
        }
        for (index, entry) in objects(entry, "acls") {
            let path = format!("{path}/acls/{index}");
            let what = format!("role {role:?}, acls[{index}]");
            let Some(acl_type) = text(entry, "acltype").and_then(AclType::parse) else {
                self.skip(&path, what, "its acltype is missing or unknown");
                add_intended_denials(&mut acls, entry);
                continue;
            };
            let topic = text(entry, "topic").unwrap_or_default().to_owned();
            if let Err(error) = mqtt_protocol::topic::validate_filter(&topic) {
                self.skip(&path, what, error);
                add_intended_denials(&mut acls, entry);
            } else if seen.insert((acl_type, topic.clone())) {
                let priority = priority(entry, 0);
                let allow = allows(entry);
                let acl = Acl { acl_type, topic, priority, allow, conditions: None };
                if let Some(mistake) = PlaceholderError::in_acl(&acl) {
                    self.bad_placeholders.push(SkippedEntry {
                        path,
                        entry: what,
                        reason: mistake.to_string(),
                    });
                }
                acls.push(acl);
            } else {
                self.skip(&path, what, "the role has another ACL with this acltype and topic");
                add_intended_denials(&mut acls, entry);
            }
        }
        acls
    }

    fn read_clients(&mut self, document: &Map<String, Value>) {
        for (index, entry) in objects(document, "clients") {
            let Some(username) = self.name(entry, "clients", "username", index) else { continue };
            let (path, what) = (format!("clients/{index}"), format!("client {username:?}"));
            if self.clients.contains_key(&username) {
                self.skip(&path, what, "another entry has the same name");
                continue;
            }
            let mut client = Client { username: username.clone(), ..Client::default() };
            (client.text_name, client.text_description) = texts(entry);
            client.disabled = flag(entry, "disabled").unwrap_or(false);
            for restriction in
                [("disabled", FALSE_BY_DEFAULT), ("clientid", STRING), ("roles", LIST)]
            {
                let what = format!("{what}, {} (so the client is disabled)", restriction.0);
                client.disabled |= self.is_mistyped(&path, &what, entry, restriction);
            }
            client.password = self.read_password(&path, &what, entry);
            client.roles = self.read_assignments(&path, &what, entry);
            if let Some(client_id) = text(entry, "clientid").filter(|text| !text.is_empty()) {
                client.client_ids = vec![ClientIdPattern::Literal(client_id.to_owned())];
            }
            self.read_extras(&path, &what, entry, &mut client);
            self.record_paths.insert(RecordKey::client(&username), path);
            self.clients.insert(username, client);
        }
    }

    /// A hash that cannot be read leaves the client without a password: it can never log in.
    fn read_password(
        &mut self,
        path: &str,
        what: &str,
        entry: &Map<String, Value>,
    ) -> Option<PasswordHash> {
        let encoded = match text(entry, "encoded_password") {
            Some(encoded) => encoded.to_owned(),
            None => {
                let hash = text(entry, "password")?;
                let salt = text(entry, "salt")?;
                let iterations = field(entry, "iterations").and_then(Value::as_i64).unwrap_or(0);
                format!("$7${iterations}${salt}${hash}")
            }
        };
        match PasswordHash::parse_any(&encoded) {
            Ok(hash) => Some(hash),
            Err(error) => {
                self.skip(path, format!("{what}, password"), error);
                None
            }
        }
    }

    fn read_extras(
        &mut self,
        path: &str,
        what: &str,
        entry: &Map<String, Value>,
        client: &mut Client,
    ) {
        let Some(extras) = field(entry, "dunlin") else { return };
        match Extras::deserialize(extras) {
            Ok(extras) => {
                client.certificate = extras.certificate;
                client.quotas = extras.quotas;
                if !extras.client_ids.is_empty() {
                    client.client_ids = extras.client_ids;
                }
            }
            Err(error) => {
                // These fields restrict the client, so it must not log in without them.
                client.disabled = true;
                self.skip(path, format!("{what}, dunlin (so the client is disabled)"), error);
            }
        }
    }

    fn read_assignments(
        &mut self,
        path: &str,
        what: &str,
        entry: &Map<String, Value>,
    ) -> Vec<RoleAssignment> {
        let mut assignments = Vec::new();
        for (index, entry) in objects(entry, "roles") {
            let name = text(entry, "rolename").unwrap_or_default();
            if self.roles.contains_key(name) {
                let priority = priority(entry, PRIORITY_UNSET);
                assignments.push(RoleAssignment { name: name.to_owned(), priority });
            } else {
                let path = format!("{path}/roles/{index}");
                self.skip(&path, what, format!("the role {name:?} does not exist"));
            }
        }
        assignments
    }

    fn read_groups(&mut self, document: &Map<String, Value>) {
        for (index, entry) in objects(document, "groups") {
            let Some(name) = self.name(entry, "groups", "groupname", index) else { continue };
            let (path, what) = (format!("groups/{index}"), format!("group {name:?}"));
            if self.groups.contains_key(&name) {
                self.skip(&path, what, "another entry has the same name");
                continue;
            }
            for key in ["roles", "clients"] {
                self.is_mistyped(&path, &format!("{what}, {key}"), entry, (key, LIST));
            }
            let (text_name, text_description) = texts(entry);
            let roles = self.read_assignments(&path, &what, entry);
            for (member_index, member) in objects(entry, "clients") {
                let username = text(member, "username").unwrap_or_default();
                let priority = priority(member, PRIORITY_UNSET);
                if let Some(client) = self.clients.get_mut(username) {
                    client.groups.push(GroupMembership { name: name.clone(), priority });
                } else {
                    self.skip(
                        &format!("{path}/clients/{member_index}"),
                        &what,
                        format!("the client {username:?} does not exist"),
                    );
                }
            }
            self.record_paths.insert(RecordKey::group(&name), path);
            self.groups.insert(name.clone(), Group { name, text_name, text_description, roles });
        }
    }

    /// Disables the clients that lack a restricting role because their group entry is malformed.
    fn disable_unrestricted_members(&mut self, document: &Map<String, Value>) {
        for (index, entry) in objects(document, "groups") {
            let mut restricting = names(field(entry, "roles"), "rolename");
            restricting.retain(|name| {
                self.roles.get(*name).is_some_and(|role| {
                    !role.allow_wildcard_subscriptions || role.acls.iter().any(|acl| !acl.allow)
                })
            });
            for username in names(field(entry, "clients"), "username") {
                let Some(client) = self.clients.get_mut(username) else { continue };
                let groups = client.groups.iter().filter_map(|group| self.groups.get(&group.name));
                let assigned = groups.flat_map(|group| &group.roles).chain(&client.roles);
                let is_missing = |name: &&&str| assigned.clone().all(|role| role.name != **name);
                let Some(role) = restricting.iter().find(is_missing) else { continue };
                client.disabled = true;
                self.skip(
                    &format!("groups/{index}"),
                    format!("groups[{index}] (so the client {username:?} is disabled)"),
                    format!("the entry is malformed, and its role {role:?} restricts access"),
                );
            }
        }
    }

    fn read_settings(&mut self, document: &Map<String, Value>) -> Settings {
        // Unspecified default access means deny.
        let mut default_access = DefaultAccess {
            publish_client_send: false,
            publish_client_receive: false,
            subscribe: false,
            unsubscribe: false,
        };
        if let Some(access) = field(document, "defaultACLAccess").and_then(Value::as_object) {
            for kind in AccessKind::ALL {
                let allow = flag(access, kind.as_str());
                default_access.set(kind, allow.unwrap_or(false));
            }
        }
        let mut anonymous_group = text(document, "anonymousGroup").map(str::to_owned);
        if let Some(name) = anonymous_group.take_if(|name| !self.groups.contains_key(name)) {
            self.skip(
                "anonymousGroup",
                "anonymousGroup",
                format!("the group {name:?} does not exist"),
            );
        }
        Settings { default_access, anonymous_group, ..Settings::default() }
    }

    fn name(
        &mut self,
        entry: &Map<String, Value>,
        list: &str,
        key: &str,
        index: usize,
    ) -> Option<String> {
        let name = text(entry, key).filter(|name| !name.is_empty());
        if name.is_none() {
            self.skip(
                &format!("{list}/{index}"),
                format!("{list}[{index}]"),
                format!("its {key} is missing or empty"),
            );
        }
        name.map(str::to_owned)
    }

    fn finish(mut self, settings: Settings) -> Imported {
        let records = std::iter::once(Record::Settings(settings))
            .chain(std::mem::take(&mut self.clients).into_values().map(Record::Client))
            .chain(std::mem::take(&mut self.groups).into_values().map(Record::Group))
            .chain(std::mem::take(&mut self.roles).into_values().map(Record::Role));
        let mut valid = Vec::new();
        for mut record in records {
            record.normalise();
            match record.validate() {
                Ok(()) => valid.push(record),
                Err(error) => {
                    let key = record.key();
                    let path = self.record_paths.get(&key).cloned().unwrap_or_default();
                    self.skip(&path, key.to_string(), error);
                }
            }
        }
        Imported {
            records: valid,
            skipped: self.skipped,
            bad_placeholders: self.bad_placeholders,
            ..Imported::default()
        }
    }
}

/// A client's `dunlin` object.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Extras {
    #[serde(default)]
    certificate: bool,
    #[serde(default)]
    client_ids: Vec<ClientIdPattern>,
    #[serde(default)]
    quotas: Quotas,
}

/// See [`Imported::denials`].
fn denial_paths(document: &Map<String, Value>) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for (role, entry) in objects(document, "roles") {
        for (index, acl) in objects(entry, "acls") {
            if !allows(acl) {
                paths.extend([format!("roles/{role}"), format!("roles/{role}/acls/{index}")]);
            }
        }
    }
    paths
}
