//! OCSP: asked about clients' certificates, and stapled to the server's. No handshake waits for a
//! responder.

mod ask;
mod cache;
mod message;
mod staple;

#[cfg(test)]
mod cache_test;

use std::time::Duration;

pub(super) use self::ask::Asker;
pub use self::cache::OcspCounts;
use self::message::Answer;
pub(super) use self::message::Responder;
#[cfg(test)]
pub(super) use self::message::Status;
pub(super) use self::staple::Stapler;
use super::checks::{fetch, shown};
use super::clock::TlsClock;

/// Longest response. One with its signer's certificate has about 2 KiB.
const BYTES_MAX: usize = 32 * 1024;
/// Longest wait for one.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Asks about one certificate. Gives the verified answer, and the response as it came.
async fn ask(
    responder: &Responder,
    serial: &[u8],
    clock: &dyn TlsClock,
) -> Result<(Answer, Vec<u8>), String> {
    let located = |failure: String| format!("{}: {failure}", shown(&responder.url));
    let request = responder.request(serial)?;
    let response =
        fetch(&responder.url, Some(request), BYTES_MAX, TIMEOUT).await.map_err(located)?;
    let answer = responder.verify(&response, serial, clock.unix()).map_err(located)?;
    Ok((answer, response))
}
