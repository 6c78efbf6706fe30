//! Eclipse Tahu's compression envelope, whose `body` is the real payload.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{GzDecoder, ZlibDecoder};

use super::{Fields, Item};
use crate::error::{Result, fail};
use crate::meter::Meter;

const UUID: &[u8] = b"SPBV1.0_COMPRESSED";
/// An envelope has a timestamp, a sequence number and an `algorithm` metric at most.
const FIELDS_MAX: usize = 6;
const DECODER_BYTES: usize = 64 << 10;

fn body(payload: &[u8]) -> Option<&[u8]> {
    let (mut fields, mut is_envelope, mut body) = (Fields::of(payload), false, None);
    for field in std::iter::from_fn(|| fields.read()).take(FIELDS_MAX) {
        match field {
            ("uuid", Item::Text(uuid)) => is_envelope = uuid == UUID,
            ("body", Item::Bytes(bytes)) => body = Some(bytes),
            _ => {}
        }
    }
    body.filter(|_| is_envelope && fields.is_empty())
}

/// Whether a payload's `uuid` marks it as an envelope.
pub fn is_envelope(uuid: &[u8]) -> bool {
    uuid == UUID
}

/// The content of a DEFLATE or GZIP envelope, or else the payload itself.
///
/// # Errors
/// The compressed data is damaged, or the budget is exceeded.
pub fn decompress<'a>(payload: &'a [u8], meter: &Meter) -> Result<Cow<'a, [u8]>> {
    let Some(body) = body(payload) else { return Ok(payload.into()) };
    meter.allocate(DECODER_BYTES)?;
    meter.step(8 * body.len())?;
    let mut decoder: Box<dyn Read> = match body {
        [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(body)),
        _ => Box::new(ZlibDecoder::new(body)),
    };
    let (mut content, mut chunk) = (meter.buffer(), [0; 4_096]);
    loop {
        match decoder.read(&mut chunk) {
            Ok(0) => return content.keep().map(Cow::from),
            Ok(count) => content.push(&chunk[..count])?,
            Err(_) => return fail("its compressed body is neither DEFLATE nor GZIP"),
        }
    }
}
