//! Tests of rule SQL through the crate's public interface.
#![cfg(test)]

mod bounds;
mod emqx;
mod manual;
mod schemas;
mod statements;
mod templates;
mod wire;

use broker_sql::{Context, Message, Properties, Query, Row};

const CONTEXT: Context = Context {
    rule: "hot",
    now_ns: 1_700_000_000_123_456_789,
    seed: 7,
    schemas: Some(&schemas::OneSchema),
    emqx_compatibility: false,
};

fn message(payload: &[u8]) -> Message<'_> {
    Message {
        id: 42,
        topic: "plant/pump/data",
        payload,
        qos: 1,
        client_id: "pump",
        peer: "192.0.2.1:4000".parse().ok(),
        received_ms: 1000,
        node: "one",
        properties: Properties { user: &[("site", "north")], ..Properties::default() },
        ..Message::default()
    }
}

fn rows(sql: &str, message: &Message) -> Result<Vec<Row>, String> {
    let query = Query::parse(sql).map_err(|error| error.to_string())?;
    query.run(message, &CONTEXT).map_err(|error| error.to_string())
}

/// The rows as JSON, or the error after an exclamation mark.
fn outcome(sql: &str, message: &Message) -> String {
    match rows(sql, message) {
        Ok(rows) => Vec::from_iter(rows.iter().map(Row::to_json)).join(" "),
        Err(error) => format!("! {error}"),
    }
}

/// The same for one expression.
fn value(expression: &str, payload: &[u8]) -> String {
    let row = outcome(&format!("SELECT {expression} AS v FROM 't'"), &message(payload));
    row.strip_prefix("{\"v\":").map_or(&*row, |rest| &rest[..rest.len() - 1]).into()
}

/// Checks lines of `input => output`. An output of `! words` is an error with these words.
#[track_caller]
fn table(lines: &str, run: impl Fn(&str) -> String) {
    let cases = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    let wrong = Vec::from_iter(cases.filter_map(|line| {
        let (input, wanted) = line.split_once(" =>").unwrap();
        let got = run(input);
        let fits = match wanted.strip_prefix(" ! ") {
            Some(words) => got.starts_with('!') && got.contains(words),
            None => got == wanted.trim(),
        };
        (!fits).then(|| format!("{line}\n   got {got:.400}"))
    }));
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn seeded(cases: u32) -> proptest::test_runner::Config {
    let rng_seed = proptest::test_runner::RngSeed::Fixed(1);
    proptest::test_runner::Config {
        cases,
        rng_seed,
        failure_persistence: None,
        ..Default::default()
    }
}
