//! Tests of the integration tables in `broker.toml` and their records.

use broker_config::{Config, Integrations, RawConfig, RuleSpec};
use broker_integration_spec::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord, check};
use broker_records::{Kind, Opaque};

use crate::assert_refused;

const WHOLE: &str = include_str!("whole.toml");

fn read(text: &str) -> Result<Integrations, String> {
    let all = Config::parse(text).map_err(|error| error.to_string())?.integrations;
    check(&all).map_err(|error| error.to_string())?;
    Ok(all)
}

fn assert_stored<K: Kind + PartialEq + std::fmt::Debug>(record: K) {
    assert_eq!(Opaque::of(&record).unwrap().read(), Some(record));
}

#[test]
fn tables_round_trip_through_a_file_and_through_records() {
    let all = read(WHOLE).unwrap();
    assert_eq!(all.sinks[1].kafka.as_ref().unwrap().addresses, ["k1:9092", "k2:9092"]);
    assert_eq!(all.rules[0].dead_letter_topic(), "dead-letter/hot");
    assert_eq!(read(&RawConfig::parse(WHOLE).unwrap().render()).unwrap(), all);
    assert_eq!(read(&format!("\u{feff}{}", WHOLE.replace('\n', "\r\n"))).unwrap(), all);
    all.rules.into_iter().map(RuleRecord).for_each(assert_stored);
    all.sinks.into_iter().map(SinkRecord).for_each(assert_stored);
    all.bridges.into_iter().map(BridgeRecord).for_each(assert_stored);
}

#[test]
fn the_record_of_a_rule_in_a_later_dialect_stays_readable() {
    let rule = read(WHOLE).unwrap().rules.remove(0);
    assert_stored(RuleRecord(RuleSpec { sql: "WINDOW 5s".to_owned(), ..rule }));
}

#[test]
fn every_secret_is_hidden_from_debug_and_can_be_taken_out() {
    let mut raw = RawConfig::parse(WHOLE).unwrap();
    assert!(!format!("{raw:?}").contains("hunter2"));
    let of_sinks = raw.sinks.iter_mut().flat_map(|sink| sink.secrets_mut());
    for secret in of_sinks.chain(raw.bridges.iter_mut().flat_map(|bridge| bridge.secrets_mut())) {
        *secret = "".into();
    }
    assert!(!raw.render().contains("hunter2"));
}

#[test]
fn a_bad_table_is_refused_with_its_key_and_without_secrets() {
    for (good, bad, advice) in [
        ("\"stream\"", "\"db\"", "sink \"db\", name: must be unique"),
        ("\"hot\"", "\"a/#\"", "name: use 1 to 400 bytes"),
        ("when_full", "whenFull", "when_full"),
        ("messages_max = 10,", "messages_max = 0,", "queue.messages_max: use a number from 1"),
        ("messages_max = 100", "messages_max = 0", "batch.messages_max"),
        ("batch.messages_max = 100", "redis.address = 'r'", "exactly one of"),
        ("db:5432", "postgres://u:hunter2@db", "postgresql.address"),
        ("username = \"k\",", "", "kafka.username"),
        ("https://web", "http://web", "http.url"),
        ("/in\"", "/${id}\"", "move the placeholders"),
        ("SELECT *", "SELECT * *", "sql: line 1, column"),
        ("sql =", "dead_letter_topic = '$SYS/a'\nsql =", "dead_letter_topic"),
        ("{ name = \"db\"", "{ name = \"web\"", "type http supports only"),
        ("here/", "here", "topics[0].local_prefix: end it with /"),
        ("\"#\"", "\"a#\"", "topics[0].filter"),
        ("will =", "notifications = 'both'\nwill =", "will: keep notifications local"),
        ("wss://iot.example/mqtt", "mqtts://iot.example", "use wss://"),
        ("mqtts://hub", "mqtts://u:hunter2@hub", "without credentials"),
        ("mqtts://hub", "mqtt://hub", "or remove the certificates"),
        ("client_id = \"plant\"", "", "remote.client_id"),
        ("client_id", "protocol = '5.0'\nclient_id", "remote.protocol: use 3.1.1"),
    ] {
        let result = read(&WHOLE.replacen(good, bad, 1));
        assert!(!format!("{result:?}").contains("hunter2"));
        assert_refused(result, advice);
    }
}

const STREAM: &str = r#"
[[stream]]
name = "plant"
topics = ["line/#"]
retention = { age_seconds = 60, bytes = 1048576 }
groups = [{ name = "billing", start = "new", ack_timeout_seconds = 9, tries_max = 3 }]

[[rule]]
name = "fill"
sql = 'SELECT * FROM "line/+/temp"'
stream = { name = 'plant', start = "-1h" }
actions = [{ republish = { topic = "out" } }]
"#;

#[test]
fn a_stream_round_trips_and_only_its_rules_mention_it() {
    let text = format!("{WHOLE}{STREAM}");
    let all = read(&text).unwrap();
    assert_eq!(read(&RawConfig::parse(&text).unwrap().render()).unwrap(), all);
    assert_stored(StreamRecord(all.streams[0].clone()));
    for rule in all.rules {
        let has_field = serde_json::to_value(&rule).unwrap().get("stream").is_some();
        assert_eq!(has_field, rule.name == "fill");
    }
}

#[test]
fn a_bad_stream_and_a_rule_that_it_cannot_feed_are_refused() {
    for (good, bad, advice) in [
        ("plant", "a/b", "name: use 1 to 253 bytes"),
        ("[\"line/#\"]", "[]", "topics: specify the topic filters"),
        ("line/#", "$SYS/#", "without $SYS"),
        ("line/#", "$stream/plant/#", "is for readers"),
        (", bytes = 1048576", "", "retention.bytes: specify the storage limit"),
        ("= 60", "= 0", "retention.age_seconds"),
        ("= 9", "= 0", "groups[0].ack_timeout_seconds"),
        ("= 3", "= 0", "groups[0].tries_max"),
        ("3 }", "3 }, { name = 'billing' }", "groups[1].name: must be unique"),
        ("new", "now", "groups[0].start: start at first"),
        ("-1h", "-1y", "stream.start: write an age"),
        ("'plant'", "'other'", "there is no stream \"other\""),
        ("line/#", "line/1/#", "does not cover \"line/+/temp\""),
        ("line/+/temp", "$events/client_connected", "do not store events"),
    ] {
        assert_refused(read(&format!("{WHOLE}{}", STREAM.replacen(good, bad, 1))), advice);
    }
}
