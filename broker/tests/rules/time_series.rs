//! The manual's InfluxDB and ClickHouse recipes, against the real servers.

use serde_json::{Value, json};
use test_servers::HttpServer;

use super::fixture::Single;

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

/// Publishes the texts, with an invalid reading among them. Returns the expected rows.
fn run(section: &str, server: &HttpServer, invalid: Value) -> Vec<Value> {
    let [path, lines, sql] = [".example", "lines: ", "sql: "].map(|text| recipe(section, text));
    let broker = Single::started(&format!(
        "[[sink]]\nname = 'db'\nhttp = {{ url = 'http://{}{path}', lines = '{lines}', tls.mode = 'disable' }}\n\
         [[rule]]\nname = 'r'\nsql = {sql:?}\nactions = [{{ sink.name = 'db' }}]\n",
        server.address()
    ));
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
