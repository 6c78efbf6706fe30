//! Recomputes clients' permissions in bulk after a policy change. Pure.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crate::authorizer::Authorizer;
use crate::digest::Digest;
use crate::realm::record_name;
use crate::record::RecordKind;
use crate::snapshot::Policy;

/// A change to a role with more users than this is treated as affecting all clients.
const HOLDERS_MAX: usize = 64;

/// Determines the clients that a policy change affects, and their new permissions.
///
/// The most common change that affects all clients is an ACL edit. Clients that shared a rule set
/// still share one afterwards, so it is looked up only once.
#[derive(Debug)]
pub struct Reauthorization<'a> {
    policy: &'a Policy,
    /// Users whose own record has changed.
    users: BTreeSet<String>,
    /// Users of a changed role, if there are few.
    role_users: BTreeSet<&'a str>,
    scope: Scope,
    /// Maps an old rule set's digest to the new authorizer of one client that used it.
    renewed: HashMap<Digest, Authorizer>,
}

/// The extent of a change, apart from user records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Nothing, or roles of a few users.
    Users,
    /// Only the contents of existing roles. Role assignments are unchanged.
    Rules,
    /// Groups, settings, or the set of roles.
    Everything,
}

impl Policy {
    /// Compares this policy with an earlier one.
    pub fn reauthorization_since(&self, earlier: &Self) -> Reauthorization<'_> {
        let (mut users, mut scope) = (BTreeSet::new(), Scope::Users);
        let mut role_users = BTreeSet::new();
        for key in self.records().keys_changed_since(earlier.records()) {
            match key.kind() {
                RecordKind::Client => {
                    users.insert(key.name().to_owned());
                }
                RecordKind::Other => {}
                RecordKind::Role if self.role_has_few_users(key.name()) => {
                    role_users
                        .extend(self.clients_with_role(key.name()).map(|c| c.username.as_str()));
                }
                RecordKind::Role if earlier.records().get(&key).is_some() => {
                    scope = if scope == Scope::Users { Scope::Rules } else { scope };
                }
                _ => scope = Scope::Everything,
            }
        }
        Reauthorization { policy: self, users, role_users, scope, renewed: HashMap::new() }
    }

    fn role_has_few_users(&self, role: &str) -> bool {
        self.groups_with_role(role).next().is_none()
            && self.clients_with_role(role).nth(HOLDERS_MAX).is_none()
    }
}

