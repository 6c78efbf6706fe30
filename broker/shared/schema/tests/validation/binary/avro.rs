use broker_config::SchemaVersion;

use super::{Codec, assert_starts, backward, hex, mistake, of_avro, on_small_stack, varint};

/// JSON with single quotes.
fn schema(json: &str) -> SchemaVersion {
    of_avro(&json.replace('\'', "\""))
}

/// The record `R` with these fields.
fn record(fields: &str) -> SchemaVersion {
    schema(&format!("{{'type':'record','name':'R','fields':[\n{fields}]}}"))
}

/// That record with one field, `a`.
fn field(of: &str) -> SchemaVersion {
    record(&format!("{{'name':'a','type':{of}}}"))
}

const ENUM: &str = "{'type':'enum','name':'E','symbols':['X','Y']}";

#[test]
fn avro_refuses_trailing_bytes_and_values_outside_their_type() {
    let fields = format!(
        "{{'name':'n','type':'int'}}, {{'name':'s','type':['null','string']}},
        {{'name':'b','type':'boolean'}}, {{'name':'e','type':{ENUM}}}"
    );
    Codec::new(record(&fields)).expect(&[
        ("03 02046869 01 02", r#"{"n":-2,"s":"hi","b":true,"e":"Y"}"#),
        // It starts like a single object.
        ("c301 00 00 00", r#"{"n":-98,"s":null,"b":false,"e":"X"}"#),
        ("00 00 00 00 00", "the payload has 1 trailing byte"),
        ("", "n is truncated"),
        ("00 00 00", "e is truncated"),
        ("8080808010 00 00 00", "n is out of range for int"),
        ("00 04 00 00", "s is not a branch of its union"),
        ("00 01 00 00", "s is not a branch of its union"),
        ("00 02 01 00 00", "s has a negative length"),
        ("00 02 feffffffffffffffff01 00 00", "s is truncated"),
        ("00 02 02ff 00 00", "s is not UTF-8"),
        ("00 00 02 00", "b is out of range for boolean"),
        ("00 00 00 04", "e is not a symbol of its enum"),
        ("4f626a01 0414", "the payload is an Avro container file, but must be a single datum"),
        (
            "c301 0102030405060708 00000000",
            "the payload has the single-object header of another schema",
        ),
        ("7b 22 6e 22 3a 31 7d", "the payload looks like JSON, but must be Avro"),
    ]);
    Codec::new(field("{'type':'string','logicalType':'uuid'}"))
        .expect(&[("04 6869", "a is not a UUID")]);
}

#[test]
fn avro_reads_blocks_and_trusts_neither_counts_nor_sizes() {
    Codec::new(field("{'type':'array','items':{'type':'map','values':'boolean'}}")).expect(&[
        ("02 00 01 0a 02026b0100 00", r#"{"a":[{},{"k":true}]}"#),
        ("01 08 02026b0100 00", "a has a block whose size is wrong"),
        ("04 00 02026b0700 00", "a[1][0].value is out of range for boolean"),
        ("02 0202ff0100 00", "a[0][0].key is not UTF-8"),
        ("feffffffffffffffff01 00", "a[1] is truncated"),
        ("ffffffffffffffffff01 00", "a[0] is truncated"),
    ]);
    let nulls = Codec::new(schema("{'type':'array','items':'null'}"));
    nulls.expect(&[("06 00", "[null,null,null]")]);
    let endless = hex("feffffffffffffffff01 00");
    for reason in [nulls.check(&endless), nulls.decode(&endless)] {
        assert!(reason.contains("can't be checked: it needs too"), "{reason}");
    }
    let bytes = [varint(16 << 20), vec![0xFF; 8 << 20]].concat();
    assert_eq!(Codec::new(schema("'bytes'")).check(&bytes), "fits");
}

/// Records, each with two fields of the one before. The last has 2 to the 60 empty ones.
fn doubling(default: &str) -> SchemaVersion {
    let level = |n: usize| {
        let inner = |name| format!("{{'name':'{name}','type':'L{}'{default}}}", n - 1);
        let fields = if n == 0 { String::new() } else { format!("{},{}", inner("x"), inner("y")) };
        format!("{{'name':'f{n}','type':{{'type':'record','name':'L{n}','fields':[{fields}]}}}}")
    };
    record(&Vec::from_iter((0..=60).map(level)).join(","))
}

#[test]
fn avro_bounds_recursion_on_a_small_stack() {
    on_small_stack(|| {
        let list = Codec::new(field("['null','R']"));
        let nested = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
        let json = list.decode(&nested(64));
        assert_eq!(json.matches('{').count(), 64, "{json}");
        assert_eq!(list.encode(&json), Ok(nested(64)));
        for reason in [
            list.check(&nested(65)),
            list.check(&nested(100_000)),
            Codec::new(field("'R'")).check(b""),
        ] {
            assert!(
                reason.ends_with("is nested deeper than 64 levels") && reason.len() < 200,
                "{reason}"
            );
        }
        assert!(Codec::new(doubling("")).check(b"").ends_with("it needs too many steps"));
        assert!(mistake(doubling(",'default':{}")).ends_with("it needs too many steps"));
        let arrays = |depth| {
            schema(&format!(
                "{}'int'{}",
                "{'type':'array','items':".repeat(depth),
                "}".repeat(depth)
            ))
        };
        Codec::new(arrays(32));
        assert!(mistake(arrays(33)).contains("types are nested deeper than 32 levels"));
    });
}

#[test]
fn avro_encodes_with_defaults_and_the_closest_branch() {
    let codec = Codec::new(record(
        "{'name':'n','type':'int'}, {'name':'u','type':['null','double','long','bytes','string']},
        {'name':'f','type':{'type':'fixed','name':'F','size':1},'default':'\\u00ff'},
        {'name':'r','default':null,'type':['null',
            {'type':'record','name':'A','fields':[{'name':'x','type':'int'}]},
            {'type':'record','name':'B','fields':[{'name':'x','type':'int'},{'name':'y','type':'int'}]}]}",
    ));
    for (json, payload) in [
        (r#"{"n":-65,"more":1}"#, "8101 00 ff 00"),
        (r#"{"n":0,"u":1,"f":"a","r":{"x":1}}"#, "00 0402 61 0202"),
        (r#"{"n":0,"u":"a","r":{"x":1,"y":2}}"#, "00 080261 ff 040204"),
        (r#"{"n":0,"u":0.5,"r":{"x":1,"z":2}}"#, "00 02000000000000e03f ff 0202"),
    ] {
        assert_eq!(codec.encode(json), Ok(hex(payload)), "{json}");
    }
    let rows = [
        ("1", "the payload must be a map, but is an integer"),
        ("{}", "n is required"),
        (r#"{"n":2147483648}"#, "n is out of range for int"),
        (r#"{"n":0,"u":true}"#, "u is a boolean, which matches no branch of its union"),
        (r#"{"n":0,"f":"ab"}"#, "f must have the length 1"),
        (r#"{"n":0,"r":{"x":"a"}}"#, "r.x must be an integer, but is a string"),
    ];
    assert_starts(rows.map(|(json, reason)| (codec.encode(json).unwrap_err(), reason)));
}

#[test]
fn avro_reads_yaml_and_windows_files_alike() {
    for source in [
        "\u{FEFF}{\"type\": \"record\", \"name\": \"R\",\r\n\"fields\": [{\"name\": \"a\", \"type\": [\"null\", \"int\"]}]}\r\n",
        "\u{FEFF}type: record\r\nname: R\r\nfields:\r\n- name: a\r\n  type: ['null', int]\r\n",
    ] {
        Codec::new(of_avro(source)).expect(&[("0202", r#"{"a":1}"#)]);
    }
}

#[test]
fn avro_errors_report_their_position() {
    let second = |field: &str| {
        record(&format!("{{'name':'a','type':{ENUM}}},\n{field},\n{{'name':'z','type':'E'}}"))
    };
    let rows = [
        (second("{'name':'b','type':'int' 'doc':''}"), "line 3, column "),
        (
            second("{'name':'b','type':['E','strin']}"),
            "line 3, column 25: Unknown primitive type: strin",
        ),
        (second("{'name':'a','type':'int'}"), "line 3, column 1: Duplicate field name a"),
        (second("{'name':'b'}"), "line 3, column 1: No `type`"),
        (second("{'name':'b','type':['int','int']}"), "line 3, column 27: Unions cannot"),
        (
            second("{'name':'b','type':[null]}"),
            "line 3, column 21: the type \"null\" needs its quotes",
        ),
        (
            second("{'name':'b','type':'E','default':'Z','size':'x'}"),
            "line 3, column 34: the default of b is not a symbol",
        ),
        (
            second("{'name':'b','type':'int','aliases':'c'}"),
            "line 3, column 1: `aliases` must be an array",
        ),
        (
            second(&format!("{{'name':'b','type':{ENUM}}}")),
            "line 3, column 20: the type E is defined twice",
        ),
        (
            of_avro("type: record\nname: R\nfields:\n- name: a\n  type: strin\n"),
            "line 5, column 9: Unknown",
        ),
    ];
    assert_starts(rows.map(|(version, start)| (mistake(version), start)));
}

#[test]
fn avro_versions_follow_the_rules_of_resolution() {
    let (one, stamp) =
        ("{'type':'enum','name':'E','symbols':['X']", "{'type':'long','logicalType':'timestamp-");
    let decimal =
        |scale| format!("{{'type':'bytes','logicalType':'decimal','precision':5,'scale':{scale}}}");
    let fixed = |size| format!("{{'type':'fixed','name':'F','size':{size}}}");
    let types: [(&str, &str, &str); 13] = [
        ("'int'", "'double'", "yes"),
        ("'int'", "['null','long']", "yes"),
        ("['null','R']", "['R','int','null']", "yes"),
        (ENUM, &format!("{one},'default':'X'}}"), "yes"),
        (ENUM, "{'type':'enum','name':'F','aliases':['E'],'symbols':['Y','X','Z']}", "yes"),
        (
            &format!("{stamp}millis'}}"),
            &format!("{stamp}micros'}}"),
            "perhaps: the field R.a is long (timestamp-micros)",
        ),
        ("'long'", "'int'", "no: the field R.a is int in one version and long in the other"),
        ("['null','int']", "'int'", "no: the field R.a is int in one version and null"),
        (
            "['int','string']",
            "['int','null']",
            "no: the field R.a can be string in only one version",
        ),
        (ENUM, &format!("{one}}}"), "no: the symbol E.Y is unknown"),
        (
            "{'type':'map','values':'long'}",
            "{'type':'map','values':'int'}",
            "no: the field R.a is int",
        ),
        (
            &decimal(1),
            &decimal(2),
            "no: the field R.a is bytes (decimal with precision 5 and scale 2)",
        ),
        (&fixed(1), &fixed(2), "no: the field R.a is fixed F of 2 bytes"),
    ];
    assert_starts(types.map(|(old, new, start)| (backward(field(old), field(new)), start)));
    // The definition moves to the new field.
    let moved = format!("{{'name':'b','type':{ENUM},'default':'X'}}, {{'name':'a','type':'E'}}");
    let rows = [
        (record(&moved), "yes"),
        (record(""), "yes"),
        (record(&format!("{{'name':'b','aliases':['a'],'type':{ENUM}}}")), "yes"),
        (
            record("{'name':'b','type':'int'}"),
            "no: the field R.b is in only one version, and has no default",
        ),
        (
            schema("{'type':'record','name':'S','fields':[]}"),
            "no: the datum is record S in one version and record R",
        ),
    ];
    assert_starts(rows.map(|(new, start)| (backward(field(ENUM), new), start)));
    assert_eq!(backward(doubling(""), doubling("")), "yes");
}
