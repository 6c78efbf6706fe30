//! Console middleware for the admin API: host check, sub-path, static files and security headers.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
    X_FRAME_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, Method};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use broker_admin_api::{Reason, path};
use broker_config::Console;

use super::static_files::{FILES, header_items};
use broker_admin::ApiError;

/// Path prefix of all admin API routes.
const API: &str = "/v1/";

/// Default headers of every response.
const HEADERS: [(HeaderName, &str); 6] = [
    (
        CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (X_FRAME_OPTIONS, "DENY"),
    (REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (CACHE_CONTROL, "no-store"),
];

/// Adds the page to the admin API. `console` is `None` on the admin port.
pub(crate) fn add_console(api: Router, console: Option<Console>) -> Router {
    Router::new()
        .fallback_service(api)
        .layer(from_fn_with_state(console.map(Arc::new), console_middleware))
}

async fn console_middleware(
    State(console): State<Option<Arc<Console>>>,
    request: Request,
    api: Next,
) -> Response {
    let mut response = route_request(console.as_deref(), request, api).await;
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

async fn route_request(console: Option<&Console>, mut request: Request, api: Next) -> Response {
    let host = request.headers().get(HOST).map(|host| host.to_str().unwrap_or_default());
    // Browsers always send the host. Health checks may not.
    if console.zip(host).is_some_and(|(console, host)| !console.serves_host(host)) {
        let message = "the console is not served under this host name: set console.external_url to \
                       the URL that you opened, or add the name to console.hosts";
        return ApiError::new(Reason::Forbidden, message).into_response();
    }
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    // API clients on the admin port get an error for an unknown path.
    let is_redirected = console.is_some()
        || header_items(request.headers(), ACCEPT).any(|kind| kind == "text/html");
    match resolve_target(request.uri().path(), FILES.iter().map(|file| file.path)) {
        Target::File(number) if reads => return FILES[number].response(request.headers()),
        Target::Directory(name) if reads && is_redirected => {
            return Redirect::temporary(&format!("./{name}/")).into_response();
        }
        Target::Api { prefix_bytes: start @ 1.. } => {
            let rest = request.uri().path_and_query().and_then(|all| all.as_str().get(start..));
            if let Some(uri) = rest.and_then(|rest| rest.parse().ok()) {
                *request.uri_mut() = uri;
            }
        }
        _ => {}
    }
    api.run(request).await
}

/// The resource that a path resolves to.
#[derive(Debug, PartialEq, Eq)]
enum Target<'a> {
    /// The file with this number.
    File(usize),
    /// A sub-path that lacks its final `/`; its last level.
    Directory(&'a str),
    /// A route, or nothing.
    Api { prefix_bytes: usize },
}

/// Any sub-path is accepted, so a proxy may keep or strip its prefix.
fn resolve_target<'a, 'f>(path: &'a str, mut files: impl Iterator<Item = &'f str>) -> Target<'a> {
    if path.starts_with(API) || [path::HEALTHZ, path::READYZ, path::METRICS].contains(&path) {
        return Target::Api { prefix_bytes: 0 };
    }
    let (dir, name) = path.rsplit_once('/').unwrap_or_default();
    let is_match = |file: &str| match name {
        "" => file == "index.html",
        _ => path.strip_suffix(file).is_some_and(|prefix| prefix.ends_with('/')),
    };
    match (files.position(is_match), path.rfind(API)) {
        (Some(number), _) => Target::File(number),
        (None, Some(prefix_bytes)) => Target::Api { prefix_bytes },
        (None, None) if dir.ends_with("/assets") || name == "favicon.ico" => {
            Target::Api { prefix_bytes: 0 }
        }
        (None, None) => Target::Directory(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_its_files_and_the_api_are_found_under_any_sub_path() {
        let of = |path| resolve_target(path, ["assets/a.js", "index.html"].into_iter());
        let api = |prefix_bytes| Target::Api { prefix_bytes };
        for (path, expected) in [
            ("/", Target::File(1)),
            ("/a/b/", Target::File(1)),
            ("/a/index.html", Target::File(1)),
            ("/api/v1/mqtt/", Target::File(1)),
            ("/assets/a.js", Target::File(0)),
            ("/api/v1/mqtt/assets/a.js", Target::File(0)),
            ("/x/assets/old.js", api(0)),
            ("/favicon.ico", api(0)),
            ("/metrics", api(0)),
            ("/v1/status/", api(0)),
            ("/mqtt/v1/status", api(5)),
            ("/api/v1/mqtt/v1/status", api(12)),
            ("/a/mqtt.prod", Target::Directory("mqtt.prod")),
            ("/myassets/a.js", Target::Directory("a.js")),
        ] {
            assert_eq!(of(path), expected, "{path}");
        }
    }
}
