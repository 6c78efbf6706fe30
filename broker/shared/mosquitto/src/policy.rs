//! Converts password, ACL and dynamic-security files to access policy records. Pure.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::GoAuthPolicy;
use broker_policy::external_user::{EVERYONE, group_of_user};
use broker_policy::record::DefaultAccess;
use broker_policy::{
    Acl, AclType, Client, Group, PasswordHash, Record, RecordSet, Role, RoleAssignment,
    ScramCredential, Settings, Substitution,
};

use crate::acl_file::{Access, AclFile, AclRule};
use crate::conf::Position;
use crate::error::{ConfError, ConfErrors};
use crate::password_file::{PasswordEntry, StoredPassword, read_password_file};
use crate::translate::Warning;
use crate::{dynamic_security, policy_merge};

/// Prefix of the per-user role that contains the user's `topic` lines.
pub(crate) const OWN_ROLE: &str = "mosquitto:user:";
/// Role with the `topic` lines before the first user.
const ANONYMOUS_ROLE: &str = "mosquitto:anonymous";
/// Role with the `pattern` lines.
pub const PATTERN_ROLE: &str = "mosquitto:pattern";
/// Role for clients to which no ACL file applies.
pub const EVERYTHING_ROLE: &str = broker_policy::external_user::EVERYTHING_ROLE;
/// Group of anonymous clients.
pub(crate) const ANONYMOUS_GROUP: &str = "mosquitto:anonymous";
/// Group of clients whose username is in none of the files.
const GUEST_GROUP: &str = "mosquitto:guest";

/// A client's own rules are evaluated before the patterns.
const OWN_PRIORITY: i32 = 1;
const PATTERN_PRIORITY: i32 = 0;

/// A file's path and contents.
#[derive(Debug, Clone, Copy)]
pub struct NamedText<'a> {
    /// The path shown in messages.
    pub path: &'a str,
    /// The contents.
    pub text: &'a str,
}

/// The file contents and admission settings that define an access policy.
#[derive(Debug, Clone, Copy, Default)]
pub struct PolicyTexts<'a> {
    /// Users and their passwords.
    pub password_file: Option<NamedText<'a>>,
    /// The ACL file. Without one, all access is allowed.
    pub acl_file: Option<NamedText<'a>>,
    /// A dynamic-security document, evaluated before both files.
    pub document: Option<NamedText<'a>>,
    /// Accept anonymous clients on listeners that allow them.
    pub admits_anonymous: bool,
    /// Accept unknown usernames on listeners that require no password or take the username from a
    /// certificate.
    pub admits_guests: bool,
    /// Anonymous clients have full access, regardless of the ACL file.
    pub trusts_anonymous: bool,
    /// Clients with full access may also replay streams.
    pub allows_replay: bool,
    /// Identity providers authenticate external users, to whom the ACL file also applies.
    pub has_providers: bool,
    /// The files are those of mosquitto-go-auth, which admits no anonymous clients.
    pub go_auth: Option<GoAuthPolicy>,
}

/// The access policy parsed from the files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParsedPolicy {
    /// Its records.
    pub records: Vec<Record>,
    /// Warnings about ignored entries.
    pub warnings: Vec<Warning>,
}

/// Converts the files to records. Invalid entries that only grant access become warnings.
///
/// # Errors
/// Invalid lines that could widen access, or records that exceed the policy's limits.
pub fn policy_records(texts: &PolicyTexts<'_>) -> Result<ParsedPolicy, ConfErrors> {
    let mut read = match texts.go_auth {
        Some(how) => crate::go_auth::records::read(texts, how)?,
        None => read_files(texts)?,
    };
    if texts.allows_replay {
        allow_replay(&mut read);
    }
    Ok(read)
}

/// Grants replay to clients to which no ACL file applies.
fn allow_replay(read: &mut ParsedPolicy) {
    let unbound = read.records.iter_mut().find_map(|record| match record {
        Record::Role(role) if role.name == EVERYTHING_ROLE => Some(role),
        _ => None,
    });
    let topic = "#".to_owned();
    match unbound {
        Some(role) => role.acls.push(Acl {
            acl_type: AclType::Replay,
            topic,
            priority: 0,
            allow: true,
            conditions: None,
        }),
        None => {
            let message = "policy.allow_replay has no effect, because ACLs apply to every client; \
                add `topic replay FILTER` to the ACL file, or an ACL of type replay";
            read.warnings.push(Warning { at: None, message: message.to_owned() });
        }
    }
}

