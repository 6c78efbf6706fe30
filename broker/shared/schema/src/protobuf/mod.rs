//! The Protocol Buffers format, proto2 and proto3.
//!
//! `protox` compiles, and `prost-reflect` decodes and encodes. They are unmetered and accept many
//! invalid messages, so [`validate`] validates every payload first.

mod compatibility;
mod compile;
mod decode;
mod descriptor_table;
mod encode;
mod validate;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use broker_config::ProtobufSchema;
use broker_sql::{Meter, Value};
use prost_reflect::prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor};

use crate::avro_protobuf_helpers::{invalid, or_json};
use crate::format::{CanRead, CompileError, Format, ValidationError};
use descriptor_table::Table;
use validate::DecodeCost;

/// Maximum message types suggested in an error.
const CHOICES_MAX: usize = 10;

#[derive(Clone, Debug)]
struct Protobuf {
    table: Arc<Table>,
    /// The index of the payload's message type.
    root: usize,
    allows_unknown: bool,
}

pub(crate) fn compile(schema: &ProtobufSchema) -> Result<Box<dyn Format>, CompileError> {
    let (pool, declared) = compile::compile(schema)?;
    let table = Arc::new(Table::new(&pool)?);
    let name = match &declared[..] {
        [only] if schema.message.is_empty() => only.full_name(),
        _ => &schema.message,
    };
    let (problem, choices) = match table.find(name) {
        &[root] => {
            return Ok(Box::new(Protobuf {
                table,
                root,
                allows_unknown: schema.allow_unknown_fields,
            }));
        }
        [] if declared.is_empty() => {
            return Err(compile::error_at("the file declares no message"));
        }
        [] if name.is_empty() => ("the file declares several messages".into(), declared.clone()),
        [] => (format!("there is no message {name}"), declared.clone()),
        several => {
            let all = several.iter().map(|&index| table.messages[index].descriptor.clone());
            (format!("several messages are named {name}"), all.collect())
        }
    };
    let choices =
        Vec::from_iter(choices.iter().take(CHOICES_MAX).map(MessageDescriptor::full_name));
    Err(compile::error_at(format!("{problem}; set `message` to {}", choices.join(" or "))))
}

/// Whether the definition is one file, and the payload its only message that no other contains.
pub(crate) fn is_single_message(schema: &ProtobufSchema) -> bool {
    let Ok((pool, _)) = compile::compile(schema) else { return false };
    let fields = Vec::from_iter(pool.all_messages().flat_map(|it| Vec::from_iter(it.fields())));
    let used = BTreeSet::from_iter(
        fields.iter().filter_map(|it| Some(it.kind().as_message()?.full_name().to_owned())),
    );
    let declared = Vec::from_iter(pool.all_messages().filter(|it| !used.contains(it.full_name())));
    let is_named =
        |it: &MessageDescriptor| ["", it.name(), it.full_name()].contains(&schema.message.as_str());
    // AsyncAPI's parser does not resolve qualified type names.
    let is_qualified =
        pool.all_messages().any(|it| schema.source.contains(&format!(".{}", it.name())));
    !is_qualified && pool.files().len() == 1 && matches!(&declared[..], [root] if is_named(root))
}

impl Protobuf {
    fn message(&self) -> &MessageDescriptor {
        &self.table.messages[self.root].descriptor
    }

    fn walk(&self, payload: &[u8], meter: &Meter) -> Result<DecodeCost, ValidationError> {
        validate::check(self, payload, meter)
            .map_err(|violation| or_json(payload, "Protobuf", violation))
    }
}

impl Format for Protobuf {
    fn check(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<(), ValidationError> {
        self.walk(payload, meter).map(drop)
    }

    fn decode(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<Value, ValidationError> {
        let DecodeCost { steps, bytes } = self.walk(payload, meter)?;
        meter.charge_steps(steps)?;
        meter.charge_memory(bytes)?;
        let value = DynamicMessage::decode(self.message().clone(), payload)
            .map_err(|_| invalid("is not a valid message"))
            .and_then(|message| Ok(decode::message(&message, meter)?));
        meter.release(bytes);
        value
    }

    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, ValidationError> {
        let builder = encode::Builder { meter, skips_unknown: self.allows_unknown };
        let message = builder.message(self.message(), value, 0)?;
        meter.allocate(message.encoded_len())?;
        let payload = message.encode_to_vec();
        self.walk(&payload, meter).map(|_| payload)
    }

    fn reads(&self, writer: &dyn Format) -> CanRead {
        match (writer as &dyn Any).downcast_ref::<Self>() {
            Some(writer) => compatibility::check_readable(self, writer),
            None => CanRead::No("only one of the versions is Protobuf".into()),
        }
    }

    fn named(&self, message: &str) -> Option<Box<dyn Format>> {
        let &[root] = self.table.find(message) else { return None };
        Some(Box::new(Self { root, ..self.clone() }))
    }
}
