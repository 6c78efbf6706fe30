//! Interoperability tests with `protoc` and Python's protobuf and avro, in both directions.

use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::ProtobufSchema;
use serde_json::Value as Json;

use super::{Codec, of_avro, of_protobuf};

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/validation/binary/encoders");

fn file(name: &str) -> String {
    std::fs::read_to_string(format!("{DIR}/{name}")).unwrap()
}

/// The script's output, in Base64. It fails unless `ours` decodes to the same value.
fn python(arguments: [&str; 3], ours: &[u8]) -> Option<Vec<String>> {
    let python = test_kit::tool("python/bin/python")?;
    let mut command = Command::new(python);
    command.current_dir(DIR).arg("encode.py").args(arguments).arg(STANDARD.encode(ours));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect())
}

fn assert_reads(codec: &Codec, base64: &str, json: &str) {
    let payload = STANDARD.decode(base64).unwrap();
    assert_eq!(codec.check(&payload), "fits");
    let parse = |json: &str| serde_json::from_str::<Json>(json).expect(json);
    let mut expected = parse(json);
    // The samples have these bytes as text.
    for name in ["price", "raw", "tag"] {
        if let Some(Json::String(bytes)) = expected.get_mut(name) {
            *bytes = STANDARD.encode(&bytes);
        }
    }
    assert_eq!(parse(&codec.decode(&payload)), expected);
    assert_ne!(codec.check(&payload[..payload.len() - 1]), "fits");
    assert_ne!(codec.check(&[&payload[..], &[0]].concat()), "fits");
}

#[test]
fn protobuf_agrees_with_protoc_and_python() {
    let json = file("reading.json");
    let imports = [("site.proto".to_owned(), file("site.proto"))].into();
    let text =
        ProtobufSchema { source: file("reading.proto"), imports, ..ProtobufSchema::default() };
    let from_text = Codec::new(of_protobuf(text));
    let ours = from_text.encode(&json).unwrap();
    let Some(theirs) = python(["protobuf", "reading.proto", "reading.json"], &ours) else { return };
    let set = ProtobufSchema { descriptor_set: theirs[0].clone(), ..ProtobufSchema::default() };
    for codec in [from_text, Codec::new(of_protobuf(set))] {
        assert_reads(&codec, &theirs[1], &json);
    }
}

#[test]
fn avro_agrees_with_python() {
    let (codec, json) = (Codec::new(of_avro(&file("batch.avsc"))), file("batch.json"));
    let ours = codec.encode(&json).unwrap();
    let Some(theirs) = python(["avro", "batch.avsc", "batch.json"], &ours) else { return };
    let [datum, logical_object, plain_object, container] = &theirs[..] else {
        panic!("{theirs:?}")
    };
    for payload in [datum, logical_object, plain_object] {
        assert_reads(&codec, payload, &json);
    }
    assert!(codec.check(&STANDARD.decode(container).unwrap()).contains("container file"));
}
