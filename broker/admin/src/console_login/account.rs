//! Local console accounts: the record type and its routes. There is no default account.

use axum::http::HeaderMap;
use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::{
    AccountRequest, AccountSummary, NameRequest, PasswordRequest, Reason, RoleChanged, path,
};
use broker_policy::{Edit, PasswordHash, Policy, Record};
use broker_records::audit::truncate;
use broker_records::{Actor, Kind, Owner};
use serde::{Deserialize, Serialize};

use super::audit_quota::ViewerAction;
use super::cookies_and_origin::Page;
use super::rate_limit::LoginSource;
use super::{
    BODY_BYTES_MAX, Basis, Grant, Source, fingerprint, invalid, now, reject_login, session,
};
use crate::api_error::ApiError;
use crate::caller::{AuthResult, Caller, Denial};
use crate::route_definition::{Answer, Body, Call, Route, get, post};
use crate::{AdminContext, record_edits};

/// Name prefix of callers with a local account.
pub(super) const ACCOUNT_PREFIX: &str = "account:";
const NAME_BYTES_MAX: usize = 128;
const PASSWORD_CHARS_MIN: usize = 12;
const PASSWORD_CHARS_MAX: usize = 1_024;

/// A stored account.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Account {
    #[serde(flatten)]
    pub(super) summary: AccountSummary,
    password: PasswordHash,
}

impl Kind for Account {
    const KIND: &'static str = "admin-account";

    fn name(&self) -> &str {
        &self.summary.name
    }

    fn validate(&self) -> Result<(), String> {
        let is_valid = (1..=NAME_BYTES_MAX).contains(&self.name().len())
            && self.name().chars().all(|c| c.is_ascii_alphanumeric() || "-._@".contains(c));
        let advice =
            || format!("name: must be 1 to {NAME_BYTES_MAX} letters, digits, -, ., _ and @");
        is_valid.then_some(()).ok_or_else(advice)
    }
}

impl Account {
    /// Changes with the password, but reveals nothing about it because the salt is secret.
    pub(super) fn fingerprint(&self) -> String {
        fingerprint(self.password.as_str())
    }
}

/// Authenticates a username and password.
pub(super) async fn authenticate(
    context: &AdminContext,
    party: LoginSource,
    name: &str,
    password: String,
) -> Result<AuthResult, ApiError> {
    let (login_state, account) =
        (&context.login_state, context.records.current().get::<Account>(name));
    // Audit only existing account names: other text could be a password.
    let shown = account.as_ref().map(|_| format!("{ACCOUNT_PREFIX}{name}")).unwrap_or_default();
    if let Err(denial) = login_state.failures.count(party, Some(name)) {
        return Ok(AuthResult { name: shown, ..AuthResult::unnamed_denial(denial) });
    }
    let fits =
        login_state.hashes.verify(account.as_ref().map(|it| it.password.clone()), password).await;
    if !matches!(fits, Ok(false)) {
        login_state.failures.refund_attempt(party, Some(name));
    }
    let (true, Some(account)) = (fits?, account) else {
        return Ok(AuthResult { name: shown, ..AuthResult::unnamed_denial(Denial::WrongPassword) });
    };
    let basis = Basis::new(Source::Account(account.fingerprint()), i64::MAX);
    Ok(session::revalidate_grant(context, Grant { name: shown, role: account.summary.role, basis }))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Administrator, path::ACCOUNTS, list, "Lists local accounts, without passwords."),
        post(Administrator, path::ACCOUNTS, set, "Creates or changes a local account."),
        post(Administrator, path::ACCOUNTS_REMOVE, remove, "Removes a local account."),
        post(Viewer, path::PASSWORD, change_password, "Changes the caller's own password.")
            .body_bytes_max(BODY_BYTES_MAX),
    ]
}

async fn list(context: AdminContext) -> Json<Vec<AccountSummary>> {
    Json(context.records.current().all::<Account>().map(|account| account.summary).collect())
}

