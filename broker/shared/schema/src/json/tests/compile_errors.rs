//! Tests of invalid definitions and equivalent source texts.

use broker_config::text_decoding;

use super::{compiled, table, verdict};

fn mistake(source: &str) -> String {
    compiled(source).map_or_else(|mistake| mistake.to_string(), |_| "compiles".into())
}

#[test]
fn a_mistake_has_its_line_and_column_in_json_and_in_yaml() {
    let rows = r##"
        {"type": "object",⏎ "title": "ü" "x": 1} | line 2, column 15: not JSON: expected `,` or `}`
        {⏎ // a comment⏎ "type": "object"} | line 2, column 2: not JSON: key must be a string
        {"type": "object",⏎ "type": "array"} | line 2, column 7: type is duplicated; remove one
        {"title": "\ud83d\ude00",⏎⇥"maximum": "x"} | line 2, column 13: maximum is a string, but must be a number
        properties:⏎  a: {maximum: 1}⏎  t:⏎    maximum: high | line 4, column 14: properties.t.maximum is a string, but must be a number
        title: required⏎required: [a, 1] | line 2, column 15: required[1] is a number, but must be a string
        type: numbr | line 1, column 7: type must be one of ["array","boolean","integer","null","number","object","string"]
        items:⏎  pattern: '(a' | line 2, column 12: items.pattern is not a valid regular expression
        pattern: '(a)\1' | line 1, column 10: pattern can't be matched in linear time; write it without look-around and backreferences
        pattern: '((a{99}){99}){99}' | line 1, column 10: pattern is too large when compiled; lower its repetition counts, or use maxLength
        {$ref: '#/$defs/a', $defs: {a: {not: {$ref: '#'}}}} | line 1, column 45: $defs.a.not.$ref refers back to itself without entering a field or an element; remove the cycle
        enum: [�C] | line 1, column 8: enum[0] is damaged: a character is not UTF-8; save the file as UTF-8, or write the value without it
        description: �C | compiles
        hello | line 1, column 1: the schema must be an object, such as {"type": "object"}
    "##;
    table(rows, |row| mistake(&row[0].replace('⏎', "\n").replace('⇥', "\t")));
    assert!(mistake("a: 1\nb: [").starts_with("line 2, column "));
    assert!(mistake("").contains("must be an object"));
    for (source, advice) in [
        ("type: [number, null]", r#"write "null" in quotes"#),
        ("items: [{type: number}]", "draft-07/schema#"),
        ("{minimum: 1, exclusiveMinimum: true}", "draft-04/schema#"),
    ] {
        assert!(mistake(source).ends_with(advice), "{}", mistake(source));
    }
}

#[test]
fn an_ineffective_keyword_produces_a_warning() {
    let rows = r"
        properties: {t: {maximun: 2}} | properties.t.maximun is not a keyword of this draft, so it is ignored; did you mean maximum?
        {type: object, temperature: {type: number}} | temperature is not a keyword of this draft, so it is ignored
        {$schema: 'http://json-schema.org/draft-07/schema#', prefixItems: [true]} | prefixItems is not a keyword of this draft, so it is ignored
        properties: {'true': {}} | properties.true may stand for a name such as y or off, which kubectl reads as a boolean; put that name in quotes
        {title: a, x-unit: C, default: {maximun: 1}, properties: {maximun: {const: {a: 1}}}} | none
        $ref: 'https://json-schema.org/draft/2020-12/schema' | none
    ";
    table(rows, |row| compiled(row[0]).unwrap().doubts().first().map_or("none", |it| it).into());
    let many: String = (0..20).map(|index| format!("k{index}: 1\n")).collect();
    assert_eq!(compiled(&many).unwrap().doubts().len(), 8);
}

#[test]
fn a_reference_reaches_no_file_and_no_network() {
    // The file is a valid schema, so a reference that reached it would compile.
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("a.json"), "{}").unwrap();
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let file = format!("file://{}/a.json", dir.path().display());
    let web = format!("http://{}/a.json", server.local_addr().unwrap());
    for address in [&file, &web, &format!("{web}#/a"), "a.json", "#/$defs/missing", "#missing"] {
        let found = mistake(&format!("items:\n  $ref: '{address}'"));
        assert!(
            found.starts_with("line 2, column 9: items.$ref does not resolve to a schema"),
            "{found}"
        );
        assert_eq!(found.contains("put a.json in"), address.contains("a.json"), "{found}");
    }
    let found = mistake(&format!("$schema: '{web}'"));
    assert!(found.starts_with("line 1, column 10: $schema is not a known draft"), "{found}");
    assert!(server.accept().is_err());
}

#[test]
fn byte_order_marks_line_endings_utf_16_and_yaml_give_the_same_result() {
    let json = "{\n\t\"required\": [\"y\", \"on\"],\n\t\"maximum\": 2\n}\n";
    let yaml = "# a comment\nrequired: [y, on]\nmaximum: 2\n";
    for source in [json, yaml] {
        let marked = format!("\u{feff}{}", source.replace('\n', "\r\n"));
        let wide =
            text_decoding::decode(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        let broken = mistake(&source.replace('2', "true"));
        for variant in [source, &marked, &wide, &source.replace('\n', "\r")] {
            assert_eq!(verdict(variant, r#"{"y": 1}"#), "on is missing");
            assert_eq!(mistake(&variant.replace('2', "true")), broken);
        }
        assert!(broken.starts_with("line 3, "), "{broken}");
    }
}

#[test]
fn a_definition_that_is_too_deep_or_too_large_is_refused() {
    let link = |index: usize| format!("d{index}: {{$ref: '#/$defs/d{}'}}, ", index + 1);
    let chain = format!("$defs: {{{} d99: true}}", (0..99).map(link).collect::<String>());
    assert!(mistake(&chain).contains("chain of more than 32"));
    assert!(mistake(&format!("{{\"allOf\": [{}true]}}", "{},".repeat(10_000))).contains("10000"));
    assert!(compiled(&"{\"not\":".repeat(100_000)).is_err());
    assert!(compiled(&"[".repeat(100_000)).is_err());
    let laugh = |n: usize| format!("a{}: &a{0} [*a{n}, *a{n}, *a{n}, *a{n}]\n", n + 1);
    assert!(compiled(&format!("a0: &a0 x\n{}", (0..30).map(laugh).collect::<String>())).is_err());
}
