//! Access control queries: record pages, single records and a client's effective roles. Pure.

use broker_admin_api::{
    AccessAction, AclAction, AclSpec, EffectiveRights, EffectiveRole, RightsKind, RightsList,
    RightsQuery, RightsRecord, RightsRow,
};
use broker_policy::{DefaultAccess, Policy, Record, RecordKey, RecordKind, Role, realm};

use super::api_conversion::{self, not_found};
use super::record_snapshot::View;
use crate::api_error::ApiError;
use crate::paging;

/// A page ends after the row that exceeds this.
const PAGE_BYTES_MAX: usize = 1 << 20;
const NAMES_IN_ROW_MAX: usize = 10;
const HOLDERS_MAX: usize = 100;
const EFFECTIVE_ACLS_MAX: usize = 1_000;

/// The users and groups that reference this group or role.
pub(super) fn referrers<'a>(
    policy: &'a Policy,
    key: &'a RecordKey,
) -> (impl Iterator<Item = &'a str>, impl Iterator<Item = &'a str>) {
    let name_if = |kind| (key.kind() == kind).then(|| key.name()).into_iter();
    let members = name_if(RecordKind::Group).flat_map(|name| policy.members_of(name));
    let users = name_if(RecordKind::Role).flat_map(|name| policy.clients_with_role(name));
    let groups = name_if(RecordKind::Role).flat_map(|name| policy.groups_with_role(name));
    (members.chain(users).map(|user| &*user.username), groups.map(|group| &*group.name))
}

fn name_and_title(record: &Record) -> (&str, &str) {
    match record {
        Record::Client(client) => (&client.username, &client.text_name),
        Record::Group(group) => (&group.name, &group.text_name),
        Record::Role(role) => (&role.name, &role.text_name),
        Record::Settings(_) | Record::Other(_) => ("", ""),
    }
}

impl View {
    /// A page starts at its cursor, so only a search reads more records than it returns.
    pub(super) fn list(&self, query: &RightsQuery) -> Result<RightsList, ApiError> {
        let limit = paging::page_size(query.limit.map(|limit| limit as usize))?;
        let after = query.after.as_deref().unwrap_or_default();
        let all = self.policy.records().of_kind(api_conversion::key(query.kind, after));
        let names = all.map(|record| name_and_title(record).0);
        let found = names
            .filter(|name| broker_admin_api::contains_term(name, &query.search) && *name != after);
        let mut found = found.filter_map(|name| self.row(&api_conversion::key(query.kind, name)));
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < limit
            && bytes <= PAGE_BYTES_MAX
            && let Some(row) = found.next()
        {
            bytes += broker_records::json_bytes(&row);
            rows.push(row);
        }
        let counts = self.policy.counts();
        let total = match query.kind {
            RightsKind::User => counts.clients,
            RightsKind::Group => counts.groups,
            RightsKind::Role => counts.roles,
        };
        let (more, cannot_create) = (found.next().is_some(), self.why_not_creatable());
        Ok(RightsList { rows, more, total: total as u64, cannot_create })
    }

    fn row(&self, key: &RecordKey) -> Option<RightsRow> {
        let record = self.record(key)?;
        let ((name, title), (groups, roles)) =
            (name_and_title(record), api_conversion::references(record));
        Some(RightsRow {
            name: name.to_owned(),
            title: title.to_owned(),
            source: self.source(key)?,
            disabled: matches!(record, Record::Client(client) if client.disabled),
            logins: api_conversion::credential_kinds(self.policy.records().get(key)?),
            groups: groups.iter().take(NAMES_IN_ROW_MAX).map(|of| of.name.clone()).collect(),
            roles: roles.iter().take(NAMES_IN_ROW_MAX).map(|of| of.name.clone()).collect(),
            acls: if let Record::Role(role) = record { role.acls.len() as u64 } else { 0 },
        })
    }

    pub(super) fn read(&self, key: &RecordKey) -> Result<RightsRecord, ApiError> {
        let (record, row) = self.record(key).zip(self.row(key)).ok_or_else(|| not_found(key))?;
        let (user, group, role) = api_conversion::record_specs(record);
        let (mut users, mut groups) = referrers(&self.policy, key);
        Ok(RightsRecord {
            cannot_edit: (!row.source.editable).then(|| self.why_not_editable(key)),
            source: row.source,
            version: api_conversion::version(record),
            user,
            logins: row.logins,
            group,
            role,
            users: users.by_ref().take(HOLDERS_MAX).map(str::to_owned).collect(),
            groups: groups.by_ref().take(HOLDERS_MAX).map(str::to_owned).collect(),
            more: users.next().is_some() || groups.next().is_some(),
            manifest: self.manifest(record),
        })
    }

    /// The roles and defaults for a stored username. The caller checks whether it can connect.
    pub(crate) fn effective(&self, username: Option<&str>, client_id: &str) -> EffectiveRights {
        let anonymous = realm::qualify_username("", None);
        let (mut left, mut more) = (EFFECTIVE_ACLS_MAX, false);
        let one = |role: Role| {
            let mut all = role
                .evaluated_acls()
                .map(|(_, acl)| api_conversion::acl_spec(acl))
                .chain(implicit_acls(&role));
            let acls: Vec<_> = all.by_ref().take(left).collect();
            (left, more) = (left - acls.len(), more || all.next().is_some());
            EffectiveRole {
                source: self.source(&RecordKey::role(&role.name)),
                denies_wildcards: !role.allow_wildcard_subscriptions,
                name: role.name.clone(),
                acls,
            }
        };
        let roles = self.policy.roles_of(username.unwrap_or(&anonymous), client_id);
        let roles = roles.into_iter().map(one).collect();
        let settings = self.policy.settings();
        let own = realm::split(username).realm.and_then(|realm| settings.realms.get(realm));
        let defaults =
            allowed_actions(own.map_or(settings.default_access, |own| own.default_access));
        let allowed_by_default = defaults.map(|(action, _)| action).collect();
        EffectiveRights { refusal: None, identity: None, roles, more, allowed_by_default }
    }
}

fn allowed_actions(access: DefaultAccess) -> impl Iterator<Item = (AccessAction, AclAction)> {
    let all = [
        access.publish_client_send.then_some((AccessAction::Publish, AclAction::Publish)),
        access.publish_client_receive.then_some((AccessAction::Receive, AclAction::Receive)),
        access.subscribe.then_some((AccessAction::Subscribe, AclAction::Subscribe)),
        access.unsubscribe.then_some((AccessAction::Unsubscribe, AclAction::Unsubscribe)),
    ];
    all.into_iter().flatten()
}

/// A role's implicit permissions, expressed as additional ACLs.
fn implicit_acls(role: &Role) -> impl Iterator<Item = AclSpec> {
    let all = role.allows_rest.into_iter().flat_map(allowed_actions);
    all.map(|(_, action)| AclSpec { action, topic: "#".to_owned(), allow: true, priority: 0 })
}
