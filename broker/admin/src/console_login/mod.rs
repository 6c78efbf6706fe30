//! Console login by one-time link, token, local account or OpenID Connect.
//!
//! Each method produces a [`Grant`], stored in a signed cookie. Logins need no quorum.

mod account;
mod audit_quota;
mod cookies_and_origin;
mod grant;
mod keyring;
mod link;
mod oidc;
mod password_hashing;
mod rate_limit;
mod session;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use axum::http::HeaderMap;
use axum::{Extension, Json};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_admin_api::{LoggedOut, LoginMethods, LoginRequest, Reason, WhoAmI, path};
use broker_config::Console;
use broker_process::wall_clock;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;

use super::api_error::ApiError;
use super::auth_guard::Peer;
use super::caller::{AuthResult, Caller, Denial};
use super::peer_query::QueryHandler;
use super::record_edits::invalid;
use super::route_definition::{Body, Route, get, post};
use super::{AdminContext, AdminParts};
use broker_services::audit::{Attempt, Refused, record_rejection};
use grant::Grant;
use rate_limit::{Failures, LoginSource};

pub(super) use cookies_and_origin::is_cross_origin;
pub(super) use grant::{Basis, Source};
pub(super) use session::{authenticate_cookie, sync_keyring_at_start};

/// Maximum size of a body that contains a password or other secret.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// A broker's console login state.
pub(super) struct LoginState {
    console: Console,
    is_standalone: bool,
    /// The cookie name. It differs per cluster, because cookies are not scoped by port.
    cookie: String,
    /// The console's address, once bound.
    address: OnceLock<SocketAddr>,
    sessions: session::Sessions,
    links: link::Links,
    failures: Failures,
    hashes: password_hashing::Hashes,
    audit_quotas: audit_quota::AuditQuotas,
    provider: Option<oidc::Provider>,
}

impl LoginState {
    pub(super) fn of(parts: &AdminParts) -> Self {
        let (console, is_standalone) =
            (parts.config.console.clone(), parts.config.cluster.is_none());
        let owner = match is_standalone {
            true => format!("{:?}", parts.links.node_id()),
            false => parts.identity.cluster_id.clone(),
        };
        Self {
            cookie: format!("dunlin-{}", &fingerprint(&owner)[..12]),
            provider: oidc::Provider::from_config(&console),
            console,
            is_standalone,
            address: OnceLock::new(),
            sessions: session::Sessions::default(),
            links: link::Links::default(),
            failures: Failures::default(),
            hashes: password_hashing::Hashes::default(),
            audit_quotas: audit_quota::AuditQuotas::default(),
        }
    }
}

impl AdminContext {
    /// Records the console's bound address, for link URLs.
    pub fn set_console_address(&self, address: SocketAddr) {
        self.login_state.address.get_or_init(|| address);
    }
}

pub(super) fn routes() -> Vec<Route> {
    let own = vec![
        get(None, path::LOGIN_METHODS, methods, "Lists login methods besides links and tokens."),
        post(None, path::LOGIN, log_in, "Logs in, and sets the cookie.")
            .body_bytes_max(BODY_BYTES_MAX),
        post(None, path::LOGOUT, log_out, "Ends the cookie's session."),
    ];
    [own, link::routes(), account::routes(), oidc::routes()].into_iter().flatten().collect()
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<keyring::Keyring>(), QueryHandler::of::<link::Redeem>()]
}

async fn methods(context: AdminContext) -> Json<LoginMethods> {
    let accounts = context.records.current().all::<account::Account>().next().is_some();
    Json(LoginMethods { oidc: context.login_state.provider.is_some(), accounts })
}

async fn log_in(
    context: AdminContext,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
    body: Body<LoginRequest>,
) -> Result<(HeaderMap, Json<WhoAmI>), ApiError> {
    let deny = |name: &str, denial| reject_login(name, peer.address(), path::LOGIN, denial);
    cookies_and_origin::check_login_origin(&headers).map_err(|denial| deny("", denial))?;
    let Json(LoginRequest { link, token, username, password }) = body?;
    let party = LoginSource::from_request(peer.address(), &headers);
    // Links and tokens are unguessable, so valid ones bypass the failure limit.
    let counted = |mut claim: AuthResult| {
        claim.role = claim
            .role
            .map_err(|why| context.login_state.failures.count(party, None).err().unwrap_or(why));
        claim
    };
    let (way, claim) = match (link, token, username, password) {
        (Some(link), None, None, None) => ("a link", counted(link::redeem(&context, &link).await?)),
        (None, Some(token), None, None) => (
            "a token",
            counted(AuthResult::from_token(token.trim(), &context.records.current(), now())),
        ),
        (None, None, Some(name), Some(password)) => {
            ("a password", account::authenticate(&context, party, &name, password).await?)
        }
        _ => return Err(invalid("specify either link, token, or username and password")),
    };
    let AuthResult { name, role, basis } = claim;
    let role = role.map_err(|denial| deny(&name, denial))?;
    let caller = Caller { name, role, address: peer.address(), basis };
    let cookie = session::start_session(
        &context,
        &caller,
        &cookies_and_origin::Page::from_headers(&headers),
    )
    .await?;
    context.login_state.audit_quotas.audit(&caller, format!("logged in with {way} as {role}"));
    Ok((cookie, Json(WhoAmI { name: caller.name, role })))
}

async fn log_out(
    context: AdminContext,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
) -> Result<(HeaderMap, Json<LoggedOut>), ApiError> {
    let deny = |denial| reject_login("", peer.address(), path::LOGOUT, denial);
    cookies_and_origin::check_login_origin(&headers).map_err(deny)?;
    let ended = session::revoke_session(&context, &headers, peer.address()).await;
    let cookie = cookies_and_origin::Page::from_headers(&headers).set_cookie(
        &context.login_state.cookie,
        "",
        0,
    );
    Ok((cookie, Json(LoggedOut { ended })))
}

fn audit_failure(name: &str, address: Option<IpAddr>, target: &str, reason: &str) {
    let (attempt, name) = (Attempt::AdminApi, Some(name));
    record_rejection(Refused { attempt, name, client_id: None, address, target, reason });
}

fn reject_login(name: &str, address: Option<IpAddr>, path: &str, denial: Denial) -> ApiError {
    let message = denial.to_string();
    audit_failure(name, address, &format!("POST {path}"), &message);
    ApiError::new(denial.reason(), message)
}

/// Unix seconds.
fn now() -> i64 {
    wall_clock::seconds()
}

/// 256 random bits, as text for URLs and cookies.
fn random_secret() -> Result<String, ApiError> {
    let bytes = ring::rand::generate::<[u8; 32]>(&SystemRandom::new())
        .map_err(|_| ApiError::new(Reason::Internal, "cannot generate random bytes"))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes.expose()))
}

/// SHA-256, as text for URLs and cookies.
pub(super) fn fingerprint(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}
