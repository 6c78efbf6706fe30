//! Edits records owned by the admin API, and waits until the brokers enforce each change.

use broker_admin_api::{Reason, RoleChanged};
use broker_policy::{Edit, Policy, Record, RecordKey};
use broker_records::audit::truncate;
use broker_records::{Actor, Kind, Owner};

use super::AdminContext;
use super::api_error::ApiError;

/// Maximum number of records per kind.
pub(super) const RECORDS_MAX: usize = 1_000;

/// Stores a record. `may_replace` decides whether an existing one is overwritten.
pub(super) async fn put<K: Kind>(
    context: &AdminContext,
    actor: &Actor,
    new: &K,
    may_replace: impl Fn(K) -> Result<(), ApiError>,
) -> Result<RoleChanged, ApiError> {
    new.validate().map_err(invalid)?;
    let record = Record::of(new).map_err(|error| invalid(error.to_string()))?;
    let plan = |policy: &Policy| {
        if let Some(old) = policy.get(new.name()) {
            may_replace(old)?;
        } else if policy.all::<K>().count() >= RECORDS_MAX {
            return Err(invalid(format!(
                "limit of {RECORDS_MAX} {}s reached: remove one first",
                K::KIND
            )));
        }
        Ok(Edit::new(Owner::Console).put(record.clone()))
    };
    commit(context, actor, plan).await
}

/// Removes a record. Fails if it is missing, so a typo is not mistaken for a revocation.
pub(super) async fn remove<K: Kind>(
    context: &AdminContext,
    actor: &Actor,
    name: &str,
) -> Result<RoleChanged, ApiError> {
    let key = RecordKey::of::<K>(name);
    let plan = |policy: &Policy| match policy.records().get(&key) {
        Some(_) => Ok(Edit::new(Owner::Console).remove(key.clone())),
        None => {
            Err(invalid(format!("there is no {} {:?}: check the name", K::KIND, truncate(name))))
        }
    };
    commit(context, actor, plan).await
}

/// Commits the edit that a fallible plan returns.
pub(super) async fn commit(
    context: &AdminContext,
    actor: &Actor,
    plan: impl Fn(&Policy) -> Result<Edit, ApiError>,
) -> Result<RoleChanged, ApiError> {
    let plan = |policy: &Policy| match plan(policy) {
        Ok(edit) => (edit, Ok(())),
        Err(refusal) => (Edit::new(Owner::Console), Err(refusal)),
    };
    let edited = context.records.edit(actor, plan).await?;
    edited.value?;
    Ok(RoleChanged { enforced: context.records.wait_enforced(edited.serial).await.is_empty() })
}

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(Reason::InvalidField, message)
}
