//! Tests of validation cost limits. Without the meter, several would never finish.

use broker_sql::Meter;
use serde_json::{Value, json};

use super::{compiled, meter, verdict};
use crate::json::document::Document;

fn assert_stopped(source: &str, payload: &str) {
    let reason = verdict(source, payload);
    assert!(reason.starts_with("the payload can't be checked: "), "{reason}");
}

/// Whether validation exceeds a rule's minimum memory share of 1 MiB.
fn needs_much_memory(source: &str, payload: &Value) -> bool {
    let (schema, meter) = (compiled(source).unwrap(), Meter::for_rule(0, 1_000));
    let checked = schema.check("a", payload.to_string().as_bytes(), &meter);
    checked.is_err_and(|violation| violation.problem.contains("too much memory"))
}

fn nested(depth: usize) -> String {
    "[".repeat(depth) + "1" + &"]".repeat(depth)
}

/// A schema of `count` definitions, each made from a reference to the next.
fn chain(count: usize, link: impl Fn(Value) -> Value, last: Value) -> String {
    let to = |index: usize| json!({"$ref": format!("#/$defs/d{index}")});
    let links = (0..count).map(|index| (format!("d{index}"), link(to(index + 1))));
    let all = Value::from_iter(links.chain([(format!("d{count}"), last)]));
    json!({"$ref": "#/$defs/d0", "$defs": all}).to_string()
}

#[test]
fn a_payload_may_have_64_levels() {
    let tree = "anyOf: [{type: number}, {type: array, items: {$ref: '#'}}]";
    assert_eq!(verdict(tree, nested(64)), "fits");
    for depth in [65, 100_000] {
        assert_eq!(verdict(tree, nested(depth)), "the payload is nested deeper than 64 levels");
    }
}

#[test]
fn an_exponential_search_for_the_failure_reason_terminates() {
    let twice =
        "anyOf: [{type: array, items: {$ref: '#'}}, {type: array, prefixItems: [{$ref: '#'}]}]";
    assert_eq!(verdict(twice, nested(60)), "the payload does not match the schema");
}

#[test]
fn a_search_for_the_reason_pays_for_each_copy_of_a_subschema() {
    let denied = Value::from_iter((0..600).map(|n| format!("n{n}")));
    let list = json!({"anyOf": [{"type": "null"}, {"items": {"not": {"enum": denied}}}]});
    let reason = |count| verdict(&list.to_string(), Value::from(vec!["n1"; count]).to_string());
    assert!(reason(1).starts_with("[0] must not match "), "{}", reason(1));
    assert_eq!(reason(200), "the payload does not match the schema");
}

#[test]
fn a_search_for_the_reason_leaves_steps_for_other_versions() {
    let (schema, meter) = (compiled("pattern: 'a[ab]{200}c'").unwrap(), meter());
    // One match takes more than half of the steps.
    let text = format!("\"{}\"", "ab".repeat(3_000));
    let violation = schema.check("a", text.as_bytes(), &meter).unwrap_err();
    assert_eq!(violation.problem, "does not match the schema");
    assert!(!meter.was_exceeded() && meter.steps_left() > 100_000, "{meter:?}");
}

#[test]
fn deep_yaml_takes_little_of_its_readers_stack() {
    let run = || assert!(Document::read(&("{a: ".repeat(60) + "1" + &"}".repeat(60))).is_ok());
    std::thread::Builder::new().stack_size(512 << 10).spawn(run).unwrap().join().unwrap();
}

#[test]
fn repeated_scans_of_a_large_value_are_metered() {
    let bounds: Vec<_> = (0..400).map(|n| json!({"not": {"items": {"minimum": n + 2}}})).collect();
    let many = json!({"allOf": bounds}).to_string();
    assert_eq!(verdict(&many, "[999, 1]"), "fits");
    assert_stopped(&many, &format!("[{}1]", "999,".repeat(5_000)));
}

