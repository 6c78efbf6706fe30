//! Validates users, resolves duplicate usernames and builds client records. Pure.

use std::collections::{BTreeMap, HashMap};

use broker_policy::team::prefix_of;
use broker_policy::{Client, ClientIdPattern, GroupMembership, Quotas, RoleAssignment};
use jiff::Timestamp;
use mqtt_protocol::types::ClientId;
use operator_api::{AccessObject as _, MqttUser, measure};

use super::problem::{Problem, ProblemReason};
use super::teams;
use super::validate_names_topics::{check_client_id, check_group, check_username};
use super::{Compiler, Editor, PolicyInput, UserCredential, UserFacts, UserInput};

/// A user with a record, and the roles assigned to it during ACL compilation.
pub(super) struct CompiledUser<'a> {
    pub(super) user: &'a MqttUser,
    pub(super) client: Client,
}

/// All users of the cluster.
pub(super) struct CompiledUsers<'a> {
    /// The users that have a record.
    pub(super) users: Vec<CompiledUser<'a>>,
    /// The owner's users with a team's prefix. These records only keep their sessions.
    pub(super) locked: Vec<Client>,
    /// The results for all users, by key.
    pub(super) facts: BTreeMap<String, UserFacts>,
}

impl CompiledUser<'_> {
    pub(super) fn labels(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.user.metadata.labels.as_ref().unwrap_or(&NONE)
    }

    pub(super) fn object_name(&self) -> &str {
        self.user.metadata.name.as_deref().unwrap_or_default()
    }

    pub(super) fn assign_role(&mut self, role: &str, priority: i32) {
        self.client.roles.push(RoleAssignment::with_priority(role, priority));
    }
}

pub(super) fn compile_users<'a>(input: &PolicyInput<'a>, compiler: &Compiler) -> CompiledUsers<'a> {
    let teams = &compiler.teams;
    let mut candidates: Vec<&UserInput<'a>> =
        input.users.iter().filter(|user| is_of_cluster(user.user, input)).collect();
    candidates.sort_by_key(|it| (it.user.team().is_some(), age_sort_key(it.user)));
    let mut compiled =
        CompiledUsers { users: Vec::new(), locked: Vec::new(), facts: BTreeMap::new() };
    let mut holders: HashMap<String, &str> = HashMap::new();
    for candidate in candidates {
        let name = candidate.user.metadata.name.as_deref().unwrap_or_default();
        let username = candidate.user.username();
        let mut facts = UserFacts {
            username: username.clone(),
            editor: Editor::of(&candidate.user.metadata),
            problems: Vec::from_iter(Problem::unreadable(&candidate.user.metadata)),
            ..UserFacts::default()
        };
        facts.problems.extend(
            candidate.user.team().and_then(|_| teams::check_default_access(input.settings)),
        );
        if let Some(problem) = teams.rejection_reason(candidate.user) {
            facts.problems = vec![problem];
        } else if let Err(message) = check_username(&username) {
            let is_given = candidate.user.spec.username.is_some();
            let field = if is_given { "spec.username" } else { "metadata.name" };
            let message = format!("{field}: {message}");
            facts.problems.push(Problem::new(ProblemReason::InvalidUsername, message));
        } else if let Some(holder) = holders.get(&username) {
            facts.problems.push(username_taken(&username, holder));
        } else {
            let mut client = compile_client(candidate, &username, &mut facts.problems);
            facts.problems.extend(drop_new_password(&mut client, compiler));
            facts.overlap_until = client.previous_password.as_ref().map(|it| it.until);
            if let Some(problem) = teams.reserved_prefix_problem(candidate.user, &username) {
                facts.problems.insert(0, problem);
                let Client { username, disabled, .. } = client;
                compiled.locked.push(Client { username, disabled, ..Client::default() });
            } else {
                compiled.users.push(CompiledUser { user: candidate.user, client });
            }
            facts.has_record = true;
            holders.insert(username, name);
        }
        compiled.facts.insert(candidate.user.key().into_owned(), facts);
    }
    compiled
}

fn is_of_cluster(user: &MqttUser, input: &PolicyInput<'_>) -> bool {
    user.refers_to(input.namespace, input.cluster) && user.metadata.deletion_timestamp.is_none()
}

/// Orders users by age: an object without a creation time counts as the youngest.
pub(crate) fn age_sort_key(user: &MqttUser) -> (bool, Option<Timestamp>, &str) {
    let created = user.metadata.creation_timestamp.as_ref().map(|time| time.0);
    (created.is_none(), created, user.metadata.name.as_deref().unwrap_or_default())
}

fn username_taken(username: &str, holder: &str) -> Problem {
    let message = format!(
        "spec.username: {username:?} belongs to the older MqttUser {holder:?}; choose another or \
         delete that one"
    );
    Problem::new(ProblemReason::UsernameTaken, message)
}

