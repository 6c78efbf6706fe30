//! Previews a policy change without applying it: who gains or loses what. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use broker_records::Owner;
use mqtt_protocol::types::QoS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::authorizer::permission_diff::PermissionDiff;
use crate::client_selector::GROUP_PREFIX;
use crate::realm::login_name;
use crate::record::{Conditions, DefaultAccess, Share, flags_matching};
use crate::{
    Action, Authorizer, Client, ClientIdPattern, Edit, EditError, Policy, Record, RecordKey,
};

/// The examples that accompany a count.
const EXAMPLES_MAX: usize = 5;
/// Maximum permission changes in a preview, and publishers in a watch.
const ENTRIES_MAX: usize = 100_000;
/// Longer names and topics are truncated in examples.
const TEXT_BYTES_MAX: usize = 256;

/// Body of `POST /v1/policy/preview`: a change of the operator's records.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct PreviewRequest {
    /// The records to add or replace.
    pub upserts: Vec<Record>,
    /// The records to remove.
    pub removals: Vec<RecordKey>,
    /// The users whose credentials change. Other existing users keep theirs.
    pub new_credentials: BTreeSet<String>,
    /// Whether to include the users and offline durable sessions, which all brokers have.
    pub replicated: bool,
    /// How long to watch for publishers that would be denied: at most 3,600.
    pub watch_seconds: u32,
}

impl PreviewRequest {
    /// The policy after the change.
    ///
    /// # Errors
    /// A record is invalid or has another owner.
    pub fn apply_to(mut self, current: &Policy) -> Result<Policy, EditError> {
        for record in &mut self.upserts {
            if let Record::Client(new) = record
                && !self.new_credentials.contains(&new.username)
                && let Some(old) = current.client(&new.username)
            {
                let Client { disabled, client_ids, roles, groups, .. } = std::mem::take(new);
                *new = Client { disabled, client_ids, roles, groups, ..old.clone() };
            }
        }
        let Self { upserts, removals, .. } = self;
        current.edited(&Edit { upserts, removals, ..Edit::new(Owner::Operator) })
    }
}

/// The effects of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "PolicyPreview")]
pub struct Preview {
    /// The number of sessions that were checked.
    pub sessions: u64,
    /// The permissions that are lost, then those that are gained.
    pub permissions: Vec<PermissionChange>,
    /// The clients that would be disconnected.
    pub disconnected: Affected,
    /// The subscriptions that would become dormant.
    pub dormant: Affected,
    /// The clients that published a message during the watch that would be denied.
    pub denied_publishers: Affected,
    /// Whether a limit was reached, so that effects may be missing.
    pub incomplete: bool,
}

/// A permission that some users or sessions gain or lose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PermissionChange {
    /// The permission.
    #[serde(flatten)]
    pub permission: Permission,
    /// The built-in users, each with its first client ID, or else its username as the client ID.
    pub users: Affected,
    /// The sessions, connected or not, including those of external users.
    pub sessions: Affected,
}

/// An action on some topics.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ChangedPermission")]
pub struct Permission {
    /// Whether it is gained, rather than lost.
    pub gained: bool,
    /// `Connect`, or an action of an MqttAcl.
    pub action: String,
    /// A filter that covers the topics; empty for `Connect`.
    pub topic: String,
    /// The conditions under which it changes.
    pub conditions: When,
}

/// Conditions that must all hold, named as in `spec.when` of an MqttAcl. Absent fields match anything.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "ChangedPermissionConditions")]
pub struct When {
    /// The QoS is one of these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub qos: Vec<u8>,
    /// The message has this RETAIN flag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
    /// The subscription is shared, or is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<bool>,
    /// The subscription has this share name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share_name: Option<String>,
    /// For `Connect`: the client uses a credential that is valid before the change.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub current_credential: bool,
}

impl When {
    /// Two alternatives if the QoS levels depend on RETAIN, and otherwise one.
    fn of(Conditions { flags, share }: &Conditions) -> impl Iterator<Item = Self> {
        let (plain, retained) = (flags & 0b111, flags >> 3);
        let halves = match plain == retained {
            true => [(plain, None), (0, None)],
            false => [(plain, Some(false)), (retained, Some(true))],
        };
        halves.into_iter().filter(|it| it.0 != 0).map(move |(levels, retain)| Self {
            qos: (0..3).filter(|qos| levels != 0b111 && levels >> qos & 1 == 1).collect(),
            retain,
            shared: (*share != Share::Any).then_some(*share != Share::Unshared),
            share_name: if let Share::Named(name) = share { Some(name.clone()) } else { None },
            current_credential: false,
        })
    }
}

