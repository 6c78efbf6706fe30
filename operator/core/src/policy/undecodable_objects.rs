//! Preserves the last records of MqttUsers and MqttAcls that cannot be decoded. Pure.
//!
//! Without a last record they count as invalid: the user is suspended, and the ACL only denies.

use broker_admin_api::{AclAction, AclSpec, RankedName, RecordOwner, RightsRecord};
use broker_policy::record::{Conditions, PRIORITY_UNSET};
use broker_policy::{
    Acl, AclType, ClientIdPattern, Group, GroupMembership, Quotas, Record, RecordKey, RecordKind,
    RecordSet, Role, RoleAssignment, service_account,
};
use operator_api::{AccessObject as _, MqttAcl};

use super::compile::Groups;
use super::enforcement_progress::assignments;
use super::subjects::Subjects;
use super::users::{CompiledUser, CompiledUsers};
use super::{ANONYMOUS_GROUP, Compiler};
use crate::lenient_decode::unreadable;

/// The name suffix of a deny-only role. The space preserves its sort position.
pub(super) const DENY_ONLY: &str = " (deny only)";

/// The actions of the admin API, and their types in a record.
pub const ACL_ACTIONS: [(AclAction, AclType); 7] = [
    (AclAction::Publish, AclType::PublishClientSend),
    (AclAction::Receive, AclType::PublishClientReceive),
    (AclAction::Subscribe, AclType::SubscribePattern),
    (AclAction::SubscribeLiteral, AclType::SubscribeLiteral),
    (AclAction::Unsubscribe, AclType::UnsubscribePattern),
    (AclAction::UnsubscribeLiteral, AclType::UnsubscribeLiteral),
    (AclAction::Replay, AclType::Replay),
];

/// Gives unreadable users their last groups and limits. They can still be suspended.
pub(super) fn keep_last_user_settings(last: &RecordSet, users: &mut CompiledUsers<'_>) {
    for CompiledUser { user, client } in &mut users.users {
        if unreadable(&user.metadata).is_some()
            && user.team().is_none()
            && let Some(record) = last.get(&RecordKey::client(&client.username))
            && let Record::Client(last) = &**record
        {
            client.disabled = last.disabled || user.spec.suspended;
            client.client_ids.clone_from(&last.client_ids);
            client.groups.clone_from(&last.groups);
            client.quotas.clone_from(&last.quotas);
        }
    }
}

/// The last role of an unreadable MqttAcl.
pub(super) struct LastRole<'a> {
    role: &'a Role,
    records: &'a RecordSet,
    /// The priority in the spec, for a role that had no subject.
    priority: i32,
}

impl<'a> LastRole<'a> {
    pub(super) fn of(acl: &MqttAcl, name: &str, records: &'a RecordSet) -> Option<Self> {
        // A team's last role may exceed its current prefixes.
        unreadable(&acl.metadata).filter(|_| acl.team().is_none())?;
        let Record::Role(role) = &**records.get(&RecordKey::role(name))? else { return None };
        Some(Self { role, records, priority: acl.spec.priority })
    }

