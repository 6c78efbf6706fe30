//! Exports a password file and an ACL file, if they can express the policy exactly.

use std::collections::{BTreeMap, BTreeSet};

use broker_policy::{Acl, AclType, DefaultAccess, Policy, Role};
use operator_api::acl::UserSelector;
use operator_core::policy::role_name;

use super::acls_for_username;
use super::conf::{ACL, PASSWORDS};
use crate::Manifests;
use crate::acl_placeholders::has_level;
use crate::roles::{ordered_roles, sorted_clients};
use operator_migration::name;

/// Why the files cannot express the policy, as a clause that follows "because".
type Obstacle = &'static str;

pub(super) fn render_files(
    manifests: &Manifests,
    policy: &Policy,
) -> Result<BTreeMap<&'static str, Vec<u8>>, Obstacle> {
    let mut passwords = String::new();
    for client in sorted_clients(policy) {
        let name = &client.username;
        if client.disabled || !client.client_ids.is_empty() {
            return Err("a user is suspended or bound to a client ID");
        }
        if name.contains(':') || name.trim() != name {
            return Err("a username contains a colon, or begins or ends with whitespace");
        }
        passwords
            .extend(client.password.as_ref().map(|hash| format!("{name}:{}\n", hash.as_str())));
    }
    let mut files = BTreeMap::from([(PASSWORDS, passwords.into_bytes())]);
    let defaults = |messages| DefaultAccess {
        publish_client_send: messages,
        publish_client_receive: messages,
        subscribe: true,
        unsubscribe: true,
    };
    let access = policy.settings().default_access;
    if access == defaults(false) {
        files.insert(ACL, acl_text(manifests, policy)?.into_bytes());
    } else if access != defaults(true) || policy.counts().acls > 0 {
        return Err("an ACL file has a different default access");
    }
    Ok(files)
}

fn acl_text(manifests: &Manifests, policy: &Policy) -> Result<String, Obstacle> {
    let anonymous = policy.settings().anonymous_group.as_ref().map(|_| None);
    let names = anonymous
        .into_iter()
        .chain(sorted_clients(policy).into_iter().map(|own| Some(own.username.as_str())));
    let mut everybody: Vec<_> =
        names.map(|username| (username, ordered_roles(policy, username))).collect();
    let all_users = Some(UserSelector::default());
    let general = manifests
        .acls
        .iter()
        .filter(|acl| acl.spec.subjects.iter().any(|own| own.users == all_users));
    let general: BTreeSet<String> =
        general.map(|acl| role_name(manifests.namespace(), name(&acl.metadata))).collect();
    // Patterns are evaluated last, and apply to all clients.
    let mut patterns: Vec<&Role> = Vec::new();
    while let Some(last) = everybody.first().and_then(|(_, roles)| roles.last().copied())
        && general.contains(&last.name)
        && everybody.iter().all(|(_, roles)| roles.last().is_some_and(|own| own.name == last.name))
    {
        everybody.iter_mut().for_each(|(_, roles)| roles.truncate(roles.len() - 1));
        patterns.insert(0, last);
    }
    let mut text = render_section(
        "pattern",
        &patterns.iter().flat_map(|role| role.acls.clone()).collect::<Vec<_>>(),
    )?;
    for (username, roles) in everybody {
        let acls: Vec<Acl> =
            roles.iter().flat_map(|role| acls_for_username(role, username)).collect();
        if acls.iter().any(|acl| has_level(&acl.topic, "%c")) {
            return Err("an ACL file supports %c only in rules for all clients");
        }
        text.extend(username.map(|name| format!("\nuser {name}\n")));
        text += &render_section("topic", &acls)?;
    }
    Ok(text)
}

/// Renders one section. Its denials come first, and apply to both reading and writing.
fn render_section(word: &str, acls: &[Acl]) -> Result<String, Obstacle> {
    let mut topics: BTreeMap<(bool, &str), [bool; 2]> = BTreeMap::new();
    let mut has_allowed = [false; 2];
    for acl in acls {
        let direction = match acl.acl_type {
            AclType::PublishClientReceive => 0,
            AclType::PublishClientSend => 1,
            _ if acl.allow => continue,
            _ => return Err("an ACL file can't deny a subscription"),
        };
        if has_allowed[direction] && !acl.allow {
            return Err("an ACL file can't put an Allow before a Deny");
        }
        has_allowed[direction] = acl.allow;
        topics.entry((acl.allow, &acl.topic)).or_default()[direction] = true;
    }
    let line = |((allows, topic), directions): ((bool, &str), [bool; 2])| {
        let access = match (allows, directions) {
            _ if topic.trim() != topic => return Err("a topic begins or ends with whitespace"),
            (true, [true, true]) => "readwrite",
            (true, [true, false]) => "read",
            (true, _) => "write",
            (false, [true, true]) => "deny",
            (false, _) => return Err("an ACL file can't deny only one of Publish and Receive"),
        };
        Ok(format!("{word} {access} {topic}\n"))
    };
    topics.into_iter().map(line).collect()
}
