//! SQL functions that return message fields. Aliases cannot shadow them.

use super::collections::dotted_path;
use super::{Call, Function, metered};
use crate::Value;
use crate::error::{Result, fail};

pub(super) const TABLE: &[Function] = &[
    metered("msgid", 0..=0, |call| call.input.field("id")),
    metered("qos", 0..=0, |call| call.input.field("qos")),
    metered("clientid", 0..=0, |call| call.input.field("clientid")),
    metered("username", 0..=0, |call| call.input.field("username")),
    metered("peerhost", 0..=0, |call| call.input.field("peerhost")),
    metered("clientip", 0..=0, |call| call.input.field("peerhost")),
    metered("flags", 0..=0, |call| match call.input.field("flags")? {
        Value::Undefined => call.meter.object([]),
        flags => Ok(flags),
    }),
    metered("flag", 1..=1, |call| member(call, "flags")),
    metered("payload", 0..=1, |call| member(call, "payload")),
    metered("topic", 0..=1, topic),
];

/// A field, or its member if the call has a path.
fn member(call: &Call, field: &str) -> Result<Value> {
    let steps = if call.has_argument(0) { dotted_path(call)? } else { Vec::new() };
    call.input.walker().get(&call.input.field(field)?, &steps)
}

fn topic(call: &Call) -> Result<Value> {
    match call.input.field("topic")? {
        Value::Text(topic) if call.has_argument(0) => {
            call.meter.charge_steps(topic.len())?;
            let level = topic.split('/').nth(call.zero_based_index(0)?);
            level.map_or_else(|| fail("the topic has too few levels"), |level| Ok(level.into()))
        }
        whole => Ok(whole),
    }
}
