//! One admin API call: building the request, parsing the response and reporting errors.

use std::time::Duration;

use broker_admin_api::ErrorBody;
use broker_certificates::tls_error;
use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::SendRequest;
use operator_core::cluster::disk_clock_conditions::DATES_REJECTED;
use serde::de::DeserializeOwned;

use super::connection_pool::HttpError;
use super::{AdminError, BrokerEndpoint};

/// Maximum response size. Fits one bucket's keys in a policy with millions of records.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A request without its body.
pub(super) struct AdminRequest {
    pub(super) broker: BrokerEndpoint,
    pub(super) method: Method,
    path: String,
    pub(super) timeout: Duration,
    /// Overrides the default headers.
    pub(super) headers: HeaderMap,
}

impl AdminRequest {
    pub(super) fn new(
        broker: &BrokerEndpoint,
        method: Method,
        path: impl Into<String>,
        timeout: Duration,
    ) -> Self {
        Self {
            broker: broker.clone(),
            method,
            path: path.into(),
            timeout,
            headers: HeaderMap::new(),
        }
    }

    pub(super) fn build<B>(&self, content_type: &str, body: B) -> Result<Request<B>, AdminError> {
        let mut request = Request::builder()
            .method(self.method.clone())
            .uri(&self.path)
            .header(header::HOST, &self.broker.server_name)
            .header(header::CONTENT_TYPE, content_type)
            .body(body)
            .map_err(|error| self.malformed_error(error.to_string()))?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }

    pub(super) async fn send<B: Body + 'static>(
        &self,
        connection: &mut SendRequest<B>,
        request: Request<B>,
    ) -> Result<Response<Incoming>, AdminError> {
        connection.ready().await.map_err(|error| self.transport_error(error))?;
        connection.send_request(request).await.map_err(|error| self.transport_error(error))
    }

    pub(super) async fn read_body(
        &self,
        response: Response<Incoming>,
    ) -> Result<Response<Bytes>, AdminError> {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| self.unexpected_error(error.to_string()))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    pub(super) fn decode<T: DeserializeOwned>(
        &self,
        answer: &Response<Bytes>,
    ) -> Result<T, AdminError> {
        if !answer.status().is_success() {
            return Err(self.status_error(answer));
        }
        serde_json::from_slice(answer.body())
            .map_err(|error| self.unexpected_error(error.to_string()))
    }

    pub(super) fn status_error(&self, answer: &Response<Bytes>) -> AdminError {
        match serde_json::from_slice::<ErrorBody>(answer.body()) {
            Ok(refusal) => AdminError::Refused {
                broker: self.broker.name.clone(),
                path: self.path.clone(),
                body: Box::new(refusal),
            },
            Err(_) => self.unexpected_error(format!("HTTP status {}", answer.status())),
        }
    }

    pub(super) fn timeout_error(&self) -> AdminError {
        AdminError::TimedOut {
            broker: self.broker.name.clone(),
            path: self.path.clone(),
            seconds: self.timeout.as_secs(),
        }
    }

    pub(super) fn transport_error(&self, error: impl Into<HttpError>) -> AdminError {
        let broker = self.broker.name.clone();
        let expired = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired);
        match error.into() {
            HttpError::Connect(source) => AdminError::Connect { broker, source },
            HttpError::Handshake(source) => AdminError::Handshake { broker, source },
            // In TLS 1.3, the server rejects a client certificate after the client's handshake.
            HttpError::Http(source) if tls_error(&source) == Some(&expired) => {
                AdminError::Handshake { broker, source: std::io::Error::other(DATES_REJECTED) }
            }
            HttpError::Http(source) => AdminError::Http { broker, source },
        }
    }

    pub(super) fn malformed_error(&self, problem: String) -> AdminError {
        AdminError::Request { broker: self.broker.name.clone(), path: self.path.clone(), problem }
    }

    fn unexpected_error(&self, problem: String) -> AdminError {
        let (broker, path) = (self.broker.name.clone(), self.path.clone());
        AdminError::Unexpected { broker, path, problem }
    }
}
