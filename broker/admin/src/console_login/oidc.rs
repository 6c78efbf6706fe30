//! OpenID Connect login. The attempt's secret is stored in a cookie, so any broker can complete a
//! login that another started.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::Redirect;
use broker_admin_api::AdminRole::{self, Administrator, Operator, Viewer};
use broker_admin_api::{OidcCallback, Reason, is_common_name, path};
use broker_config::{Console, OidcRoles};
use broker_identity::{CodeAttempt, CodeFlow, ConsoleUser, oauth_error};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::cookies_and_origin::{self, Page};
use super::rate_limit::LoginSource;
use super::{Basis, Grant, Source, audit_failure, fingerprint, now, random_secret, session};
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::auth_guard::Peer;
use crate::caller::{AuthResult, Caller};
use crate::route_definition::{Route, get};

/// Name prefix of callers authenticated by the provider.
const PREFIX: &str = "oidc:";
/// Time allowed for logging in at the provider.
const ATTEMPT_SECONDS: i64 = 600;

/// Query parameters of the provider's redirect.
#[derive(Default, serde::Deserialize, schemars::JsonSchema)]
struct Callback {
    #[serde(flatten)]
    response: OidcCallback,
    /// The provider's explanation of `error`.
    error_description: Option<String>,
}

pub(super) struct Provider {
    flow: CodeFlow,
    /// `console.external_url`, ending in `/`.
    base: String,
    groups: OidcRoles,
    users: OidcRoles,
    /// Changes with any setting that affects role mapping.
    pub(super) fingerprint: String,
}

impl Provider {
    pub(super) fn from_config(console: &Console) -> Option<Self> {
        let (oidc, base) = (console.oidc.as_ref()?, console.base_url()?);
        let deciding = (&oidc.issuer, &oidc.client_id, &oidc.groups_claim, &oidc.roles);
        let mut deciding = serde_json::to_string(&deciding).ok()?;
        // An empty `users` leaves the stamp as in stored sessions.
        if oidc.users.names().next().is_some() {
            deciding += &serde_json::to_string(&(&oidc.username_claim, &oidc.users)).ok()?;
        }
        let (fingerprint, groups, users) =
            (fingerprint(&deciding), oidc.roles.clone(), oidc.users.clone());
        let callback = format!("{}{}", base.trim_end_matches('/'), path::OIDC_CALLBACK);
        Some(Self { flow: CodeFlow::new(oidc, callback), base, groups, users, fingerprint })
    }

    /// The highest role mapped to the user or their groups, or the reason there is none.
    fn role_of(&self, user: &ConsoleUser) -> Result<AdminRole, String> {
        let Self { users, groups, .. } = self;
        let role = [
            (Administrator, &users.administrator, &groups.administrator),
            (Operator, &users.operator, &groups.operator),
            (Viewer, &users.viewer, &groups.viewer),
        ]
        .into_iter()
        .find_map(|(role, users, groups)| user.is_listed_in(users, groups).then_some(role));
        role.ok_or_else(|| {
            let name = match user.has_unverified_email {
                true => "the provider has not verified your email address".to_owned(),
                false => format!("neither does the user {:?}", user.name),
            };
            format!(
                "none of your groups has a role in this console, and {name}: ask an administrator"
            )
        })
    }

    /// Sends the browser to the login page, which shows the message.
    fn redirect_with_error(&self, message: &str) -> Redirect {
        let message = utf8_percent_encode(message, NON_ALPHANUMERIC);
        Redirect::to(&format!("{}#/login?error={message}", self.base))
    }

    /// Sets the cookie with an attempt's secret.
    fn set_attempt_cookie(&self, context: &AdminContext, secret: &str, seconds: i64) -> HeaderMap {
        Page::from_url(&self.base).allow_cross_site().set_cookie(
            &attempt_cookie(context),
            secret,
            seconds,
        )
    }
}

fn attempt_cookie(context: &AdminContext) -> String {
    format!("{}-oidc", context.login_state.cookie)
}

/// None of the three values can be derived from another.
fn derive_attempt(secret: &str) -> CodeAttempt {
    let [state, nonce, verifier] =
        ["state", "nonce", "verifier"].map(|purpose| fingerprint(&format!("{purpose} {secret}")));
    CodeAttempt { state, nonce, verifier }
}

