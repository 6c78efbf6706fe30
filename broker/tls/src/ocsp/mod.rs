//! OCSP checks of client certificates, and OCSP stapling. Handshakes never wait for a responder.

mod cache;
mod client;
mod message;
mod staple;

#[cfg(test)]
mod cache_test;

use std::time::Duration;

pub use self::cache::OcspCounts;
pub(super) use self::client::OcspClient;
pub(super) use self::message::Responder;
#[cfg(test)]
pub(super) use self::message::Status;
use self::message::VerifiedResponse;
pub(super) use self::staple::Stapler;
use super::clock::TlsClock;
use super::revocation_checks::{fetch, redact_url};

/// Maximum response size. A response with its signer's certificate is about 2 KiB.
const BYTES_MAX: usize = 32 * 1024;
/// Request timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Queries one certificate's status. Returns the verified result and the raw response.
async fn query_status(
    responder: &Responder,
    serial: &[u8],
    clock: &dyn TlsClock,
) -> Result<(VerifiedResponse, Vec<u8>), String> {
    let located = |failure: String| format!("{}: {failure}", redact_url(&responder.url));
    let request = responder.encode_request(serial)?;
    let response =
        fetch(&responder.url, Some(request), BYTES_MAX, TIMEOUT).await.map_err(located)?;
    let answer = responder.verify(&response, serial, clock.unix()).map_err(located)?;
    Ok((answer, response))
}
