//! Tests of payload validation and its error messages.

use broker_sql::Value;

use super::{compiled, meter, table, verdict};

#[test]
fn a_reason_names_the_field_and_its_fault_and_quotes_no_value() {
    let rows = r##"
        properties: {temperature: {maximum: 200}} | {"temperature": 200} | fits
        properties: {temperature: {maximum: 200}} | {"temperature": 250} | temperature is above the maximum of 200
        properties: {r: {items: {required: [t]}}} | {"r": [{"t": 1}, {}]} | r[1].t is missing
        properties: {a/b~c: {type: number}} | {"a/b~c": "secret"} | a/b~c is a string, but must be a number
        type: integer | 1.5 | the payload is not an integer
        type: [string, 'null'] | [1] | the payload is an array, but must be a string or null
        {properties: {a: true}, additionalProperties: false} | {"a": 1, "b": 2} | b is not allowed
        {allOf: [{properties: {a: true}}], unevaluatedProperties: false} | {"a": 1, "b": 2} | b is not allowed
        propertyNames: {maxLength: 1} | {"a": 1, "bc": 2} | bc has a name that is longer than 1 character
        enum: [on, off] | "secret" | the payload must be one of ["on","off"]
        const: {a: [1, x]} | {"a": [1.0, "\u0078"]} | fits
        const: {a: [1, x]} | {"a": [1, "y"]} | the payload must be {"a":[1,"x"]}
        pattern: '^\d+$' | "secret" | the payload does not match the pattern ^\d+$
        format: date-time | "secret" | the payload is not in the format date-time
        format: our-own | "secret" | fits
        minLength: 2 | "ü" | the payload is shorter than 2 characters
        anyOf: [{type: string}, {type: 'null'}] | 1 | the payload is a number, but must be a string or null
        anyOf: [{type: 'null'}, {type: number, minimum: 0}] | -1 | the payload is below the minimum of 0
        anyOf: [{required: [a]}, {required: [b]}] | {} | the payload matches none of the schema's alternatives
        oneOf: [{properties: {k: {const: a}}}, {properties: {k: {const: b}}, required: [v]}] | {"k": "b"} | v is missing
        oneOf: [{minimum: 1}, {minimum: 2}] | 3 | the payload matches more than one alternative of oneOf
        {properties: {next: {$ref: '#'}}, maxProperties: 1} | {"next": {"a": 1, "b": 2}} | next has more than 1 field
    "##;
    table(rows, |row| verdict(row[0], row[1]));
}

#[test]
fn elements_are_the_same_if_their_values_are() {
    let rows = r#"
        [1, "1", [1], [[1]], {"1": 1}, true, false, null, 0, 1.5, "", [], {}] | false
        [9007199254740992, 9007199254740993] | false
        [["a", "b"], ["ab", ""]] | false
        [1, 2, 1.0] | true
        [0, -0.0] | true
        ["a", "\u0061"] | true
        [{"a": 1, "b": [2]}, {"b": [2e0], "a": 1}] | true
    "#;
    let twice = "the payload has the same element twice";
    table(rows, |row| (verdict("uniqueItems: true", row[0]) == twice).to_string());
}

#[test]
fn each_draft_has_its_own_keywords_and_the_newest_is_the_default() {
    let rows = r#"
        draft-04 | maximum: 5, exclusiveMaximum: true | 5 | the payload must be less than 5
        draft-06 | if: true, then: false | 1 | fits
        draft-07 | if: true, then: false | 1 | the payload is not allowed
        draft-07 | dependentRequired: {a: [b]} | {"a": 1} | fits
        draft/2019-09 | dependentRequired: {a: [b]} | {"a": 1} | b is missing
        draft/2019-09 | prefixItems: [false] | [1] | fits
        draft/2020-12 | prefixItems: [false] | [1] | [0] is not allowed
    "#;
    let source = |row: &[&str]| {
        format!("{{$schema: 'http://json-schema.org/{}/schema#', {}}}", row[0], row[1])
    };
    table(rows, |row| verdict(&source(row), row[2]));
    assert_eq!(verdict("prefixItems: [false]", "[1]"), "[0] is not allowed");
}

