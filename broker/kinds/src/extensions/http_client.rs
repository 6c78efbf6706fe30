//! The HTTP client of one extension, with a small connection pool per server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use broker_config::{ExtensionSpec, RemoteTls};
use broker_extension::{BODY_BYTES_MAX, Request, Response, Server};
use broker_process::poison_free_lock::lock;
use broker_remote::failure::Result;
use broker_remote::http_client::{Connection, start_http1};
use broker_remote::{Failure, Pool, Protocol, connect};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{HOST, HeaderValue, USER_AGENT};

/// Connection pools, bounded by the extension's server allowlist and instance count.
#[derive(Default)]
pub(super) struct HttpClient(Mutex<HashMap<Server, Arc<Pool<Origin>>>>);

struct Origin {
    server: Server,
    tls: RemoteTls,
}

impl HttpClient {
    pub(super) async fn fetch(
        &self,
        spec: &ExtensionSpec,
        request: &Request,
    ) -> Result<Response, String> {
        let new = || {
            let origin = Origin { server: request.server.clone(), tls: spec.tls.clone() };
            Arc::new(Pool::new(origin, Some(u16::MAX)))
        };
        let pool = Arc::clone(lock(&self.0).entry(request.server.clone()).or_insert_with(new));
        pool.send(request).await.map_err(|failure| failure.text())
    }
}

impl Protocol for Origin {
    type Connection = Connection;
    type Request = Request;
    type Reply = Response;

    fn address(&self) -> &str {
        &self.server.authority
    }

    async fn connect(&self) -> Result<Connection> {
        let Server { has_tls, host, port, .. } = &self.server;
        Ok(start_http1(connect((host, *port), has_tls.then_some(&self.tls)).await?).await?)
    }

    async fn exchange(&self, (sender, _): &mut Connection, asked: &Request) -> Result<Response> {
        let mut request = hyper::Request::new(Full::from(asked.body.clone()));
        (*request.method_mut(), *request.uri_mut()) =
            (asked.method.clone(), asked.target().parse()?);
        let headers = request.headers_mut();
        headers.clone_from(&asked.headers);
        headers.insert(HOST, self.server.authority.parse()?);
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("dunlin"));
        sender.ready().await?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        // The server has responded, so the request must not be retried.
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| {
            Failure::User(format!("the body is truncated, or longer than 1 MiB: {error}"))
        })?;
        Ok(Response { status: head.status, headers: head.headers, body: body.to_bytes().into() })
    }
}
