//! Checks the role of every request, before its body is read.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use axum::{Extension, Json};
use broker_admin_api::{AdminRole, WhoAmI};
use tokio::sync::Notify;

use super::caller::{Caller, Certificate, Claim};
use super::refusal::Refusal;
use crate::audit::{Attempt, Refused, refused};
use broker_cluster::records::Records;

/// The other end of a connection.
pub(super) struct Peer {
    pub(super) address: IpAddr,
    pub(super) certificate: Option<Certificate>,
    /// Told when a request is let in.
    pub(super) is_proven: Notify,
}

impl Peer {
    /// A certificate decides alone. This broker's copy of the records needs no quorum.
    pub(super) fn claim(&self, records: &Records, authorization: Option<&str>) -> Claim {
        let (policy, now) = (records.current(), jiff::Timestamp::now().as_second());
        match &self.certificate {
            Some(certificate) => certificate.claim(&policy, now),
            None => Claim::of_header(authorization, &policy, now),
        }
    }
}

/// The demand of one route.
#[derive(Clone)]
pub(super) struct Guard {
    pub(super) records: Records,
    pub(super) needed: AdminRole,
    /// The audit gets this pattern, since a stranger chooses the text of the real path.
    pub(super) path: Arc<str>,
}

/// Gives the handler its [`Caller`] and [`broker_records::Actor`], or refuses and tells the audit.
pub(super) async fn check(
    State(guard): State<Guard>,
    Extension(peer): Extension<Arc<Peer>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let header = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let claim = peer.claim(&guard.records, header);
    let role = claim.at_least(guard.needed).map_err(|denial| {
        let message = denial.to_string();
        refused(Refused {
            attempt: Attempt::AdminApi,
            name: Some(&claim.name),
            client_id: None,
            address: Some(peer.address),
            target: &format!("{} {}", request.method(), guard.path),
            reason: &message,
        });
        Refusal::new(denial.reason(), message)
    })?;
    peer.is_proven.notify_one();
    let caller = Caller { name: claim.name, role, address: peer.address };
    request.extensions_mut().insert(caller.actor());
    request.extensions_mut().insert(caller);
    Ok(next.run(request).await)
}

pub(super) async fn whoami(
    Extension(Caller { name, role, .. }): Extension<Caller>,
) -> Json<WhoAmI> {
    Json(WhoAmI { name, role })
}
