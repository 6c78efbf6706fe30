//! Tests of template placeholders, validation and escaping.

use broker_sql::{Message, Query, Template};
use proptest::prelude::*;
use serde_json::json;

use crate::{message, rows, seeded, table};

fn render(sql: &str, template: &str, message: &Message) -> String {
    let run = || -> Result<_, Box<dyn std::error::Error>> {
        let template = Template::parse(template)?;
        Query::parse(sql)?.check_template(&template)?;
        Ok(String::from_utf8(template.render(&rows(sql, message)?[0])?)?)
    };
    run().unwrap_or_else(|error| format!("! {error}"))
}

#[test]
fn a_template_is_filled_as_text_or_as_json() {
    let cases = r#"
        [${clientid}] ${payload.a[-1]} ${pub_props.User-Property.site} $5 ${$}{x} => [pump] 2 north $5 ${x}
        ${payload} => {"a": [1, 2]}
        {"p": ${payload}, "c": ${clientid}, "q": "${qos}"} => {"p": {"a":[1,2]}, "c": "pump", "q": "1"}
        [${username}, "${username}", "${payload}"] => [null, null, "{\"a\": [1, 2]}"]
        {"${username}": 1} => ! `${username}` is missing
        to ${payload.no} => ! `${payload.no}` is missing
        a ${qos => ! column 3: close this placeholder
        ${qos + 1} => ! calculate in the SQL
        {"a": "\${topic}"} => ! backslash
    "#;
    table(cases, |template| render("SELECT * FROM 't'", template, &message(br#"{"a": [1, 2]}"#)));
}

#[test]
fn a_template_may_reference_only_the_id_and_selected_columns() {
    let cases = r#"
        ${id} ${payload.a} ${.} => 42 1 {"payload":{"a":1},"q":1}
        x ${qos} => ! column 3: the rule doesn't select `qos`; add it to the SQL, or use one of: payload.a, q, id, row_key
        ${payload.b} => ! doesn't select `payload.b`
    "#;
    table(cases, |template| {
        render("SELECT payload.a, qos AS q FROM 't'", template, &message(br#"{"a":1}"#))
    });
}

#[test]
fn a_template_names_an_element_by_its_place_in_the_row() {
    let cases = "
        ${payload.a[1]} ${b[2]} => 6 8
        ${payload.a[2]} => ! use one of: payload.a[1], b
    ";
    let sql = "SELECT payload.a[2], 7 AS b[-0], 8 AS b[-0] FROM 't'";
    table(cases, |template| render(sql, template, &message(br#"{"a":[5,6]}"#)));
}

#[test]
fn an_element_cannot_pose_as_the_publisher() {
    let message = message(br#"[{"clientid":"boss","id":1,"v":5}]"#);
    assert_eq!(
        render("FOREACH payload FROM 't'", "${clientid} ${id} ${item.id} ${v}", &message),
        "pump 42 1 5"
    );
    assert_eq!(
        render("FOREACH payload DO * FROM 't'", "${clientid} ${item.v}", &message),
        "pump 5"
    );
}

proptest! {
    #![proptest_config(seeded(256))]

    #[test]
    fn text_stays_text_in_json(text in r#"["\\{}:,$a1ä\x00\n]{0,12}"#) {
        let template = r#"{"a": ${clientid}, "b": "\"${clientid}", "k${clientid}": ["${clientid}"]}"#;
        let filled = render("SELECT * FROM 't'", template, &Message { client_id: &text, ..message(b"") });
        let wanted = json!({"a": text, "b": format!("\"{text}"), format!("k{text}"): [text]});
        prop_assert_eq!(serde_json::from_str(&filled).ok(), Some(wanted));
    }
}

#[test]
fn a_rows_key_never_changes_and_differs_between_rows_brokers_and_times() {
    let keys = |message: &Message| {
        let template = Template::parse("${row_key}").unwrap();
        let rows = rows("FOREACH payload FROM 't'", message).unwrap();
        Vec::from_iter(
            rows.iter().map(|row| String::from_utf8(template.render(row).unwrap()).unwrap()),
        )
    };
    let first =
        Message { id: 1_700_000_000_123_000, ..message(br#"[{"row_key": 1}, {"row_key": 1}]"#) };
    assert_eq!(keys(&first)[0], "060a2418-2020-8eea-9221-153a7a1e0e05");
    let others = [
        Message { node_id: 1, ..first },
        Message { received_ms: 1, ..first },
        Message { id: first.id + 1, ..first },
    ];
    let all = others.iter().chain([&first]).flat_map(keys);
    assert_eq!(all.collect::<std::collections::BTreeSet<_>>().len(), 8);
}
