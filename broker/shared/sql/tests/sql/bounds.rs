//! Tests that no statement or message can crash or hang a rule.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Barrier};

use broker_sql::{Query, SharedInput, Template, Value, function_names};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{CONTEXT, message, outcome, seeded, table, value};

#[test]
fn deep_nesting_is_refused_and_long_chains_work() {
    for opening in ["(", "[", "abs(", "- ", "NOT ", "CASE "] {
        assert!(value(&opening.repeat(5000), b"").contains("at most 64 deep"));
    }
    assert_eq!(value(&format!("0{}", "+1".repeat(20_000)), b""), "20000");
    assert!(value("payload.a", &[b'['; 100_000]).contains("64 levels"));
}

#[test]
fn results_cannot_grow_without_bound() {
    let cases = "
        pad('', 99999999999) => ! longer than 16 MiB
        sprintf('~999999999s', 'a') => ! longer than 16 MiB
        replace(pad('', 9999), ' ', pad('', 9999)) => ! longer than 16 MiB
        regex_replace(pad('', 9999), ' +', pad('', 9999, 'both', '&')) => ! longer than 16 MiB
        [1..99999999999] => ! 10000 elements
    ";
    table(cases, |expression| value(expression, b""));
    let bomb = format!("gunzip(concat({}))", ["z"; 60].join(","));
    assert!(
        value(&format!("gzip(pad('', 300000)) AS z, {bomb}"), b"").contains("longer than 16 MiB")
    );
    assert!(
        value(&format!("pad('', 999) AS a, {} a", "[a, a] AS a,".repeat(50)), b"")
            .contains("too many steps")
    );
    assert!(value(&format!("1 AS a, {} a", "[a] AS a,".repeat(99)), b"").contains("64 levels"));
    let zeros = |count| format!("[{}0]", "0,".repeat(count));
    assert!(
        outcome("FOREACH payload FROM 't'", &message(zeros(10_000).as_bytes()))
            .contains("10000 elements")
    );
    assert!(
        outcome("FOREACH payload DO payload FROM 't'", &message(zeros(9000).as_bytes()))
            .contains("too many steps")
    );
}

/// The outcome for one of `readers` rules.
fn among(readers: usize, sql: &str, payload: &str) -> String {
    let (reading, message) =
        (Arc::new(SharedInput::new(payload.len(), readers)), message(payload.as_bytes()));
    let query = match Query::parse(&format!("{sql} FROM 't'")) {
        Ok(query) => query,
        Err(error) => return format!("! {error}"),
    };
    let template = Template::parse("${.}").unwrap();
    let rows = query.run_shared(&reading, &message, &CONTEXT);
    let rendered =
        rows.and_then(|rows| rows.iter().try_for_each(|row| template.render(row).map(drop)));
    rendered.map_or_else(|error| format!("! {error}"), |()| "done".into())
}

