//! Login at an OpenID Connect provider. The browser keeps the attempt's secret in a cookie, so any
//! broker can finish what another has begun.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::Redirect;
use broker_admin_api::AdminRole::{self, Administrator, Operator, Viewer};
use broker_admin_api::{OidcCallback, Reason, is_common_name, path};
use broker_config::{Console, OidcRoles};
use broker_sources::{CodeAttempt, CodeFlow};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::browser::{self, Page};
use super::failures::Party;
use super::{Basis, Grant, Source, audit_failure, fingerprint, now, random, session};
use crate::admin::AdminContext;
use crate::admin::caller::{Caller, Claim};
use crate::admin::guard::Peer;
use crate::admin::refusal::Refusal;
use crate::admin::route::{Route, get};

/// Begins the name of a caller whom the provider vouches for.
const PREFIX: &str = "oidc:";
/// How long a person may stay at the provider.
const ATTEMPT_SECONDS: i64 = 600;
/// Longest code of a provider's refusal that is shown.
const ERROR_BYTES_MAX: usize = 64;

pub(super) struct Provider {
    flow: CodeFlow,
    /// `console.external_url`, ending in `/`.
    base: String,
    roles: OidcRoles,
    /// Changes with each setting that decides who gets which role.
    pub(super) stamp: String,
}

impl Provider {
    pub(super) fn of(console: &Console) -> Option<Self> {
        let (oidc, base) = (console.oidc.as_ref()?, console.base_url()?);
        let deciding = (&oidc.issuer, &oidc.client_id, &oidc.groups_claim, &oidc.roles);
        let stamp = fingerprint(&serde_json::to_string(&deciding).ok()?);
        let callback = format!("{}{}", base.trim_end_matches('/'), path::OIDC_CALLBACK);
        Some(Self { flow: CodeFlow::new(oidc, callback), base, roles: oidc.roles.clone(), stamp })
    }

    /// Sends the browser to the login page, which shows the message.
    fn back_with(&self, message: &str) -> Redirect {
        let message = utf8_percent_encode(message, NON_ALPHANUMERIC);
        Redirect::to(&format!("{}#/login?error={message}", self.base))
    }

    /// Sets the cookie with an attempt's secret.
    fn remember(&self, context: &AdminContext, secret: &str, seconds: i64) -> HeaderMap {
        Page::at(&self.base).after_detour().set(&attempt_cookie(context), secret, seconds)
    }
}

fn attempt_cookie(context: &AdminContext) -> String {
    format!("{}-oidc", context.desk.cookie)
}

/// None of the three values tells another.
fn attempt_of(secret: &str) -> CodeAttempt {
    let [state, nonce, verifier] =
        ["state", "nonce", "verifier"].map(|purpose| fingerprint(&format!("{purpose} {secret}")));
    CodeAttempt { state, nonce, verifier }
}

/// The highest role that one of the groups gives.
fn role_of(roles: &OidcRoles, groups: &[String]) -> Option<AdminRole> {
    let OidcRoles { viewer, operator, administrator } = roles;
    [(Administrator, administrator), (Operator, operator), (Viewer, viewer)]
        .into_iter()
        .find_map(|(role, named)| named.iter().any(|it| groups.contains(it)).then_some(role))
}

fn provider(context: &AdminContext) -> Result<&Provider, Refusal> {
    let message = "no OpenID Connect provider is configured: add [console.oidc]";
    context.desk.provider.as_ref().ok_or_else(|| Refusal::new(Reason::NotFound, message))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(None, path::OIDC_START, start, "Sends the browser to the OpenID Connect provider."),
        get(
            None,
            path::OIDC_CALLBACK,
            callback,
            "Logs in the browser that the provider sends back.",
        ),
    ]
}

async fn start(State(context): State<AdminContext>) -> Result<(HeaderMap, Redirect), Refusal> {
    let (provider, secret) = (provider(&context)?, random()?);
    Ok(match provider.flow.begin(&attempt_of(&secret), now().unsigned_abs()).await {
        Ok(url) => (provider.remember(&context, &secret, ATTEMPT_SECONDS), Redirect::to(&url)),
        Err(why) => (HeaderMap::new(), provider.back_with(&format!("the provider fails: {why}"))),
    })
}

async fn callback(
    State(context): State<AdminContext>,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
    query: Result<Query<OidcCallback>, QueryRejection>,
) -> Result<(HeaderMap, Redirect), Refusal> {
    let (provider, query) = (provider(&context)?, query.map(|it| it.0).unwrap_or_default());
    let caller = match finish(&context, provider, peer.address, &headers, query).await {
        Ok(caller) => caller,
        Err(Failed { name, why }) => {
            audit_failure(&name, peer.address, &format!("GET {}", path::OIDC_CALLBACK), &why);
            return Ok((HeaderMap::new(), provider.back_with(&why)));
        }
    };
    let mut cookies = session::begin(&context, &caller, &Page::at(&provider.base)).await?;
    for removal in provider.remember(&context, "", 0).get_all(SET_COOKIE) {
        cookies.append(SET_COOKIE, removal.clone());
    }
    context.desk.shares.audit(&caller, format!("logged in with OIDC as {}", caller.role));
    Ok((cookies, Redirect::to(&provider.base)))
}

struct Failed {
    /// Empty until the provider has named the person.
    name: String,
    why: String,
}

fn failed(why: impl ToString) -> Failed {
    Failed { name: String::new(), why: why.to_string() }
}

async fn finish(
    context: &AdminContext,
    provider: &Provider,
    address: Option<IpAddr>,
    headers: &HeaderMap,
    query: OidcCallback,
) -> Result<Caller, Failed> {
    let attempt = browser::cookie(headers, &attempt_cookie(context)).map(attempt_of);
    let attempt =
        attempt.filter(|it| query.state.as_ref() == Some(&it.state)).ok_or_else(|| {
            failed("this login took too long, or began in another tab or at another URL: try again")
        })?;
    let Some(code) = query.code else {
        let error = query.error.filter(|error| error.len() <= ERROR_BYTES_MAX);
        return Err(failed(format!("the provider refused: {:?}", error.unwrap_or_default())));
    };
    let (failures, party) = (&context.desk.failures, Party::of(address, headers));
    failures.count(party, None).map_err(failed)?;
    let person = provider.flow.finish(&code, &attempt, now().unsigned_abs()).await;
    let person =
        person.map_err(|why| failed(format!("the login at the provider failed: {why}")))?;
    let name = format!("{PREFIX}{}", person.name);
    if person.name.is_empty() || !is_common_name(&name) {
        return Err(failed("the provider gave no usable name; check username_claim"));
    }
    let Some(role) = role_of(&provider.roles, &person.groups) else {
        let why = "none of your groups has a role in this console: ask an administrator";
        return Err(Failed { name, ..failed(why) });
    };
    let basis = Basis::new(Source::Provider(provider.stamp.clone()), i64::MAX);
    let Claim { name, role, basis } = session::claim_of(context, Grant { name, role, basis });
    let role = role.map_err(|denial| Failed { name: name.clone(), ..failed(denial) })?;
    failures.take_back(party, None);
    Ok(Caller { name, role, address, basis })
}