/// Text to follow the topic; empty if there are no conditions.
impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = flags_matching(self.qos.iter().copied(), self.retain);
        match Conditions::new(flags, Share::new(self.shared, self.share_name.clone())) {
            Some(conditions) => conditions.fmt(f),
            None if self.current_credential => f.write_str("with a credential that is valid now"),
            None => Ok(()),
        }
    }
}

/// A count with examples.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AffectedClients")]
pub struct Affected {
    /// How many there are.
    pub count: u64,
    /// The first five, in sort order.
    pub examples: BTreeSet<Example>,
}

/// An affected user or client.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AffectedClient")]
pub struct Example {
    /// The username; `null` if anonymous.
    pub username: Option<String>,
    /// The client ID; `null` for a user.
    #[serde(rename = "clientID")]
    pub client_id: Option<String>,
    /// The topic or filter, if one is concerned.
    pub topic: Option<String>,
}

impl Example {
    /// An example for a stored username.
    pub fn new(username: Option<&str>, client_id: Option<&str>, topic: Option<&str>) -> Self {
        let text = |it: &str| it[..it.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        Self {
            username: login_name(username).map(text),
            client_id: client_id.map(text),
            topic: topic.map(text),
        }
    }
}

impl Affected {
    /// Counts one more.
    pub fn add(&mut self, example: Example) {
        self.count += 1;
        self.keep(example);
    }

    fn keep(&mut self, example: Example) {
        if self.examples.len() < EXAMPLES_MAX || self.examples.last() > Some(&example) {
            self.examples.insert(example);
            if self.examples.len() > EXAMPLES_MAX {
                self.examples.pop_last();
            }
        }
    }

    fn merge(&mut self, other: Self) {
        self.count += other.count;
        other.examples.into_iter().for_each(|it| self.keep(it));
    }
}

impl Preview {
    /// Adds another broker's part.
    pub fn merge(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.disconnected.merge(other.disconnected);
        self.dormant.merge(other.dormant);
        self.denied_publishers.merge(other.denied_publishers);
        self.incomplete |= other.incomplete;
        self.permissions.extend(other.permissions);
        self.permissions.sort_by(|one, other| one.permission.cmp(&other.permission));
        self.permissions.dedup_by(|later, first| {
            let is_same = later.permission == first.permission;
            if is_same {
                first.users.merge(std::mem::take(&mut later.users));
                first.sessions.merge(std::mem::take(&mut later.sessions));
            }
            is_same
        });
    }

    /// Whether anyone loses anything.
    pub fn has_loss(&self) -> bool {
        self.permissions.iter().any(|it| !it.permission.gained)
            || self.disconnected.count + self.dormant.count + self.denied_publishers.count > 0
    }
}

/// Collects the permissions that clients gain or lose.
#[derive(Debug, Default)]
pub struct PermissionChanges {
    diff: PermissionDiff,
    /// The users and the sessions.
    found: BTreeMap<Permission, [Affected; 2]>,
}

impl PermissionChanges {
    /// Compares the permissions of every built-in user of either policy. Each client selector
    /// counts as one more, because its clients may have no session now. Their other rules are
    /// unknown, so it is compared both where those deny everything, and where they allow it.
    pub fn add_users(&mut self, current: &Policy, candidate: &Policy) {
        let groups =
            BTreeSet::from_iter(current.groups().chain(candidate.groups()).map(|it| &it.name));
        for name in groups {
            let Some(selector) = name.strip_prefix(GROUP_PREFIX) else { continue };
            let changes = [false, true].into_iter().flat_map(|allows| {
                let defaults = DefaultAccess {
                    publish_client_send: allows,
                    publish_client_receive: allows,
                    subscribe: allows,
                    unsubscribe: allows,
                };
                let [before, after] =
                    [current, candidate].map(|it| it.authorizer_of_group(name, defaults));
                self.changes(&before, &after)
            });
            let example = Example::new(Some(&format!("any client with {selector}")), None, None);
            BTreeSet::from_iter(changes).into_iter().for_each(|it| self.count(it, &example));
        }
        let changed = candidate.reauthorization_since(current);
        let added = candidate.clients().filter(|it| current.client(&it.username).is_none());
        for user in current.clients().chain(added) {
            let name = Some(&*user.username);
            if !changed.affects_user(name) {
                continue;
            }
            let example = Example::new(name, None, None);
            let id = match user.client_ids.first() {
                Some(ClientIdPattern::Literal(id) | ClientIdPattern::Prefix(id))
                    if !id.is_empty() =>
                {
                    id
                }
                _ => &user.username,
            };
            let clients = [current, candidate]
                .map(|it| it.admits(name, id).ok().map(|()| it.authorizer(name, id)));
            self.add(clients.each_ref().map(Option::as_ref), &example);
            let records = current.client(&user.username).zip(candidate.client(&user.username));
            if clients.iter().all(Option::is_some)
                && records.is_some_and(|(old, new)| loses_credential(old, new))
            {
                self.count(connect(false, true), &example);
            }
        }
    }