#[test]
fn a_pattern_with_many_states_is_metered_per_byte() {
    let text = format!("\"{}\"", "ab".repeat(10_000));
    assert_eq!(verdict("pattern: '^(ab|cd|ef){1,}$'", &text), "fits");
    assert!(verdict("pattern: '^(a+)+$'", &text).contains("does not match"));
    assert_stopped("pattern: 'a[ab]{200}c'", &text);
    assert_stopped("patternProperties: {'a[ab]{200}c': false}", &format!("{{{text}: 1}}"));
    assert_stopped("propertyNames: {pattern: 'a[ab]{200}c'}", &format!("{{{text}: 1}}"));
}

#[test]
fn a_regex_format_string_is_metered_by_its_groups() {
    assert_eq!(verdict("format: regex", r#""(?<year>[0-9]{4})-\\k<year>""#), "fits");
    assert_stopped("format: regex", &json!("(?<a>)|".repeat(3_000)).to_string());
    assert_stopped("format: regex", &json!("\\k<a>".repeat(3_000) + "(?<a>)").to_string());
    assert!(needs_much_memory("format: regex", &json!("(".repeat(20_000))));
}

#[test]
fn elements_with_the_same_hash_in_the_library_are_cheap_to_compare() {
    let element =
        |n: usize| (0..10).map(move |bit| if n >> bit & 1 == 0 { json!([]) } else { json!([[]]) });
    let all = Value::from_iter((0..1_024).map(|n| Value::from_iter(element(n))));
    assert_eq!(verdict("uniqueItems: true", all.to_string()), "fits");
}

#[test]
fn comparing_elements_is_charged_for_memory_and_releases_it() {
    let numbers = Value::from_iter(0..8_000);
    assert!(!needs_much_memory("{}", &numbers));
    assert!(needs_much_memory("uniqueItems: true", &numbers));
    let lists = Value::from(vec![Value::from_iter(0..1_000); 8]);
    assert!(!needs_much_memory("items: {uniqueItems: true}", &lists));
}

#[test]
fn a_usual_payload_of_100_kb_takes_less_than_a_million_steps() {
    let source = "items: {required: [id, t], additionalProperties: false, properties: \
                  {id: {pattern: '^[a-z0-9-]{1,64}$'}, t: {type: number, minimum: 0, maximum: 200}}}";
    let all = Value::from_iter((0..3_600).map(|n| json!({"id": format!("device-{n}"), "t": 21.5})));
    assert_eq!(verdict(source, all.to_string()), "fits");
}

#[test]
fn a_repeated_name_is_found_among_few_names_and_among_many() {
    let names: String = (0..40).map(|n| format!("\"k{n}\":0,")).collect();
    assert_eq!(verdict("{}", format!("{{{names}\"last\":0}}")), "fits");
    for name in ["k0", "k15", "k16", "k39"] {
        let payload = format!("[{{{names}\"{name}\":0}}]");
        assert_eq!(verdict("{}", payload), format!("[0].{name} is duplicated"));
    }
}

#[test]
fn a_tree_that_would_take_much_memory_is_not_built() {
    assert_stopped("{}", &format!("[{}0]", "{\"\":0},".repeat(400_000)));
}

#[test]
fn json_in_a_string_is_checked_without_a_tree() {
    let source = "$schema: 'http://json-schema.org/draft-07/schema#'\n\
                  contentMediaType: application/json";
    // `serde_json` builds no tree that is so deep.
    assert_eq!(verdict(source, json!(nested(1_000)).to_string()), "fits");
    for text in ["[1", "1 1", "on"] {
        let reason = verdict(source, json!(text).to_string());
        assert_eq!(reason, "the payload is not in the format application/json");
    }
}

#[test]
fn a_syntax_error_after_many_small_objects_is_found() {
    let reason = verdict("{}", format!("[{}1e999]", "{\"\":0},".repeat(8_000)));
    assert!(reason.starts_with("the payload is not JSON: number out of range"), "{reason}");
}

#[test]
fn the_longest_chains_fit_a_stack_of_2_mib() {
    let run = || {
        let wrap = |next| json!({"anyOf": [{"type": "null"}, next], "minItems": 1});
        let in_place = chain(15, wrap, json!({"type": "array", "items": {"$ref": "#"}}));
        assert_ne!(verdict(&in_place, nested(64)), "fits");
        let long = chain(3_000, |next| json!({"items": next}), json!(false));
        assert_eq!(verdict(&long, nested(64)), "fits");
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}
