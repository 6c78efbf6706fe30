//! Polls the API server for what cannot be watched: the installed CRDs' schemas, and the keys that
//! sign ServiceAccount tokens. Every ServiceAccount may read both. IO.

use std::time::Duration;

use bytes::Bytes;
use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Request, StatusCode};
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use operator_core::cluster::installed_crds::MissingFields;
use operator_core::cluster::service_accounts::KEYS_ENTRY;
use operator_core::cluster::{Problem, ProblemReason};
use operator_pki::SecretData;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use super::error::format_error;
use super::token_issuer::complete_keys;

/// How long a response is shared by all clusters.
const FRESH: Duration = Duration::from_secs(5);
/// The same for CRDs that are up to date, which rarely change.
const CRDS_FRESH: Duration = Duration::from_mins(5);
const ISSUER_FRESH: Duration = Duration::from_mins(1);
const TOKEN_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
const TIMEOUT: Duration = Duration::from_secs(5);
const KEYS_PATH: &str = "/openid/v1/jwks";

/// The latest responses.
#[derive(Default)]
pub(crate) struct Discovered {
    crds: Poll,
    /// `None` until the API server has responded.
    missing: Mutex<Option<MissingFields>>,
    keys: Poll,
    published_keys: Mutex<Option<Result<Bytes, String>>>,
    /// When the published keys were last completed, and what they were.
    completed: tokio::sync::Mutex<Option<(Instant, Result<Bytes, String>)>>,
    /// `None` until they are first needed.
    signing_keys: Mutex<Option<Result<Bytes, String>>>,
}

impl Discovered {
    /// Updates [`Self::missing_fields`]. After a failure they stay as they are.
    pub(super) async fn poll_crds(&self, client: &Client) {
        let path = format!("/openapi/v3/apis/{}/{}", operator_api::GROUP, operator_api::VERSION);
        let note = |body: Result<Bytes, String>| match body {
            Ok(body) => {
                let document = serde_json::from_slice(&body).unwrap_or_default();
                *self.missing.lock() = Some(MissingFields::of(&document));
            }
            Err(error) => tracing::debug!(error, "cannot read the installed CRDs' schemas"),
        };
        let is_current = *self.missing.lock() == Some(MissingFields::default());
        self.crds.get(client, &path, if is_current { CRDS_FRESH } else { FRESH }, note).await;
    }

    /// The fields that the installed CRDs lack.
    pub(super) fn missing_fields(&self) -> MissingFields {
        self.missing.lock().clone().unwrap_or_default()
    }

    /// Updates [`Self::signing_keys`].
    pub(super) async fn poll_keys(&self, client: &Client) {
        let has_keys = |body: &Bytes| {
            serde_json::from_slice::<Value>(body).is_ok_and(|set| set["keys"][0].is_object())
        };
        let note = |body: Result<Bytes, String>| {
            let keys = body.and_then(|it| Some(it).filter(has_keys).ok_or("it has no key".into()));
            *self.published_keys.lock() = Some(keys);
        };
        self.keys.get(client, KEYS_PATH, FRESH, note).await;
        let Some(published) = self.published_keys.lock().clone() else { return };
        let mut completed = self.completed.lock().await;
        if completed
            .as_ref()
            .is_some_and(|(at, keys)| *keys == published && at.elapsed() < ISSUER_FRESH)
        {
            return;
        }
        let token = std::fs::read_to_string(TOKEN_FILE).unwrap_or_default();
        let complete = async { complete_keys(published.clone()?, token.trim()).await };
        let keys = tokio::time::timeout(TIMEOUT, complete).await;
        let keys = keys.unwrap_or(Err("the token issuer does not respond".into()));
        // The published keys are still valid, and so are those that completed them earlier.
        if let (Ok(_), Err(cause)) = (&published, &keys) {
            tracing::warn!(cause, "{KEYS_PATH} is incomplete, so ServiceAccount logins may fail");
        }
        if keys.is_ok() || completed.as_ref().is_none_or(|(_, before)| *before != published) {
            *self.signing_keys.lock() = Some(keys.or(published.clone()));
        }
        *completed = Some((Instant::now(), published));
    }

