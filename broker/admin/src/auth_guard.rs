//! Middleware that checks the caller's role before the request body is read.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use axum::{Extension, Json};
use broker_admin_api::{AdminRole, CONSOLE_HEADER, WhoAmI, path};
use broker_process::poison_free_lock::lock;
use broker_process::wall_clock;
use tokio::sync::Notify;

use super::AdminContext;
use super::api_error::ApiError;
use super::caller::{AuthResult, Caller, Certificate, Denial};
use super::console_login::{self, Basis, Source};
use broker_cluster::records::Records;
use broker_services::audit::{Attempt, Refused, record_rejection};

/// The other end of a connection.
pub(super) struct Peer {
    /// `None` on the Unix socket. A proxy may report another client for each request.
    address: Mutex<Option<IpAddr>>,
    pub(super) auth: Option<ConnectionAuth>,
    /// Notified when a request is authorised.
    pub(super) authorized: Notify,
}

/// Connection-level credentials, established before the first request.
pub(super) enum ConnectionAuth {
    Certificate(Certificate),
    /// The UID of root or of the owner of the broker's files.
    User(u32),
}

impl Peer {
    pub(super) fn new(address: Option<IpAddr>, auth: Option<ConnectionAuth>) -> Arc<Self> {
        Arc::new(Self { address: Mutex::new(address), auth, authorized: Notify::new() })
    }

    /// The address of the current request's client.
    pub(super) fn address(&self) -> Option<IpAddr> {
        *lock(&self.address)
    }

    pub(super) fn set_address(&self, address: IpAddr) {
        *lock(&self.address) = Some(address);
    }

    /// Connection credentials take precedence. Reading the local replica needs no quorum.
    pub(super) fn authenticate(
        &self,
        records: &Records,
        authorization: Option<&str>,
    ) -> AuthResult {
        let (policy, now) = (records.current(), wall_clock::seconds());
        match &self.auth {
            Some(ConnectionAuth::Certificate(certificate)) => {
                certificate.authenticate(&policy, now)
            }
            Some(ConnectionAuth::User(uid)) => {
                let basis = Basis::new(Source::Connection, i64::MAX);
                AuthResult { name: format!("uid:{uid}"), role: Ok(AdminRole::Administrator), basis }
            }
            None => AuthResult::from_header(authorization, &policy, now),
        }
    }

    /// Falls back to the cookie if neither the connection nor a known token identifies the caller.
    /// A proxy may send its own `Authorization`.
    async fn authenticate_request(
        &self,
        context: &AdminContext,
        headers: &HeaderMap,
        is_change: bool,
    ) -> AuthResult {
        let authorization = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let mut claim = self.authenticate(&context.records, authorization);
        if self.auth.is_none() && claim.name.is_empty() {
            return console_login::authenticate_cookie(context, headers, is_change)
                .await
                .unwrap_or(claim);
        }
        // Browsers present their certificate on cross-origin requests too.
        if is_change && console_login::is_cross_origin(headers) {
            claim.role = Err(Denial::ForeignPage);
        }
        claim
    }
}

/// The access requirement of one route.
#[derive(Clone)]
pub(super) struct Guard {
    pub(super) context: AdminContext,
    pub(super) needed: AdminRole,
    /// The route pattern, audited instead of the actual path, which is untrusted input.
    pub(super) path: Arc<str>,
}

/// Passes [`Caller`] and [`broker_records::Actor`] to the handler, or audits a denial.
pub(super) async fn authorize(
    State(guard): State<Guard>,
    Extension(peer): Extension<Arc<Peer>>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (headers, is_change) = (request.headers(), !request.method().is_safe());
    let claim = peer.authenticate_request(&guard.context, headers, is_change).await;
    let role = claim.require_role(guard.needed).map_err(|denial| {
        let message = denial.to_string();
        // The console queries its identity before it shows the login form.
        let is_greeting = denial == Denial::NoProof
            && &*guard.path == path::WHOAMI
            && headers.contains_key(CONSOLE_HEADER);
        if !is_greeting {
            record_rejection(Refused {
                attempt: Attempt::AdminApi,
                name: Some(&claim.name),
                client_id: None,
                address: peer.address(),
                target: &format!("{} {}", request.method(), guard.path),
                reason: &message,
            });
        }
        ApiError::new(denial.reason(), message)
    })?;
    peer.authorized.notify_one();
    let caller = Caller { name: claim.name, role, address: peer.address(), basis: claim.basis };
    request.extensions_mut().insert(caller.actor());
    request.extensions_mut().insert(caller);
    Ok(next.run(request).await)
}

pub(super) async fn whoami(
    Extension(Caller { name, role, .. }): Extension<Caller>,
) -> Json<WhoAmI> {
    Json(WhoAmI { name, role })
}
