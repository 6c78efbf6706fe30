//! Console session lifecycle. Brokers exchange their [`Keyring`] over the peer links.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use axum::http::HeaderMap;
use broker_admin_api::Reason;
use broker_process::poison_free_lock::lock;
use broker_records::{Actor, Via};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

use super::cookies_and_origin::{self, Page};
use super::keyring::{CookieError, Keyring};
use super::{Grant, now, random_secret};
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::caller::{AuthResult, Caller, Denial};
use crate::peer_query::{PeerQuery, query_all};

/// Minimum interval between key lookups, so forged cookies cannot flood the peers.
const SEARCH_PAUSE: Duration = Duration::from_millis(250);
/// For this long after start-up, requests with a cookie wait for the broker to catch up.
const START_SECONDS: u64 = 10;

#[derive(Default)]
pub(super) struct Sessions {
    keyring: Mutex<Keyring>,
    /// It is locked during a search.
    searches: tokio::sync::Mutex<Searches>,
}

/// When searches for a key began.
#[derive(Default)]
struct Searches {
    last: Option<Instant>,
    last_finished: Option<Instant>,
}

/// The content of a cookie.
#[derive(Serialize, Deserialize)]
struct Session {
    grant: Grant,
    /// The origin of the page that logged in.
    origin: Option<String>,
}

impl PeerQuery for Keyring {
    const NAME: &'static str = "login/keyring";
    type Part = Self;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self, ApiError> {
        let mut own = lock(&context.login_state.sessions.keyring);
        own.merge(self, now());
        Ok(own.clone())
    }
}

/// Exchanges keyrings with all brokers. Returns whether all responded.
async fn exchange_keyrings(context: &AdminContext) -> bool {
    let keyring = &context.login_state.sessions.keyring;
    let (own, actor) = (lock(keyring).clone(), Actor::new(Via::Broker, ""));
    let Ok(parts) = query_all(context, &actor, own).await else { return false };
    parts.by_broker.into_values().for_each(|other| lock(keyring).merge(other, now()));
    parts.unresponsive.is_empty()
}

/// Fetches the keyring once serving, so sessions survive a rolling update. Never returns.
pub(crate) async fn sync_keyring_at_start(context: AdminContext) {
    context.gate.clone().wait_for(true).await;
    exchange_keyrings(&context).await;
    std::future::pending::<()>().await;
}

/// Fetches the peers' keys. Concurrent callers share one lookup.
async fn fetch_peer_keys(context: &AdminContext) {
    let wanted_at = Instant::now();
    let mut searches = context.login_state.sessions.searches.lock().await;
    if searches.last_finished.is_some_and(|began| began > wanted_at) {
        return;
    }
    if let Some(last) = searches.last {
        sleep_until(last + SEARCH_PAUSE).await;
    }
    searches.last = Some(Instant::now());
    exchange_keyrings(context).await;
    searches.last_finished = searches.last;
}

/// Starts a session and returns its cookie headers.
pub(super) async fn start_session(
    context: &AdminContext,
    caller: &Caller,
    page: &Page,
) -> Result<HeaderMap, ApiError> {
    let (keyring, now) = (&context.login_state.sessions.keyring, now());
    let grant = Grant::from_caller(caller).in_session(random_secret()?, now);
    let ends_at = grant.basis.ends_at;
    let content = serde_json::to_vec(&Session { grant, origin: page.origin.clone() });
    let content = content.map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?;
    let sign = || lock(keyring).sign(&content, ends_at);
    if sign().is_none() {
        lock(keyring).add_key(random_secret()?, now);
        exchange_keyrings(context).await;
    }
    let value = sign().ok_or_else(|| ApiError::new(Reason::Internal, "no cookie signing key"))?;
    Ok(page.set_cookie(&context.login_state.cookie, &value, ends_at - now))
}

/// The content of a cookie that a broker of this cluster has signed.
async fn verify_cookie(context: &AdminContext, cookie: &str) -> Option<Session> {
    let open = || lock(&context.login_state.sessions.keyring).verify(cookie, now());
    let mut content = open();
    if content == Err(CookieError::UnknownKey) && !context.login_state.is_standalone {
        fetch_peer_keys(context).await;
        content = open();
    }
    serde_json::from_slice(&content.ok()?).ok()
}

/// Revalidates the grant of a link or session.
pub(super) fn revalidate_grant(context: &AdminContext, grant: Grant) -> AuthResult {
    let provider =
        context.login_state.provider.as_ref().map(|provider| provider.fingerprint.as_str());
    let mut claim = grant.revalidate(&context.records.current(), provider, now());
    if let Some(session) = &claim.basis.session
        && lock(&context.login_state.sessions.keyring).is_revoked(session)
    {
        claim.role = Err(Denial::SessionEnded);
    }
    claim
}

/// A newly started broker lacks peer links and recent records. It would reject a valid session, and
/// the console would show the login form.
async fn wait_for_start(context: &AdminContext) {
    let left = Duration::from_secs(START_SECONDS).saturating_sub(context.started.elapsed());
    let _ = timeout(left, context.gate.clone().wait_for(true)).await;
}

/// Authenticates the request's cookie, if any. Changes must come from the console's origin.
pub(crate) async fn authenticate_cookie(
    context: &AdminContext,
    headers: &HeaderMap,
    is_change: bool,
) -> Option<AuthResult> {
    let cookie = cookies_and_origin::cookie(headers, &context.login_state.cookie)?;
    wait_for_start(context).await;
    let Some(Session { grant, origin }) = verify_cookie(context, cookie).await else {
        return Some(AuthResult::unnamed_denial(Denial::SessionEnded));
    };
    let mut claim = revalidate_grant(context, grant);
    if is_change
        && let Err(denial) = cookies_and_origin::check_change_origin(headers, origin.as_deref())
    {
        claim.role = Err(denial);
    }
    Some(claim)
}

/// Revokes the cookie's session. Returns whether every broker now rejects it.
pub(super) async fn revoke_session(
    context: &AdminContext,
    headers: &HeaderMap,
    address: Option<IpAddr>,
) -> bool {
    let Some(cookie) = cookies_and_origin::cookie(headers, &context.login_state.cookie) else {
        return true;
    };
    let Some(Session { grant: Grant { name, role, basis }, .. }) =
        verify_cookie(context, cookie).await
    else {
        return true;
    };
    let keyring = &context.login_state.sessions.keyring;
    let is_live = |id: &String| now() < basis.ends_at && !lock(keyring).is_revoked(id);
    let Some(session) = basis.session.clone().filter(is_live) else { return true };
    let is_kept = lock(keyring).revoke_session(&session, basis.ends_at, now());
    context
        .login_state
        .audit_quotas
        .audit(&Caller { name, role, address, basis }, "logged out".to_owned());
    is_kept && exchange_keyrings(context).await
}