    /// The JSON Web Key Set, as the content of a Secret.
    ///
    /// # Errors
    /// The API server has not provided it.
    pub(super) fn signing_keys(&self) -> Result<SecretData, Problem> {
        let keys = self.signing_keys.lock().clone().unwrap_or(Err("not read yet".into()));
        keys.map(|keys| [(KEYS_ENTRY.to_owned(), keys.to_vec())].into()).map_err(|cause| {
            let message = format!(
                "serviceAccounts: cannot read {KEYS_PATH} ({cause}): bind the ClusterRole \
                 system:service-account-issuer-discovery to the operator's ServiceAccount"
            );
            Problem::new(ProblemReason::SigningKeysUnavailable, message)
        })
    }
}

/// The time and the ETag of one path's last response.
#[derive(Default)]
struct Poll(tokio::sync::Mutex<(Option<Instant>, Option<HeaderValue>)>);

impl Poll {
    /// Calls `note` unless the last response is fresh or unchanged. It also stands while the API
    /// server is unavailable. Concurrent callers wait for it.
    async fn get(
        &self,
        client: &Client,
        path: &str,
        fresh: Duration,
        note: impl FnOnce(Result<Bytes, String>),
    ) {
        let (at, tag) = &mut *self.0.lock().await;
        if at.is_some_and(|at| at.elapsed() < fresh) {
            return;
        }
        let response = tokio::time::timeout(TIMEOUT, fetch(client, path, tag.clone())).await;
        match response.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
            Ok(Response::Unchanged) => {}
            Ok(Response::New(body, new_tag)) => {
                *tag = new_tag;
                note(body);
            }
            Err(error) if at.is_none() => note(Err(error)),
            Err(error) => tracing::debug!(error, path, "cannot poll the API server"),
        }
        *at = Some(Instant::now());
    }
}

enum Response {
    Unchanged,
    /// The content, which is empty if there is none, or why access is denied; and its ETag.
    New(Result<Bytes, String>, Option<HeaderValue>),
}

/// Fails if the API server is unavailable.
async fn fetch(client: &Client, path: &str, tag: Option<HeaderValue>) -> Result<Response, String> {
    let mut request = Request::get(path).body(Body::empty()).map_err(|error| error.to_string())?;
    request.headers_mut().extend(tag.map(|tag| (IF_NONE_MATCH, tag)));
    let (head, body) =
        client.send(request).await.map_err(|error| format_error(&error))?.into_parts();
    match head.status {
        StatusCode::NOT_MODIFIED => Ok(Response::Unchanged),
        StatusCode::NOT_FOUND => Ok(Response::New(Ok(Bytes::new()), None)),
        StatusCode::FORBIDDEN => Ok(Response::New(Err(head.status.to_string()), None)),
        StatusCode::OK => {
            let body = body.collect().await.map_err(|error| format_error(&error))?.to_bytes();
            Ok(Response::New(Ok(body), head.headers.get(ETAG).cloned()))
        }
        other => Err(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls a server that responds with this status, or never. Returns whether there are keys.
    async fn poll(discovered: &Discovered, status: Option<u16>) -> bool {
        let service = tower::service_fn(move |_: Request<Body>| async move {
            let Some(status) = status else { return std::future::pending().await };
            http::Response::builder().status(status).body(Body::from(br#"{"keys":[{}]}"#.to_vec()))
        });
        tokio::time::advance(FRESH).await;
        discovered.poll_keys(&Client::new(service, "default")).await;
        discovered.signing_keys().is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn signing_keys_outlast_an_unavailable_api_server_but_not_a_denial() {
        let discovered = Discovered::default();
        assert!(!poll(&discovered, Some(503)).await);
        for status in [Some(200), Some(503), Some(429), None] {
            assert!(poll(&discovered, status).await, "{status:?}");
        }
        assert!(!poll(&discovered, Some(403)).await);
    }
}
