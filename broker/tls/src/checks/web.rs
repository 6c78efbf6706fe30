//! One HTTP request for a revocation list or an OCSP response. IO: network.
//!
//! Redirects are not followed, so the broker talks to no server but the one that was named.

use std::time::Duration;

use broker_config::{RemoteTls, TlsMode};
use broker_remote::{Endpoint, Failure, Protocol as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode};

/// A URL as logs and statuses show it. Its query may hold a key.
pub(crate) fn shown(url: &str) -> String {
    url.split('?').next().unwrap_or_default().to_owned()
}

/// Gets a document, or posts an OCSP request.
///
/// # Errors
/// Why there is no whole answer of at most `bytes_max` within `timeout`.
pub(crate) async fn fetch(
    url: &str,
    ocsp_request: Option<Vec<u8>>,
    bytes_max: usize,
    timeout: Duration,
) -> Result<Vec<u8>, String> {
    match tokio::time::timeout(timeout, exchange(url, ocsp_request, bytes_max)).await {
        Ok(answer) => answer.map_err(|failure| failure.text()),
        Err(_) => Err(format!(
            "no whole answer within {} seconds: check the server, and the way to it",
            timeout.as_secs()
        )),
    }
}

async fn exchange(
    url: &str,
    ocsp_request: Option<Vec<u8>>,
    bytes_max: usize,
) -> Result<Vec<u8>, Failure> {
    // This mode allows http://, and still verifies an https:// server fully.
    let tls = RemoteTls { mode: TlsMode::Disable, ..RemoteTls::default() };
    let endpoint = Endpoint::new(url, &tls)?;
    let request = Request::builder().uri(endpoint.target().clone());
    let request = match ocsp_request {
        None => request.body(Bytes::new())?,
        Some(body) => request
            .method("POST")
            .header(CONTENT_TYPE, "application/ocsp-request")
            .body(Bytes::from(body))?,
    };
    let mut connection = endpoint.connect().await.map_err(|why| why.at("can't connect"))?;
    let (head, body) = endpoint.send(&mut connection, request).await?.into_parts();
    if head.status != StatusCode::OK {
        let advice = match head.status.is_redirection() {
            true => "redirects are not followed, so name the URL that it leads to",
            false => "check the URL and the server",
        };
        let status = head.status.as_u16();
        return Err(Failure::Source(format!("the server answers with status {status}: {advice}")));
    }
    match Limited::new(body, bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes().into()),
        Err(error) if error.is::<LengthLimitError>() => Err(Failure::Source(format!(
            "the answer is longer than {bytes_max} bytes: check the URL"
        ))),
        Err(error) => Err(Failure::Source(format!("the answer is cut short: {error}"))),
    }
}
