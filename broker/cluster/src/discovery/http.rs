//! HTTP/1.1 client for peer discovery: one connection per request, with streamed responses. IO.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker_certificates::tls_error;
use broker_config::{RemoteTls, Server, TlsMode};
use broker_remote::{Failure, SocketTask, address_of, client_config, http_client, net};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use rustls::{AlertDescription, ClientConfig};

/// Timeout from connecting to receiving the response headers.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for reading a complete response body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a response, or of one line of a streamed response.
const BYTES_MAX: usize = 8 << 20;

/// Why a request failed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    /// The server is unreachable or closed the connection.
    Broken,
    /// The server certificate has an unknown CA or the wrong host, or has expired.
    Untrusted,
    /// The server requires a client certificate, or rejects this broker's.
    Distrusts,
    /// The server returned a status other than 200.
    Refused(u16),
}

/// A failed request. The message includes the server address.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
pub(super) struct HttpError(pub(super) Cause, pub(super) String);

/// A server address and the credentials for it.
pub(super) struct Client {
    server: Server,
    address: String,
    tls: Option<Arc<ClientConfig>>,
    pub(super) authorization: Option<String>,
}

/// A streamed response. Dropping it closes the connection.
pub(super) struct StreamingResponse {
    address: String,
    body: Incoming,
    received: BytesMut,
    _socket: SocketTask,
}

impl Client {
    /// Loads the TLS files. `identity` is a client certificate and its key.
    pub(super) async fn new(
        server: Server,
        ca_file: Option<PathBuf>,
        identity: Option<(PathBuf, PathBuf)>,
    ) -> Result<Self, String> {
        let (address, mut tls) = (address_of(&server.host, server.port), None);
        if server.is_tls {
            if ca_file.is_none() {
                return Err(format!("{address}: no CA certificates are configured"));
            }
            let (certificate_file, key_file) = identity.unzip();
            let files =
                RemoteTls { mode: TlsMode::VerifyFull, ca_file, certificate_file, key_file };
            tls = Some(client_config(&files).await.map_err(|failure| failure.text())?.into());
        }
        Ok(Self { server, address, tls, authorization: None })
    }

    /// Sends a GET, or a POST with `json`. Returns the response if its status is 200.
    pub(super) async fn call(
        &self,
        path: &str,
        json: Option<String>,
    ) -> Result<StreamingResponse, HttpError> {
        let asked = async {
            let (status, mut answer) = self
                .send_request(path, json)
                .await
                .map_err(|error| classify_error(&self.address, &*error))?;
            if status == StatusCode::OK {
                return Ok(answer);
            }
            let (status, body) = (status.as_u16(), answer.read_to_end().await.unwrap_or_default());
            let body = String::from_utf8_lossy(&body);
            let text = format!("{} returned {status}: {body:.500}", self.address);
            Err(HttpError(Cause::Refused(status), text))
        };
        let asked = tokio::time::timeout(HEAD_TIMEOUT, asked).await;
        asked.unwrap_or_else(|_| Err(broken_error(&self.address, "request timed out")))
    }

    async fn send_request(
        &self,
        path: &str,
        json: Option<String>,
    ) -> Result<(StatusCode, StreamingResponse), Box<dyn Error + Send + Sync>> {
        let tcp = net::connect_tcp(&self.server.host, self.server.port).await?;
        let stream = match &self.tls {
            Some(config) => net::tls_handshake(tcp, &self.server.host, Arc::clone(config)).await?,
            None => Box::new(tcp),
        };
        let (mut sender, _socket) = http_client::start_http1(stream).await?;
        let mut request = Request::builder()
            .method(if json.is_some() { Method::POST } else { Method::GET })
            .uri(path)
            .header("host", &self.address)
            .header("accept", "application/json")
            .header("content-type", "application/json");
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let request = request.body(Full::from(json.unwrap_or_default()))?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let address = self.address.clone();
        Ok((head.status, StreamingResponse { address, body, received: BytesMut::new(), _socket }))
    }
}

fn broken_error(address: &str, reason: &str) -> HttpError {
    HttpError(Cause::Broken, format!("{address}: {reason}"))
}

/// Classifies a connection error. TLS 1.3 rejects client certificates after the handshake.
fn classify_error(address: &str, error: &(dyn Error + 'static)) -> HttpError {
    let cause = match tls_error(error) {
        Some(rustls::Error::InvalidCertificate(_)) => Cause::Untrusted,
        Some(rustls::Error::AlertReceived(alert)) if is_certificate_alert(*alert) => {
            Cause::Distrusts
        }
        _ => Cause::Broken,
    };
    HttpError(cause, Failure::from_error(error).context(address).text())
}

const fn is_certificate_alert(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
    )
}

impl StreamingResponse {
    /// Reads the whole body, with a timeout.
    pub(super) async fn read_to_end(&mut self) -> Result<Vec<u8>, HttpError> {
        let read = async {
            while self.read_chunk().await? {}
            Ok(())
        };
        match tokio::time::timeout(BODY_TIMEOUT, read).await {
            Ok(read) => read?,
            Err(_) => return Err(broken_error(&self.address, "timed out reading the response")),
        }
        Ok(std::mem::take(&mut self.received).to_vec())
    }

    /// Returns the next line without its terminator; `None` at the end of the response.
    pub(super) async fn next_line(&mut self) -> Result<Option<Bytes>, HttpError> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let mut line = self.received.split_to(end + 1);
                line.truncate(end);
                return Ok(Some(line.freeze()));
            }
            if !self.read_chunk().await? {
                let rest = std::mem::take(&mut self.received);
                return Ok((!rest.is_empty()).then(|| rest.freeze()));
            }
        }
    }

    async fn read_chunk(&mut self) -> Result<bool, HttpError> {
        match self.body.frame().await {
            None => Ok(false),
            Some(Err(error)) => Err(classify_error(&self.address, &error)),
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    if self.received.len() + data.len() > BYTES_MAX {
                        return Err(broken_error(&self.address, "the response is too large"));
                    }
                    self.received.extend_from_slice(data);
                }
                Ok(true)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_response_that_stalls_midway_times_out() {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let (host, port) = ("127.0.0.1".to_owned(), listener.local_addr().unwrap().port());
        let half = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            let _ = client.read(&mut [0; 1_000]).await.unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf").await.unwrap();
            client
        });
        let client = Client::new(Server { is_tls: false, host, port }, None, None).await.unwrap();
        let mut answer = client.call("/", None).await.unwrap();
        let _client = half.await.unwrap();
        // The paused clock auto-advances when the runtime is idle.
        tokio::time::pause();
        let error = answer.read_to_end().await.unwrap_err().to_string();
        assert!(error.ends_with("timed out reading the response"), "{error}");
    }

    #[test]
    fn an_ipv6_address_is_bracketed_in_the_host_header() {
        assert_eq!(address_of("fd00::1", 443), "[fd00::1]:443");
        assert_eq!(address_of("10.0.0.1", 443), "10.0.0.1:443");
    }
}
