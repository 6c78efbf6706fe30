//! The admin API client over HTTPS, with mutual TLS and connection pooling.

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::path;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::Full;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::connection_pool::ConnectionPool;
use super::request::AdminRequest;
use super::{AdminError, AdminIdentity, BrokerEndpoint, Dial, Tcp};

/// From the first packet to the end of the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for read requests.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for writes, which wait for a commit and possibly a leader election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

type Outcome = Result<Response<Bytes>, AdminError>;

/// An HTTPS client for the brokers' admin API.
#[derive(Debug)]
pub struct HttpsAdmin {
    pub(super) client: ConnectionPool,
    /// Whether a backup may come from a broker without a quorum. Never set for an MqttBackup, whose
    /// retention could then delete a better archive.
    pub(crate) allows_stale_backup: bool,
}

impl HttpsAdmin {
    /// Creates a client. Create a new one after the certificate is renewed.
    #[must_use]
    pub fn new(identity: AdminIdentity) -> Self {
        Self::with_dial(identity, Arc::new(Tcp))
    }

    /// A client whose connections `dial` opens.
    #[must_use]
    pub fn with_dial(identity: AdminIdentity, dial: Arc<dyn Dial>) -> Self {
        Self {
            client: ConnectionPool::new(identity.config(), dial, CONNECT_TIMEOUT),
            allows_stale_backup: false,
        }
    }

    /// Sends a `GET` to one of the [`path`]s.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn get<T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: impl Into<String>,
    ) -> Result<T, AdminError> {
        let question =
            AdminRequest::new(broker, Method::GET, path, READ_TIMEOUT + self.client.dial.detour());
        question.decode(&self.send_with_timeout(&question, Bytes::new()).await?)
    }

    /// Sends a `POST` to one of the [`path`]s.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn post<B: Serialize + Sync + ?Sized, T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: &str,
        body: &B,
    ) -> Result<T, AdminError> {
        self.post_within(CHANGE_TIMEOUT, broker, path, body).await
    }

    /// As [`Self::post`], with another timeout.
    pub(crate) async fn post_within<B: Serialize + Sync + ?Sized, T: DeserializeOwned>(
        &self,
        timeout: Duration,
        broker: &BrokerEndpoint,
        path: &str,
        body: &B,
    ) -> Result<T, AdminError> {
        let timeout = timeout + self.client.dial.detour();
        let question = AdminRequest::new(broker, Method::POST, path, timeout);
        let body = serde_json::to_vec(body)
            .map_err(|error| question.malformed_error(error.to_string()))?;
        question.decode(&self.send_with_timeout(&question, body.into()).await?)
    }

    /// Proxies a request with all its headers. Error responses are returned unchanged.
    pub(crate) async fn relay(&self, broker: &BrokerEndpoint, request: &Request<Bytes>) -> Outcome {
        let timeout = CHANGE_TIMEOUT + self.client.dial.detour();
        let path = request.uri().to_string();
        let mut question = AdminRequest::new(broker, request.method().clone(), path, timeout);
        question.headers.clone_from(request.headers());
        self.send_with_timeout(&question, request.body().clone()).await
    }

    /// The broker's metrics in the Prometheus text format.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn metrics(&self, broker: &BrokerEndpoint) -> Result<String, AdminError> {
        let timeout = READ_TIMEOUT + self.client.dial.detour();
        let question = AdminRequest::new(broker, Method::GET, path::METRICS, timeout);
        let answer = self.send_with_timeout(&question, Bytes::new()).await?;
        if !answer.status().is_success() {
            return Err(question.status_error(&answer));
        }
        Ok(String::from_utf8_lossy(answer.body()).into_owned())
    }

    async fn send_with_timeout(&self, question: &AdminRequest, body: Bytes) -> Outcome {
        let answered =
            tokio::time::timeout(question.timeout, self.round_trip(question, body)).await;
        answered.map_err(|_| question.timeout_error())?
    }

    async fn round_trip(&self, question: &AdminRequest, body: Bytes) -> Outcome {
        let request = question.build("application/json", Full::new(body))?;
        let response = self.client.send(&question.broker, request).await;
        question.read_body(response.map_err(|error| question.transport_error(error))?).await
    }
}
