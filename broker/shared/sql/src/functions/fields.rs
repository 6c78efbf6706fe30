//! SQL functions that return message fields. Aliases cannot shadow them.

use super::collections::dotted;
use super::{Call, Function, own};
use crate::Value;
use crate::error::{Result, fail};

pub(super) const TABLE: &[Function] = &[
    own("msgid", 0..=0, |call| call.input.field("id")),
    own("qos", 0..=0, |call| call.input.field("qos")),
    own("clientid", 0..=0, |call| call.input.field("clientid")),
    own("username", 0..=0, |call| call.input.field("username")),
    own("peerhost", 0..=0, |call| call.input.field("peerhost")),
    own("clientip", 0..=0, |call| call.input.field("peerhost")),
    own("flags", 0..=0, |call| match call.input.field("flags")? {
        Value::Undefined => call.meter.object([]),
        flags => Ok(flags),
    }),
    own("flag", 1..=1, |call| member(call, "flags")),
    own("payload", 0..=1, |call| member(call, "payload")),
    own("topic", 0..=1, topic),
];

/// A field, or its member if the call has a path.
fn member(call: &Call, field: &str) -> Result<Value> {
    let steps = if call.has(0) { dotted(call)? } else { Vec::new() };
    call.input.walker().get(&call.input.field(field)?, &steps)
}

fn topic(call: &Call) -> Result<Value> {
    match call.input.field("topic")? {
        Value::Text(topic) if call.has(0) => {
            call.meter.step(topic.len())?;
            let level = topic.split('/').nth(call.before(0)?);
            level.map_or_else(|| fail("the topic has too few levels"), |level| Ok(level.into()))
        }
        whole => Ok(whole),
    }
}
