//! A batch's working copy of the policy. Every change is validated here.

use std::collections::{BTreeMap, BTreeSet};

use broker_policy::dynsec_json::fields::{field, priority, text};
use broker_policy::record::{ACLS_PER_ROLE_MAX, PRIORITY_UNSET};
use broker_policy::{Acl, Client, Edit, Group, Policy, Record, RecordKey, Role, RoleAssignment};

use super::Context;
use crate::batch::Command;
use crate::change_index::State;
use crate::failure::Failure;

pub(super) const INVALID_ROLES: Failure =
    Failure::Text("'roles' not an array or missing/invalid rolename");

/// Maximum bytes of record versions that a batch's reads retain until the response is rendered.
const KEPT_BYTES_MAX: usize = 8 << 20;

pub(super) struct Draft<'a> {
    pub(super) policy: Policy,
    pub(super) disconnects: BTreeSet<String>,
    /// The clients that were deleted.
    pub(super) deleted: BTreeSet<String>,
    /// The groups and roles whose users are in `kicks`.
    disconnected: BTreeSet<RecordKey>,
    context: Context<'a>,
    /// The sender's permissions before the batch.
    permissions: [bool; 3],
    /// The snapshot taken for the latest read.
    last_read: Option<Policy>,
    /// Roles with buffered ACL changes, written to `policy` when the run of ACL commands ends.
    buffered_roles: BTreeMap<String, Role>,
    /// The number of commands buffered in `buffered_roles`.
    buffered_changes: u64,
    snapshot_bytes: usize,
}

impl<'a> Draft<'a> {
    pub(super) fn new(policy: &Policy, context: Context<'a>) -> Self {
        let permissions = context.sender.permissions(policy);
        let (disconnects, deleted, disconnected, last_read, snapshot_bytes) = Default::default();
        let (buffered_roles, buffered_changes) = Default::default();
        Self {
            policy: policy.clone(),
            disconnects,
            deleted,
            disconnected,
            context,
            permissions,
            last_read,
            buffered_roles,
            buffered_changes,
            snapshot_bytes,
        }
    }

    /// Takes a snapshot for a read. It retains each record changed since the previous snapshot.
    pub(super) fn snapshot(&mut self) -> Result<Box<Policy>, Failure> {
        if let Some(earlier) = self.last_read.replace(self.policy.clone()) {
            let records = self.policy.records();
            for key in records.keys_changed_since(earlier.records()) {
                let bytes = records.get(&key).map_or(0, |record| record.json_bytes());
                self.snapshot_bytes = self.snapshot_bytes.saturating_add(bytes);
            }
        }
        if self.snapshot_bytes > KEPT_BYTES_MAX {
            return Err(Failure::TooManyVersions);
        }
        Ok(Box::new(self.policy.clone()))
    }

    /// Applies one command's change atomically.
    pub(super) fn apply(
        &mut self,
        upserts: impl IntoIterator<Item = Record>,
        removal: Option<RecordKey>,
        kicks: Vec<String>,
    ) -> Result<(), Failure> {
        self.apply_many(1, upserts, removal, kicks)
    }

    fn apply_many(
        &mut self,
        commands: u64,
        upserts: impl IntoIterator<Item = Record>,
        removal: Option<RecordKey>,
        kicks: Vec<String>,
    ) -> Result<(), Failure> {
        let mut state = State::from_policy(&self.policy);
        state.change_index = state.change_index.saturating_add(commands);
        let mut edit = Edit::new(self.context.owner).put(state.to_record());
        edit.upserts.extend(upserts);
        if let Some(key) = removal {
            // Report the requested record, not a record that references it.
            let owned = self.policy.records().check_ownership(edit.owner, &key);
            owned.map_err(|ownership| Failure::Store(ownership.to_string()))?;
            edit.removals.push(key);
        }
        let edited =
            self.policy.edited(&edit).map_err(|error| Failure::Store(error.to_string()))?;
        let permissions = self.context.sender.permissions(&edited);
        if self.permissions.into_iter().zip(permissions).any(|(had, has)| had && !has) {
            return Err(Failure::LockOut);
        }
        self.policy = edited;
        self.disconnects.extend(kicks);
        Ok(())
    }

    /// Adds a record under a name that is not reserved.
    pub(super) fn create(&mut self, record: Record) -> Result<(), Failure> {
        let key = record.key();
        match self.context.reserved.iter().find(|prefix| key.name().starts_with(prefix.as_str())) {
            Some(prefix) => Err(Failure::Reserved(prefix.clone())),
            None => self.apply([record], None, Vec::new()),
        }
    }

    /// Replaces a client and kicks it.
    pub(super) fn put_client(&mut self, client: Client) -> Result<(), Failure> {
        let kicks = vec![client.username.clone()];
        self.apply([Record::Client(client)], None, kicks)
    }

