//! The admin API over HTTPS with mutual TLS, on connections that are kept.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::path;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::body::Body;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls_pki_types::ServerName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_rustls::TlsConnector;

use super::question::Question;
use super::{AdminError, AdminIdentity, BrokerEndpoint, Dial, Tcp};

/// From the first packet to the end of the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// For a question.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// For a change: it waits for a commit, and for an election when the leader has just gone.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections kept to one broker while nothing is asked: as many as a browser uses at once.
const IDLE_CONNECTIONS_MAX: usize = 6;
/// Brokers to which connections are kept.
const BROKERS_MAX: usize = 256;

type Connection = SendRequest<Full<Bytes>>;
type Outcome = Result<Response<Bytes>, AdminError>;

/// Speaks to brokers over HTTPS.
#[derive(Debug)]
pub struct HttpsAdmin {
    identity: AdminIdentity,
    dial: Arc<dyn Dial>,
    idle: Mutex<HashMap<BrokerEndpoint, Vec<Connection>>>,
}

impl HttpsAdmin {
    /// A client with this certificate. Make a new one when the certificate was renewed.
    #[must_use]
    pub fn new(identity: AdminIdentity) -> Self {
        Self::with_dial(identity, Arc::new(Tcp))
    }

    /// A client whose connections `dial` opens.
    #[must_use]
    pub fn with_dial(identity: AdminIdentity, dial: Arc<dyn Dial>) -> Self {
        Self { identity, dial, idle: Mutex::new(HashMap::new()) }
    }

    /// The answer to a `GET` of one of the [`path`]s.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn get<T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: impl Into<String>,
    ) -> Result<T, AdminError> {
        let question = Question::new(broker, Method::GET, path, READ_TIMEOUT + self.dial.detour());
        question.decode(&self.ask(&question, Bytes::new()).await?)
    }

    /// The answer to a `POST` to one of the [`path`]s.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn post<B: Serialize + Sync + ?Sized, T: DeserializeOwned>(
        &self,
        broker: &BrokerEndpoint,
        path: &str,
        body: &B,
    ) -> Result<T, AdminError> {
        let timeout = CHANGE_TIMEOUT + self.dial.detour();
        let question = Question::new(broker, Method::POST, path, timeout);
        let body =
            serde_json::to_vec(body).map_err(|error| question.malformed(error.to_string()))?;
        question.decode(&self.ask(&question, body.into()).await?)
    }

    /// Passes a request on with all its headers. A refusal is an answer like any other.
    pub(crate) async fn relay(&self, broker: &BrokerEndpoint, request: &Request<Bytes>) -> Outcome {
        let timeout = CHANGE_TIMEOUT + self.dial.detour();
        let path = request.uri().to_string();
        let mut question = Question::new(broker, request.method().clone(), path, timeout);
        question.headers.clone_from(request.headers());
        self.ask(&question, request.body().clone()).await
    }

    /// The broker's metrics in the Prometheus text format.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn metrics(&self, broker: &BrokerEndpoint) -> Result<String, AdminError> {
        let timeout = READ_TIMEOUT + self.dial.detour();
        let question = Question::new(broker, Method::GET, path::METRICS, timeout);
        let answer = self.ask(&question, Bytes::new()).await?;
        if !answer.status().is_success() {
            return Err(question.refused(&answer));
        }
        Ok(String::from_utf8_lossy(answer.body()).into_owned())
    }

    async fn ask(&self, question: &Question, body: Bytes) -> Outcome {
        let answered = tokio::time::timeout(question.timeout, self.exchange(question, body)).await;
        answered.map_err(|_| question.timed_out())?
    }

    /// Sends on a kept connection, or on a new one when there is none or the kept one was closed meanwhile.
    async fn exchange(&self, question: &Question, body: Bytes) -> Outcome {
        if let Some(mut connection) = self.take_idle(&question.broker) {
            match send(&mut connection, question, body.clone()).await {
                // Nothing was sent on it: the broker had closed it.
                Err(AdminError::Http { source, .. }) if is_unsent(&source, &question.method) => {}
                outcome => {
                    self.keep(&question.broker, connection, outcome.is_ok());
                    return outcome;
                }
            }
        }
        let mut connection = self.connect(&question.broker).await?;
        let outcome = send(&mut connection, question, body).await;
        self.keep(&question.broker, connection, outcome.is_ok());
        outcome
    }

    pub(super) async fn connect<B>(
        &self,
        broker: &BrokerEndpoint,
    ) -> Result<SendRequest<B>, AdminError>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let within = CONNECT_TIMEOUT + self.dial.detour();
        let timed_out = |_| {
            let message = format!("no answer within {} s", within.as_secs());
            std::io::Error::new(std::io::ErrorKind::TimedOut, message)
        };
        let stream = tokio::time::timeout(within, self.dial.dial(broker))
            .await
            .map_err(timed_out)
            .and_then(std::convert::identity)
            .map_err(|source| AdminError::Connect { broker: broker.name.clone(), source })?;
        let failed = |source| AdminError::Handshake { broker: broker.name.clone(), source };
        let name = ServerName::try_from(broker.server_name.clone())
            .map_err(|error| failed(std::io::Error::other(error)))?;
        let handshake = TlsConnector::from(self.identity.config()).connect(name, stream);
        let stream = tokio::time::timeout(within, handshake)
            .await
            .map_err(timed_out)
            .and_then(|outcome| outcome.map_err(broker_certificates::explained))
            .map_err(failed)?;
        let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|source| AdminError::Http { broker: broker.name.clone(), source })?;
        // It ends with the connection, or when the sender is dropped; its error reaches the sender.
        tokio::spawn(connection);
        Ok(sender)
    }

    fn take_idle(&self, broker: &BrokerEndpoint) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let connections = idle.get_mut(broker)?;
        connections.retain(|connection| !connection.is_closed());
        connections.pop()
    }

    fn keep(&self, broker: &BrokerEndpoint, connection: Connection, is_usable: bool) {
        if !is_usable || connection.is_closed() {
            return;
        }
        let mut idle = self.idle.lock();
        if idle.len() >= BROKERS_MAX && !idle.contains_key(broker) {
            idle.clear();
        }
        let connections = idle.entry(broker.clone()).or_default();
        if connections.len() < IDLE_CONNECTIONS_MAX {
            connections.push(connection);
        }
    }
}

/// Whether the same request may be sent again on another connection: it was not sent, or it changes nothing.
fn is_unsent(error: &hyper::Error, method: &Method) -> bool {
    error.is_canceled() || error.is_closed() || *method == Method::GET
}

async fn send(connection: &mut Connection, question: &Question, body: Bytes) -> Outcome {
    let request = question.request("application/json", Full::new(body))?;
    question.read(question.send(connection, request).await?).await
}
