//! One-time login links. Each is held in memory by its issuing broker, which alone redeems it.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{LinkRequest, LoginLink, Reason, path};
use broker_config::Console;
use broker_process::poison_free_lock::lock;
use broker_records::{Actor, Via};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::{Grant, fingerprint, now, random_secret, session};
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::caller::{AuthResult, Caller, Denial};
use crate::peer_query::{PeerQuery, query_all};
use crate::route_definition::{Answer, Call, Route, post};

const LINK_SECONDS: i64 = 15 * 60;
/// Maximum unused links per caller. A new link evicts the oldest.
const LINKS_OF_CALLER_MAX: usize = 32;
/// Maximum unused links in total. Further requests are rejected.
const LINKS_MAX: usize = 1_024;
/// Maximum concurrent link lookups on peers. Others wait.
const SEARCHES_MAX: usize = 4;

pub(super) struct Links {
    unused: Mutex<Unused>,
    searches: Semaphore,
}

impl Default for Links {
    fn default() -> Self {
        Self { unused: Mutex::default(), searches: Semaphore::new(SEARCHES_MAX) }
    }
}

/// The oldest first.
#[derive(Default)]
struct Unused(VecDeque<Link>);

struct Link {
    fingerprint: String,
    grant: Grant,
    expires_at: i64,
}

impl Unused {
    /// Returns `false` if the limit is reached.
    fn add(&mut self, link: Link, now: i64) -> bool {
        self.0.retain(|link| now < link.expires_at);
        let is_own = |other: &Link| other.grant.name == link.grant.name;
        if self.0.iter().filter(|other| is_own(other)).count() >= LINKS_OF_CALLER_MAX
            && let Some(oldest) = self.0.iter().position(is_own)
        {
            self.0.remove(oldest);
        }
        let has_room = self.0.len() < LINKS_MAX;
        self.0.extend(has_room.then_some(link));
        has_room
    }

    fn take(&mut self, fingerprint: &str, now: i64) -> Option<Grant> {
        let link = self.0.remove(self.0.iter().position(|it| it.fingerprint == fingerprint)?)?;
        (now < link.expires_at).then_some(link.grant)
    }
}

/// Peer query that redeems the link with this fingerprint.
#[derive(Serialize, Deserialize)]
pub(super) struct Redeem(String);

impl Redeem {
    fn redeem_locally(&self, context: &AdminContext) -> Option<Grant> {
        lock(&context.login_state.links.unused).take(&self.0, now())
    }
}

impl PeerQuery for Redeem {
    const NAME: &'static str = "login/redeem";
    type Part = Option<Grant>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        Ok(self.redeem_locally(context))
    }
}

/// Redeems a link issued by any broker.
pub(super) async fn redeem(context: &AdminContext, secret: &str) -> Result<AuthResult, ApiError> {
    let question = Redeem(fingerprint(secret));
    let mut grant = question.redeem_locally(context);
    if grant.is_none() {
        let _turn = context.login_state.links.searches.acquire().await;
        let parts = query_all(context, &Actor::new(Via::Broker, ""), question).await?;
        grant = parts.by_broker.into_values().flatten().next();
    }
    Ok(grant.map_or(AuthResult::unnamed_denial(Denial::WrongLink), |it| {
        session::revalidate_grant(context, it)
    }))
}

pub(super) fn routes() -> Vec<Route> {
    vec![post(Viewer, path::LOGIN_LINKS, create, "Creates a one-time login link for the caller.")]
}

async fn create(Call(context, caller, body): Call<LinkRequest, Caller>) -> Answer<LoginLink> {
    let (login_state, now, role) = (&context.login_state, now(), body.role.unwrap_or(caller.role));
    if role > caller.role {
        return Err(super::invalid(format!("role: must not exceed your own, {}", caller.role)));
    }
    let (secret, expires_at) = (random_secret()?, caller.basis.ends_at.min(now + LINK_SECONDS));
    let grant = Grant { role, ..Grant::from_caller(&caller) };
    let link = Link { fingerprint: fingerprint(&secret), grant, expires_at };
    if !lock(&login_state.links.unused).add(link, now) {
        let message = format!("{LINKS_MAX} links are unused: wait until some have expired");
        return Err(ApiError::new(Reason::Overloaded, message));
    }
    login_state.audit_quotas.audit(&caller, format!("made a login link for the role {role}"));
    let link = LoginLink { secret, url: None, expires_at };
    let address = login_state.address.get().copied();
    let url = base_url(&login_state.console, address, login_state.is_standalone)
        .map(|base| link.at(&base));
    Ok(Json(LoginLink { url, ..link }))
}

/// The console's base URL. Unknown for a cluster member that listens on all addresses.
fn base_url(console: &Console, address: Option<SocketAddr>, is_alone: bool) -> Option<String> {
    let scheme = if console.tls { "https" } else { "http" };
    console.base_url().or_else(|| match (address?, console.hosts.first()) {
        (address, Some(host)) => Some(format!("{scheme}://{host}:{}", address.port())),
        (address, _) if !address.ip().is_unspecified() => Some(format!("{scheme}://{address}")),
        (address, _) => is_alone.then(|| format!("{scheme}://localhost:{}", address.port())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console_login::Basis;

    #[test]
    fn a_login_link_is_single_use_and_expires_and_a_caller_evicts_only_its_own_links() {
        let link = |name: &str, number: usize| Link {
            fingerprint: format!("{name}-{number}"),
            grant: Grant { name: name.into(), role: Viewer, basis: Basis::default() },
            expires_at: 10,
        };
        let mut unused = Unused::default();
        assert!(unused.add(link("ada", 0), 0));
        assert!((0..2 * LINKS_MAX).all(|number| unused.add(link("bob", number), 0)));
        assert!(unused.take("ada-0", 9).is_some() && unused.take("ada-0", 9).is_none());
        assert!(unused.take("bob-0", 9).is_none());
        assert!(unused.take(&format!("bob-{}", 2 * LINKS_MAX - 1), 10).is_none());
        assert!(!(0..LINKS_MAX).all(|name| unused.add(link(&name.to_string(), 0), 0)));
        assert!(unused.add(link("ada", 1), 10));
    }
}
