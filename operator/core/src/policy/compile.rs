//! The access policy compiler: users, then ACLs, then groups and settings. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use broker_policy::{
    DefaultAccess, Group, Record, RecordKey, RecordKind, RecordSet, Role, RoleAssignment, Settings,
};
use operator_api::cluster::{Access, PolicySettings};
use operator_api::{AccessObject as _, MqttAcl, MqttCluster};

use super::acl_entries::acl_entries;
use super::problem::{Problem, ProblemReason};
use super::rule::{check_rules, mistake_notes, prefix_notes};
use super::shadowed_rules::{Contribution, find_conflicts};
use super::subjects::{Directory, Subjects};
use super::teams::{self, Teams};
use super::users::{CompiledUser, compile_users};
use super::validate_names_topics::check_group;
use super::{
    ANONYMOUS_DENIED, ANONYMOUS_GROUP, AclFacts, CompiledPolicy, Editor, PolicyInput,
    dynsec_admin_role, has_conditions, role_name, undecodable_objects,
};

/// Compiles one cluster's policy incrementally. Unchanged records skip validation and hashing,
/// which dominate the cost.
#[derive(Debug, Default)]
pub struct Compiler {
    /// The result of the last compilation.
    pub(super) records: RecordSet,
    /// Whether the cluster has identity providers, which add members to groups.
    pub(crate) has_providers: bool,
    /// Whether pods can log in with their ServiceAccount's token.
    pub(crate) has_service_accounts: bool,
    /// The other namespaces whose objects are compiled.
    pub(crate) teams: Teams,
    /// Whether the policy is for another broker, which has no conditions.
    pub(super) lacks_conditions: bool,
}

impl Compiler {
    /// A compiler for this cluster's objects, and brokers of the latest version.
    #[must_use]
    pub fn for_cluster(cluster: &MqttCluster) -> Self {
        Self {
            has_providers: !cluster.spec.authentication.is_empty(),
            has_service_accounts: cluster.spec.service_accounts.is_some(),
            teams: Teams::of(cluster),
            ..Self::default()
        }
    }

    /// A compiler for another broker, which has no conditions. Conditional MqttAcls only deny.
    #[must_use]
    pub fn without_conditions() -> Self {
        Self { lacks_conditions: true, ..Self::default() }
    }

    /// As [`compile`], with the same outcome.
    pub fn compile(&mut self, input: &PolicyInput<'_>) -> CompiledPolicy {
        let compiled = compile_incrementally(self, input);
        self.records = compiled.records.clone();
        compiled
    }
}

/// Compiles a cluster's policy. Never fails: errors are reported per object, and invalid objects
/// are restricted as the [module](super) describes.
///
/// Cost: one pass over users and rules, and one assignment for each user that an MqttAcl concerns.
pub fn compile(input: &PolicyInput<'_>) -> CompiledPolicy {
    compile_incrementally(&Compiler::default(), input)
}

fn compile_incrementally(before: &Compiler, input: &PolicyInput<'_>) -> CompiledPolicy {
    let mut problems = Vec::new();
    let anonymous_group = anonymous_group(input.settings, &mut problems);
    let mut users = compile_users(input, before);
    undecodable_objects::keep_last_user_settings(&before.records, &mut users);
    let directory = Directory::new(&users.users, anonymous_group, input, before);
    let (contributions, mut acl_facts) = contributions(input, &directory, before);
    let administrators = dynsec_admin_role::subjects(input.settings, &directory, &mut problems);
    let mut groups: Groups =
        directory.groups().into_keys().map(|name| (name.to_owned(), Vec::new())).collect();
    for (contribution, conflicts) in contributions.iter().zip(find_conflicts(&contributions)) {
        if let Some(facts) = acl_facts.get_mut(&contribution.name) {
            facts.conflicts = conflicts;
        }
    }
    if anonymous_group.is_some() {
        groups.insert(ANONYMOUS_GROUP.to_owned(), Vec::new());
    }
    let mut records = vec![settings_record(input.settings, anonymous_group.is_some())];
    for (contribution, acl) in contributions.iter().zip(acls_in_order(input)) {
        let role = role_of(input, acl);
        if let Some(last) = undecodable_objects::LastRole::of(acl, &role, &before.records) {
            records.extend(last.keep_assignments(
                &contribution.subjects,
                &mut users.users,
                &mut groups,
            ));
            continue;
        }
        assign_role(
            &role,
            &contribution.subjects,
            teams::priority(acl),
            &mut users.users,
            &mut groups,
        );
        records
            .push(Record::Role(Role { acls: acl_entries(&contribution.rules), ..Role::new(role) }));
    }
    if let Some(subjects) = &administrators {
        let (role, priority) = (dynsec_admin_role::ROLE, dynsec_admin_role::PRIORITY);
        assign_role(role, subjects, priority, &mut users.users, &mut groups);
        records.push(dynsec_admin_role::role());
    }
    records.extend(before.teams.assign_roles(input.namespace, &mut users.users, &mut groups));
    records.extend(users.users.into_iter().map(|user| Record::Client(user.client)));
    records.extend(users.locked.into_iter().map(Record::Client));
    records.extend(
        groups
            .into_iter()
            .map(|(name, roles)| Record::Group(Group { name, roles, ..Group::default() })),
    );
    let (records, left_out) = validate_records(&before.records, records);
    let mut compiled = CompiledPolicy {
        records,
        problems,
        users: users.facts,
        acls: acl_facts,
        integrations: BTreeMap::new(),
    };
    for (key, what) in left_out {
        report_omitted(&mut compiled, &key, &what);
    }
    compiled
}

