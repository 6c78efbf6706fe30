//! Validates a requested access control change and converts it to a record edit. Pure.

use std::collections::{BTreeSet, HashSet};

use broker_admin_api::{GroupSpec, Reason, RoleSpec, UserSpec};
use broker_control::State;
use broker_policy::bad_placeholders::PlaceholderError;
use broker_policy::{Edit, PasswordHash, Policy, Record, RecordKey, RecordKind, Role};
use broker_records::Owner;

use super::api_conversion::{self, key_name, not_found};
use super::read::referrers;
use super::record_snapshot::View;
use crate::api_error::ApiError;
use crate::record_edits::invalid;

pub(super) struct Change {
    pub(super) desired: DesiredRecord,
    /// The version that the caller has read; empty if it expects no record.
    pub(super) version: Option<String>,
}

pub(super) enum DesiredRecord {
    /// A user and its new password; `None` keeps the current password.
    User(UserSpec, Option<Option<PasswordHash>>),
    Group(GroupSpec),
    Role(RoleSpec),
    Removal(RecordKey),
}

impl Change {
    pub(super) fn key(&self) -> RecordKey {
        match &self.desired {
            DesiredRecord::User(user, _) => RecordKey::client(&user.name),
            DesiredRecord::Group(group) => RecordKey::group(&group.name),
            DesiredRecord::Role(role) => RecordKey::role(&role.name),
            DesiredRecord::Removal(key) => key.clone(),
        }
    }

    /// The desired record; `None` for a removal.
    fn desired_record(&self, policy: &Policy) -> Option<Record> {
        Some(match &self.desired {
            DesiredRecord::User(user, password) => {
                let mut old = policy.client(&user.name).cloned().unwrap_or_default();
                if let Some(password) = password {
                    (old.password, old.scram) = (password.clone(), None);
                }
                Record::Client(api_conversion::client_from_spec(user, old))
            }
            DesiredRecord::Group(group) => Record::Group(api_conversion::group_from_spec(group)),
            DesiredRecord::Role(role) => {
                let old = policy.role(&role.name).cloned().unwrap_or_else(|| Role::new(""));
                Record::Role(api_conversion::role_from_spec(role, old))
            }
            DesiredRecord::Removal(_) => return None,
        })
    }

    fn check_version(&self, key: &RecordKey, old: Option<&Record>) -> Result<(), ApiError> {
        let now = old.map(api_conversion::version).unwrap_or_default();
        match self.version.as_deref().filter(|read| *read != now) {
            None => Ok(()),
            Some("") => {
                let message = format!("the {} already exists: choose another name", key_name(key));
                Err(ApiError::new(Reason::AlreadyExists, message))
            }
            Some(_) => {
                let message = format!("the {} was modified concurrently: reload it", key_name(key));
                Err(ApiError::revision_mismatch(message, now))
            }
        }
    }
}

impl View {
    /// Builds an edit of `document`, if any, or else of the `enforced` records. Preserves the
    /// owner.
    pub(super) fn plan_edit(
        &self,
        change: &Change,
        enforced: &Policy,
        document: Option<&Policy>,
    ) -> Result<Edit, ApiError> {
        let (key, target) = (change.key(), document.unwrap_or(enforced));
        let old = target.records().get(&key).map(|record| &**record);
        let owner = match (enforced.records().ownership(&key), document) {
            (_, Some(_)) if old.is_some() => Owner::File,
            (None, Some(_)) => Owner::File,
            (None, None) => Owner::Console,
            (Some(held), None) if !held.owner.is_declarative() => held.owner,
            (Some(held), _) => return Err(ApiError::new(Reason::OwnedByAnother, held.to_string())),
        };
        change.check_version(&key, old)?;
        let mut edit = Edit::new(owner);
        if let Some(record) = change.desired_record(target) {
            if old.is_none() {
                self.check_new(&key)?;
            }
            check_record(&record, old, target)?;
            if let Record::Role(role) = &record
                && let Some(mistake) = role.acls.iter().find_map(PlaceholderError::in_acl)
            {
                return Err(invalid(mistake.to_string()));
            }
            edit.upserts.push(record);
        } else {
            old.ok_or_else(|| not_found(&key))?;
            [target, enforced].into_iter().try_for_each(|policy| check_unused(&key, policy))?;
            edit.removals.push(key);
        }
        if owner != Owner::Console {
            // Dynamic security tools detect changes by this counter.
            let mut state = State::from_policy(target);
            state.change_index = state.change_index.saturating_add(1);
            edit.upserts.push(state.to_record());
        }
        Ok(edit)
    }

