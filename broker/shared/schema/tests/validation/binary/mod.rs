//! Tests of Protobuf and Avro through the public interface.

mod avro;
mod encoders;
mod protobuf;

use std::sync::Arc;

use broker_config::{ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion};
use broker_schema::{Schema, Schemas};
use broker_sql::sparkplug::Arrival;
use broker_sql::{CodecCall, Codecs, Meter, Value};

fn of_protobuf(schema: ProtobufSchema) -> SchemaVersion {
    SchemaVersion { protobuf: Some(schema), ..SchemaVersion::default() }
}

fn of_avro(source: &str) -> SchemaVersion {
    let avro = Some(SchemaText { source: source.into(), file: None });
    SchemaVersion { avro, ..SchemaVersion::default() }
}

/// The error includes its location.
fn compile(versions: &[SchemaVersion]) -> Result<Schema, String> {
    let numbered =
        versions.iter().zip(1..).map(|(it, version)| SchemaVersion { version, ..it.clone() });
    let spec =
        SchemaSpec { name: "s".into(), versions: numbered.collect(), ..SchemaSpec::default() };
    Schema::compile(&spec).map_err(|error| error.error.to_string())
}

fn mistake(version: SchemaVersion) -> String {
    compile(&[version]).map(drop).unwrap_err()
}

/// `yes`, or `perhaps: ` or `no: ` with the change.
fn backward(old: SchemaVersion, new: SchemaVersion) -> String {
    let change = |text: &str| text.split([':', ';']).nth(1).unwrap().to_owned();
    match compile(&[SchemaVersion { retired: true, ..old }, new]).unwrap().check_compat(None) {
        Ok(warnings) => {
            warnings.first().map_or("yes".into(), |it| format!("perhaps:{}", change(it)))
        }
        Err(error) => format!("no:{}", change(&error.error.message)),
    }
}

fn hex(text: &str) -> Vec<u8> {
    let digits: String = text.split_whitespace().collect();
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap())
        .collect()
}

fn varint(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// One version, with the meter of a published message.
struct Codec {
    schemas: Schemas,
    message: Option<&'static str>,
}

impl Codec {
    fn new(version: SchemaVersion) -> Self {
        Self { schemas: Schemas::new([Arc::new(compile(&[version]).unwrap())]), message: None }
    }

    fn coding<'a>(&self, meter: &'a Meter) -> CodecCall<'a> {
        CodecCall { schema: "s", arrival: Arrival::Now, message: self.message, topic: "t", meter }
    }

    /// `fits`, or the reason.
    fn check(&self, payload: &[u8]) -> String {
        let verdict = self.schemas.all()[0].check("t", payload);
        verdict.map_or_else(|violation| violation.to_string(), |_| "fits".into())
    }

    /// JSON, or the reason.
    fn decode(&self, payload: &[u8]) -> String {
        let value =
            Codecs::decode(&self.schemas, &self.coding(&Meter::for_checks(payload.len())), payload);
        value.map_or_else(
            |error| error.to_string().replace("schema s: ", ""),
            |value| value.to_json(),
        )
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        let value = Value::from_json(json.as_bytes()).unwrap();
        let payload = self.schemas.encode(&self.coding(&Meter::for_checks(json.len())), &value);
        payload.map_err(|error| error.to_string().replace("schema s: ", ""))
    }

    /// Each row is a hexadecimal payload, and its JSON or validation error.
    fn expect(&self, rows: &[(&str, &str)]) {
        let wrong = rows.iter().filter_map(|&(payload, expected)| {
            let verdict = if expected.starts_with(['{', '[']) { "fits" } else { expected };
            let found = [self.check(&hex(payload)), self.decode(&hex(payload))];
            (found != [verdict, expected]).then(|| format!("{payload}: {found:?}"))
        });
        assert_none(wrong);
    }
}

#[test]
fn a_float_of_32_bits_gains_no_digits() {
    let source = r#"syntax = "proto3"; message M { float t = 1; }"#.to_owned();
    let protobuf = Codec::new(of_protobuf(ProtobufSchema { source, ..ProtobufSchema::default() }));
    let avro = r#"{"type": "record", "name": "M", "fields": [{"name": "t", "type": "float"}]}"#;
    for codec in [protobuf, Codec::new(of_avro(avro))] {
        assert_eq!(codec.decode(&codec.encode(r#"{"t":21.6}"#).unwrap()), r#"{"t":21.6}"#);
    }
}

#[track_caller]
fn assert_none(wrong: impl Iterator<Item = String>) {
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Each row is an actual value and its expected prefix.
#[track_caller]
fn assert_starts<'a>(rows: impl IntoIterator<Item = (String, &'a str)>) {
    let wrong = rows.into_iter().filter(|(found, start)| !found.starts_with(start));
    assert_none(wrong.map(|(found, start)| format!("{found}\n  expected: {start}")));
}

/// Half the stack of a broker's thread. The rest is for the callers.
fn on_small_stack(work: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(1 << 20).spawn(work).unwrap().join().unwrap();
}
