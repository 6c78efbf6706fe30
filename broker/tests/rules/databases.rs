//! Rules that write to databases, including error cases.

use std::process::Command;

use broker_admin_api::path;
use serde_json::json;
use test_servers::{Kafka, MariaDb, PASSWORD, Postgres, Redis, USER};

use super::fixture::Single;
use super::{database, insert, republish, rule};

const ALL: &str = r#"SELECT * FROM "in""#;
/// Text that would break a query or a command if it were pasted in.
const HOSTILE: &str = "'); DROP TABLE t; -- \" ${id} $1 ?";

#[test]
fn messages_wait_through_a_wrong_host_a_wrong_password_and_a_missing_column() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql("CREATE TABLE t (at timestamptz)");
    let action =
        insert("postgresql", "INSERT INTO t (at, words) VALUES (${timestamp}, ${payload})");
    let tables = database("postgresql", &postgres.server, &postgres.server.address())
        + &rule("r", ALL, &[&action]);
    let broker = Single::started(&tables.replace("127.0.0.1", "localhost"));
    broker.until_problem("postgresql", "certificate");
    broker.until_problem("r", "certificate");
    broker.publish("in", &[HOSTILE]);
    let is_stored = |text| {
        Command::new("grep")
            .args(["-rq", text])
            .arg(broker.path("data"))
            .status()
            .unwrap()
            .success()
    };
    assert_eq!(["INSERT INTO t", PASSWORD].map(is_stored), [true, false]);
    assert!(!broker.alone.lines().concat().contains(PASSWORD));

    let file = broker.path("password");
    std::fs::write(&file, "next").unwrap();
    broker.edit(&tables.replace(&format!("{PASSWORD:?}"), &format!("{{ file = {file:?} }}")));
    broker.until_problem("r", "password");
    postgres.sql(&format!("ALTER USER {USER} PASSWORD 'rotated'"));
    std::fs::write(&file, "rotated\n").unwrap();
    assert_eq!(broker.until_problem("r", "words").queue.unwrap().messages, 1);
    postgres.sql("ALTER TABLE t ADD words text");
    assert_eq!(broker.dead_letters("r"), []);
    assert_eq!(postgres.sql("SELECT words FROM t WHERE at > now() - interval '1 day'"), HOSTILE);
    broker.until("r", |status| status.connected == Some(true));
}

#[test]
fn a_replay_repeats_only_the_refused_rows_of_the_failed_action_with_the_same_id() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql("CREATE TABLE t (id bigint, n bigint, s varchar(1024))");
    let sink = database("postgresql", &postgres.server, &postgres.server.address());
    let sql = r#"FOREACH payload.rows DO item.n AS n, item.s AS s FROM "in""#;
    let (store, tell) = (
        insert("postgresql", "INSERT INTO t VALUES (${id}, ${n}, ${s})"),
        republish("out", "${n}"),
    );
    let mut broker = Single::started(&(sink.clone() + &rule("r", sql, &[&tell, &store])));
    let long =
        json!({"rows": [{"n": 1, "s": "a"}, {"n": 2, "s": "b".repeat(1_000_000)}]}).to_string();
    broker.publish("in", &[&long]);
    broker.drained("r");
    broker.publish("in", &[r#"{"rows": [{"n": 18446744073709551617, "s": "c"}]}"#]);
    let letters = broker.dead_letters("r");
    assert_eq!((letters.len(), letters[0].action), (2, Some(2)));
    assert!(letters[0].reason.contains("too long"), "{}", letters[0].reason);
    assert_eq!(postgres.sql("SELECT n FROM t"), "1");

    broker.edit(&(sink + &rule("r", sql, &[&store, &tell])));
    broker.alone.kill();
    postgres.sql("ALTER TABLE t ALTER s TYPE text, ALTER n TYPE numeric");
    broker.start();
    let mut subscriber = broker.subscriber("out");
    assert_eq!(broker.take(path::DEAD_LETTERS_REPLAY, "r"), (2, 0));
    assert_eq!(broker.dead_letters("r"), []);
    let expected =
        format!("{0}|1|1\n{0}|2|1000000\n{1}|18446744073709551617|1", letters[0].id, letters[1].id);
    assert_eq!(postgres.sql("SELECT id, n, length(s) FROM t ORDER BY n"), expected);
    broker.publish("in", &[r#"{"rows": [{"n": 4}]}"#]);
    assert_eq!(subscriber.message().1, b"4");
}

#[test]
fn one_rule_writes_text_as_text_to_mysql_redis_and_kafka() {
    let (Some(mysql), Some(redis), Some(kafka)) =
        (MariaDb::start(), Redis::start(), Kafka::start())
    else {
        return;
    };
    mysql.sql("CREATE TABLE t (words text)");
    let plain = |kind: &str, address: String| {
        format!(
            "[[sink]]\nname = {kind:?}\n[sink.{kind}]\naddress = {address:?}\ntls.mode = \"disable\"\n"
        )
    };
    let actions = [
        &insert("mysql", "INSERT INTO t VALUES ('${payload}')"),
        r#"{ sink = { name = "redis", command = ["SET", "last:${clientid}", "${payload}"] } }"#,
        r#"{ sink = { name = "kafka", topic = "readings", value = "${payload}" } }"#,
    ];
    let tables = [
        database("mysql", &mysql.server, &mysql.server.address()),
        plain("redis", redis.server.address()) + &format!("password = {PASSWORD:?}\n"),
        plain("kafka", kafka.server.address()),
        rule("r", ALL, &actions),
    ];
    let broker = Single::started(&tables.concat());
    broker.publish("in", &[HOSTILE]);
    assert_eq!(broker.dead_letters("r"), []);
    assert_eq!([mysql.sql("SELECT * FROM t"), redis.commands("GET last:pump")], [HOSTILE; 2]);
    assert_eq!(kafka.read("readings", "%k %s")[0], format!("pump {HOSTILE}"));
}

#[test]
fn a_batch_that_outlasts_the_time_out_arrives_in_parts() {
    let Some(postgres) = Postgres::start() else { return };
    postgres
        .sql("CREATE TABLE t (id bigint, n int, slow text DEFAULT pg_sleep(0.15), UNIQUE (id, n))");
    let sink = database("postgresql", &postgres.server, &postgres.server.address())
        .replace("[sink.", "timeout_milliseconds = 2000\n[sink.");
    let action =
        insert("postgresql", "INSERT INTO t VALUES (${id}, ${row_index}) ON CONFLICT DO NOTHING");
    let broker =
        Single::started(&(sink + &rule("r", "FOREACH [1..14] DO item FROM 'in'", &[&action])));
    broker.publish("in", &["x"]);
    assert_eq!(broker.dead_letters("r"), []);
    assert_eq!(postgres.sql("SELECT count(*), max(n) FROM t"), "14|13");
}
