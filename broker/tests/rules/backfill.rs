//! Rules that backfill from a stream's history.

use broker_admin_api::IntegrationState::Running;
use broker_admin_api::{IntegrationStatus, StreamMessage, StreamPage, path};
use broker_integration_spec::{RuleRecord, SinkRecord};
use broker_policy::Record;
use serde_json::json;
use test_servers::Postgres;

use super::faults::until;
use super::fixture::Single;
use super::{database, insert, republish, rule};
use crate::streams::rig::{ROOMY, add_streams, publish, table};
use crate::support::broker::Broker;
use crate::support::client::{PUBACK, packet};
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::metrics::number;

const CREATE: &str = "CREATE TABLE t (id bigint, n int, client text, at bigint, arrival serial)";
const COUNT: &str = "SELECT count(*) FROM t";

/// A sink, and a rule whose queue is much shorter than the stream's history.
fn tables(postgres: &Postgres, start: &str) -> String {
    let sql = r#"SELECT int(trim(payload)) AS n, clientid, timestamp FROM "plant/a""#;
    let statement = "INSERT INTO t VALUES (${id}, ${n}, ${clientid}, ${timestamp})";
    database("postgresql", &postgres.server, &postgres.server.address())
        + &rule("r", sql, &[&insert("postgresql", statement)])
        + "ordered = true\nqueue.messages_max = 50\n"
        + &format!("stream = {{ name = \"plant\", start = {start:?} }}\n")
}

/// Whether the rule has these backlogs in its queue and its stream.
fn waiting(queued: u64, left: u64) -> impl Fn(&IntegrationStatus) -> bool {
    move |status| {
        status.queue.is_some_and(|queue| queue.messages == queued)
            && status.backlog.as_ref().is_some_and(|backlog| backlog.lag == left)
    }
}

#[test]
fn a_new_table_is_backfilled_and_then_gets_live_messages_once_until_the_start_is_edited() {
    let Some(postgres) = Postgres::start() else { return };
    let stream = table("plant", ROOMY);
    let mut broker = Single::started(&stream);
    publish(&broker, "plant/a", 0..600);
    publish(&broker, "plant/b", 0..10);
    let between = jiff::Timestamp::now().as_millisecond();
    let from = |start: &str| stream.clone() + &tables(&postgres, start);
    broker.edit(&from("first"));
    broker.until("r", waiting(50, 560));
    postgres.sql(CREATE);
    publish(&broker, "plant/a", 600..900);
    broker.until("r", waiting(0, 0));

    let query = json!({"name": "plant", "filter": "plant/a", "limit": 1_000}).to_string();
    let kept = broker.call::<StreamPage>("POST", path::STREAMS_READ, &query).messages;
    let row = |(n, message): (usize, &StreamMessage)| format!("{}|{n}|pump", message.id);
    let rows = Vec::from_iter(kept.iter().enumerate().map(row));
    assert_eq!(postgres.sql("SELECT id, n, client FROM t ORDER BY arrival"), rows.join("\n"));
    assert_eq!(postgres.sql(&format!("{COUNT} WHERE n < 600 AND at <= {between}")), "600");

    broker.edit(&from("first").replace("clientid, timestamp", "timestamp, clientid"));
    broker.alone.signal("TERM");
    broker.alone.wait();
    broker.start();
    publish(&broker, "plant/a", 900..901);
    broker.until("r", waiting(0, 0));
    assert_eq!(postgres.sql(COUNT), "901");

    postgres.sql("TRUNCATE t");
    broker.edit(&from(&kept[897].id.to_string()));
    eventually("the rule runs again", || {
        postgres.sql("SELECT n FROM t ORDER BY arrival") == "898\n899\n900"
    });
}

#[test]
fn a_backfill_overtaken_by_retention_counts_the_missed_messages() {
    let Some(postgres) = Postgres::start() else { return };
    let stream = table("plant", "retention.bytes = 100000");
    let broker = Single::started(&(stream + &tables(&postgres, "first")));
    publish(&broker, "plant/a", 0..50);
    broker.until("r", waiting(50, 0));
    publish(&broker, "plant/a", 50..400);
    postgres.sql(CREATE);
    let dropped = broker.until("r", waiting(0, 0)).queue.unwrap().dropped;
    assert!(dropped >= 250, "{dropped}");
    assert_eq!(postgres.sql("SELECT count(*), max(n) FROM t"), format!("{}|399", 400 - dropped));
}

#[test]
fn another_broker_resumes_the_backfill_when_its_broker_dies() {
    let Some(postgres) = Postgres::start() else { return };
    let brokers = Broker::cluster(3);
    let policy = add_streams(&brokers, &table("plant", ROOMY));
    publish(&brokers[1], "plant/a", 0..300);
    let tables: toml::Table = tables(&postgres, "-1h").parse().unwrap();
    let sink = Record::of(&SinkRecord(tables["sink"][0].clone().try_into().unwrap()));
    let rule = Record::of(&RuleRecord(tables["rule"][0].clone().try_into().unwrap()));
    brokers[0].upsert(&policy, vec![sink.unwrap(), rule.unwrap()]);
    let first = eventually("one broker has the turn", || {
        brokers.iter().position(|broker| until(broker, "r", waiting(50, 250)).state == Running)
    });
    let other = &brokers[(first + 1) % 3];
    assert_eq!(other.metric(r#"integration_stream_lag_messages{kind="rule",name="r"}"#), 250);
    brokers[first].process.signal("KILL");
    postgres.sql(CREATE);
    until(other, "r", waiting(0, 0));
    // An election may repeat a batch, but with the same identifiers.
    let rows = postgres.sql("SELECT n FROM t GROUP BY id, n ORDER BY min(arrival)");
    assert_eq!(rows, Vec::from_iter((0..300).map(|n| n.to_string())).join("\n"));
}

#[test]
fn a_backfill_processes_messages_that_have_expired_for_subscribers() {
    let stream = table("plant", ROOMY);
    let broker = Single::started(&stream);
    let mut publisher = broker.client("pump");
    // QoS 1, with a Message Expiry Interval of one second.
    publisher.send(&packet(0x32, b"\0\x07plant/a\0\x01\x05\x02\0\0\0\x01old"));
    publisher.expect(PUBACK);
    let read = || broker.call::<StreamPage>("POST", path::STREAMS_READ, r#"{"name":"plant"}"#);
    eventually("it has expired", || read().messages.is_empty());
    let rule = rule("r", r#"SELECT * FROM "plant/a""#, &[&republish("out", "x")]);
    broker.edit(&(stream + &rule + "stream = { name = \"plant\", start = \"first\" }\n"));
    broker.until("r", |status| status.counts.delivered == 1);
}

#[test]
fn a_stream_can_be_exported_under_disk_pressure() {
    let Some(postgres) = Postgres::start() else { return };
    let stream = table("plant", ROOMY);
    let mut broker = Single::started(&stream);
    broker.alone.kill();
    let Some(disk) = SmallDisk::mount(&broker.path("data")) else { return };
    broker.start();
    publish(&broker, "plant/a", 0..600);
    let free = number(broker.alone.metrics, "disk_free_bytes") as usize;
    std::fs::write(disk.0.join("other"), vec![1; free - (12 << 20)]).unwrap();
    eventually("the disk is nearly full", || number(broker.alone.metrics, "disk_low") == 1);
    postgres.sql(CREATE);
    broker.edit(&(stream + &tables(&postgres, "first")));
    eventually("the rule exports the stream", || postgres.sql(COUNT) == "600");
    broker.alone.kill();
}
