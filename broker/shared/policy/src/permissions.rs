//! Resolves a connection's permissions from its user's roles and groups. Pure.

use std::cmp::Reverse;
use std::sync::Arc;

use broker_records::{Content, Owner};

use crate::authorizer::{Authorizer, Identity, RuleSource};
use crate::external_user::{self, ExternalUser};
use crate::login_acl::{self, LoginAcl};
use crate::realm::{self, RealmUser};
use crate::record::{Client, DefaultAccess, Group, Quotas, Record, RecordKey, Role};
use crate::record_set::Entry;
use crate::service_account;
use crate::snapshot::Policy;

impl Policy {
    /// The default access and fallback groups of the username's realm.
    pub(crate) fn realm_defaults(&self, username: Option<&str>) -> RealmDefaults<'_> {
        let settings = self.settings();
        let Some(realm) = realm::split(username).realm else {
            return RealmDefaults {
                default_access: settings.default_access,
                anonymous_group: settings.anonymous_group.as_deref(),
                guest_group: settings.guest_group.as_deref(),
            };
        };
        settings.realms.get(realm).map_or_else(RealmDefaults::default, |own| RealmDefaults {
            default_access: own.default_access,
            anonymous_group: own.anonymous_group.as_deref(),
            guest_group: own.guest_group.as_deref(),
        })
    }

    /// Returns a connection's permissions. Anonymous clients use the anonymous group, and unknown
    /// usernames the guest group. A suspended user keeps its permissions: it cannot connect, but
    /// its session loses nothing meanwhile.
    ///
    /// Cost: a few hashes, and the compilation of a rule set unless one with the same ordered roles
    /// is in use or was compiled recently.
    pub fn authorizer(&self, username: Option<&str>, client_id: &str) -> Authorizer {
        self.authorizer_of(username.map(Arc::from), client_id.into())
    }

    /// Like [`Self::authorizer`], but shares the name allocations with the caller.
    pub fn authorizer_of(&self, username: Option<Arc<str>>, client_id: Arc<str>) -> Authorizer {
        let user = realm::split(username.as_deref());
        let unknown_users = self.realm_defaults(username.as_deref());
        let source = self.rule_source(username.as_deref(), unknown_users);
        let rules = self.compiled.rule_set(source, unknown_users.default_access);
        let acl = username.as_deref().and_then(|name| LoginAcl::of(name, &client_id));
        // External users may choose their own names: `ann/x` must not access the topics of `ann`.
        let username_only_denies =
            user.provider.and(user.name).is_some_and(|name| name.contains('/'));
        let username = match (user.realm, user.provider) {
            (None, None) => username,
            _ => user.name.map(Arc::from),
        };
        Authorizer::new(
            rules,
            Identity { username, client_id, username_only_denies },
            acl.map(Arc::new),
        )
    }

    /// The roles of a stored username, in evaluation order.
    pub fn roles_of(&self, username: &str) -> Vec<Role> {
        let source = self.rule_source(Some(username), self.realm_defaults(Some(username)));
        let (RuleSource::Roles(entries)
        | RuleSource::Asked(entries)
        | RuleSource::Service(entries, _)) = source
        else {
            return Vec::new();
        };
        let roles = entries.iter().filter_map(|entry| match &*entry.record {
            Record::Role(role) => Some(role.clone()),
            _ => None,
        });
        let acl = ExternalUser::parse_if_has_acl(username).as_ref().map(login_acl::as_role);
        acl.into_iter().chain(roles).collect()
    }

    /// The groups of a stored username. A client without a record is in the anonymous or guest
    /// group.
    pub fn groups_of(&self, username: Option<&str>) -> Vec<String> {
        let unknown_users = self.realm_defaults(username);
        let Some(username) = realm::login_name(username).and(username) else {
            return unknown_users.anonymous_group.into_iter().map(str::to_owned).collect();
        };
        match (ExternalUser::parse(username), self.client(username)) {
            (Some(said), _) => said.groups,
            (None, Some(client)) => client.groups.iter().map(|group| group.name.clone()).collect(),
            (None, None) => unknown_users.guest_group.into_iter().map(str::to_owned).collect(),
        }
    }

    /// The quotas of a stored username; `None` for a guest.
    pub fn quotas_of(&self, username: &str) -> Option<Quotas> {
        let own = self.client(username).map(|client| client.quotas);
        own.or_else(|| Some(ExternalUser::parse(username)?.quotas))
    }

    fn rule_source(&self, username: Option<&str>, unknown_users: RealmDefaults<'_>) -> RuleSource {
        let user = realm::split(username);
        let of_group = |group: Option<&str>, refused| match group {
            Some(group) => RuleSource::Roles(self.ordered_roles_of_groups([group])),
            None => refused,
        };
        let Some(username) = user.name.and(username) else {
            return of_group(unknown_users.anonymous_group, RuleSource::AnonymousRefused);
        };
        match (self.client(realm::record_name(username)), user.provider) {
            (Some(client), None) => RuleSource::Roles(self.ordered_roles_of_client(client)),
            (None, None) => of_group(unknown_users.guest_group, RuleSource::UnknownUser),
            (Some(_), Some(_)) => RuleSource::UnknownUser,
            (None, Some(_)) => {
                ExternalUser::parse(username).map_or(RuleSource::UnknownUser, |said| {
                    let roles = self.ordered_roles_of_external_user(user, &said);
                    match said.service {
                        Some(service) => RuleSource::Service(roles, service),
                        None if said.is_asked => RuleSource::Asked(roles),
                        None => RuleSource::Roles(roles),
                    }
                })
            }
        }
    }

    /// A provider's groups are unordered, so their roles are merged by priority.
    fn ordered_roles_of_external_user(
        &self,
        user: RealmUser<'_>,
        said: &ExternalUser,
    ) -> Vec<Arc<Entry>> {
        if user.provider == Some(service_account::PROVIDER) {
            let account = user.name.and_then(service_account::parse);
            let group = account.map(|(namespace, name)| service_account::group(namespace, name));
            return self.ordered_roles_of_groups(group.as_deref());
        }
        let personal = external_user::group_of_user(user.name.unwrap_or_default());
        let names =
            said.groups.iter().map(String::as_str).chain([&*personal, external_user::EVERYONE]);
        let realms = &self.settings().realms;
        let is_of_realm = |name: &str| {
            realms.keys().any(|realm| name.starts_with(&realm::qualify_name(realm, "")))
        };
        let groups = names.filter_map(|name| match user.realm {
            Some(realm) => self.group(&realm::qualify_name(realm, name)),
            None => self.group(name).filter(|_| !is_of_realm(name)),
        });
        let own = said.superuser_role().into_iter().chain(said.granted_roles());
        own.filter_map(synthetic_role_entry).chain(self.merged_roles(groups)).collect()
    }

    /// The roles of all these groups by priority, then by name.
    fn merged_roles<'a>(&self, groups: impl Iterator<Item = &'a Group>) -> Vec<Arc<Entry>> {
        let mut assigned: Vec<_> = groups.flat_map(|group| &group.roles).collect();
        assigned.sort_by_key(|&role| (Reverse(role.priority), &role.name));
        dedup_roles(
            assigned.into_iter().filter_map(|role| self.catalogue.role(&role.name).cloned()),
        )
    }

    /// The client's direct roles, then its groups' roles, in evaluation order without duplicates.
    /// Records are normalised, so assignments are already sorted.
    fn ordered_roles_of_client(&self, client: &Client) -> Vec<Arc<Entry>> {
        let own = client.roles.iter().filter_map(|role| self.catalogue.role(&role.name).cloned());
        let is_dynamic = |key| self.records().check_ownership(Owner::Dynsec, &key).is_ok();
        if client.groups.len() < 2 || !is_dynamic(RecordKey::client(&client.username)) {
            let groups = client.groups.iter().map(|group| group.name.as_str());
            return dedup_roles(own.chain(self.ordered_roles_of_groups(groups)));
        }
        // Among groups of equal priority, MqttAcl priority must take precedence over the group
        // name.
        let equals = client.groups.chunk_by(|one, next| one.priority == next.priority);
        dedup_roles(own.chain(equals.flat_map(|equal| {
            let names = equal.iter().map(|group| group.name.as_str());
            let (dynamic, declared): (Vec<_>, Vec<_>) =
                names.partition(|name| is_dynamic(RecordKey::group(name)));
            let declared = self.merged_roles(declared.iter().filter_map(|name| self.group(name)));
            declared.into_iter().chain(self.ordered_roles_of_groups(dynamic))
        })))
    }

    fn ordered_roles_of_groups<'a>(
        &self,
        groups: impl IntoIterator<Item = &'a str>,
    ) -> Vec<Arc<Entry>> {
        let groups = groups.into_iter().filter_map(|name| self.group(name));
        let roles = groups.flat_map(|group| &group.roles);
        dedup_roles(roles.filter_map(|role| self.catalogue.role(&role.name).cloned()))
    }
}

/// A realm's default access, and its groups for clients without a record.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RealmDefaults<'a> {
    pub(crate) default_access: DefaultAccess,
    pub(crate) anonymous_group: Option<&'a str>,
    pub(crate) guest_group: Option<&'a str>,
}

/// An entry for a synthetic role that is not in the catalogue; `None` if it is invalid.
pub(crate) fn synthetic_role_entry(role: Role) -> Option<Arc<Entry>> {
    Record::Role(role).into_entry().ok().map(Arc::new)
}

/// Removes repeated roles, which cannot change a decision.
fn dedup_roles(roles: impl Iterator<Item = Arc<Entry>>) -> Vec<Arc<Entry>> {
    let mut ordered: Vec<Arc<Entry>> = Vec::new();
    for role in roles {
        if !ordered.iter().any(|earlier| earlier.key == role.key) {
            ordered.push(role);
        }
    }
    ordered
}