/// Roles by group.
pub(super) type Groups = BTreeMap<String, Vec<RoleAssignment>>;

/// The cluster's MqttAcls in evaluation order.
fn acls_in_order<'a>(input: &PolicyInput<'a>) -> Vec<&'a MqttAcl> {
    let is_ours = |acl: &&&MqttAcl| {
        acl.refers_to(input.namespace, input.cluster) && acl.metadata.deletion_timestamp.is_none()
    };
    let mut acls: Vec<&MqttAcl> = input.acls.iter().filter(is_ours).copied().collect();
    acls.sort_by_key(|acl| (Reverse(teams::priority(acl)), acl.team(), object_name(acl)));
    acls
}

fn role_of(input: &PolicyInput<'_>, acl: &MqttAcl) -> String {
    role_name(acl.team().unwrap_or(input.namespace), object_name(acl))
}

fn object_name(acl: &MqttAcl) -> &str {
    acl.metadata.name.as_deref().unwrap_or_default()
}

/// Each MqttAcl's contribution, in evaluation order, and the data for its status.
fn contributions<'a>(
    input: &PolicyInput<'a>,
    directory: &Directory<'_>,
    compiler: &Compiler,
) -> (Vec<Contribution<'a>>, BTreeMap<String, AclFacts>) {
    let mut contributions: Vec<Contribution<'a>> = Vec::new();
    let mut all_facts = BTreeMap::new();
    for acl in acls_in_order(input) {
        let name = acl.key().into_owned();
        let mut facts = AclFacts {
            role: role_of(input, acl),
            editor: Editor::of(&acl.metadata),
            problems: Vec::from_iter(Problem::unreadable(&acl.metadata)),
            ..AclFacts::default()
        };
        facts.problems.extend(compiler.teams.rejection_reason(acl));
        let subjects = directory.resolve(
            acl.team(),
            "spec.subjects",
            &acl.spec.subjects,
            &mut facts.problems,
            &mut facts.notes,
        );
        let mut rules = check_rules(acl, &mut facts.problems);
        if compiler.lacks_conditions && has_conditions(acl) {
            let message = "Mosquitto has no condition on the client ID, username, QoS, RETAIN or share name. Without it, this MqttAcl allows nothing, and its Deny rules apply to all that it might match, but dynamic-security clients keep what their own roles and default access allow";
            facts.problems.push(Problem::new(ProblemReason::InvalidRule, message));
            rules.iter_mut().for_each(|rule| rule.when = None);
        }
        if !facts.problems.is_empty() {
            // Fail closed: a partly invalid ACL grants nothing, but still denies.
            rules.retain(|rule| !rule.allows());
        }
        if let Some(namespace) = acl.team() {
            compiler.teams.confine_rules(namespace, &mut rules);
        }
        facts.problems.extend(rules.iter().flat_map(|rule| rule.skipped.clone()));
        facts.warnings = facts.notes.clone();
        facts.warnings.extend(mistake_notes(&rules));
        facts.notes = facts.warnings.iter().cloned().chain(prefix_notes(&rules)).collect();
        facts.subjects = subjects.users.len();
        contributions.push(Contribution { name: name.clone(), rules, subjects });
        all_facts.insert(name, facts);
    }
    let groups = contributions.iter().flat_map(|it| it.subjects.groups.iter().cloned()).collect();
    contributions.iter_mut().for_each(|it| it.subjects.add_implied_groups(&groups));
    (contributions, all_facts)
}

