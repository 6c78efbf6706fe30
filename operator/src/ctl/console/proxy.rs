//! The console proxy's HTTP server: handles logins and forwards other requests to the admin API.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use broker_admin_api::{
    CONSOLE_HEADER, ErrorBody, LoggedOut, LoginMethods, LoginRequest, Reason, path,
};
use bytes::Bytes;
use http::request::Parts;
use http::{StatusCode, header};
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;

use super::super::failover_client::{FailoverClient, Requester};
use super::super::output::write_entry;
use super::auth::{AuthDecision, ProxyAuth};

/// Maximum request body size for a logged-in browser.
const BODY_BYTES_MAX: usize = 16 << 20;
const LOGIN_BYTES_MAX: usize = 4 << 10;
/// Request headers forwarded to the broker. Excludes cookies and tokens.
const PASSED_ON: [&str; 5] =
    ["accept", "accept-encoding", "content-type", "if-none-match", CONSOLE_HEADER];
/// Response headers that are dropped, because they are specific to the broker connection.
const KEPT_BACK: [&str; 4] =
    ["connection", "transfer-encoding", "set-cookie", "strict-transport-security"];

pub(super) struct Proxy {
    pub(super) auth: Mutex<ProxyAuth>,
    pub(super) brokers: FailoverClient,
    pub(super) is_json: bool,
}

impl Proxy {
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        axum::serve(listener, Router::new().fallback(handle_request).with_state(self)).await
    }

    /// Ends the browser's session, and prints the link for the next one.
    pub(super) fn print_link(&self) -> String {
        let link = self.auth.lock().new_link();
        // The browser can still use the link if standard output is closed.
        let _ = write_entry(self.is_json, &link, &json!({"url": link}));
        link
    }

    async fn log_in(&self, body: Body) -> Response {
        let body = to_bytes(body, LOGIN_BYTES_MAX).await.unwrap_or_default();
        let link = serde_json::from_slice::<LoginRequest>(&body).ok().and_then(|it| it.link);
        let Some(cookie) = link.and_then(|link| self.auth.lock().redeem(&link)) else {
            let message = "the link is invalid or already used: run the `console` command again";
            return error_response(Reason::Unauthenticated, message);
        };
        let mut whoami = http::Request::new(Bytes::new());
        *whoami.uri_mut() = http::Uri::from_static(path::WHOAMI);
        // The link is used up, so set the cookie even if no broker responds.
        ([(header::SET_COOKIE, cookie)], self.send(Requester::Caller, &whoami).await)
            .into_response()
    }

    async fn forward(&self, asker: Requester, head: &Parts, target: &str, body: Body) -> Response {
        let limit = if asker == Requester::Caller { BODY_BYTES_MAX } else { 0 };
        let Ok(body) = to_bytes(body, limit).await else {
            return error_response(
                Reason::PayloadTooLarge,
                &format!("the request body must be at most {limit} bytes"),
            );
        };
        let mut request = http::Request::builder().method(head.method.clone()).uri(target);
        for (name, value) in head.headers.iter().filter(|it| PASSED_ON.contains(&it.0.as_str())) {
            request = request.header(name, value);
        }
        match request.body(body) {
            Ok(request) => self.send(asker, &request).await,
            Err(error) => error_response(Reason::BadRequest, &error.to_string()),
        }
    }

    async fn send(&self, asker: Requester, request: &http::Request<Bytes>) -> Response {
        match self.brokers.send(asker, request).await {
            // On 401 the console would show its login form, which cannot fix this.
            Ok(answer)
                if answer.status() == StatusCode::UNAUTHORIZED && asker == Requester::Caller =>
            {
                let said = serde_json::from_slice::<ErrorBody>(answer.body()).map(|it| it.message);
                let message =
                    format!("the broker rejected your certificate: {}", said.unwrap_or_default());
                error_response(Reason::Unavailable, &message)
            }
            Ok(mut answer) => {
                for name in KEPT_BACK {
                    answer.headers_mut().remove(name);
                }
                answer.map(Body::from)
            }
            Err(error) => error_response(Reason::Unavailable, &format!("{error:#}")),
        }
    }
}

async fn handle_request(State(proxy): State<Arc<Proxy>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let verdict = proxy.auth.lock().evaluate(&head);
    match verdict {
        AuthDecision::Admitted(target) => {
            proxy.forward(Requester::Caller, &head, target, body).await
        }
        AuthDecision::Anonymous(target) => {
            proxy.forward(Requester::Stranger, &head, target, body).await
        }
        AuthDecision::Login => proxy.log_in(body).await,
        AuthDecision::Logout => {
            proxy.print_link();
            Json(LoggedOut { ended: true }).into_response()
        }
        AuthDecision::Methods => {
            Json(LoginMethods { oidc: false, accounts: false }).into_response()
        }
        AuthDecision::Unauthenticated => error_response(
            Reason::Unauthenticated,
            "open the link printed by the `console` command",
        ),
        AuthDecision::Forbidden(message) => error_response(Reason::Forbidden, message),
    }
}

fn error_response(reason: Reason, message: &str) -> Response {
    let status = StatusCode::from_u16(reason.http_status()).unwrap_or(StatusCode::BAD_GATEWAY);
    (status, Json(ErrorBody::new(reason, message))).into_response()
}