#[test]
fn references_inside_the_definition_are_followed() {
    let rows = r##"
        {$ref: '#n', $defs: {a: {$anchor: n, type: string}}} | the payload is a number, but must be a string
        {$id: 'https://a.example/r', $ref: n.json, $defs: {a: {$id: n.json, minimum: 2}}} | the payload is below the minimum of 2
        {$ref: '#/parts/a', parts: {a: {minimum: 2}}} | the payload is below the minimum of 2
        $ref: 'https://json-schema.org/draft/2020-12/schema' | the payload is a number, but must be a boolean or an object
    "##;
    table(rows, |row| verdict(row[0], "1"));
}

#[test]
fn a_duplicate_key_cannot_hide_a_value() {
    let rows = r#"
        {"t": 999, "t": 1} | t is duplicated
        {"t": 999, "\u0074": 1} | t is duplicated
        {"a": [0, {"b": 1, "b": 1}]} | a[1].b is duplicated
        {"a": "x\":\\", "b": ":", "c": {"a": 1}} | fits
    "#;
    table(rows, |row| verdict("properties: {t: {maximum: 200}}", row[0]));
}

#[test]
fn a_payload_must_be_one_value_of_json() {
    assert_eq!(verdict("{}", "\u{feff}{}\r\n"), "fits");
    assert_eq!(verdict("{}", ""), "the payload is empty, but must be JSON");
    for payload in [&b"secret"[..], b"{} {}", b"{\"a\":", b"\"\xFF\"", b"\"\\", b"1e999", b"]]"] {
        let reason = verdict("{}", payload);
        assert!(reason.starts_with("the payload is not JSON: "), "{reason}");
        assert!(!reason.contains("secret"));
    }
}

#[test]
fn names_from_a_device_are_cut_and_hold_no_control_characters() {
    let closed = "additionalProperties: {$ref: '#'}\ntype: object";
    let name = format!("\\u0000\\u001b{}", "x".repeat(100));
    let reason = verdict(closed, format!("{{\"{name}\":").repeat(6) + "1" + &"}".repeat(6));
    assert!(reason.starts_with("….??xx") && reason.ends_with("must be an object"), "{reason}");
    assert!(reason.len() < 220 && !reason.contains(char::is_control));
}

#[test]
fn only_values_that_fit_are_decoded_and_encoded() {
    let schema = compiled("required: [t]").unwrap();
    let value = schema.decode("a", br#"{"t": 1.5, "a": [null]}"#, &meter()).unwrap();
    assert_eq!(schema.encode(&value, &meter()).unwrap(), br#"{"t":1.5,"a":[null]}"#);
    assert_eq!(schema.decode("a", b"{}", &meter()).unwrap_err().field, "t".into());
    assert_eq!(
        schema.encode(&Value::from_json(b"{}").unwrap(), &meter()).unwrap_err().field,
        "t".into()
    );
}

#[test]
fn a_violation_displays_only_the_keys_that_the_schema_declares() {
    let rows = r#"
        properties: {cards: {additionalProperties: {type: integer}}} | {"cards": {"a@b": "x"}} | cards.* is a string, but must be an integer
        additionalProperties: {items: {required: [t]}} | {"4711": [{"t": 1}, {}]} | *[1].t is missing
        patternProperties: {"^a": false} | {"ann": 1} | * is not allowed
        unevaluatedProperties: false | {"ann": 1} | * is not allowed
        propertyNames: {maxLength: 1} | {"ann": 1} | * has a name that is longer than 1 character
        required: [t] | {"t": [{"4711": 1, "4711": 2}]} | t[0].* is duplicated
    "#;
    table(rows, |row| {
        let schema = super::compiled(row[0]).unwrap();
        schema.check("a", row[1].as_bytes(), &super::meter()).unwrap_err().to_string()
    });
}

#[test]
fn many_short_strings_fit_a_pattern_for_the_letters_of_any_script() {
    let source = r#"{"items": {"pattern": "^[\\p{L} ]{1,50}$"}}"#;
    let names = |name| serde_json::json!(vec![name; 2_000]).to_string();
    assert_eq!(verdict(source, names("Pump house north")), "fits");
    assert!(verdict(source, names("Pump house 7")).contains("does not match"));
}

#[test]
fn a_reference_finds_a_definition_whose_name_is_not_percent_encoded() {
    for name in ["Größe", "温度", "Pipe size", "Reading<number>", "List[int]"] {
        let source = format!(
            r##"{{"$defs": {{"{name}": {{"type": "number"}}}}, "items": {{"$ref": "#/$defs/{name}"}}}}"##
        );
        assert_eq!(
            ["[1]", "[true]"].map(|it| verdict(&source, it) == "fits"),
            [true, false],
            "{name}"
        );
    }
}
