//! Payloads of several sizes, with their schemas.

use std::fmt;

use anyhow::{Context, Result};
use broker_config::{ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion};
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::Value;

use crate::instructions::workload::TOPIC;

const JSON_SCHEMA: &str = r#"{
  "type": "object",
  "required": ["id", "temperature", "hpa", "on", "state"],
  "properties": {
    "id": {"type": "integer"},
    "temperature": {"type": "number", "maximum": 200},
    "hpa": {"type": "integer", "minimum": 0},
    "on": {"type": "boolean"},
    "state": {"type": "string"},
    "past": {"type": "array", "items": {
      "type": "object",
      "required": ["at", "value"],
      "properties": {"at": {"type": "integer"}, "value": {"type": "number", "maximum": 200}}
    }}
  }
}"#;

const PROTO: &str = r#"syntax = "proto3";
message Reading {
  uint32 id = 1; float temperature = 2; uint32 hpa = 3; bool on = 4; string state = 5;
  message Past { uint32 at = 1; float value = 2; }
  repeated Past past = 6;
}"#;

/// Returns whether a payload is valid.
pub(crate) type Validator = Box<dyn Fn(&[u8]) -> bool + Send>;

/// A reading of five fields. A large one also has a list of past values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    is_json: bool,
    bytes: usize,
}

impl Sample {
    pub(crate) const ALL: [Self; 6] = [
        Self { is_json: true, bytes: 64 },
        Self { is_json: true, bytes: 1_000 },
        Self { is_json: true, bytes: 100_000 },
        Self { is_json: false, bytes: 64 },
        Self { is_json: false, bytes: 1_000 },
        Self { is_json: false, bytes: 100_000 },
    ];

    /// The field `state` fills it up to its size.
    pub(crate) fn payload(self) -> Vec<u8> {
        let count = |each: usize| (self.bytes - 64) / each;
        if self.is_json {
            let past = vec![r#"{"at":1013,"value":51.5}"#; count(25).saturating_sub(1)].join(",");
            let past = if past.is_empty() { past } else { format!(r#""past":[{past}],"#) };
            let start =
                format!(r#"{{"id":17,"temperature":51.5,"hpa":1013,"on":true,{past}"state":""#);
            let state = "x".repeat(self.bytes - start.len() - 2);
            return format!(r#"{start}{state}"}}"#).into_bytes();
        }
        // Each value follows its tag. 1013 is the varint F5 07, and 51.5 the float 00 00 4E 42.
        let mut bytes = b"\x08\x11\x15\0\0\x4e\x42\x18\xf5\x07\x20\x01".to_vec();
        bytes.extend(b"\x32\x08\x08\xf5\x07\x15\0\0\x4e\x42".repeat(count(10)));
        bytes.extend([0x2a, (self.bytes - bytes.len() - 2) as u8]);
        bytes.resize(self.bytes, b'x');
        bytes
    }

    /// The `[[schema]]` that checks it on [`TOPIC`].
    pub(crate) fn table(self) -> Result<String> {
        tables([self.spec("reading".into(), TOPIC.into())])
    }

    /// Schemas whose filters start like [`TOPIC`], so that a look-up can't end at the first level.
    pub(crate) fn other_tables(count: u32) -> Result<String> {
        let other = |number| Self::ALL[0].spec(format!("s{number}"), format!("bench/s{number}/+"));
        tables((0..count).map(other))
    }

    fn spec(self, name: String, filter: String) -> SchemaSpec {
        let mut version = SchemaVersion { version: 1, ..SchemaVersion::default() };
        if self.is_json {
            version.json_schema = Some(SchemaText { source: JSON_SCHEMA.into(), file: None });
        } else {
            let (message, source) = ("Reading".into(), PROTO.into());
            version.protobuf = Some(ProtobufSchema { message, source, ..Default::default() });
        }
        SchemaSpec { name, topics: vec![filter], versions: vec![version], ..SchemaSpec::default() }
    }

    /// A consumer-side validator that uses the same libraries as the broker.
    pub(crate) fn validator(self) -> Result<Validator> {
        if self.is_json {
            let validator = jsonschema::validator_for(&serde_json::from_str(JSON_SCHEMA)?)?;
            return Ok(Box::new(move |payload| {
                serde_json::from_slice::<Value>(payload).is_ok_and(|it| validator.is_valid(&it))
            }));
        }
        let file = protox::file::File::from_source("reading.proto", PROTO)?;
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_proto(file.file_descriptor_proto().clone())?;
        let reading = pool.get_message_by_name("Reading").context("cannot find the message")?;
        Ok(Box::new(move |payload| {
            let decoded = DynamicMessage::decode(reading.clone(), payload);
            decoded.is_ok_and(|message| message.unknown_fields().next().is_none())
        }))
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format = if self.is_json { "JSON" } else { "Protobuf" };
        match self.bytes {
            bytes @ ..1_000 => write!(f, "{format} of {bytes} B"),
            bytes => write!(f, "{format} of {} KB", bytes / 1_000),
        }
    }
}

fn tables(specs: impl IntoIterator<Item = SchemaSpec>) -> Result<String> {
    let specs: Vec<_> = specs.into_iter().collect();
    Ok(toml::to_string(&std::collections::BTreeMap::from([("schema", specs)]))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sample_of_schemas_has_its_size_and_is_valid() {
        for sample in Sample::ALL {
            let (payload, is_valid) = (sample.payload(), sample.validator().unwrap());
            assert_eq!(payload.len(), sample.bytes, "{sample}");
            assert!(is_valid(&payload) && !is_valid(&payload[..payload.len() - 1]), "{sample}");
            assert!(sample.table().unwrap().starts_with("[[schema]]\n"), "{sample}");
        }
    }
}