    /// Replaces a group or a role, and kicks its users. They are listed once in a batch: a user who
    /// joins later is kicked by that command.
    pub(super) fn put_group_or_role(
        &mut self,
        record: Record,
        users: impl Fn(&Self, &str) -> Vec<String>,
    ) -> Result<(), Failure> {
        let key = record.key();
        let kicks =
            if self.disconnected.contains(&key) { Vec::new() } else { users(self, key.name()) };
        self.apply([record], None, kicks)?;
        self.disconnected.insert(key);
        Ok(())
    }

    /// Changes a role's ACLs for `topic`. Storing a role is linear in its size, so consecutive
    /// changes store it only twice: for the first change, which is validated, and at the end.
    pub(super) fn change_acls(
        &mut self,
        name: &str,
        topic: &str,
        users: impl Fn(&Self, &str) -> Vec<String>,
        change: impl FnOnce(&mut Vec<Acl>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        // Only an ACL that may cover `$CONTROL` can lock the sender out.
        let is_harmless = !topic.starts_with(['$', '#', '+', '%']);
        if let Some(role) = self.buffered_roles.get_mut(name)
            && is_harmless
            && role.acls.len() < ACLS_PER_ROLE_MAX
        {
            change(&mut role.acls)?;
            self.buffered_changes += 1;
            return Ok(());
        }
        if self.buffered_roles.contains_key(name) {
            self.flush_roles()?;
        }
        let mut role = self.role(name)?.clone();
        change(&mut role.acls)?;
        self.put_group_or_role(Record::Role(role.clone()), users)?;
        self.buffered_roles.insert(name.to_owned(), role);
        Ok(())
    }

    /// Flushes the changes buffered by [`Self::change_acls`].
    pub(super) fn flush_roles(&mut self) -> Result<(), Failure> {
        let roles = std::mem::take(&mut self.buffered_roles).into_values().map(Record::Role);
        match std::mem::take(&mut self.buffered_changes) {
            0 => Ok(()),
            changes => self.apply_many(changes, roles, None, Vec::new()),
        }
    }

    pub(super) fn client(&self, username: &str) -> Result<&Client, Failure> {
        self.policy.client(username).ok_or(Failure::NotFound("Client"))
    }

    pub(super) fn group(&self, name: &str) -> Result<&Group, Failure> {
        self.policy.group(name).ok_or(Failure::NotFound("Group"))
    }

    pub(super) fn role(&self, name: &str) -> Result<&Role, Failure> {
        self.policy.role(name).ok_or(Failure::NotFound("Role"))
    }

    /// The members of a group, with the empty name if it is the anonymous group.
    pub(super) fn members(&self, group: &str) -> Vec<String> {
        let members = self.policy.members_of(group).map(|client| client.username.clone());
        members.chain(self.is_anonymous_group(group).then(String::new)).collect()
    }

    pub(super) fn is_anonymous_group(&self, group: &str) -> bool {
        self.policy.settings().anonymous_group.as_deref() == Some(group)
    }

    /// Parses the command's optional `roles` list.
    pub(super) fn listed_roles(
        &self,
        command: &Command,
    ) -> Result<Option<Vec<RoleAssignment>>, Failure> {
        let Some(list) = field(&command.fields, "roles") else { return Ok(None) };
        let roles = list.as_array().ok_or(INVALID_ROLES)?.iter().map(|entry| {
            let entry = entry.as_object().ok_or(INVALID_ROLES)?;
            let role = self.role(text(entry, "rolename").ok_or(INVALID_ROLES)?)?;
            Ok(RoleAssignment::with_priority(&role.name, priority(entry, PRIORITY_UNSET)))
        });
        roles.collect::<Result<_, _>>().map(Some)
    }

    /// Adds the command's role to a list. Returns `held` if it is already present.
    pub(super) fn assign_role(
        &self,
        roles: &mut Vec<RoleAssignment>,
        command: &Command,
        held: Failure,
    ) -> Result<(), Failure> {
        let name = &self.role(command.rolename()?)?.name;
        if roles.iter().any(|role| role.name == *name) {
            return Err(held);
        }
        roles.push(RoleAssignment::with_priority(name, priority(&command.fields, PRIORITY_UNSET)));
        Ok(())
    }

    /// Removes a role from a list, even if the role has been deleted.
    pub(super) fn unassign_role(
        &self,
        roles: &mut Vec<RoleAssignment>,
        name: &str,
    ) -> Result<(), Failure> {
        if roles.iter().all(|role| role.name != name) {
            self.role(name)?;
        }
        roles.retain(|role| role.name != name);
        Ok(())
    }
}
