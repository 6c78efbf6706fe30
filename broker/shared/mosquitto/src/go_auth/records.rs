//! Converts mosquitto-go-auth's password and ACL files to records. Pure.
//!
//! External users have no records, so groups apply the ACL file to them: one for all users, and one
//! per `user` line.

use std::collections::BTreeSet;

use broker_config::{GoAuthPolicy, SaltEncoding};
use broker_policy::external_user::{EVERYONE, group_of_user};
use broker_policy::record::DefaultAccess;
use broker_policy::{
    Acl, AclType, Client, Group, PasswordHash, Record, Role, RoleAssignment, Settings, Substitution,
};

use crate::acl_file::{Access, AclFile, AclRule, Dialect};
use crate::conf::Position;
use crate::error::ConfErrors;
use crate::password_file::{ParseHash, read_hashes};
use crate::policy::{
    self, EVERYTHING_ROLE, NamedText, OWN_ROLE, PATTERN_ROLE, ParsedPolicy, PolicyTexts,
};
use crate::translate::Warning;

/// The role with global deny rules, which the plugin evaluates before per-user rules.
const DENIALS_ROLE: &str = "mosquitto:denials";

pub(crate) fn read(texts: &PolicyTexts<'_>, how: GoAuthPolicy) -> Result<ParsedPolicy, ConfErrors> {
    let dialect = if how.mosquitto_acl { Dialect::Mosquitto } else { Dialect::GoAuth };
    let acl = texts.acl_file.map(|file| AclFile::read_as(dialect, file.path, file.text));
    let mut acl = acl.transpose()?.unwrap_or_default();
    let parse: ParseHash = match how.salt_encoding {
        SaltEncoding::Base64 => PasswordHash::parse_any,
        SaltEncoding::Utf8 => PasswordHash::parse_any_with_text_salt,
    };
    let passwords = texts.password_file.map(|file| read_hashes(file.path, file.text, parse));
    let mut passwords = passwords.unwrap_or_default();
    if let Some(file) = texts.password_file.filter(|_| dialect == Dialect::GoAuth) {
        drop_unknown_users(&mut acl, file);
    }
    if how.names_only {
        passwords.entries.clear();
    }
    let mut users = policy::by_user(passwords.entries);
    let is_open = how.mosquitto_acl && texts.acl_file.is_none();
    let everything = || vec![RoleAssignment::new(EVERYTHING_ROLE)];
    let roles_of = |user: Option<&str>| match is_open {
        true => everything(),
        false => assigned_roles(user.filter(|user| acl.users.contains_key(*user))),
    };
    let group = |name: &str, roles| {
        Record::Group(Group { name: name.to_owned(), roles, ..Group::default() })
    };
    let mut records: Vec<Record> = roles(&acl, dialect).into_iter().map(Record::Role).collect();
    records.extend([group(EVERYONE, roles_of(None)), group(EVERYTHING_ROLE, everything())]);
    for user in acl.users.keys() {
        if !users.contains_key(user) {
            records.push(group(&group_of_user(user), roles_of(Some(user))));
            users.extend(texts.admits_guests.then(|| (user.clone(), (None, None))));
        }
    }
    records.extend(users.into_iter().map(|(username, (password, scram))| {
        let (roles, certificate) = (roles_of(Some(&username)), texts.admits_guests);
        Record::Client(Client {
            username,
            password,
            scram,
            certificate,
            roles,
            ..Client::default()
        })
    }));
    records.push(Record::Settings(Settings {
        default_access: DefaultAccess {
            publish_client_send: is_open,
            publish_client_receive: is_open,
            subscribe: how.mosquitto_acl,
            unsubscribe: true,
        },
        guest_group: texts.admits_guests.then(|| EVERYONE.to_owned()),
        ..Settings::default()
    }));
    policy::check(texts, &records)?;
    Ok(ParsedPolicy { records, warnings: [passwords.warnings, acl.warnings].concat() })
}

/// The plugin skips the lines of a user that its password file lacks.
fn drop_unknown_users(acl: &mut AclFile, passwords: NamedText<'_>) {
    let lines = passwords.text.lines().filter_map(|line| line.split_once(':'));
    let listed: BTreeSet<&str> = lines.map(|(name, _)| name.trim()).collect();
    acl.users.retain(|user, _| {
        let is_listed = listed.contains(user.as_str());
        acl.warnings.extend((!is_listed).then(|| Warning {
            at: Some(Position { file: passwords.path.into(), line: 1 }),
            message: format!("user {user:?} is missing, so its lines in the ACL file are ignored"),
        }));
        is_listed
    });
}

/// Global deny rules, then the user's own rules, then the patterns.
fn assigned_roles(user: Option<&str>) -> Vec<RoleAssignment> {
    let mut roles = vec![RoleAssignment::with_priority(DENIALS_ROLE, 2)];
    roles.extend(user.map(|user| RoleAssignment::with_priority(format!("{OWN_ROLE}{user}"), 1)));
    roles.push(RoleAssignment::with_priority(PATTERN_ROLE, 0));
    roles
}

fn roles(acl: &AclFile, dialect: Dialect) -> Vec<Role> {
    let role: fn(String, &[AclRule]) -> Role = match dialect {
        Dialect::Mosquitto => policy::role,
        Dialect::GoAuth => plugin_role,
    };
    let comes_first = |rule: &AclRule| dialect == Dialect::GoAuth && rule.access == Access::Deny;
    let (denials, patterns): (Vec<_>, Vec<_>) = acl.patterns.iter().cloned().partition(comes_first);
    let general = [(DENIALS_ROLE, denials), (PATTERN_ROLE, patterns)].map(|(name, rules)| Role {
        substitution: Substitution::Anywhere,
        ..role(name.to_owned(), &rules)
    });
    let all = AclRule { access: Access::ReadWrite, topic: "#".to_owned() };
    let own = acl.users.iter().map(|(user, rules)| role(format!("{OWN_ROLE}{user}"), rules));
    own.chain(general).chain([plugin_role(EVERYTHING_ROLE.to_owned(), &[all])]).collect()
}

/// The plugin also checks subscriptions, and its wildcards match `$SYS` and `$share`.
fn plugin_role(name: String, rules: &[AclRule]) -> Role {
    let under_sys = rules.iter().filter_map(|rule| {
        let rest = rule.topic.strip_prefix("+/").or((rule.topic == "#").then_some("#"))?;
        Some(AclRule { access: rule.access, topic: format!("$SYS/{rest}") })
    });
    let mut rules: Vec<AclRule> = rules.iter().cloned().chain(under_sys).collect();
    rules.sort_by_key(|rule| rule.access != Access::Deny);
    let mut role = Role { plus_covers_hash: true, ..policy::role(name, &rules) };
    for rule in
        rules.into_iter().filter(|rule| !matches!(rule.access, Access::Write | Access::Replay))
    {
        let (acl_type, allow) = (AclType::SubscribePattern, rule.access != Access::Deny);
        let shared = (allow && rule.topic == "#").then(|| "$share/+/#".to_owned());
        let topics = shared.into_iter().chain([rule.topic]);
        role.acls.extend(topics.map(|topic| Acl {
            acl_type,
            topic,
            priority: i32::from(!allow),
            allow,
            conditions: None,
        }));
    }
    role
}