#[test]
fn quadratic_work_is_stopped_and_linear_work_is_not() {
    let list = |item: &str, count| vec![item; count].join(",");
    let (rows, long, digits) = (list("1", 2_000), list("1.5", 5_000), "1".repeat(20_000));
    let payload = format!(r#"{{"a":[{rows}],"b":[{long}],"c":[{long}],"s":"{digits}"}}"#);
    let cases = r#"
        SELECT regex_replace(payload.s, '\w+@\w+|\d', '*') => ! too many steps
        SELECT regex_replace(payload.s, '\d', '*') => done
        SELECT jq('.s | [splits("\\w+@\\w+|\\d")]', payload) => ! too many steps
        SELECT jq('.s | test("\\w+@\\w+|\\d")', payload) => done
        FOREACH payload.a DO sprintf('~8s', payload.b) => ! too many steps
        FOREACH payload.a DO strlen(join_to_string('', payload.b)) => ! the rule needs too
        FOREACH payload.a DO CASE payload.b WHEN payload.c THEN 1 END => ! too many steps
        FOREACH payload.a DO contains(2, payload.b) => ! too many steps
        FOREACH payload.a DO eq(payload.b, payload.c) => ! too many steps
        FOREACH payload.a DO hash('sha3_512', payload.s) => ! too many steps
        FOREACH payload.a DO nth(item, payload.b) => done
    "#;
    table(cases, |sql| among(32, sql, &payload));
}

#[test]
fn rules_share_the_memory_of_a_message_and_small_objects_count_at_their_real_size() {
    let padded = "SELECT strlen(pad('', 3000000))";
    assert_eq!(among(2, padded, ""), "done");
    assert!(
        among(16, padded, "")
            .contains("too much memory for this message (64 MiB in total, which 16")
    );
    // 300 KB of JSON, and 22 MB of maps.
    let nests =
        format!("[{}0]", format!("{}0{},", r#"{"":"#.repeat(60), "}".repeat(60)).repeat(1_000));
    assert_eq!(among(16, "SELECT length(payload)", &nests), "done");
    assert!(among(16, "SELECT length(concat(' ', payload))", &nests).contains("too much memory"));
    let twice = format!("[{nests},{nests}]");
    assert!(among(1, "SELECT length(payload)", &twice).contains("needs more than 32 MiB"));
}

/// Beside a payload of 1 MiB and its JSON, 27 MiB are left. Each rule may take 5 MiB.
#[test]
fn concurrent_rules_are_limited_by_their_memory_shares() {
    let (reading, start, five) = (SharedInput::new(1 << 20, 40), Barrier::new(40), Barrier::new(5));
    let [running, most] = [0, 0].map(AtomicUsize::new);
    let work = || {
        most.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
        five.wait();
        std::thread::yield_now();
        running.fetch_sub(1, SeqCst);
    };
    std::thread::scope(|threads| {
        for _ in 0..40 {
            threads.spawn(|| (start.wait(), reading.with_permit(work)));
        }
    });
    assert_eq!(most.into_inner(), 5);
}

#[test]
fn rules_that_share_a_parsed_message_get_the_same_payload() {
    let (reading, message) = (Arc::new(SharedInput::new(9, 2)), message(br#"{"a":[1]}"#));
    let path = Template::parse("${a}").unwrap().sole_field().unwrap().clone();
    let selected = || {
        let query = Query::parse("SELECT payload.a AS a FROM 't'").unwrap();
        query.run_shared(&reading, &message, &CONTEXT).unwrap()[0].get(&path).unwrap()
    };
    assert!(
        matches!((selected(), selected()), (Value::Array(a), Value::Array(b)) if Arc::ptr_eq(&a, &b))
    );
}

#[test]
fn a_jq_program_is_stopped_and_sees_only_the_message() {
    let cases = r#"
        def f: f; try f catch 1 => ! too many steps
        last(range(1e18)) => ! too many steps
        "a" * 99999999999 => ! too much memory
        "a" | last(recurse(. + .)) => ! the rule needs too
        .[99999999999] = 1 => ! too much memory
        "a" * 60000 | length => done
        "a" * 60000 | matches(""; "g") => ! the rule needs too
        [0, 1] | sort_by(range(1e9)) => ! too much memory
        "<" * 100000 | _escape_html => ! too much memory
        last(recurse([.])) => ! 64 levels
        def f: 1 + f; f => ! recurses too deeply
        setpath([range(9999) | "a"]; 1) => ! jq():
        path(last(recurse(.a))) => ! 1024 steps
        def f(g): def h: f(g | g); h; f(.) => ! calls itself
        halt => ! halted
        env => ! not defined
        $ENV => ! not defined
        include "a"; . => ! can't load modules
    "#;
    // The share of one of many rules is used up sooner than a whole message's.
    table(cases, |program| among(64, &format!("SELECT jq('{program}', null)"), ""));
}

#[test]
fn the_largest_jq_programs_fit_the_stack() {
    let shapes = [
        ("[", "]"),
        ("- ", ""),
        ("try ", ""),
        (".|", ""),
        ("1+", ""),
        ("{a:", "}"),
        ("", " .a"),
        ("", " ?"),
        ("if ", " then 1 end"),
        ("def f: ", "; f"),
        ("{\"\\(", ")\"}"),
        ("first(", ")"),
    ];
    for (before, after) in shapes {
        let refused = (0..300).step_by(14).any(|depth| {
            value(&format!("jq('{}null{}', null)", before.repeat(depth), after.repeat(depth)), b"")
                .contains("too large")
        });
        assert!(refused, "{before}{after}");
    }
}

const ARGUMENTS: &[&str] = &[
    "0",
    "1",
    "-1",
    "9",
    "128",
    "9223372036854775807",
    "-170141183460469231731687303715884105728",
    "1e999",
    "0.5",
    "''",
    "'ä'",
    "'%ä~ä\\ä'",
    "'second'",
    "'+1'",
    "payload",
    "null",
    "undefined",
    "[]",
    "[1,'a']",
    "'{\"a\":1}'",
];
const PIECES: &[&str] = &[
    "payload", "qos", ".", "..", "[", "]", "(", ")", "'", "\"", ",", "-", "1", "ä", " AS ", " IN ",
    "*", "${", "}", " ", "e+",
];
const JSON: &[&str] = &[
    "{", "}", "[", "]", "\"", "\"a\":", ",", "\\", "\\u00e4", "ä", "-", "0", "1", ".", "e+1 ", "+",
    "true", "\n",
];

proptest! {
    #![proptest_config(seeded(4000))]

    #[test]
    fn no_arguments_make_a_function_panic(
        name in select(Vec::from_iter(function_names())),
        arguments in vec(select(ARGUMENTS), 4),
    ) {
        for count in 1..=4 {
            value(&format!("{name}({})", arguments[..count].join(",")), b"\xff\x01");
        }
    }

    #[test]
    fn no_text_makes_a_parser_panic(pieces in vec(select(PIECES), 0..8)) {
        let text = pieces.concat();
        value(&text, b"[1]");
        let _ = (Query::parse(&format!("FOREACH {text}")), Template::parse(&format!("${{{text}}}")));
    }

    #[test]
    fn json_is_read_as_serde_json_reads_it(pieces in vec(select(JSON), 0..5)) {
        let inner = pieces.concat();
        for text in [format!("[{inner}]"), format!("{{{inner}}}"), format!("\"{inner}\""), inner] {
            let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
            let ours = Value::from_json(text.as_bytes()).ok().map(|value| read(&value.to_json()));
            prop_assert_eq!(ours.is_some(), read(&text).is_some(), "{}", text);
            // serde_json reads the integer -0 as a float.
            prop_assert!(text.contains("-0") || ours.flatten() == read(&text), "{}", text);
        }
    }
}
