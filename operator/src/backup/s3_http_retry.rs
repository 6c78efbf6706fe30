//! Retries, limits and error bodies for S3 and its credential services. IO.

use std::time::Duration;

use broker_backoff::Backoff;
use http::StatusCode;
use operator_core::backup::Failure;
use reqwest::Response;
use tokio::time::{sleep, timeout};

use crate::http_client::{self, READ_TIMEOUT};

const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The delays between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(20));
/// The retries after a failure that may be transient. They take 1.5 seconds.
pub(super) const RETRIES: u32 = 2;
/// The retries while the store throttles requests. They take 51 seconds.
const THROTTLED_RETRIES: u32 = 7;

/// The result of one attempt. A failure has the number of retries that it allows.
pub(super) type Attempt<T> = Result<T, (Failure, u32)>;

/// Repeats `attempt` with exponential backoff, as often as its latest failure allows.
pub(super) async fn with_retries<T, F: Future<Output = Attempt<T>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Failure> {
    let mut backoff = BACKOFF;
    loop {
        match attempt().await {
            Err((_, retries)) if backoff.failures < retries => sleep(backoff.next_delay()).await,
            result => return result.map_err(|(failure, _)| failure),
        }
    }
}

/// The retries that an S3 error response allows. Status 200 is an error in the response's body.
pub(super) fn retries_for(status: StatusCode, code: &str) -> u32 {
    match (status.as_u16(), code) {
        (429 | 503, _) | (_, "SlowDown") => THROTTLED_RETRIES,
        (200 | 408 | 500.., _) | (_, "RequestTimeout" | "OperationAborted") => RETRIES,
        _ => 0,
    }
}

/// Reads a response body.
pub(super) async fn read_body(response: Response) -> Result<String, String> {
    let body = timeout(READ_TIMEOUT, http_client::read_body(response, ANSWER_BYTES_MAX)).await;
    Ok(String::from_utf8_lossy(&body.map_err(|error| error.to_string())??).into_owned())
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
