use broker_config::{ProtobufSchema, SchemaVersion};

use super::{
    Codec, assert_starts, backward, hex, mistake, of_avro, of_protobuf, on_small_stack, varint,
};

fn text(source: &str) -> ProtobufSchema {
    ProtobufSchema { source: source.into(), ..ProtobufSchema::default() }
}

/// The message `M` with these fields.
fn message(syntax: u8, fields: &str) -> ProtobufSchema {
    let source = format!("syntax = \"proto{syntax}\";\nmessage M {{\n{fields}\n}}");
    text(&source)
}

fn version(syntax: u8, fields: &str) -> SchemaVersion {
    of_protobuf(message(syntax, fields))
}

fn open(syntax: u8, fields: &str) -> SchemaVersion {
    of_protobuf(ProtobufSchema { allow_unknown_fields: true, ..message(syntax, fields) })
}

#[test]
fn protobuf_refuses_payloads_that_a_plain_decoder_would_accept_or_misread() {
    let fields =
        "optional int32 n = 1; optional string s = 2; optional bool b = 3; optional uint32 u = 4;";
    Codec::new(version(3, fields)).expect(&[
        ("", "{}"),
        ("08 96 01 12 02 6869", r#"{"n":150,"s":"hi"}"#),
        ("08 ffffffffffffffffff01", r#"{"n":-1}"#),
        ("08 ffffffff0f", r#"{"n":-1}"#),
        ("08 01 08 02", r#"{"n":2}"#),
        ("6869", "the payload has an unknown field with the number 13"),
        ("08 01 00", "the payload has an invalid field tag"),
        ("08 01 0c", "the payload has an invalid field tag"),
        ("08 01 0f", "the payload has an invalid field tag"),
        ("08 01 80", "the payload is truncated"),
        ("8880808010 01", "the payload has an invalid field tag"),
        ("08", "n is truncated"),
        ("0d 00000000", "n has the wire type 5, but must have 0"),
        ("0a 01 01", "n has the wire type 2, but must have 0"),
        ("08 8080808010", "n is out of range for 32 bits"),
        ("08 ffffffffffffffffff02", "n has a varint longer than 64 bits"),
        ("20 ffffffffffffffffff01", "u is out of range for 32 bits"),
        ("18 02", "b is out of range for bool"),
        ("12 01 ff", "s is not UTF-8"),
        ("12 ffffffffffffffffff01 68", "s is truncated"),
        ("7b 22 6e 22 3a 31 7d", "the payload looks like JSON, but must be Protobuf"),
    ]);
}

#[test]
fn protobuf_2_has_required_fields_closed_enums_groups_and_extensions() {
    let source = "syntax = 'proto2';
        message M {
            message R { required int32 t = 1; }
            enum E { A = 1; B = 2; }
            required int32 id = 1; repeated R r = 2; repeated E e = 3; map<string, R> m = 4;
            optional group G = 5 { required int32 x = 1; }
            extensions 10 to 20;
        }
        extend M { optional string more = 10; }";
    Codec::new(of_protobuf(text(source))).expect(&[
        ("08 01", r#"{"id":1,"r":[],"e":[],"m":{}}"#),
        (
            "0801 1801 1a020201 2b08072c 520178",
            r#"{"id":1,"r":[],"e":["A","B","A"],"m":{},"g":{"x":7},"more":"x"}"#,
        ),
        ("", "id is required"),
        ("12020801 0801 12020801 1200", "r[2].t is required"),
        ("0801 1803", "e[0] is not a value of its enum"),
        ("0801 1a020103", "e is not a value of its enum"),
        ("0801 22030a0161", "m[0].value is required"),
        ("0801 2b2c", "g.x is required"),
        ("0801 2b0807", "g is truncated"),
        ("0801 2b080734", "g has an invalid field tag"),
        ("0801 5201ff", "more is not UTF-8"),
        ("0801 5801", "the payload has an unknown field with the number 11"),
    ]);
    let many: String =
        (1..=40).map(|number| format!("required bool f{number} = {number};")).collect();
    let sent = |count| {
        Vec::from_iter((1..=count).flat_map(|number| [varint(number << 3), vec![1]].concat()))
    };
    let codec = Codec::new(version(2, &many));
    assert_eq!([codec.check(&sent(40)), codec.check(&sent(39))], ["fits", "f40 is required"]);
}

#[test]
fn protobuf_passes_unknown_fields_only_if_allowed_and_well_formed() {
    Codec::new(open(3, "int32 n = 1;")).expect(&[
        ("1001 190000000000000000 220178 2b08012c 3500000000 0805", r#"{"n":5}"#),
        ("22 05 78", "the payload is truncated"),
        ("2b 08 01", "the payload is truncated"),
    ]);
}

#[test]
fn protobuf_decodes_with_declared_names_defaults_and_sorted_maps() {
    let fields =
        "enum E { Z = 0; } E the_mode = 1; uint64 big = 2; float f = 3; map<sint32, bool> m = 4;
        oneof o { string a = 5; M b = 6; }";
    Codec::new(version(3, fields)).expect(&[
        ("", r#"{"the_mode":"Z","big":0,"f":0.0,"m":{}}"#),
        (
            "0807 10ffffffffffffffffff01 1d0000c07f 220408041001 22020801 3200 2a0178",
            r#"{"the_mode":7,"big":18446744073709551615,"f":null,"m":{"-1":false,"2":true},"a":"x"}"#,
        ),
    ]);
}

#[test]
fn protobuf_encodes_only_valid_values() {
    let fields =
        "enum E { A = 1; } required int32 n = 1; repeated E e = 2; map<int32, float> m = 3;
        oneof o { string a = 4; bytes b = 5; }";
    let codec = Codec::new(version(2, fields));
    assert_eq!(
        codec.encode(r#"{"n":2.0,"e":["A",1],"a":null,"b":"x"}"#),
        Ok(hex("0802 1001 1001 2a0178"))
    );
    let rows = [
        ("[]", "the payload must be a map, but is an array"),
        ("{}", "n is required"),
        (r#"{"n":1.5}"#, "n must be an integer, but is a float"),
        (r#"{"n":2147483648}"#, "n is out of range for int32"),
        (r#"{"n":1,"x":1}"#, "* is not a field of M"),
        (r#"{"n":1,"e":["A","B"]}"#, "e[1] is not a value of its enum"),
        (r#"{"n":1,"e":[2]}"#, "e[0] is not a value of its enum"),
        (r#"{"n":1,"e":"A"}"#, "e must be an array, but is a string"),
        (r#"{"n":1,"m":{"k":1}}"#, "m[0].key is out of range for int32"),
        (r#"{"n":1,"m":{"1":1e300}}"#, "m[0].value is out of range for float"),
        (r#"{"n":1,"a":"","b":""}"#, "b and a are mutually exclusive"),
    ];
    assert_starts(rows.map(|(json, reason)| (codec.encode(json).unwrap_err(), reason)));
    assert_eq!(Codec::new(open(3, "int32 n = 1;")).encode(r#"{"n":1,"x":1}"#), Ok(hex("0801")));
}

/// `depth` messages, each in the first field of the one before.
fn nested(depth: usize) -> Vec<u8> {
    let mut backwards = Vec::new();
    for _ in 1..depth {
        backwards.extend(varint(backwards.len()).into_iter().rev().chain([0x0A]));
    }
    backwards.into_iter().rev().collect()
}

#[test]
fn protobuf_bounds_depth_on_a_small_stack() {
    on_small_stack(|| {
        let codec = Codec::new(open(3, "M m = 1;"));
        let json = codec.decode(&nested(64));
        assert_eq!(json.matches('{').count(), 64, "{json}");
        assert_eq!(codec.encode(&json), Ok(nested(64)));
        for payload in [nested(65), nested(100_000), vec![0x13; 100_000]] {
            let reason = codec.check(&payload);
            assert!(
                reason.ends_with("is nested deeper than 64 levels") && reason.len() < 200,
                "{reason}"
            );
        }
    });
}

#[test]
fn protobuf_meters_fields_and_decoding_cost() {
    let codec = Codec::new(version(3, "repeated M m = 1; repeated int32 n = 2; bytes b = 3;"));
    let delimited = |key: u8, length| [vec![key], varint(length), vec![1; length]].concat();
    assert_eq!(codec.check(&delimited(0x1A, 8 << 20)), "fits");
    assert!(codec.decode(&delimited(0x12, 100_000)).starts_with(r#"{"m":[],"n":[1,1,"#));
    let empty_messages = [0x0A, 0].repeat(50_000);
    assert_eq!(codec.check(&empty_messages), "fits");
    assert!(codec.decode(&empty_messages).ends_with("it needs too much memory"));
    assert!(codec.check(&[0x0A, 0].repeat(1_100_000)).ends_with("it needs too many steps"));
}

fn with_imports(source: &str, imports: &[(&str, &str)]) -> SchemaVersion {
    let imports = imports.iter().map(|&(name, text)| (name.into(), text.into())).collect();
    of_protobuf(ProtobufSchema { imports, ..text(source) })
}

#[test]
fn protobuf_finds_imports_and_messages_whatever_editor_saved_them() {
    let source = "\u{FEFF}syntax = 'proto3';\r\npackage a.b;\r\nimport 'lib/unit.proto';\r\n\
        import 'google/protobuf/timestamp.proto';\r\n\
        message M { Unit u = 1; google.protobuf.Timestamp at = 2; message Inner { bool b = 1; } }";
    let unit = "\u{FEFF}syntax = 'proto3';\r\nmessage Unit { int32 n = 1; }";
    for name in ["lib/unit.proto", "unit.proto"] {
        let mut codec = Codec::new(with_imports(source, &[(name, unit)]));
        codec.expect(&[("0a020801 12020805", r#"{"u":{"n":1},"at":{"seconds":5,"nanos":0}}"#)]);
        for name in ["Inner", "M.Inner", "a.b.M.Inner", ".a.b.M.Inner"] {
            codec.message = Some(name);
            assert_eq!(codec.decode(&hex("0801")), r#"{"b":true}"#);
        }
    }
}

#[test]
fn protobuf_errors_report_their_position_and_no_import_reads_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("real.proto");
    std::fs::write(&file, "message Real {}").unwrap();
    let two = "message A { message C {} } message B { message C {} }";
    let named = |name: &str| of_protobuf(ProtobufSchema { message: name.into(), ..text(two) });
    let set = |it: &str| of_protobuf(ProtobufSchema { descriptor_set: it.into(), ..text("") });
    let rows = [
        (version(3, "/* ä */ int32 a = ;"), "line 3, column 19: expected"),
        (
            version(3, "int32 a = 1;\n  Missing b = 2;"),
            "line 4, column 3: name 'Missing' is not defined",
        ),
        (
            version(3, "int32 a = 1;\nint32 b = 1;"),
            "line 4, column 11: field number '1' is already used",
        ),
        (of_protobuf(text("edition = \"2023\";")), "line 1, column 1: editions are not supported"),
        (with_imports(&format!("\nimport '{}';", file.display()), &[]), "line 2, column 8: "),
        (
            with_imports("\nimport 'Cargo.toml';", &[]),
            "line 2, column 1: import 'Cargo.toml' not found; add it",
        ),
        (with_imports("import 'a';", &[("a", "\nmessage {")]), "in a: line 2, column 9: expected"),
        (with_imports("import 'a';", &[("a", "import 'a';")]), "in a: import cycle"),
        (named(""), "the file declares several messages; set `message` to A or B"),
        (named("D"), "there is no message D; set `message` to A or B"),
        (named("C"), "several messages are named C; set `message` to A.C or B.C"),
        (of_protobuf(text("enum E { A = 0; }")), "the file declares no message"),
        (set("not Base64!"), "the descriptor set is not Base64"),
        (set("aGk="), "not a valid descriptor set"),
        (
            version(3, "message E { option map_entry = true; } repeated E e = 1;"),
            "M.E is not a valid map entry",
        ),
    ];
    assert_starts(rows.map(|(version, start)| (mistake(version), start)));
}

#[test]
fn protobuf_bounds_the_compiler() {
    let option = |option: String| {
        let source = "import 'google/protobuf/descriptor.proto'; message M { optional M m = 1; }
            extend google.protobuf.FileOptions { optional M o = 5000; }";
        of_protobuf(text(&format!("{source} option {option};")))
    };
    let deep = |depth| option(format!("(o) = {{ {} {} }}", "m <".repeat(depth), ">".repeat(depth)));
    Codec::new(deep(32));
    let rows = [
        (deep(10_000), "an option has more than 32 parts"),
        (option(format!("(o){} = {{}}", ".m".repeat(10_000))), "an option has more than 32 parts"),
        (of_protobuf(text(&"message M {".repeat(10_000))), "line 1, column"),
        (version(3, &"int32 a = 1;".repeat(10_001)), "there are more than 10000 declarations"),
        (
            of_protobuf(text(&format!("package {};", "a".repeat(201)))),
            "a name is longer than 200 bytes",
        ),
    ];
    assert_starts(rows.map(|(version, start)| (mistake(version), start)));
}

#[test]
fn protobuf_versions_keep_numbers_names_and_types() {
    let rows = [
        (3, "int32 a = 1;", "int32 a = 1; string b = 2; message N {}", "yes"),
        (3, "int32 a = 1; string b = 2;", "optional int64 a = 1; bytes b = 2;", "yes"),
        (3, "M m = 1;", "message N { N m = 1; } N m = 1;", "yes"),
        (3, "enum E { A = 0; } E e = 1;", "enum E { A = 0; B = 1; } E e = 1;", "yes"),
        (2, "required int32 a = 1;", "optional int32 a = 1;", "yes"),
        (3, "int32 a = 1;", "reserved 1;", "perhaps: the field M.a (1) is unknown to one version"),
        (3, "reserved 1;", "int32 a = 1;", "perhaps: the number of the field M.a (1) is reserved"),
        (
            3,
            "int32 a = 1;",
            "uint32 a = 1;",
            "perhaps: the field M.a (1) is uint32 in one version and int32 in",
        ),
        (
            3,
            "enum E { A = 0; B = 1; } E e = 1;",
            "enum E { A = 0; } E e = 1;",
            "perhaps: the value E.B (1) has no name",
        ),
        (
            3,
            "int64 a = 1;",
            "int32 a = 1;",
            "no: the field M.a (1) is int32 in one version and int64 in the other",
        ),
        (3, "int32 a = 1;", "sint32 a = 1;", "no: the field M.a (1) is sint32"),
        (3, "int32 a = 1;", "repeated int32 a = 1;", "no: the field M.a (1) is repeated int32"),
        (3, "int32 a = 1;", "int32 b = 1;", "no: the field M.b (1) is named a"),
        (3, "int32 a = 1;", "int32 a = 2;", "no: the field M.a (2) has the number 1"),
        (
            3,
            "int32 a = 1;",
            "oneof o { int32 a = 1; }",
            "no: the field M.a (1) is not in the same oneof",
        ),
        (
            3,
            "map<int32, bool> m = 1;",
            "map<int32, string> m = 1;",
            "no: the field MEntry.value (2) is string",
        ),
        (
            3,
            "enum E { A = 0; } E e = 1;",
            "enum E { B = 0; } E e = 1;",
            "no: the value E.A (0) is named B",
        ),
        (
            2,
            "enum E { A = 0; B = 1; } optional E e = 1;",
            "enum E { A = 0; } optional E e = 1;",
            "no: the value E.B (1) is unknown",
        ),
        (2, "", "required int32 a = 1;", "no: the field M.a (1) is required in only one version"),
        (
            2,
            "optional int32 a = 1;",
            "optional int32 a = 1 [default = 5];",
            "no: the field M.a (1) has a different default",
        ),
    ];
    assert_starts(rows.map(|(syntax, old, new, start)| {
        (backward(version(syntax, old), version(syntax, new)), start)
    }));
    assert_starts([
        (backward(version(3, "int32 a = 1;"), open(3, "")), "yes"),
        (backward(open(3, ""), version(3, "")), "perhaps: only one version allows unknown fields"),
        (backward(of_avro(r#""int""#), version(3, "")), "no: only one of the versions is Protobuf"),
    ]);
}
