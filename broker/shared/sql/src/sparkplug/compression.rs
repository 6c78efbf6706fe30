//! Eclipse Tahu's compression envelope, whose `body` is the real payload.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

use super::{Fields, Item};
use crate::error::{Result, fail};
use crate::meter::Meter;

const UUID: &[u8] = b"SPBV1.0_COMPRESSED";
/// An envelope has a timestamp, a sequence number and an `algorithm` metric at most.
const FIELDS_MAX: usize = 6;
/// A metric can have nine fields and a value.
const METRIC_FIELDS_MAX: usize = 10;
const DECODER_BYTES: usize = 64 << 10;

fn body(payload: &[u8]) -> Option<&[u8]> {
    let (mut fields, mut uuid, mut body) = (Fields::of(payload), None, None);
    for field in std::iter::from_fn(|| fields.read()).take(FIELDS_MAX) {
        match field {
            ("uuid", Item::Text(text)) => uuid = Some(text),
            ("body", Item::Bytes(bytes)) => body = Some(bytes),
            // Only the body is validated, so no other metric may accompany it.
            ("metrics", Item::Message(metric)) if !is_algorithm(metric) => return None,
            _ => {}
        }
    }
    body.filter(|_| uuid.is_some_and(is_envelope) && fields.is_empty())
}

fn is_algorithm(mut metric: Fields<'_>) -> bool {
    let fields = std::iter::from_fn(|| metric.read()).take(METRIC_FIELDS_MAX);
    let name = fields.filter(|(field, _)| *field == "name").last();
    matches!(name, Some((_, Item::Text(b"algorithm")))) && metric.is_empty()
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
    let Some(mut body) = body(payload) else { return Ok(payload.into()) };
    meter.allocate(DECODER_BYTES)?;
    meter.charge_steps(8 * body.len())?;
    let mut decoder: Box<dyn Read> = match body {
        // Hosts read every member of a GZIP file.
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(&mut body)),
        _ => Box::new(ZlibDecoder::new(&mut body)),
    };
    let (mut content, mut chunk) = (meter.buffer(), [0; 4_096]);
    loop {
        match decoder.read(&mut chunk) {
            Ok(0) => break,
            Ok(count) => content.push(&chunk[..count])?,
            Err(_) => return fail("its compressed body is neither DEFLATE nor GZIP"),
        }
    }
    drop(decoder);
    if !body.is_empty() {
        return fail("its compressed body has trailing bytes");
    }
    content.into_charged_bytes().map(Cow::from)
}