fn read_files(texts: &PolicyTexts<'_>) -> Result<ParsedPolicy, ConfErrors> {
    let mut faults = Vec::new();
    let mut keep = |more: ConfErrors| faults.extend(more.0);
    let passwords = texts.password_file.map(|file| read_password_file(file.path, file.text));
    let passwords = passwords.unwrap_or_default();
    let acl = texts
        .acl_file
        .map(|file| AclFile::read(file.path, file.text).map_err(&mut keep).unwrap_or_default());
    let document = texts
        .document
        .map(|file| dynamic_security::read(file, texts).map_err(&mut keep).unwrap_or_default());
    ConfErrors(faults).into_result()?;
    let mut warnings = passwords.warnings;
    warnings.extend(acl.iter().flat_map(|acl| acl.warnings.iter().cloned()));
    let records = match document {
        None => records_from_files(texts, passwords.entries, acl.as_ref()),
        Some(document) if texts.password_file.is_none() && acl.is_none() => return Ok(document),
        Some(document) => {
            warnings.extend(document.warnings);
            let has_acl_file = acl.is_some();
            let files =
                records_from_files(texts, passwords.entries, Some(&acl.unwrap_or_default()));
            policy_merge::merge_records(document.records, files, has_acl_file)
        }
    };
    check(texts, &records)?;
    Ok(ParsedPolicy { records, warnings })
}

/// The records of a password file and an ACL file.
fn records_from_files(
    texts: &PolicyTexts<'_>,
    passwords: Vec<PasswordEntry>,
    acl: Option<&AclFile>,
) -> Vec<Record> {
    let mut builder = Builder { texts, records: Vec::new() };
    builder.add_roles(acl);
    builder.add_groups(acl);
    let passwords = by_user(passwords);
    let listed = acl.into_iter().flat_map(|acl| acl.users.keys().cloned());
    let names: BTreeSet<String> = passwords.keys().cloned().chain(listed).collect();
    for username in names {
        let (password, scram) = passwords.get(&username).cloned().unwrap_or_default();
        let has_own = acl.is_some_and(|acl| acl.users.contains_key(&username));
        let own = has_own.then(|| format!("{OWN_ROLE}{username}"));
        let roles = builder.assigned_roles(own, acl.is_some());
        if texts.has_providers && !passwords.contains_key(&username) {
            builder.add_group(&group_of_user(&username), roles.clone());
            // Identity providers are not queried for usernames that have a record.
            if !texts.admits_guests {
                continue;
            }
        }
        let certificate = texts.admits_guests;
        let client = Client { username, password, scram, certificate, roles, ..Client::default() };
        builder.records.push(Record::Client(client));
    }
    builder.records
}

/// The stored credentials of each user.
type Passwords = BTreeMap<String, (Option<PasswordHash>, Option<ScramCredential>)>;

pub(crate) fn by_user(entries: Vec<PasswordEntry>) -> Passwords {
    let mut passwords = Passwords::new();
    for entry in entries {
        let own = passwords.entry(entry.username).or_default();
        match entry.password {
            StoredPassword::Hash(hash) => own.0 = Some(hash),
            StoredPassword::Scram(credential) => own.1 = Some(credential),
        }
    }
    passwords
}

/// Applies the policy's own validation, such as length limits for names and lists.
pub(crate) fn check(texts: &PolicyTexts<'_>, records: &[Record]) -> Result<(), ConfErrors> {
    RecordSet::from_records(records.iter().cloned()).map(drop).map_err(|error| {
        let path = texts.acl_file.or(texts.password_file).map_or("", |file| file.path);
        let at = Position { file: path.into(), line: 1 };
        ConfErrors(vec![ConfError::Line { at, problem: error.to_string() }])
    })
}

struct Builder<'a> {
    texts: &'a PolicyTexts<'a>,
    records: Vec<Record>,
}