fn compile_client(input: &UserInput<'_>, username: &str, problems: &mut Vec<Problem>) -> Client {
    let (spec, team) = (&input.user.spec, input.user.team());
    let client_ids = client_ids(input.user, problems);
    let groups = filter_valid(&spec.groups, check_group, |index, message| {
        let message = format!("spec.groups[{index}]: {message}");
        problems.push(Problem::new(ProblemReason::InvalidGroup, message));
    });
    let quotas = compile_quotas(&spec.quotas, problems);
    // The invalid field may be a restriction, so fail closed.
    let is_invalid = !problems.is_empty();
    let mut client = Client {
        username: username.to_owned(),
        disabled: spec.suspended || is_invalid,
        client_ids,
        groups: groups
            .into_iter()
            .map(|name| GroupMembership::new(teams::group_name(team, name)))
            .collect(),
        quotas,
        ..Client::default()
    };
    match &input.credential {
        UserCredential::Password(hash, scram) => {
            client.password = Some(hash.clone());
            client.scram = scram.clone();
        }
        UserCredential::Rotating(hash, scram, previous) => {
            (client.password, client.scram) = (Some(hash.clone()), scram.clone());
            client.previous_password = Some(previous.clone());
        }
        UserCredential::Certificate => client.certificate = true,
        UserCredential::CertificateSince(since) => {
            client.certificate = true;
            client.certificates_since = Some(*since);
        }
        UserCredential::Pinned(key, own) => {
            client.certificate = true;
            client.pinned_key = Some(Box::new(*key));
            if let UserCredential::CertificateSince(since) = **own {
                client.certificates_since = Some(since);
            }
        }
        UserCredential::Missing => problems.push(Problem::new(
            ProblemReason::CredentialsMissing,
            "the user has no credential yet, so no client can connect as it",
        )),
    }
    client
}

/// Mosquitto holds only one password of a user.
fn drop_new_password(client: &mut Client, compiler: &Compiler) -> Option<Problem> {
    let previous = client.previous_password.take_if(|_| compiler.lacks_conditions)?;
    (client.password, client.scram) = (Some(previous.password), previous.scram);
    let message =
        "spec.passwordRotation: Mosquitto holds one password, so only the previous one works";
    Some(Problem::new(ProblemReason::InvalidRule, message))
}

/// The valid client IDs. A team's user has its namespace's prefix by default.
fn client_ids(user: &MqttUser, problems: &mut Vec<Problem>) -> Vec<ClientIdPattern> {
    let prefix = user.team().map(prefix_of);
    let check = |id: &str| match &prefix {
        Some(prefix) if !id.starts_with(prefix) && id != ClientId::HTTP => {
            Err(format!("client IDs of this namespace must start with {prefix:?}"))
        }
        _ => check_client_id(id),
    };
    let ids = filter_valid(&user.spec.client_ids, check, |index, message| {
        let message = format!("spec.clientIDs[{index}]: {message}");
        problems.push(Problem::new(ProblemReason::InvalidClientId, message));
    });
    match prefix.filter(|_| ids.is_empty()) {
        Some(prefix) => [&format!("{prefix}*"), ClientId::HTTP].map(ClientIdPattern::parse).into(),
        None => ids.into_iter().map(|text| ClientIdPattern::parse(text)).collect(),
    }
}

/// The items that pass the check; the others are reported with their index.
fn filter_valid(
    items: &[String],
    check: impl Fn(&str) -> Result<(), String>,
    mut report: impl FnMut(usize, String),
) -> Vec<&String> {
    let mut valid = Vec::new();
    for (index, item) in items.iter().enumerate() {
        match check(item) {
            Ok(()) => valid.push(item),
            Err(message) => report(index, message),
        }
    }
    valid
}

fn compile_quotas(quotas: &operator_api::user::Quotas, problems: &mut Vec<Problem>) -> Quotas {
    let bytes_per_second = quotas.bytes_per_second.as_deref().and_then(|text| {
        let bytes = measure::bytes(text).filter(|bytes| *bytes > 0);
        if bytes.is_none() {
            let message = format!(
                "spec.quotas.bytesPerSecond: {text:?} is not a byte quantity; use a value such as \
                 65536 or 64Ki"
            );
            problems.push(Problem::new(ProblemReason::InvalidQuota, message));
        }
        bytes
    });
    let limits =
        [("connections", quotas.connections), ("publishesPerSecond", quotas.publishes_per_second)];
    for (field, limit) in limits {
        if limit == Some(0) {
            let message =
                format!("spec.quotas.{field}: 0 would block everything; set suspended instead");
            problems.push(Problem::new(ProblemReason::InvalidQuota, message));
        }
    }
    Quotas {
        connections: quotas.connections,
        publishes_per_second: quotas.publishes_per_second,
        bytes_per_second,
    }
}
