//! HTTP/1.1 client for one URL. Redirects are not followed, so credentials cannot leak.

use broker_config::RemoteTls;
use bytes::Bytes;
use http::header::{HOST, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;

use crate::failure::{Failure, Result};
use crate::net::{self, SocketTask, Stream};
use crate::pool::Protocol;
use crate::tls::client_config;

/// Maximum size of an HTTP body or MySQL packet.
pub const REPLY_BYTES_MAX: usize = 1 << 20;

/// An open connection. Dropping it closes it.
pub type Connection = (SendRequest<Full<Bytes>>, SocketTask);

/// Starts an HTTP/1.1 connection on a stream.
pub async fn start_http1(stream: Box<dyn Stream>) -> hyper::Result<Connection> {
    let (sender, socket) = handshake(TokioIo::new(stream)).await?;
    Ok((sender, SocketTask::spawn(socket)))
}

/// The server and the path of a URL.
pub struct Endpoint {
    authority: String,
    target: Uri,
    tls: Option<RemoteTls>,
}

impl Endpoint {
    /// Fails if the URL is malformed, or if `tls` does not allow it.
    pub fn new(url: &str, tls: &RemoteTls) -> Result<Self> {
        let uri: Uri = url.parse()?;
        let authority = uri.authority().filter(|_| tls.allows_url(url));
        let authority =
            authority.ok_or_else(|| Failure::Source("the URL must use https".into()))?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            authority: authority.to_string(),
            target: format!("{}{query}", uri.path()).parse()?,
            tls: (uri.scheme_str() == Some("https")).then(|| tls.clone()),
        })
    }

    /// The path and the query of the URL.
    pub fn target(&self) -> &Uri {
        &self.target
    }

    /// Sends a request with its own path. The caller reads the response body.
    pub async fn send(
        &self,
        (sender, _): &mut Connection,
        mut request: Request<Bytes>,
    ) -> Result<Response<Incoming>> {
        request.headers_mut().entry(HOST).or_insert(self.authority.parse()?);
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static("dunlin"));
        sender.ready().await?;
        Ok(sender.send_request(request.map(Full::new)).await?)
    }

    async fn fetch(
        &self,
        connection: &mut Connection,
        request: Request<Bytes>,
    ) -> Result<(StatusCode, Bytes)> {
        let (head, body) = self.send(connection, request).await?.into_parts();
        let body = Limited::new(body, REPLY_BYTES_MAX).collect().await;
        Ok((
            head.status,
            body.map_err(|error| Failure::from_error(&*error).context("response body"))?.to_bytes(),
        ))
    }
}

/// Fetches a document over a dedicated connection.
pub async fn get(url: &str, tls: &RemoteTls) -> Result<Bytes> {
    let fetch = async {
        let endpoint = Endpoint::new(url, tls)?;
        let mut connection = endpoint.connect().await?;
        match endpoint.exchange(&mut connection, &Request::default()).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(unexpected_status(status)),
        }
    };
    // The query string may contain an API key.
    fetch.await.map_err(|failure| failure.context(url.split('?').next().unwrap_or_default()))
}

/// The error for an unexpected HTTP status.
pub fn unexpected_status(status: StatusCode) -> Failure {
    Failure::Source(format!("the server returned status {}", status.as_u16()))
}

impl Protocol for Endpoint {
    type Connection = Connection;
    type Request = Request<Bytes>;
    type Reply = (StatusCode, Bytes);

    fn address(&self) -> &str {
        &self.authority
    }

    async fn connect(&self) -> Result<Self::Connection> {
        let address =
            net::host_and_port(&self.authority, if self.tls.is_some() { 443 } else { 80 })?;
        let stream = match &self.tls {
            Some(tls)
                if let Some(tunnel) = broker_http_proxy::tunnel(address.0, address.1).await? =>
            {
                net::tls_handshake(tunnel, address.0, client_config(tls).await?.into()).await?
            }
            tls => net::connect(address, tls.as_ref()).await?,
        };
        Ok(start_http1(stream).await?)
    }

    async fn exchange(
        &self,
        connection: &mut Self::Connection,
        request: &Self::Request,
    ) -> Result<Self::Reply> {
        let mut request = request.clone();
        *request.uri_mut() = self.target.clone();
        self.fetch(connection, request).await
    }
}

/// A server whose requests each have their own path and query.
pub struct TemplatedEndpoint(pub Endpoint);

impl Protocol for TemplatedEndpoint {
    type Connection = Connection;
    type Request = Request<Bytes>;
    type Reply = (StatusCode, Bytes);

    fn address(&self) -> &str {
        self.0.address()
    }

    async fn connect(&self) -> Result<Self::Connection> {
        self.0.connect().await
    }

    async fn exchange(
        &self,
        connection: &mut Self::Connection,
        request: &Self::Request,
    ) -> Result<Self::Reply> {
        self.0.fetch(connection, request.clone()).await
    }
}