impl Reauthorization<'_> {
    /// Whether the record of this user has changed: password, suspension, quotas, roles.
    pub fn has_record_changed(&self, username: Option<&str>) -> bool {
        username.is_some_and(|username| self.users.contains(record_name(username)))
    }

    /// Whether this user's permissions, including permission to connect, may have changed.
    pub fn affects_user(&self, username: Option<&str>) -> bool {
        self.scope != Scope::Users || self.affects_individually(username)
    }

    /// Whether the change affects no client's permissions.
    pub fn is_empty(&self) -> bool {
        self.scope == Scope::Users && self.users.is_empty() && self.role_users.is_empty()
    }

    /// The record names of the affected users; `None` if all are affected.
    pub fn affected_users(&self) -> Option<impl Iterator<Item = &str>> {
        let users =
            self.users.iter().map(String::as_str).chain(self.role_users.iter().map(|name| &**name));
        (self.scope == Scope::Users).then_some(users)
    }

    fn affects_individually(&self, username: Option<&str>) -> bool {
        self.has_record_changed(username)
            || username.is_some_and(|username| self.role_users.contains(username))
    }

    /// Whether clients with unchanged records may no longer be allowed to connect.
    pub fn affects_admission(&self) -> bool {
        self.scope == Scope::Everything
    }

    /// Returns the new authorizer for a client that had `before`; `None` if it is unchanged.
    pub fn updated_authorizer(
        &mut self,
        before: &Authorizer,
        username: Option<&Arc<str>>,
        client_id: impl FnOnce() -> Arc<str>,
    ) -> Option<Authorizer> {
        let is_shared =
            self.scope == Scope::Rules && !self.affects_individually(username.map(AsRef::as_ref));
        if is_shared && let Some(renewed) = self.renewed.get(before.rules_key()) {
            let renewed = before.with_rules_of(renewed);
            return (!renewed.has_same_permissions(before)).then_some(renewed);
        }
        let renewed = self.policy.authorizer_of(username.cloned(), client_id());
        if is_shared {
            self.renewed.insert(*before.rules_key(), renewed.clone());
        }
        (!renewed.has_same_permissions(before)).then_some(renewed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authorizer::Action;
    use crate::record::{
        Acl, AclType, Client, Group, GroupMembership, Record, RecordKey, Role, RoleAssignment,
    };

    fn role(name: &str, topic: &str) -> Record {
        let acl = Acl::new(AclType::PublishClientSend, topic, true);
        Record::Role(Role { acls: vec![acl], ..Role::new(name) })
    }

    fn client(name: &str, roles: &[&str], groups: &[&str]) -> Record {
        Record::Client(Client {
            username: name.into(),
            roles: roles.iter().map(|role| RoleAssignment::new(*role)).collect(),
            groups: groups.iter().map(|group| GroupMembership::new(*group)).collect(),
            ..Client::default()
        })
    }

    fn policy() -> Policy {
        let group =
            Group { name: "g".into(), roles: vec![RoleAssignment::new("a")], ..Group::default() };
        Policy::from_records([
            role("a", "a"),
            role("b", "b/%u"),
            Record::Group(group),
            client("one", &["a"], &[]),
            client("two", &["a", "b"], &[]),
            client("three", &["a", "later"], &[]),
            client("four", &[], &["g"]),
            client("five", &["b"], &[]),
        ])
        .unwrap()
    }

    /// Checks that each client's updated permissions equal those computed from scratch.
    fn check(upserts: Vec<Record>, removals: Vec<RecordKey>) -> Vec<&'static str> {
        let earlier = policy();
        let later = earlier.apply(&earlier.change(upserts, removals).unwrap()).unwrap();
        let mut renewal = later.reauthorization_since(&earlier);
        let mut renewed = Vec::new();
        for _ in 0..2 {
            for name in ["one", "two", "three", "four", "five", "guest"] {
                let username: Arc<str> = name.into();
                let before = earlier.authorizer(Some(name), "c");
                let now = renewal.updated_authorizer(&before, Some(&username), || "c".into());
                let expected = later.authorizer(Some(name), "c");
                assert_eq!(now.is_none(), expected.has_same_permissions(&before), "{name}");
                assert!(renewal.affects_user(Some(name)) || now.is_none(), "{name}");
                if let Some(now) = now {
                    assert!(now.has_same_permissions(&expected), "{name}");
                    let topic = format!("b/{name}");
                    let may =
                        |permissions: &Authorizer| permissions.allows(Action::Publish, &topic);
                    assert_eq!(may(&now), may(&expected), "{name}");
                    renewed.push(name);
                }
            }
        }
        renewed.truncate(renewed.len() / 2);
        renewed
    }

    #[test]
    fn an_edited_rule_reauthorizes_every_user_that_has_it() {
        assert_eq!(check(vec![role("a", "x")], vec![]), ["one", "two", "three", "four"]);
        assert_eq!(check(vec![role("b", "b/#")], vec![]), ["two", "five"]);
        assert_eq!(check(vec![], vec![RecordKey::role("b")]), ["two", "five"]);
    }

    #[test]
    fn a_new_role_reauthorizes_only_users_that_already_reference_it() {
        assert_eq!(
            check(vec![role("later", "x"), role("b", "y")], vec![]),
            ["two", "three", "five"]
        );
    }

    #[test]
    fn a_changed_group_or_user_is_reauthorized_alongside_an_edited_rule() {
        let group = Group { name: "g".into(), ..Group::default() };
        assert_eq!(check(vec![Record::Group(group)], vec![]), ["four"]);
        let changed = vec![client("one", &["b"], &[]), role("b", "x")];
        assert_eq!(check(changed, vec![]), ["one", "two", "five"]);
        assert_eq!(check(vec![], vec![RecordKey::client("one")]), ["one"]);
    }
}
