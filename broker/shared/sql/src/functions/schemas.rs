//! SQL functions that decode, encode and validate payloads by schema.

use super::{Call, Function, metered};
use crate::error::{Result, fail};
use crate::{CodecCall, Codecs, Value};

pub(super) const TABLE: &[Function] = &[
    metered("schema_decode", 2..=3, |call| {
        codecs(call)?.decode(&codec_call(call)?, call.bytes(1)?)
    }),
    metered("schema_encode", 2..=3, encode),
    metered("schema_check", 2..=3, |call| {
        codecs(call)?.check(&codec_call(call)?, call.value(1)).map(Value::from)
    }),
];

fn encode(call: &Call) -> Result<Value> {
    let payload = codecs(call)?.encode(&codec_call(call)?, &call.parsed_argument(1)?)?;
    call.meter.check_fits(payload.len()).map(|()| payload.into())
}

fn codecs<'a>(call: &Call<'a>) -> Result<&'a dyn Codecs> {
    call.input.context.schemas.map_or_else(|| fail("schemas are not available in this context"), Ok)
}

fn codec_call<'a>(call: &'a Call) -> Result<CodecCall<'a>> {
    Ok(CodecCall {
        schema: call.text(0)?,
        message: call.has_argument(2).then(|| call.text(2)).transpose()?,
        topic: call.input.message.topic,
        arrival: call.input.message.arrival(),
        meter: call.meter,
    })
}