fn assign_role(
    role: &str,
    subjects: &Subjects,
    priority: i32,
    users: &mut [CompiledUser<'_>],
    groups: &mut Groups,
) {
    for user in &subjects.users {
        users[*user as usize].assign_role(role, priority);
    }
    let anonymous = subjects.anonymous.then_some(ANONYMOUS_GROUP);
    for group in subjects.groups.iter().map(String::as_str).chain(anonymous) {
        let roles = groups.entry(group.to_owned()).or_default();
        roles.push(RoleAssignment::with_priority(role, priority));
    }
}

fn settings_record(settings: &PolicySettings, has_anonymous: bool) -> Record {
    let is_allowed = |access: Access| access == Access::Allow;
    let access = &settings.default_access;
    Record::Settings(Settings {
        default_access: DefaultAccess {
            publish_client_send: is_allowed(access.publish),
            publish_client_receive: is_allowed(access.receive),
            subscribe: is_allowed(access.subscribe),
            unsubscribe: is_allowed(access.unsubscribe),
        },
        anonymous_group: has_anonymous.then(|| ANONYMOUS_GROUP.to_owned()),
        guest_group: None,
        ..Settings::default()
    })
}

/// The group whose permissions anonymous clients get, if they are allowed.
fn anonymous_group<'a>(
    settings: &'a PolicySettings,
    problems: &mut Vec<Problem>,
) -> Option<&'a str> {
    let group = settings.anonymous.as_str();
    if group == ANONYMOUS_DENIED {
        return None;
    }
    match check_group(group) {
        Ok(()) => Some(group),
        Err(message) => {
            let message = format!("spec.policy.anonymous: {message}, or write Deny");
            problems.push(Problem::new(ProblemReason::InvalidGroup, message));
            None
        }
    }
}

/// The maximum encoded record size. It must stay far below the brokers' 4 MiB command limit,
/// because a larger record would block every policy change.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// Whether a record fits the size limit. An oversized role is reduced to its Deny rules.
fn shrink_to_fit(record: &mut Record) -> bool {
    let Record::Role(role) = record else { return false };
    role.acls.retain(|acl| !acl.allow);
    record.json_bytes() <= RECORD_BYTES_MAX
}

/// The accepted records, and a message for each omitted one. After the earlier validation, only
/// oversized records are omitted here.
fn validate_records(
    before: &RecordSet,
    records: Vec<Record>,
) -> (RecordSet, Vec<(RecordKey, String)>) {
    let mut upserts = Vec::new();
    let mut left_out = Vec::new();
    let mut keys = Vec::with_capacity(records.len());
    let mut known = 0;
    for mut record in records {
        record.normalise();
        let key = record.key();
        let same = before.get(&key);
        if !same.is_some_and(|same| **same == record) {
            if let Err(error) = record.validate() {
                left_out.push((key, format!("is omitted from the policy: {error}")));
                continue;
            }
            if record.json_bytes() > RECORD_BYTES_MAX {
                let is_kept = shrink_to_fit(&mut record);
                let kept = if is_kept { " except for its Deny rules" } else { "" };
                let message =
                    format!("is omitted from the policy{kept}: it exceeds 1 MiB; split the object");
                left_out.push((key.clone(), message));
                if !is_kept {
                    continue;
                }
            }
            upserts.push(record);
        }
        known += usize::from(same.is_some());
        keys.push(key);
    }
    let mut removals = Vec::new();
    if known < before.len() {
        let keys: HashSet<RecordKey> = keys.into_iter().collect();
        let old = before.records().map(|record| record.key());
        removals.extend(old.filter(|key| !keys.contains(key)));
    }
    (before.with_changes(upserts, removals).unwrap_or_default(), left_out)
}

/// Reports an omitted record on its object, and on the cluster unless it is a team's.
fn report_omitted(compiled: &mut CompiledPolicy, key: &RecordKey, what: &str) {
    let message = format!("{key} {what}");
    let problem = Problem::new(ProblemReason::InvalidRule, message);
    let object = match key.kind() {
        RecordKind::Client => {
            let mut users = compiled.users.iter_mut();
            users.find(|(_, f)| f.has_record && f.username == key.name()).map(|(name, facts)| {
                facts.has_record = false;
                (name, &mut facts.problems)
            })
        }
        RecordKind::Role => {
            let mut acls = compiled.acls.iter_mut();
            acls.find(|(_, f)| f.role == key.name()).map(|(name, f)| (name, &mut f.problems))
        }
        RecordKind::Group | RecordKind::Settings | RecordKind::Other => None,
    };
    if let Some((name, problems)) = object {
        problems.push(problem.clone());
        if name.contains('/') {
            return;
        }
    }
    compiled.problems.push(problem);
}