    /// Compares a client's permissions before and after the change. `None` if it cannot connect.
    pub fn add(&mut self, clients: [Option<&Authorizer>; 2], example: &Example) {
        let [before, after] = clients;
        if before.is_some() != after.is_some() {
            self.count(connect(after.is_some(), false), example);
        }
        let Some(after) = after else { return };
        let nothing = before.is_none().then(|| after.without_roles());
        let changes = self.changes(before.or(nothing.as_ref()).unwrap_or(after), after);
        for permission in changes.into_iter().filter(|it| it.gained || before.is_some()) {
            self.count(permission, example);
        }
    }

    fn changes(&mut self, before: &Authorizer, after: &Authorizer) -> Vec<Permission> {
        let changes = self.diff.changes(before, after);
        let permissions = changes.iter().flat_map(|it| {
            When::of(&it.conditions).map(|conditions| Permission {
                gained: it.is_gain,
                action: format!("{:?}", it.action),
                topic: it.filter.clone(),
                conditions,
            })
        });
        permissions.collect()
    }

    fn count(&mut self, permission: Permission, example: &Example) {
        if self.found.len() < ENTRIES_MAX {
            let [users, sessions] = self.found.entry(permission).or_default();
            if example.client_id.is_some() { sessions } else { users }.add(example.clone());
        }
    }

    /// The changes as a part of a preview.
    pub fn finish(self) -> Preview {
        let incomplete = self.diff.is_incomplete() || self.found.len() >= ENTRIES_MAX;
        let change = |(permission, [users, sessions]): (_, [_; 2])| PermissionChange {
            permission,
            users,
            sessions,
        };
        Preview {
            permissions: self.found.into_iter().map(change).collect(),
            incomplete,
            ..Preview::default()
        }
    }
}

fn connect(gained: bool, current_credential: bool) -> Permission {
    Permission {
        gained,
        action: "Connect".to_owned(),
        topic: String::new(),
        conditions: When { current_credential, ..When::default() },
    }
}

/// Whether a device that can log in now would be refused.
fn loses_credential(old: &Client, new: &Client) -> bool {
    let passwords = |it: &Client| {
        Vec::from_iter(
            it.password.iter().chain(it.previous_password.iter().map(|it| &it.password)).cloned(),
        )
    };
    old.certificate && !new.certificate
        || passwords(old).iter().any(|it| !passwords(new).contains(it))
}

/// Collects the publishers that a candidate policy would deny. Workers hold only a weak reference,
/// so a watch ends when it is dropped.
#[derive(Debug)]
pub struct PublishWatch {
    candidate: Policy,
    /// The first denied message of each client.
    denied: Mutex<BTreeMap<Example, Example>>,
}

impl PublishWatch {
    /// Starts with no publishers.
    pub fn new(candidate: Policy) -> Self {
        Self { candidate, denied: Mutex::default() }
    }

    /// Checks a message that the current policy allows, with its delay in seconds if it has one.
    pub fn observe(
        &self,
        (username, client_id): (Option<&Arc<str>>, Arc<str>),
        (topic, qos, retain): (&str, QoS, bool),
        delay: Option<u32>,
    ) {
        let (name, id) = (username.map(AsRef::as_ref), Some(&*client_id));
        let client = self.candidate.authorizer_of(username.cloned(), Arc::clone(&client_id));
        if self.candidate.admits(name, &client_id).is_err()
            || client.denies(Action::Publish, topic, qos, retain)
            || delay.is_some_and(|seconds| client.delay_denial(seconds, topic).is_some())
        {
            let mut denied = self.denied.lock().unwrap_or_else(PoisonError::into_inner);
            if denied.len() < ENTRIES_MAX {
                denied
                    .entry(Example::new(name, id, None))
                    .or_insert_with(|| Example::new(name, id, Some(topic)));
            }
        }
    }

    /// Takes the publishers so far, as a part of a preview.
    pub fn finish(&self) -> Preview {
        let denied =
            std::mem::take(&mut *self.denied.lock().unwrap_or_else(PoisonError::into_inner));
        let mut preview = Preview { incomplete: denied.len() >= ENTRIES_MAX, ..Preview::default() };
        denied.into_values().for_each(|it| preview.denied_publishers.add(it));
        preview
    }
}
