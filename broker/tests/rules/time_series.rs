//! The manual's time series recipes, against the real servers.

use std::process::Command;

use serde_json::{Value, json};
use test_servers::{HttpServer, Postgres};

use super::fixture::Single;
use super::{database, insert, rule};

const GUIDE: &str = include_str!("../../../docs/guides/time-series.md");
/// Sites and notes, with the delimiters of both formats.
const TEXTS: [(&str, &str); 3] = [
    ("a b,c=d", "\"\nreadings celsius=9 1\n"),
    ("b\\é\"'", "ends with \\"),
    ("c", "\"}\n{\"id\":1"),
];

/// The rest of the section's first line with this text.
fn recipe(section: &str, text: &str) -> &'static str {
    GUIDE
        .split_once(&format!("## {section}"))
        .unwrap()
        .1
        .split_once(text)
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap()
}

/// A broker with the section's sink, and this statement as the rule `r`. The rule is ordered,
/// because only a row that is accepted after an invalid one proves that the server works.
fn start(section: &str, server: &HttpServer, sql: &str) -> Single {
    let [path, lines] = [".example", "lines: "].map(|text| recipe(section, text));
    Single::started(&format!(
        "[[sink]]\nname = 'db'\nhttp = {{ url = 'http://{}{path}', lines = '{lines}', tls.mode = 'disable' }}\n\
         [[rule]]\nname = 'r'\nsql = {sql:?}\nordered = true\nactions = [{{ sink.name = 'db' }}]\n",
        server.address()
    ))
}

/// Publishes the texts, with an invalid reading among them. Returns the expected rows.
fn run(section: &str, server: &HttpServer, invalid: Value) -> Vec<Value> {
    let broker = start(section, server, recipe(section, "sql: "));
    let rows = Vec::from_iter(
        TEXTS
            .iter()
            .zip([json!(21), json!(21.5), json!(-3)])
            .map(|((site, note), celsius)| json!([site, celsius, note])),
    );
    let mut payloads = Vec::from_iter(
        rows.iter()
            .map(|row| json!({"site": row[0], "celsius": row[1], "note": row[2]}).to_string()),
    );
    payloads.insert(1, invalid.to_string());
    broker.publish("fleet/1", &Vec::from_iter(payloads.iter().map(String::as_str)));
    broker.drained("r");
    assert_eq!(broker.dead_letters("r").len(), 1);
    rows
}

#[test]
fn influxdb_stores_every_value_unchanged() {
    let Some(server) = HttpServer::influxdb() else { return };
    let query = |sql| server.ask("/query?db=iot", "--data-urlencode q@-", sql);
    query("CREATE DATABASE iot");
    let expected = run("InfluxDB", &server, json!({"site": "x\nreadings celsius=9", "celsius": 1}));
    let response: Value = query("SELECT site, celsius, note FROM readings").parse().unwrap();
    let rows = response["results"][0]["series"][0]["values"].as_array().unwrap();
    assert_eq!(Vec::from_iter(rows.iter().map(|row| json!([row[1], row[2], row[3]]))), expected);
}

#[test]
fn influxdb_keeps_the_points_of_two_devices_in_one_millisecond() {
    let Some(server) = HttpServer::influxdb() else { return };
    let query = |sql| server.ask("/query?db=iot", "--data-urlencode q@-", sql);
    query("CREATE DATABASE iot");
    let sql = recipe("InfluxDB", "sql: ").replace("timestamp FROM", "1 AS timestamp FROM");
    let broker = start("InfluxDB", &server, &sql);
    for device in ["a", "b"] {
        let payload = br#"{"site": "north", "celsius": 21}"#;
        assert_eq!(broker.client(device).publish_acknowledged("fleet/1", payload), 0);
    }
    broker.drained("r");
    let response: Value = query("SELECT count(celsius) FROM readings").parse().unwrap();
    assert_eq!(response["results"][0]["series"][0]["values"][0][1], 2);
}

#[test]
fn clickhouse_stores_every_value_unchanged() {
    let Some(server) = HttpServer::clickhouse() else { return };
    let query = |sql: &str| server.ask("/", "--data-binary @-", sql);
    query(recipe("ClickHouse", "```sql\n"));
    let expected = run("ClickHouse", &server, json!({"site": "x", "celsius": "warm", "note": ""}));
    let response: Value =
        query("SELECT site, celsius, note FROM readings FINAL ORDER BY site FORMAT JSONCompact")
            .parse()
            .unwrap();
    assert_eq!(response["data"], json!(expected));
}

#[test]
fn clickhouse_stores_a_missing_reading_as_null() {
    let Some(server) = HttpServer::clickhouse() else { return };
    let query = |sql: &str| server.ask("/", "--data-binary @-", sql);
    query(recipe("ClickHouse", "```sql\n"));
    let broker = start("ClickHouse", &server, recipe("ClickHouse", "sql: "));
    broker.publish("fleet/1", &[r#"{"site": "north"}"#]);
    broker.drained("r");
    assert_eq!(query("SELECT isNull(celsius) FROM readings").trim(), "1");
}

#[test]
fn postgresql_averages_count_a_retried_reading_once() {
    let Some(postgres) = Postgres::start() else { return };
    let blocks =
        |start| Vec::from_iter(GUIDE.split(start).skip(1).filter_map(|it| it.split("```").next()));
    let [tables, cleanup, ..] = blocks("```sql\n")[..] else { panic!("two SQL blocks") };
    let action = insert("postgresql", blocks("statement: |\n")[0]);
    let mut broker = Single::started(&format!(
        "{}{}ordered = {}\n",
        database("postgresql", &postgres.server, &postgres.server.address()),
        rule("r", recipe("Per-minute", "sql: "), &[&action]),
        recipe("Per-minute", "ordered: "),
    ));
    // The readings stay queued while the tables are missing.
    let readings = ["20", "20", "24.5", "null"].map(|it| format!(r#"{{"celsius": {it}}}"#));
    broker.publish("fleet/1", &readings.each_ref().map(String::as_str));
    broker.alone.kill();
    let [data, copy] = ["data", "copy"].map(|name| broker.path(name));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    postgres.sql(tables);
    let deliver = |broker: &mut Single| {
        broker.start();
        broker.until("r", |status| status.counts.delivered == 3);
        broker.alone.kill();
        postgres.sql(
            "SELECT device, sum(readings), sum(average * readings) FROM minutes \
             WHERE extract(second FROM minute) = 0 AND minute > now() - interval '1 day' GROUP BY 1",
        )
    };
    assert_eq!(deliver(&mut broker), "pump|3|64.5");
    postgres.sql(cleanup);
    // The copy knows of no delivery, like a broker that crashed before the confirmation.
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    assert_eq!(deliver(&mut broker), "pump|3|64.5");
}
