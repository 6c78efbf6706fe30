//! SQL functions that decode and encode Sparkplug B payloads.

use super::{Call, Function, function};
use crate::error::Result;
use crate::{Value, sparkplug};

pub(super) const TABLE: &[Function] = &[
    function("spb_decode", 1..=1, decode),
    function("spb_encode", 1..=1, encode),
    function("sparkplug_decode", 1..=1, decode),
    function("sparkplug_encode", 1..=1, encode),
];

fn decode(call: &Call) -> Result<Value> {
    let mut payload = sparkplug::decode(call.bytes(0)?, call.meter)?;
    let topic = call.input.message.topic;
    let births = call.input.context.schemas.and_then(|schemas| schemas.births(topic));
    sparkplug::resolve_aliases(
        &mut payload,
        topic,
        call.input.message.arrival(),
        births,
        call.meter,
    )?;
    Ok(payload)
}

fn encode(call: &Call) -> Result<Value> {
    sparkplug::encode(&Value::Map(call.map(0)?), call.meter).map(Value::from)
}