    /// Assigns the role to its last subjects that are still among the readable `subjects`. Those
    /// that joined or left get only its Deny rules, so no edit of any object widens access.
    pub(super) fn keep_assignments(
        &self,
        subjects: &Subjects,
        users: &mut [CompiledUser<'_>],
        groups: &mut Groups,
    ) -> Vec<Record> {
        let mut deny = Role { name: format!("{}{DENY_ONLY}", self.role.name), ..self.role.clone() };
        deny.acls.retain(|acl| !acl.allow);
        let held = |key: &RecordKey| {
            let mut all = assignments(self.records, key).iter();
            all.find(|it| it.name == self.role.name || it.name == deny.name)
        };
        let keys = || self.records.records().map(|record| record.key());
        let priority = keys().find_map(|key| held(&key)).map_or(self.priority, |it| it.priority);
        let mut is_deny_assigned = false;
        let mut assignment = |key: RecordKey, is_subject: bool| match (held(&key), is_subject) {
            (Some(held), true) if held.name == self.role.name => Some(held.clone()),
            (None, false) => None,
            _ => {
                is_deny_assigned = true;
                Some(RoleAssignment::with_priority(&deny.name, priority))
            }
        };
        for (index, CompiledUser { client, .. }) in (0..).zip(users) {
            let is_subject = subjects.users.binary_search(&index).is_ok();
            client.roles.extend(assignment(RecordKey::client(&client.username), is_subject));
        }
        let mut named = subjects.groups.clone();
        named.extend(subjects.anonymous.then(|| ANONYMOUS_GROUP.to_owned()));
        let last = keys().filter(|key| key.kind() == RecordKind::Group);
        // A ServiceAccount can log in while its group exists, even if its namespace was removed.
        let last = last.map(|key| key.name().to_owned());
        let last = last
            .filter(|name| {
                !name.starts_with(service_account::GROUP_PREFIX) || groups.contains_key(name)
            })
            .collect();
        for name in named.union(&last) {
            if let Some(role) = assignment(RecordKey::group(name), named.contains(name)) {
                groups.entry(name.clone()).or_default().push(role);
            }
        }
        let roles = [Some(self.role.clone()), is_deny_assigned.then_some(deny)];
        roles.into_iter().flatten().map(Record::Role).collect()
    }
}

impl Compiler {
    /// Replaces compiled records with the brokers' versions. `None` means that they have none.
    pub(crate) fn recall(&mut self, running: Vec<(RecordKey, Option<RightsRecord>)>) {
        let (mut upserts, mut removals) = (Vec::new(), Vec::new());
        for (key, read) in running {
            let compiled = self.records.get(&key).map(|record| Record::clone(record));
            let own = read.filter(|read| read.source.owner == RecordOwner::Operator);
            match own
                .and_then(|read| merge_broker_record(read, compiled))
                .filter(|it| it.validate().is_ok())
            {
                Some(record) => upserts.push(record),
                None => removals.push(key),
            }
        }
        self.records = self.records.with_changes(upserts, removals).unwrap_or_default();
    }
}

/// Fields that the admin API omits, such as credentials, keep their `compiled` values.
fn merge_broker_record(read: RightsRecord, compiled: Option<Record>) -> Option<Record> {
    let role = |it: RankedName| {
        RoleAssignment::with_priority(it.name, it.priority.unwrap_or(PRIORITY_UNSET))
    };
    let acl = |AclSpec { action, topic, allow, priority }| {
        let (_, acl_type) = ACL_ACTIONS.into_iter().find(|pair| pair.0 == action)?;
        // The admin API only describes conditions, so such a role can't be rebuilt.
        let is_complete = !topic.contains(Conditions::SEPARATOR);
        is_complete.then_some(Acl { acl_type, topic, priority, allow, conditions: None })
    };
    Some(match compiled {
        Some(Record::Client(mut client)) => {
            let user = read.user?;
            client.disabled = user.disabled;
            client.quotas = parse_manifest_quotas(&read.manifest)?;
            client.client_ids =
                user.client_ids.iter().map(|id| ClientIdPattern::parse(id)).collect();
            client.groups =
                user.groups.into_iter().map(|it| GroupMembership::new(it.name)).collect();
            client.roles = user.roles.into_iter().map(role).collect();
            Record::Client(client)
        }
        Some(Record::Role(compiled)) => {
            let acls = read.role?.acls.into_iter().map(acl).collect::<Option<_>>()?;
            Record::Role(Role { acls, ..compiled })
        }
        _ => {
            let group = read.group?;
            let roles = group.roles.into_iter().map(role).collect();
            Record::Group(Group { name: group.name, roles, ..Group::default() })
        }
    })
}

/// The admin API returns a user's quotas only in its manifest, as a YAML flow mapping on one line.
fn parse_manifest_quotas(manifest: &str) -> Option<Quotas> {
    let line = manifest.lines().find_map(|line| line.strip_prefix("  quotas: "));
    let fields = line.into_iter().flat_map(|line| line.trim_matches(['{', '}']).split(", "));
    let fields = fields.map(|field| {
        let (name, limit) = field.split_once(": ")?;
        Some((name, limit.trim_matches('"').parse::<u64>().ok()?))
    });
    serde_json::from_value(fields.collect::<Option<_>>()?).ok()
}
