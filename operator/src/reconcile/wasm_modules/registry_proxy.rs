//! A loopback proxy that applies the [download restrictions](super::download) to one registry pull. IO.
//!
//! `oci-client` has no settings for them: it follows any redirect, and reads responses of any size.
//! The proxy reaches only the registry and its token service, and adds no credentials.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use broker_extension::MODULE_BYTES_MAX;
use http::{HeaderMap, StatusCode, Uri, header};
use operator_core::kinds::{Access, Image};
use operator_core::policy::Problem;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use url::Url;

use super::download::{Web, is_loopback, parse};
use super::failed;

/// The size limit for manifests and token responses, and for a layer's tar headers.
const JSON_BYTES_MAX: usize = 1 << 20;
const DIGEST: &str = "docker-content-digest";

/// It stops when dropped.
pub(super) struct Proxy {
    pub(super) address: String,
    upstream: Arc<Upstream>,
    _server: JoinSet<()>,
}

struct Upstream {
    /// The URL of the image's manifest.
    manifest: Url,
    access: Access,
    token_service: Mutex<Option<Url>>,
    /// The registry's latest challenge, as the client gets it.
    challenge: Mutex<Option<String>>,
    last_status: Mutex<Option<u16>>,
    last_problem: Mutex<Option<Problem>>,
}

impl Proxy {
    pub(super) async fn start(image: &Image, access: &Access) -> Result<Self, Problem> {
        let (host, repository) = image.api_location();
        let name = image.digest.map_or(image.tag.clone(), |it| format!("sha256:{it}"));
        let url = |scheme| parse(&format!("{scheme}://{host}/v2/{repository}/manifests/{name}"));
        let is_plain = access.allows_plaintext || is_loopback(&url("http")?) && access.ca.is_none();
        let (token_service, challenge, last_status, last_problem) = Default::default();
        let upstream = Arc::new(Upstream {
            manifest: url(if is_plain { "http" } else { "https" })?,
            access: access.clone(),
            token_service,
            challenge,
            last_status,
            last_problem,
        });
        let unbound = |error| failed(format!("cannot listen on loopback: {error}"));
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(unbound)?;
        let (address, mut server) =
            (listener.local_addr().map_err(unbound)?.to_string(), JoinSet::new());
        let routes = axum::Router::new().fallback(respond).with_state(Arc::clone(&upstream));
        server.spawn(async { _ = axum::serve(listener, routes).await });
        Ok(Self { address, upstream, _server: server })
    }

    /// The HTTP status of the last request, if it got a response.
    pub(super) fn last_status(&self) -> Option<u16> {
        *self.upstream.last_status.lock()
    }

    /// Why the last request failed, if it did.
    pub(super) fn last_problem(&self) -> Option<Problem> {
        self.upstream.last_problem.lock().clone()
    }
}

async fn respond(State(upstream): State<Arc<Upstream>>, uri: Uri, headers: HeaderMap) -> Response {
    let result = upstream.forward(&uri, &headers).await;
    *upstream.last_problem.lock() = result.as_ref().err().cloned();
    result.map_err(|_| StatusCode::BAD_GATEWAY).into_response()
}

impl Upstream {
    async fn forward(&self, uri: &Uri, headers: &HeaderMap) -> Result<Response, Problem> {
        let mut url = self.manifest.clone();
        match (uri.path(), self.token_service.lock().clone()) {
            // The client asks for a challenge. Some registries send it only for a repository.
            ("/v2/", _) => {}
            ("/token", Some(service)) => {
                url = service;
                url.query_pairs_mut().extend_pairs(url::form_urlencoded::parse(
                    uri.query().unwrap_or_default().as_bytes(),
                ));
            }
            (path, _) => url.set_path(path),
        }
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let (accept, login) = (text(header::ACCEPT).unwrap_or("*/*"), text(header::AUTHORIZATION));
        let bytes_max =
            JSON_BYTES_MAX + if uri.path().contains("/blobs/") { MODULE_BYTES_MAX } else { 0 };
        let reply =
            Web::new(&self.manifest, &self.access).get(&url, accept, login, bytes_max).await;
        *self.last_status.lock() = reply.as_ref().ok().map(|reply| reply.status.as_u16());
        let reply = reply?;
        // A redirect target must not be able to request the credentials.
        if reply.status == StatusCode::UNAUTHORIZED && reply.url.origin() == self.manifest.origin()
        {
            let challenge =
                reply.headers.get(header::WWW_AUTHENTICATE).and_then(|it| it.to_str().ok());
            *self.challenge.lock() = Some(self.redirect_realm(challenge.unwrap_or_default()));
        }
        if uri.path() == "/v2/" {
            let challenge = self.challenge.lock().clone();
            return Ok((challenge.map(|it| [(header::WWW_AUTHENTICATE, it)]), ()).into_response());
        }
        let digest = reply.headers.get(DIGEST).map(|digest| [(DIGEST, digest.clone())]);
        Ok((
            digest,
            reply.into_success_body("check the image name, and the credentials in pullSecrets")?,
        )
            .into_response())
    }

    /// Rebuilds a challenge, so that the token request also passes through the proxy.
    fn redirect_realm(&self, challenge: &str) -> String {
        let parameter =
            |name: &str| Some(challenge.split_once(&format!("{name}=\""))?.1.split_once('"')?.0);
        let is_bearer = challenge.to_ascii_lowercase().starts_with("bearer");
        let Some(realm) = parameter("realm").filter(|_| is_bearer).and_then(|it| parse(it).ok())
        else {
            return "Basic".into();
        };
        *self.token_service.lock() = Some(realm);
        let service = parameter("service").map(|service| format!(",service={service:?}"));
        format!("Bearer realm=\"http://localhost/token\"{}", service.unwrap_or_default())
    }
}
