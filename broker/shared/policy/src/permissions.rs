//! Resolves a connection's permissions from its user's roles and groups. Pure.

use std::sync::Arc;

use broker_records::{Content, Owner};

use crate::authorizer::{Authorizer, Identity, RuleSource};
use crate::external_user::{self, ExternalUser};
use crate::login_acl::{self, LoginAcl};
use crate::realm::{self, RealmUser};
use crate::record::{
    Client, DefaultAccess, Group, Quotas, Record, RecordKey, Role, RoleAssignment,
};
use crate::record_set::Entry;
use crate::snapshot::Policy;
use crate::{service_account, team};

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
        let source = self.rule_source(username.as_deref(), &client_id, unknown_users);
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

    /// The permissions that one group grants, to a client without others.
    pub(crate) fn authorizer_of_group(&self, name: &str, defaults: DefaultAccess) -> Authorizer {
        let roles = self.roles_of_groups([name]).into_iter();
        let roles = roles.filter_map(|role| self.catalogue.role(&role.name)).cloned().collect();
        let rules = self.compiled.rule_set(RuleSource::Roles(roles), defaults);
        let (username, client_id) = (Some("user".into()), "client".into());
        Authorizer::new(rules, Identity { username, client_id, username_only_denies: false }, None)
    }

    /// The roles of a stored username with this client ID, in evaluation order.
    pub fn roles_of(&self, username: &str, client_id: &str) -> Vec<Role> {
        let source =
            self.rule_source(Some(username), client_id, self.realm_defaults(Some(username)));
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

    fn rule_source(
        &self,
        username: Option<&str>,
        client_id: &str,
        unknown_users: RealmDefaults<'_>,
    ) -> RuleSource {
        let user = realm::split(username);
        let roles = |assigned| self.resolve_roles(assigned, user.name, client_id);
        let of_group = |group: Option<&str>, refused| match group {
            Some(group) => RuleSource::Roles(roles(self.roles_of_groups([group]))),
            None => refused,
        };
        let Some(username) = user.name.and(username) else {
            return of_group(unknown_users.anonymous_group, RuleSource::AnonymousRefused);
        };
        match (self.client(realm::record_name(username)), user.provider) {
            (Some(client), None) => RuleSource::Roles(roles(self.roles_of_client(client))),
            (None, None) => of_group(unknown_users.guest_group, RuleSource::UnknownUser),
            (Some(_), Some(_)) => RuleSource::UnknownUser,
            (None, Some(_)) => {
                ExternalUser::parse(username).map_or(RuleSource::UnknownUser, |said| {
                    let own = said.superuser_role().into_iter().chain(said.granted_roles());
                    let own = own.filter(|_| user.provider != Some(service_account::PROVIDER));
                    let assigned = roles(self.roles_of_external_user(user, &said));
                    let roles = own.filter_map(synthetic_role_entry).chain(assigned).collect();
                    match said.service {
                        Some(service) => RuleSource::Service(roles, service),
                        None if said.is_asked => RuleSource::Asked(roles),
                        None => RuleSource::Roles(roles),
                    }
                })
            }
        }
    }

    /// Adds the roles of the client's [selectors](crate::client_selector) by priority, and looks up
    /// all roles. Repeated roles are removed, because they cannot change a decision.
    fn resolve_roles<'a>(
        &'a self,
        mut assigned: Vec<&'a RoleAssignment>,
        username: Option<&str>,
        client_id: &str,
    ) -> Vec<Arc<Entry>> {
        if !self.catalogue.selectors.is_empty() {
            let team = assigned.iter().find_map(|role| team::namespace_of_role(&role.name));
            let username = external_user::displayed_username(username);
            let groups = self.catalogue.selectors.groups_of(team, username, client_id);
            let mut selected = merged_roles(groups.filter_map(|name| self.group(name)));
            selected.reverse();
            for role in std::mem::take(&mut assigned) {
                let is_first =
                    |it: &mut &RoleAssignment| it.evaluation_key() < role.evaluation_key();
                assigned.extend(std::iter::from_fn(|| selected.pop_if(is_first)).chain([role]));
            }
            assigned.extend(selected.into_iter().rev());
        }
        let mut ordered: Vec<Arc<Entry>> = Vec::new();
        for role in assigned.into_iter().filter_map(|role| self.catalogue.role(&role.name)) {
            if !ordered.iter().any(|earlier| Arc::ptr_eq(earlier, role)) {
                ordered.push(Arc::clone(role));
            }
        }
        ordered
    }

    /// A provider's groups are unordered, so their roles are merged by priority.
    fn roles_of_external_user(
        &self,
        user: RealmUser<'_>,
        said: &ExternalUser,
    ) -> Vec<&RoleAssignment> {
        if user.provider == Some(service_account::PROVIDER) {
            let account = user.name.and_then(service_account::parse);
            let group = account.map(|(namespace, name)| service_account::group(namespace, name));
            return self.roles_of_groups(group.as_deref());
        }
        let personal = external_user::group_of_user(user.name.unwrap_or_default());
        let names =
            said.groups.iter().map(String::as_str).chain([&*personal, external_user::EVERYONE]);
        let realms = &self.settings().realms;
        let is_of_realm = |name: &str| {
            realms.keys().any(|realm| name.starts_with(&realm::qualify_name(realm, "")))
        };
        merged_roles(names.filter_map(|name| match user.realm {
            Some(realm) => self.group(&realm::qualify_name(realm, name)),
            None => self.group(name).filter(|_| !is_of_realm(name)),
        }))
    }

    /// The client's direct roles, then its groups' roles, in evaluation order. Records are
    /// normalised, so assignments are already sorted.
    fn roles_of_client<'a>(&'a self, client: &'a Client) -> Vec<&'a RoleAssignment> {
        let own = client.roles.iter();
        let is_dynamic = |key| self.records().check_ownership(Owner::Dynsec, &key).is_ok();
        if client.groups.len() < 2 || !is_dynamic(RecordKey::client(&client.username)) {
            let groups = client.groups.iter().filter_map(|group| self.group(&group.name));
            return own.chain(groups.flat_map(|group| &group.roles)).collect();
        }
        // Among groups of equal priority, MqttAcl priority must take precedence over the group
        // name.
        let equals = client.groups.chunk_by(|one, next| one.priority == next.priority);
        let of_groups = equals.flat_map(|equal| {
            let names = equal.iter().map(|group| group.name.as_str());
            let (dynamic, declared): (Vec<_>, Vec<_>) =
                names.partition(|name| is_dynamic(RecordKey::group(name)));
            let declared = merged_roles(declared.iter().filter_map(|name| self.group(name)));
            declared.into_iter().chain(self.roles_of_groups(dynamic))
        });
        own.chain(of_groups).collect()
    }

    fn roles_of_groups<'a>(
        &self,
        groups: impl IntoIterator<Item = &'a str>,
    ) -> Vec<&RoleAssignment> {
        groups.into_iter().filter_map(|name| self.group(name)).flat_map(|it| &it.roles).collect()
    }
}

/// The roles of all these groups by priority, then by name.
fn merged_roles<'a>(groups: impl Iterator<Item = &'a Group>) -> Vec<&'a RoleAssignment> {
    let mut assigned: Vec<_> = groups.flat_map(|group| &group.roles).collect();
    assigned.sort_by_key(|&role| role.evaluation_key());
    assigned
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
