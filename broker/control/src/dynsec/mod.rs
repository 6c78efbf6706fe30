//! The `$CONTROL/dynamic-security/v1` endpoint: runs commands against the access policy.

mod clients;
mod groups;
mod query;
mod roles;
mod settings;
mod working_copy;

use std::collections::BTreeSet;

use broker_policy::{Action, Policy, RecordKey};
use broker_records::Owner;

use crate::batch::{Batch, Command};
use crate::failure::Failure;
use crate::response::{Data, Responses};
use crate::{DYNAMIC_SECURITY_TOPIC, response_topic};

pub(crate) use query::{Query, View};
use working_copy::Draft;

type Change = fn(&mut Draft<'_>, &Command) -> Result<(), Failure>;

const CHANGES: &[(&str, Change)] = &[
    ("createClient", clients::create),
    ("deleteClient", clients::delete),
    ("enableClient", clients::enable),
    ("disableClient", clients::disable),
    ("setClientId", clients::set_id),
    ("setClientPassword", clients::set_password),
    ("modifyClient", clients::modify),
    ("addClientRole", clients::add_role),
    ("removeClientRole", clients::remove_role),
    ("createGroup", groups::create),
    ("deleteGroup", groups::delete),
    ("modifyGroup", groups::modify),
    ("addGroupRole", groups::add_role),
    ("removeGroupRole", groups::remove_role),
    ("addGroupClient", groups::add_client),
    ("removeGroupClient", groups::remove_client),
    ("createRole", roles::create),
    ("deleteRole", roles::delete),
    ("modifyRole", roles::modify),
    ("setAnonymousGroup", settings::set_anonymous_group),
    ("setDefaultACLAccess", settings::set_default_access),
];

/// Users send thousands of these per role, so consecutive ones are stored together.
const ACL_CHANGES: &[(&str, Change)] =
    &[("addRoleACL", roles::add_acl), ("removeRoleACL", roles::remove_acl)];

/// The client that sent the commands.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    /// Its username in the access policy.
    pub username: Option<&'a str>,
    /// Its client ID.
    pub client_id: &'a str,
}

impl Sender<'_> {
    /// Whether the policy allows this client to send commands.
    pub fn can_send_commands(self, policy: &Policy) -> bool {
        self.permissions(policy)[0]
    }

    /// Whether it may publish commands, subscribe to responses, and receive them.
    fn permissions(self, policy: &Policy) -> [bool; 3] {
        let is_admitted = policy.admits(self.username, self.client_id).is_ok();
        let authorizer = policy.authorizer(self.username, self.client_id);
        let answers = response_topic(DYNAMIC_SECURITY_TOPIC);
        let needed = [
            (Action::Publish, DYNAMIC_SECURITY_TOPIC),
            (Action::Subscribe, &answers),
            (Action::Receive, &answers),
        ];
        needed.map(|(action, topic)| is_admitted && authorizer.allows(action, topic))
    }
}

/// The sender and the restrictions of a batch.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// The client that sent it.
    pub sender: Sender<'a>,
    /// The owner whose records it may change.
    pub owner: Owner,
    /// Prefixes that new names must not use.
    pub reserved: &'a [String],
}

/// The results of a batch, other than the updated policy.
#[derive(Debug)]
pub struct Outcome {
    /// The command responses.
    pub responses: Responses,
    /// The users to disconnect. The empty name means anonymous clients.
    pub disconnects: BTreeSet<String>,
    /// Clients that were deleted and recreated. The updated policy does not show this, so the
    /// caller applies the deletions first, which ends their sessions.
    pub replaced: Vec<RecordKey>,
}

impl From<Responses> for Outcome {
    fn from(responses: Responses) -> Self {
        Self { responses, disconnects: BTreeSet::new(), replaced: Vec::new() }
    }
}

impl Batch {
    /// Runs the commands of dynamic security in order. A command that fails changes nothing, and
    /// the next one runs. The cost is that of the records touched and the users kicked.
    pub fn run(&self, policy: &Policy, context: Context<'_>) -> (Policy, Outcome) {
        let (mut draft, mut closed) = (Draft::new(policy, context), Ok(()));
        let responses = self.respond_with(|command| {
            if let Some((_, change)) = command.look_up_in(ACL_CHANGES) {
                return change(&mut draft, command).map(|()| None);
            }
            closed = closed.clone().and_then(|()| draft.flush_roles());
            if let Some((_, change)) = command.look_up_in(CHANGES) {
                return change(&mut draft, command).map(|()| None);
            }
            let (name, read) = command.look_up_in(query::QUERIES).ok_or(Failure::UnknownCommand)?;
            Ok(Some((name, Data::Deferred(draft.snapshot()?, read(command)?))))
        });
        // This cannot fail after validation. If it does, no response may report success.
        if let Err(failure) = closed.and_then(|()| draft.flush_roles()) {
            return (policy.clone(), self.fail_all(&failure).into());
        }
        let is_replaced =
            |name: &&String| policy.client(name).and(draft.policy.client(name)).is_some();
        let replaced = draft.deleted.iter().filter(is_replaced).map(|name| RecordKey::client(name));
        let outcome =
            Outcome { responses, disconnects: draft.disconnects, replaced: replaced.collect() };
        (draft.policy, outcome)
    }
}
