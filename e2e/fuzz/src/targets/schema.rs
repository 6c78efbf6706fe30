//! Fuzzes the four schema formats. No payload or definition may cause a panic or exceed the metered
//! memory limit. Validation, decoding and encoding must agree.
//!
//! An input that starts with `=` is a definition, and one with `#` is a descriptor set. Any other
//! is a byte that selects a topic, and a payload for the format's built-in definition.

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use broker_config::{
    Compatibility, PayloadEncoding, ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion,
    SparkplugSchema,
};
use broker_schema::{Schema, Schemas};
use broker_sql::sparkplug::Arrival;
use broker_sql::{CodecCall, Codecs, MESSAGE_BYTES_MAX, Meter};

use super::{Target, bytes};
use crate::allocation::measure;

/// The target for a [`Format`]. It compiles the format's own definition once.
macro_rules! target {
    ($name:literal, $format:ident, $words:expr) => {
        Target {
            name: $name,
            check: |input| {
                static OWN: LazyLock<Schemas> = LazyLock::new(|| $format.own());
                $format.check(&OWN, input);
            },
            seeds: || $format.seeds(),
            words: $words,
            bytes_max: 1024,
        }
    };
}

const WIRE_WORDS: &[&[u8]] = &[b"\xFF\xFF\xFF\xFF\x0F", b"\x12\x00", b"\x0A\x02", b"\x2B", b"\x2C"];

pub(super) const JSON_TARGET: Target = target!(
    "json_schema",
    JSON,
    &[
        br##"{"$ref":"#"}"##,
        br#""anyOf":["#,
        br#""pattern":""#,
        br#""a":"#,
        b"1e999",
        br"\ud800",
        b"[[",
        b"]]"
    ]
);
pub(super) const PROTOBUF_TARGET: Target = target!("protobuf", PROTOBUF, WIRE_WORDS);
pub(super) const AVRO_TARGET: Target = target!(
    "avro",
    AVRO,
    &[b"\xFE\xFF\xFF\xFF\x0F", b"\xC3\x01", br#""default":{},"#, br#""R""#, br#""aliases":["a"],"#]
);
pub(super) const SPARKPLUG_TARGET: Target = target!("sparkplug", SPARKPLUG, WIRE_WORDS);

const TOPICS: [&str; 6] = [
    "spBv1.0/g/NDATA/n",
    "spBv1.0/g/NBIRTH/n",
    "spBv1.0/g/NDEATH/n",
    "spBv1.0/g/DBIRTH/n/d",
    "spBv1.0/g/DCMD/n/d",
    "spBv1.0/STATE/h",
];

struct Format {
    version: fn(String) -> SchemaVersion,
    definition: &'static str,
    /// JSON or hexadecimal. The first is valid.
    payloads: [&'static str; 4],
}

const JSON: Format = Format {
    version: |source| SchemaVersion {
        json_schema: Some(SchemaText { source, file: None }),
        ..SchemaVersion::default()
    },
    definition: r##"{"type":"object","required":["n"],"additionalProperties":false,"properties":{
        "n":{"type":"number","maximum":200,"multipleOf":0.5},"s":{"pattern":"^a+$","maxLength":9},
        "a":{"uniqueItems":true,"items":{"anyOf":[{"$ref":"#"},{"enum":[1,"x",[null]]}]}}}}"##,
    payloads: [
        r#"{"n":1.5,"s":"aa","a":[1,{"n":2},[null]]}"#,
        r#"{"n":1,"n":300}"#,
        r#"{"s":"\u0061"}"#,
        "{}",
    ],
};

const PROTOBUF: Format = Format {
    version: |source| of_protobuf(ProtobufSchema { source, ..ProtobufSchema::default() }),
    definition: "syntax = 'proto2'; message M { enum E { A = 0; B = -1; }
        required sint32 n = 1; repeated M m = 2; repeated E e = 3 [packed = true]; map<string, double> d = 4;
        optional group G = 5 { optional uint64 u = 1 [default = 7]; } oneof o { bytes b = 6; bool f = 7; }
        extensions 9 to 12; extend M { repeated fixed32 x = 9; } }",
    payloads: ["0801 12020802 1a0100 220c0a0161110000000000000040 2b08072c 3801 4d01000000", "0801 3201ff", "1200", "6869"],
};

const AVRO: Format = Format {
    version: |source| SchemaVersion {
        avro: Some(SchemaText { source, file: None }),
        ..SchemaVersion::default()
    },
    definition: r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int","default":1},
        {"name":"u","type":["null","string","double","R",{"type":"fixed","name":"F","size":2}]},
        {"name":"m","type":{"type":"map","values":{"type":"array","items":
            {"type":"enum","name":"E","symbols":["A","B"]}}}}]}"#,
    payloads: [
        "02 06 04 020261 00 02026b04000200 00",
        "00 08ffff 0106026b00 00",
        "c301 00 00",
        "4f626a01",
    ],
};

