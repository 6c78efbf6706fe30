//! Retries, limits and error bodies for S3 and its credential services. IO.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use tokio::time::timeout;

use crate::error_chain::with_causes;
use crate::http_client::HttpClient;

pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(120);
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Retry delays after a connection error or a server error.
pub(super) const RETRIES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];

/// Sends a request, and retries after a connection error or a server error.
pub(super) async fn send_with_retry(
    client: &HttpClient,
    request: Result<Request<Full<Bytes>>, http::Error>,
) -> Result<Response<Incoming>, String> {
    let (request, mut pauses) =
        (request.map_err(|error| with_causes(&error))?, RETRIES.into_iter());
    loop {
        let answer = timeout(ANSWER_WITHIN, client.fetch(request.clone())).await;
        let answer = answer.unwrap_or_else(|error| Err(with_causes(&error)));
        let is_final = answer.as_ref().is_ok_and(|it| !it.status().is_server_error());
        let Some(pause) = pauses.next().filter(|_| !is_final) else { return answer };
        tokio::time::sleep(pause).await;
    }
}

/// Reads a response body.
pub(super) async fn read_body(response: Response<Incoming>) -> Result<String, String> {
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
    let body = timeout(ANSWER_WITHIN, body).await.map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&body.map_err(|error| error.to_string())?.to_bytes()).into_owned())
}

/// The text of the first XML element of this name.
pub(super) fn xml_element_text<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

/// Extracts only the AWS error code, because the rest of the response may echo a credential.
pub(super) fn error_code(answer: &str) -> String {
    let code = xml_element_text(answer, "Code").unwrap_or_default();
    code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect()
}