    fn check_new(&self, key: &RecordKey) -> Result<(), ApiError> {
        if let Some(why) = &self.constraints.cannot_create {
            return Err(ApiError::new(Reason::Forbidden, why));
        }
        // A NUL would address a user of another listener or of an identity provider.
        if key.name().contains(char::is_control) {
            return Err(invalid(format!(
                "the {} has a control character: remove it",
                key_name(key)
            )));
        }
        match self
            .constraints
            .reserved
            .iter()
            .find(|prefix| key.name().starts_with(prefix.as_str()))
        {
            Some(prefix) => {
                Err(invalid(format!("names with {prefix:?} are reserved: use another")))
            }
            None => Ok(()),
        }
    }
}

fn check_record(record: &Record, old: Option<&Record>, policy: &Policy) -> Result<(), ApiError> {
    record.validate().map_err(|error| invalid(error.to_string()))?;
    if let Record::Role(role) = record {
        // Only the first would be stored, which may be the one that allows.
        let mut seen = HashSet::new();
        if let Some(acl) = role.acls.iter().find(|acl| !seen.insert((acl.acl_type, &acl.topic))) {
            let topic = &acl.topic;
            return Err(invalid(format!(
                "two ACLs have the same action and topic {topic:?}: keep one"
            )));
        }
    }
    let keys = |record: &Record| {
        let (groups, roles) = api_conversion::references(record);
        let groups = groups.iter().map(|group| RecordKey::group(&group.name));
        BTreeSet::from_iter(groups.chain(roles.iter().map(|role| RecordKey::role(&role.name))))
    };
    // An existing reference may point to a record that its owner has deleted.
    let (new, kept) = (keys(record), old.map(keys).unwrap_or_default());
    match new.difference(&kept).find(|key| policy.records().get(key).is_none()) {
        Some(key) => {
            // The operator qualifies the names of its records, as in `k8s:default:pumps`.
            let suffix = format!(":{}", key.name());
            let first = match key.kind() {
                broker_policy::RecordKind::Group => RecordKey::group(""),
                _ => RecordKey::role(""),
            };
            let mut keys = policy.records().of_kind(first).map(|it| it.key());
            let advice = keys
                .find(|it| it.name().ends_with(&suffix))
                .map_or("create it first".to_owned(), |it| format!("use {:?}", it.name()));
            Err(invalid(format!("there is no {}: {advice}", key_name(key))))
        }
        None => Ok(()),
    }
}

/// A removed role may have denied access, and its name could be reused later.
fn check_unused(key: &RecordKey, policy: &Policy) -> Result<(), ApiError> {
    let (mut users, mut groups) = referrers(policy, key);
    let holder = users.next().map(RecordKey::client).or(groups.next().map(RecordKey::group));
    let settings = policy.settings();
    let mut unknown_users = settings.anonymous_group.iter().chain(&settings.guest_group);
    let holder = match holder {
        Some(holder) => format!("the {}", key_name(&holder)),
        None if key.kind() == RecordKind::Group && unknown_users.any(|name| name == key.name()) => {
            "the setting for anonymous clients".to_owned()
        }
        None => return Ok(()),
    };
    Err(invalid(format!("{holder} still references the {}: change that first", key_name(key))))
}
