//! The HTTP client for buckets and for the services that give their credentials. IO.
//!
//! It follows no redirect. An error is its cause in words, and never holds a URL.

use std::time::Duration;

use broker_certificates::{ServerCheck, Trust, client_config, in_words, is_anchor, pem};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::ClientConfig;
use tokio::time::timeout;

use crate::error_chain::chain;

pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(120);
const ANSWER_BYTES_MAX: usize = 4 << 20;
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The pauses before a request is repeated after a broken connection or a server error.
pub(super) const RETRIES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];

pub(super) struct Https(Client<HttpsConnector<HttpConnector>, Full<Bytes>>);

impl Https {
    /// A client for `url`, with the trust of [`tls_config`].
    pub(super) fn new(url: &str, ca: Option<&[u8]>) -> Result<Self, String> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_WITHIN));
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls_config(url, ca)?);
        let connector = connector.https_or_http().enable_http1().wrap_connector(tcp);
        Ok(Self(Client::builder(TokioExecutor::new()).build(connector)))
    }

    pub(super) async fn send(
        &self,
        request: Result<Request<Full<Bytes>>, http::Error>,
    ) -> Result<Response<Incoming>, String> {
        let request = request.map_err(|error| chain(&error))?;
        let mut answer = self.send_once(request.clone()).await;
        for pause in RETRIES {
            if answer.as_ref().is_ok_and(|response| !response.status().is_server_error()) {
                break;
            }
            tokio::time::sleep(pause).await;
            answer = self.send_once(request.clone()).await;
        }
        answer
    }

    async fn send_once(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, String> {
        let answer =
            timeout(ANSWER_WITHIN, self.0.request(request)).await.map_err(|e| chain(&e))?;
        answer.map_err(|error| in_words(&error).unwrap_or_else(|| chain(&error)))
    }
}

/// TLS for `url`. It trusts the PEM in `ca`, or without one the system's authorities.
pub(crate) fn tls_config(url: &str, ca: Option<&[u8]>) -> Result<ClientConfig, String> {
    let trust = match ca {
        Some(text) => {
            let anchors = pem::authorities("ca.crt".as_ref(), &pem::without_marks(text));
            Trust::of_servers(&anchors.map_err(|error| error.to_string())?)
        }
        None if url.starts_with("https:") => {
            let mut anchors = rustls_native_certs::load_native_certs().certs;
            anchors.retain(is_anchor);
            if anchors.is_empty() {
                return Err("this system trusts no CA: add ca.crt to the Secret".to_owned());
            }
            Trust::strict(&anchors).map_err(|fault| fault.to_string())?
        }
        None => Trust::of_servers(&[]),
    };
    client_config(ServerCheck::ChainAndHost(trust.into()), None).map_err(|error| error.to_string())
}

/// The body of an answer.
pub(super) async fn text(response: Response<Incoming>) -> Result<String, String> {
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
    let body = timeout(ANSWER_WITHIN, body).await.map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&body.map_err(|error| error.to_string())?.to_bytes()).into_owned())
}

/// The text of the first XML element of this name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

/// The code in a refusal of AWS. The rest of the answer may repeat a credential.
pub(super) fn error_code(answer: &str) -> String {
    let code = element(answer, "Code").unwrap_or_default();
    code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect()
}
