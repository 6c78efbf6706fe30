//! HTTP requests for CRLs and OCSP responses. IO: network.
//!
//! Redirects are not followed, so the broker contacts only the specified server.

use std::time::Duration;

use broker_config::{RemoteTls, TlsMode};
use broker_remote::{Endpoint, Failure, Protocol as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode};

/// Redacts a URL for logs and statuses, since its query may contain a key.
pub(crate) fn redact_url(url: &str) -> String {
    url.split('?').next().unwrap_or_default().to_owned()
}

/// Gets a document, or posts an OCSP request.
///
/// # Errors
/// No complete response of at most `bytes_max` arrived within `timeout`.
pub(crate) async fn fetch(
    url: &str,
    ocsp_request: Option<Vec<u8>>,
    bytes_max: usize,
    timeout: Duration,
) -> Result<Vec<u8>, String> {
    match tokio::time::timeout(timeout, exchange(url, ocsp_request, bytes_max)).await {
        Ok(answer) => answer.map_err(|failure| failure.text()),
        Err(_) => Err(format!(
            "no complete response within {} seconds: check the server and the network",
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
    let mut connection = endpoint.connect().await.map_err(|why| why.context("cannot connect"))?;
    let (head, body) = endpoint.send(&mut connection, request).await?.into_parts();
    if head.status != StatusCode::OK {
        let advice = match head.status.is_redirection() {
            true => "redirects are not followed, so specify the final URL",
            false => "check the URL and the server",
        };
        let status = head.status.as_u16();
        return Err(Failure::Source(format!("the server returned status {status}: {advice}")));
    }
    match Limited::new(body, bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes().into()),
        Err(error) if error.is::<LengthLimitError>() => Err(Failure::Source(format!(
            "the response is longer than {bytes_max} bytes: check the URL"
        ))),
        Err(error) => Err(Failure::Source(format!("the response is truncated: {error}"))),
    }
}