impl Builder<'_> {
    fn add_roles(&mut self, acl: Option<&AclFile>) {
        if acl.is_none() || self.texts.trusts_anonymous {
            self.records.push(Record::Role(full_access_role()));
        }
        let Some(acl) = acl else { return };
        self.records.push(Record::Role(role(ANONYMOUS_ROLE.to_owned(), &acl.anonymous)));
        let patterns = role(PATTERN_ROLE.to_owned(), &acl.patterns);
        self.records.push(Record::Role(Role { substitution: Substitution::Anywhere, ..patterns }));
        for (user, rules) in &acl.users {
            self.records.push(Record::Role(role(format!("{OWN_ROLE}{user}"), rules)));
        }
    }

    fn add_groups(&mut self, acl: Option<&AclFile>) {
        let binds_anonymous = acl.is_some() && !self.texts.trusts_anonymous;
        let own = binds_anonymous.then(|| ANONYMOUS_ROLE.to_owned());
        let groups = [
            (self.texts.admits_anonymous, ANONYMOUS_GROUP, own, binds_anonymous),
            (self.texts.admits_guests, GUEST_GROUP, None, acl.is_some()),
        ];
        let mut settings = Settings {
            default_access: DefaultAccess {
                publish_client_send: acl.is_none(),
                publish_client_receive: acl.is_none(),
                subscribe: true,
                unsubscribe: true,
            },
            ..Settings::default()
        };
        for (is_admitted, name, own, is_bound) in groups {
            if !is_admitted {
                continue;
            }
            let roles = self.assigned_roles(own, is_bound);
            self.add_group(name, roles);
            let place = match name {
                ANONYMOUS_GROUP => &mut settings.anonymous_group,
                _ => &mut settings.guest_group,
            };
            *place = Some(name.to_owned());
        }
        if self.texts.has_providers {
            self.add_group(EVERYONE, self.assigned_roles(None, acl.is_some()));
        }
        self.records.push(Record::Settings(settings));
    }

    fn add_group(&mut self, name: &str, roles: Vec<RoleAssignment>) {
        self.records.push(Record::Group(Group {
            name: name.to_owned(),
            roles,
            ..Group::default()
        }));
    }

    /// A client's roles: its own rules followed by the patterns, or else full access.
    fn assigned_roles(&self, own: Option<String>, is_bound: bool) -> Vec<RoleAssignment> {
        if !is_bound {
            return vec![RoleAssignment::with_priority(EVERYTHING_ROLE, OWN_PRIORITY)];
        }
        let own = own.map(|name| RoleAssignment::with_priority(name, OWN_PRIORITY));
        let pattern = RoleAssignment::with_priority(PATTERN_ROLE, PATTERN_PRIORITY);
        own.into_iter().chain([pattern]).collect()
    }
}

fn full_access_role() -> Role {
    let mut role = Role::new(EVERYTHING_ROLE);
    for topic in ["#", "$SYS/#"] {
        for acl_type in [AclType::PublishClientSend, AclType::PublishClientReceive] {
            role.acls.push(Acl {
                acl_type,
                topic: topic.to_owned(),
                priority: 0,
                allow: true,
                conditions: None,
            });
        }
    }
    role
}

/// Deny rules take precedence: by position for equal topics, otherwise by priority.
pub(crate) fn role(name: String, rules: &[AclRule]) -> Role {
    let mut role = Role { substitution: Substitution::Nowhere, ..Role::new(name) };
    let denying = rules.iter().filter(|rule| rule.access == Access::Deny);
    let allowing = rules.iter().filter(|rule| rule.access != Access::Deny);
    for rule in denying.chain(allowing) {
        let is_denial = rule.access == Access::Deny;
        let reads = matches!(rule.access, Access::Read | Access::ReadWrite | Access::Deny);
        let writes = matches!(rule.access, Access::Write | Access::ReadWrite | Access::Deny);
        let types = [
            (writes, AclType::PublishClientSend),
            (reads, AclType::PublishClientReceive),
            (rule.access == Access::Replay, AclType::Replay),
            // Other subscriptions need no rule.
            (reads && rule.topic.starts_with("$CONTROL/"), AclType::SubscribePattern),
        ];
        for (_, acl_type) in types.into_iter().filter(|(is_match, _)| *is_match) {
            let (topic, priority) = (rule.topic.clone(), i32::from(is_denial));
            role.acls.push(Acl { acl_type, topic, priority, allow: !is_denial, conditions: None });
        }
    }
    role
}

#[cfg(test)]
#[path = "policy_test.rs"]
mod tests;