const SPARKPLUG: Format = Format {
    version: |_| SchemaVersion {
        sparkplug_b: Some(SparkplugSchema {}),
        ..SchemaVersion::default()
    },
    definition: "",
    payloads: [
        "0801 1209 0a0161 1801 2003 5007 1801",
        "0801 120d 0a056264536571 1801 2004 5800 1800",
        "0801 1214 0a0164 2010 8a010c 0801 120163 1803 22030a0100 1801",
        r#"{"online":true,"timestamp":1}"#,
    ],
};

/// The file `a`, whose message `M` has an `int32` and a message of its own type.
const DESCRIPTOR_SET: &str =
    "0a22 0a0161 221d 0a014d 1209 0a016e 1801 2001 2805 120d 0a016d 1802 2003 280b 3202 2e4d";

fn of_protobuf(schema: ProtobufSchema) -> SchemaVersion {
    SchemaVersion { protobuf: Some(schema), ..SchemaVersion::default() }
}

fn compile(versions: &[SchemaVersion]) -> Option<Schemas> {
    let numbered =
        versions.iter().zip(1..).map(|(it, version)| SchemaVersion { version, ..it.clone() });
    let (name, compatibility) = ("s".into(), Compatibility::Full);
    let spec =
        SchemaSpec { name, compatibility, versions: numbered.collect(), ..SchemaSpec::default() };
    Schema::compile(&spec).ok().map(|schema| Schemas::new([Arc::new(schema)]))
}

impl Format {
    fn own(&self) -> Schemas {
        compile(&[(self.version)(self.definition.into())]).expect("a valid definition")
    }

    fn payloads(&self) -> [Vec<u8>; 4] {
        self.payloads.map(|text| if text.starts_with('{') { text.into() } else { bytes(text) })
    }

    fn seeds(&self) -> Vec<Vec<u8>> {
        let payloads = self.payloads();
        assert_eq!(self.own().all()[0].check(TOPICS[0], &payloads[0]), Ok(Some(1)));
        let on_topics =
            (0..6).zip(payloads.iter().cycle()).map(|(topic, it)| [&[topic], &it[..]].concat());
        let others = [
            format!("={}", self.definition).into_bytes(),
            [vec![b'#'], bytes(DESCRIPTOR_SET)].concat(),
            // CBOR, text and a compressed Sparkplug payload.
            bytes("63 bf 616e f93e00 6173 7f6161ff 6161 8201c181f6 ff"),
            b"t{\"n\":1}\0".to_vec(),
            [&b"\0\x22\x12SPBV1.0_COMPRESSED"[..], &bytes("2a0c 789ce3609460040000580023")]
                .concat(),
        ];
        on_topics.chain(others).collect()
    }

    fn check(&self, own: &Schemas, input: &[u8]) {
        let version = match input {
            [] => return,
            [b'=', text @ ..] => (self.version)(String::from_utf8_lossy(text).into()),
            [b'#', set @ ..] => {
                let descriptor_set = base64::engine::general_purpose::STANDARD.encode(set);
                of_protobuf(ProtobufSchema { descriptor_set, ..ProtobufSchema::default() })
            }
            [kind @ (b'c' | b't'), payload @ ..] => {
                let mut spec = own.all()[0].spec().clone();
                spec.json.encoding =
                    if *kind == b'c' { PayloadEncoding::Cbor } else { PayloadEncoding::Text };
                return agree(
                    &Schemas::new(Schema::compile(&spec).map(Arc::new)),
                    TOPICS[0],
                    payload,
                );
            }
            [topic, payload @ ..] => {
                return agree(own, TOPICS[usize::from(*topic) % TOPICS.len()], payload);
            }
        };
        let Some(schemas) = compile(std::slice::from_ref(&version)) else { return };
        for payload in self.payloads() {
            agree(&schemas, TOPICS[0], &payload);
        }
        let compare = |other: &SchemaVersion| {
            compile(&[other.clone(), version.clone()]).map(|both| both.all()[0].check_compat(None))
        };
        assert!(matches!(compare(&version), Some(Ok(_))), "a version doesn't read itself");
        compare(&own.all()[0].spec().versions[0]);
    }
}

fn agree(schemas: &Schemas, topic: &str, payload: &[u8]) {
    let meter = Meter::for_checks(payload.len());
    let coding =
        CodecCall { schema: "s", arrival: Arrival::Now, message: None, topic, meter: &meter };
    let schema = &schemas.all()[0];
    let ((checked, decoded), taken) =
        measure(|| (schema.check(topic, payload), Codecs::decode(schemas, &coding, payload)));
    assert!(taken.peak <= MESSAGE_BYTES_MAX, "{taken:?}");
    if meter.was_exceeded() {
        return;
    }
    assert_eq!(checked.is_ok(), decoded.is_ok(), "{checked:?}, but {decoded:?}");
    // Not all can be encoded again: NaN has become `null`. What Sparkplug encodes has no topic yet.
    if let Ok(Ok(again)) = decoded.map(|value| schemas.encode(&coding, &value))
        && schema.spec().versions[0].sparkplug_b.is_none()
    {
        assert_eq!(schema.check(topic, &again), Ok(Some(1)), "encoded as {again:?}");
    }
}