async fn set(Call(context, actor, body): Call<AccountRequest>) -> Answer<RoleChanged> {
    let AccountRequest { name, role, password } = body;
    let Some(password) = password else {
        let with_role = |old: Account| {
            Ok(Account { summary: AccountSummary { role, ..old.summary }, password: old.password })
        };
        return update_account(&context, &actor, &name, with_role).await.map(Json);
    };
    let password = new_hash(&context, "password", password).await?;
    let (old, now) = (context.records.current().get::<Account>(&name), now());
    let created_at = old.map_or(now, |old| old.summary.created_at);
    let summary = AccountSummary { name, role, created_at, password_changed_at: now };
    record_edits::put(&context, &actor, &Account { summary, password }, |_| Ok(())).await.map(Json)
}

async fn remove(Call(context, actor, body): Call<NameRequest>) -> Answer<RoleChanged> {
    record_edits::remove::<Account>(&context, &actor, &body.name).await.map(Json)
}

/// The account's other sessions end, and this one gets a new cookie.
async fn change_password(
    context: AdminContext,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body<PasswordRequest>,
) -> Result<(HeaderMap, Json<RoleChanged>), ApiError> {
    let Json(PasswordRequest { old_password, new_password }) = body?;
    let (Source::Account(stamp), Some(name)) =
        (&caller.basis.source, caller.name.strip_prefix(ACCOUNT_PREFIX))
    else {
        return Err(invalid("only a local account has a password: log in with it first"));
    };
    let party = LoginSource::from_request(caller.address, &headers);
    if let Err(denial) = authenticate(&context, party, name, old_password).await?.role {
        let refusal = reject_login(&caller.name, caller.address, path::PASSWORD, denial);
        // The console would treat a 401 as an expired session.
        let is_wrong = denial == Denial::WrongPassword;
        return Err(if is_wrong { invalid("old_password: incorrect") } else { refusal });
    }
    let (password, now) = (new_hash(&context, "new_password", new_password).await?, now());
    if !context.login_state.audit_quotas.try_consume(ViewerAction::NewPassword, name) {
        let message = "this password has been changed too often: wait ten minutes";
        return Err(ApiError::new(Reason::Overloaded, message));
    }
    let with_password = |old: Account| match old.fingerprint() == *stamp {
        true => {
            let summary = AccountSummary { password_changed_at: now, ..old.summary };
            Ok(Account { summary, password: password.clone() })
        }
        false => Err(invalid("old_password: it was changed concurrently")),
    };
    let changed = update_account(&context, &caller.actor(), name, with_password).await?;
    let basis = Basis::new(Source::Account(fingerprint(password.as_str())), i64::MAX);
    let caller = Caller { basis, ..caller.clone() };
    Ok((
        session::start_session(&context, &caller, &Page::from_headers(&headers)).await?,
        Json(changed),
    ))
}

async fn new_hash(
    context: &AdminContext,
    field: &str,
    password: String,
) -> Result<PasswordHash, ApiError> {
    if !(PASSWORD_CHARS_MIN..=PASSWORD_CHARS_MAX).contains(&password.chars().count()) {
        let range = format!("{PASSWORD_CHARS_MIN} to {PASSWORD_CHARS_MAX}");
        return Err(invalid(format!("{field}: must be {range} characters")));
    }
    context.login_state.hashes.create(password).await
}

/// Updates the account as of the commit, so a concurrent removal is not undone.
async fn update_account(
    context: &AdminContext,
    actor: &Actor,
    name: &str,
    changed: impl Fn(Account) -> Result<Account, ApiError>,
) -> Result<RoleChanged, ApiError> {
    let missing =
        || invalid(format!("there is no account {:?}: a new one needs a password", truncate(name)));
    let plan = |policy: &Policy| {
        let new = changed(policy.get(name).ok_or_else(missing)?)?;
        let record = Record::of(&new).map_err(|error| invalid(error.to_string()))?;
        Ok(Edit::new(Owner::Console).put(record))
    };
    record_edits::commit(context, actor, plan).await
}