fn provider(context: &AdminContext) -> Result<&Provider, ApiError> {
    let message = "no OpenID Connect provider is configured: add [console.oidc]";
    context.login_state.provider.as_ref().ok_or_else(|| ApiError::new(Reason::NotFound, message))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(None, path::OIDC_START, start, "Redirects to the OpenID Connect provider."),
        get(None, path::OIDC_CALLBACK, callback, "Completes an OpenID Connect login."),
    ]
}

async fn start(context: AdminContext) -> Result<(HeaderMap, Redirect), ApiError> {
    let (provider, secret) = (provider(&context)?, random_secret()?);
    Ok(match provider.flow.begin_login(&derive_attempt(&secret), now().unsigned_abs()).await {
        Ok(url) => {
            (provider.set_attempt_cookie(&context, &secret, ATTEMPT_SECONDS), Redirect::to(&url))
        }
        Err(why) => {
            (HeaderMap::new(), provider.redirect_with_error(&format!("provider error: {why}")))
        }
    })
}

async fn callback(
    context: AdminContext,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
    query: Result<Query<Callback>, QueryRejection>,
) -> Result<(HeaderMap, Redirect), ApiError> {
    let (provider, query) = (provider(&context)?, query.map(|it| it.0).unwrap_or_default());
    let caller = match finish_login(&context, provider, peer.address(), &headers, query).await {
        Ok(caller) => caller,
        Err(Failed { name, why }) => {
            audit_failure(&name, peer.address(), &format!("GET {}", path::OIDC_CALLBACK), &why);
            return Ok((HeaderMap::new(), provider.redirect_with_error(&why)));
        }
    };
    let mut cookies =
        session::start_session(&context, &caller, &Page::from_url(&provider.base)).await?;
    for removal in provider.set_attempt_cookie(&context, "", 0).get_all(SET_COOKIE) {
        cookies.append(SET_COOKIE, removal.clone());
    }
    context
        .login_state
        .audit_quotas
        .audit(&caller, format!("logged in with OIDC as {}", caller.role));
    Ok((cookies, Redirect::to(&provider.base)))
}

struct Failed {
    /// Empty until the provider has identified the user.
    name: String,
    why: String,
}

fn failed(why: impl ToString) -> Failed {
    Failed { name: String::new(), why: why.to_string() }
}

async fn finish_login(
    context: &AdminContext,
    provider: &Provider,
    address: Option<IpAddr>,
    headers: &HeaderMap,
    Callback { response: query, error_description }: Callback,
) -> Result<Caller, Failed> {
    let attempt = cookies_and_origin::cookie(headers, &attempt_cookie(context)).map(derive_attempt);
    let attempt =
        attempt.filter(|it| query.state.as_ref() == Some(&it.state)).ok_or_else(|| {
            failed("this login took too long, or began in another tab or at another URL: try again")
        })?;
    let Some(code) = query.code else {
        let error = oauth_error(&query.error.unwrap_or_default(), error_description.as_deref());
        return Err(failed(format!("the provider refused: {error}")));
    };
    let (failures, party) =
        (&context.login_state.failures, LoginSource::from_request(address, headers));
    failures.count(party, None).map_err(failed)?;
    let person = provider.flow.finish_login(&code, &attempt, now().unsigned_abs()).await;
    let person =
        person.map_err(|why| failed(format!("the login at the provider failed: {why}")))?;
    let name = format!("{PREFIX}{}", person.name);
    if person.name.is_empty() || !is_common_name(&name) {
        return Err(failed("the provider returned no valid username; check username_claim"));
    }
    let role = provider.role_of(&person).map_err(|why| Failed { name: name.clone(), why })?;
    let basis = Basis::new(Source::Provider(provider.fingerprint.clone()), i64::MAX);
    let AuthResult { name, role, basis } =
        session::revalidate_grant(context, Grant { name, role, basis });
    let role = role.map_err(|denial| Failed { name: name.clone(), ..failed(denial) })?;
    failures.refund_attempt(party, None);
    Ok(Caller { name, role, address, basis })
}
