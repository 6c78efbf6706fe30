//! Compatibility tests. Each row has the reader, the writer and the expected result.

use super::{compiled, table};
use crate::format::CanRead;

fn answer(row: &[&str]) -> String {
    match compiled(row[0]).unwrap().reads(&*compiled(row[1]).unwrap()) {
        CanRead::Yes => "yes".into(),
        CanRead::Perhaps(why) => format!("perhaps: {}", why.split(", ").next().unwrap()),
        CanRead::No(why) => format!("no: {why}"),
    }
}

#[test]
fn a_wider_version_reads_a_narrower_one() {
    let rows = r##"
        {type: number, maximum: 200} | {type: integer, maximum: 100, title: Old} | yes
        enum: [a, b, c] | enum: [b, a] | yes
        required: [a] | required: [a, b] | yes
        {properties: {a: {type: string}}, additionalProperties: false} | additionalProperties: false | yes
        {$ref: '#/$defs/a', $defs: {a: {type: string}}} | type: string | yes
        maximum: 2 | {$schema: 'http://json-schema.org/draft-07/schema#', maximum: 1} | yes
    "##;
    table(rows, answer);
}

#[test]
fn a_narrower_version_is_refused_with_the_change_that_breaks() {
    let rows = r##"
        properties: {a: {maximum: 9}, t: {maximum: 100}} | properties: {a: {maximum: 5}, t: {maximum: 200}} | no: t has `maximum: 100` in one version and `maximum: 200` in the other
        properties: {t: {type: string}} | properties: {t: {type: number}} | no: t has `type: "string"` in one version and `type: "number"` in the other
        {required: [a, h], properties: {h: {type: number}}} | required: [a] | no: h is required in only one version
        items: {properties: {s: {enum: [a]}}} | items: {properties: {s: {enum: [a, b]}}} | no: [0].s has `enum: ["a"]` in one version and `enum: ["a","b"]` in the other
        additionalProperties: false | {properties: {a: true}, additionalProperties: false} | no: a is allowed in only one version
        additionalProperties: false | {} | no: the payload has `additionalProperties: false` in one version and none in the other
        {properties: {p: {$ref: '#/$defs/p'}}, $defs: {p: {minLength: 2}}} | properties: {p: {}} | no: p has `minLength: 2` in one version and none in the other
        properties: {new: {type: string}, t: {minimum: 0}} | properties: {t: {}} | no: t has `minimum: 0` in one version and none in the other
        {properties: {next: {$ref: '#'}}, type: object, required: [a]} | {properties: {next: {$ref: '#'}}, type: object} | no: a is required in only one version
    "##;
    table(rows, answer);
}

#[test]
fn a_new_optional_field_and_an_unknown_effect_are_warnings() {
    let rows = r##"
        {type: object, properties: {h: {type: number}}} | type: object | perhaps: only one of the versions declares the optional field h
        {items: {$ref: '#/$defs/a'}, $defs: {a: {properties: {h: {type: number}}}}} | items: {} | perhaps: only one of the versions declares the optional field [0].h
        anyOf: [{type: 'null'}, {type: object, properties: {h: {type: number}}}] | anyOf: [{type: 'null'}, {type: object}] | perhaps: only one of the versions declares the optional field h
        {type: string, pattern: '^[a-z]+[0-9]*$'} | {type: string, pattern: '^[a-c]+[0-9]$'} | yes
        {type: string, pattern: '^[ab]*a[ab]{20}$'} | {type: string, pattern: '^[ab]*aa[ab]{19}$'} | perhaps: the payload has `pattern: "^[ab]*a[ab]{20}$"` in one version and `pattern: "^[ab]*aa[ab]{19}$"` in the other
    "##;
    table(rows, answer);
}

#[test]
fn another_format_is_not_read() {
    let other = crate::sparkplug::compile(&broker_config::SparkplugSchema {}).unwrap();
    assert!(matches!(compiled("{}").unwrap().reads(&*other), CanRead::No(_)));
}
