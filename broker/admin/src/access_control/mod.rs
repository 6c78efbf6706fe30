//! Routes that list, read and edit users, groups and roles.
//!
//! Handlers run on blocking threads. Searches read a snapshot and hold no lock. An edit continues
//! if the caller disconnects.

mod api_conversion;
mod change;
mod manifest;
mod read;
mod record_snapshot;
mod schema_manifest;

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::{
    GroupEdit, PasswordEdit, Reason, RightsChanged, RightsList, RightsName, RightsQuery,
    RightsRecord, RoleEdit, UserEdit, path,
};
use broker_policy::{Edit, PasswordHash, Policy};
use broker_process::blocking::spawn_blocking;
use broker_records::{Actor, Owner};
use tokio::runtime::Handle;

use super::AdminContext;
use super::api_error::ApiError;
use super::route_definition::{Answer, Call, Route, post};
use change::{Change, DesiredRecord};

pub use record_snapshot::{EditConstraints, PolicyFileStore};
pub(super) use record_snapshot::{View, with_view};

/// The longest password that CONNECT can carry. Spec: MQTT 5.0 section 3.1.3.6.
const PASSWORD_BYTES_MAX: usize = 65_535;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::RIGHTS_LIST, list, "Lists users, groups or roles."),
        post(Viewer, path::RIGHTS_READ, read, "Returns a user, group or role, without hashes."),
        post(Administrator, path::RIGHTS_USERS, put_user, "Creates or changes a user."),
        post(Administrator, path::RIGHTS_GROUPS, put_group, "Creates or changes a group."),
        post(Administrator, path::RIGHTS_ROLES, put_role, "Creates or changes a role."),
        post(Administrator, path::RIGHTS_REMOVE, remove, "Removes a user, a group or a role."),
    ]
}

async fn list(Call(context, _, query): Call<RightsQuery>) -> Answer<RightsList> {
    with_view(&context, move |view| view.list(&query)).await.map(Json)
}

async fn read(Call(context, _, body): Call<RightsName>) -> Answer<RightsRecord> {
    let RightsName { kind, name } = body;
    with_view(&context, move |view| view.read(&api_conversion::key(kind, &name))).await.map(Json)
}

async fn put_user(Call(context, actor, body): Call<UserEdit>) -> Answer<RightsChanged> {
    let UserEdit { user, password, version } = body;
    let password = match password {
        PasswordEdit::Keep => None,
        PasswordEdit::Remove => Some(None),
        PasswordEdit::Set(text) => Some(Some(spawn_blocking(move || hash(&text)).await??)),
    };
    commit(context, actor, Change { desired: DesiredRecord::User(user, password), version }).await
}

fn hash(password: &str) -> Result<PasswordHash, ApiError> {
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
        let message =
            format!("a password must be 1 to {PASSWORD_BYTES_MAX} bytes; for none, remove it");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    let salt = ring::rand::generate(&ring::rand::SystemRandom::new());
    let salt = salt.map_err(|_| ApiError::new(Reason::Internal, "cannot generate random bytes"))?;
    Ok(broker_control::hash_password(password, &salt.expose()))
}

async fn put_group(Call(context, actor, body): Call<GroupEdit>) -> Answer<RightsChanged> {
    let GroupEdit { group, version } = body;
    commit(context, actor, Change { desired: DesiredRecord::Group(group), version }).await
}

async fn put_role(Call(context, actor, body): Call<RoleEdit>) -> Answer<RightsChanged> {
    let RoleEdit { role, version } = body;
    commit(context, actor, Change { desired: DesiredRecord::Role(role), version }).await
}

async fn remove(Call(context, actor, body): Call<RightsName>) -> Answer<RightsChanged> {
    let RightsName { kind, name } = body;
    let desired = DesiredRecord::Removal(api_conversion::key(kind, &name));
    commit(context, actor, Change { desired, version: None }).await
}

/// Writes the change to the record's store and waits until it is enforced. The commit audits it.
async fn commit(context: AdminContext, actor: Actor, change: Change) -> Answer<RightsChanged> {
    let (records, files) = (context.records.clone(), context.files.clone());
    let store = move |view: View| {
        view.check_writable()?;
        if let Some(files) = files.filter(|_| view.belongs_in_document(&change.key())) {
            let plan =
                |document: &Policy| view.plan_edit(&change, &records.current(), Some(document));
            return files.edit(&actor, &plan).map(|()| Vec::new());
        }
        let plan = |policy: &Policy| match view.plan_edit(&change, policy, None) {
            Ok(edit) => (edit, Ok(())),
            Err(refusal) => (Edit::new(Owner::Console), Err(refusal)),
        };
        Handle::current().block_on(async {
            let edited = records.edit(&actor, plan).await?;
            edited.value?;
            Ok(records.wait_enforced(edited.serial).await)
        })
    };
    Ok(Json(RightsChanged { unconfirmed_brokers: with_view(&context, store).await? }))
}

#[cfg(test)]
mod tests;
