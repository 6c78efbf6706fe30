//! PostgreSQL sink tests.

use broker_config::{SinkSpec, SqlSink};
use broker_sinks::Sink;
use test_servers::{Postgres, Proxy};

use crate::support::*;

const INSERT: &str = "INSERT INTO t (id, body) VALUES ($1, $2) ON CONFLICT DO NOTHING";

fn open(config: SqlSink) -> Sink {
    Sink::new(&SinkSpec { postgresql: Some(config), ..patient() }).unwrap()
}

fn start() -> Option<(Postgres, Sink)> {
    let db = Postgres::start()?;
    db.sql("CREATE TABLE t (id bigint PRIMARY KEY, body varchar(1024) NOT NULL, n serial)");
    let sink = open(database(&db.server));
    Some((db, sink))
}

#[tokio::test]
async fn a_batch_is_few_statements_in_order_and_loses_only_its_bad_rows() {
    let Some((db, sink)) = start() else { return };
    let many: Vec<_> =
        (1..=17_000).map(|id: i64| row(INSERT, vec![id.into(), "x".into()])).collect();
    expect(&sink, &many, &[OK]).await;
    assert!(db.questions() < 10);
    expect(&sink, &many[..10], &[OK]).await;
    assert_eq!(db.sql("SELECT count(*), bool_and(id = n) FROM t; TRUNCATE t"), "17000|t");

    let long = "x".repeat(1 << 20);
    let mixed = format!(
        r#"[9,"a"], [2,"{long}"], [18446744073709551616,"b"], [4,null], [5,"\u0000"], [1.5,"c"], [7.0,"'); --$1"]"#
    );
    let expected = [
        OK,
        "Refused…too long",
        "Refused…out of range",
        "Doubted…null",
        "Refused…0x00",
        "Refused…bigint",
        OK,
    ];
    let upsert = "INSERT INTO t VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET body = t.body || excluded.body";
    for statement in [INSERT, upsert] {
        expect(&sink, &rows(statement, &mixed), &expected).await;
        assert_eq!(db.sql("SELECT id, body FROM t ORDER BY n; TRUNCATE t"), "9|a\n7|'); --$1");
    }
    let updates: Vec<_> = (0..200).map(|n: i64| row(upsert, vec![1.into(), n.into()])).collect();
    expect(&sink, &updates, &[OK]).await;
    assert_eq!(
        db.sql("SELECT body FROM t; TRUNCATE t"),
        (0..200).map(|n| n.to_string()).collect::<String>()
    );

    for (statement, bodies) in [
        ("insert into \"t\" values($1, 'é'')$1 VALUES (')", "é')$1 VALUES (\né')$1 VALUES ("),
        ("INSERT INTO t VALUES ($1, $$)$1$$)", ")$1\n)$1"),
        ("INSERT INTO t VALUES ($1, (SELECT count(*) FROM t))", "0\n1"),
    ] {
        expect(&sink, &rows(statement, "[1], [2]"), &[OK]).await;
        assert_eq!(db.sql("SELECT body FROM t ORDER BY n; TRUNCATE t"), bodies);
    }
    db.sql("ALTER TABLE t ADD UNIQUE (body) INITIALLY DEFERRED, ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id > 0)");
    let batch = rows("INSERT INTO t VALUES ($1, $2)", "[1,1], [2,1], [-3,3], [4,4]");
    expect(&sink, &batch, &[OK, "Refused…23505", "Doubted…policy", OK]).await;
}

#[tokio::test]
async fn values_take_the_types_of_their_columns() {
    let Some((db, sink)) = start() else { return };
    db.sql("CREATE DOMAIN moment AS timestamp; CREATE TYPE mood AS ENUM ('calm')");
    for (column, expression, value, stored) in [
        ("timestamptz", "$1", "1700000000123", "2023-11-14 22:13:20.123+00"),
        ("moment", "$1", "1700000000123.5", "2023-11-14 22:13:20.1235"),
        ("date", "$1", "1700000000123", "2023-11-14"),
        ("timestamptz", "to_timestamp($1/1000)", "1700000000123", "2023-11-14 22:13:20+00"),
        ("jsonb", "$1", r#"{"a":[1]}"#, r#"{"a": [1]}"#),
        ("jsonb", "$1", r#""{\"a\":1}""#, r#"{"a": 1}"#),
        ("bytea", "$1", r#""\\x\u0000""#, r"\x5c7800"),
        ("numeric", "$1", "123456789012345678901234567890", "123456789012345678901234567890"),
        ("text[]", "$1", r#"["a\",\\",null,"NULL"]"#, r#"{"a\",\\",NULL,"NULL"}"#),
        ("mood", "$1", r#""calm""#, "calm"),
        ("bool", "$1", "true", "t"),
        ("int", "$1", "true", "1"),
        ("int", "$1", "4294967296", ""),
        ("text", "chr($1)", "4294967296", ""),
        ("tsquery", "$1", r#""a b &""#, ""),
        ("jsonb", "$1", r#""no json""#, ""),
    ] {
        db.sql(&format!("DROP TABLE t; CREATE TABLE t (v {column})"));
        let batch =
            rows(&format!("INSERT INTO t VALUES ({expression})"), &format!("[{value}], [null]"));
        expect(&sink, &batch, &[if stored.is_empty() { "SQLSTATE" } else { OK }, OK]).await;
        assert_eq!(db.sql("SET timezone = UTC; SELECT v FROM t"), stored, "{column}");
    }
}

#[tokio::test]
async fn rows_stay_queued_through_configuration_server_and_login_errors() {
    let Some((mut db, sink)) = start() else { return };
    let batch = rows(INSERT, "[1,1], [2,2]");
    for (harm, repair, [check, fault]) in [
        ("ALTER TABLE t RENAME body TO b", "ALTER TABLE t RENAME b TO body", ["Setup…body"; 2]),
        (
            "REVOKE pg_write_all_data FROM broker",
            "GRANT pg_write_all_data TO broker",
            ["Setup…denied", "Doubted…denied"],
        ),
    ] {
        db.sql(harm);
        assert_like(sink.probe(&[INSERT]).await, check);
        expect(&sink, &batch, &[fault]).await;
        db.sql(repair);
        sink.probe(&[INSERT, "INSERT INTO t VALUES (0, 'probe')"]).await.unwrap();
    }
    assert_eq!(db.sql("SELECT count(*) FROM t; ALTER USER broker PASSWORD 'new'"), "0");
    db.server.kill();
    expect(&sink, &batch, &["Unavailable"]).await;
    db.server.restart();
    expect(&sink, &batch, &["Unavailable…password"]).await;
    let config = database(&db.server);
    password(&db.server, "new");
    expect(&sink, &batch, &[OK]).await;
    let stranger = open(SqlSink { address: wrong_host(&config.address), ..config.clone() });
    assert_like(stranger.probe(&[]).await, "Unavailable…not valid for name");

    let link = Proxy::start(&config.address);
    let config = SqlSink { address: link.address(), ..config };
    let hasty =
        SinkSpec { postgresql: Some(config.clone()), timeout_milliseconds: 100, ..patient() };
    let sink = open(config);
    sink.probe(&[]).await.unwrap();
    link.stall();
    expect(&Sink::new(&hasty).unwrap(), &batch, &["Unavailable…no response within 100ms"]).await;
    link.cut();
    expect(&sink, &batch, &["Unavailable"]).await;
    link.heal();
    expect(&sink, &batch, &[OK]).await;
}

#[tokio::test]
async fn a_repeated_batch_waits_for_the_synchronous_standby_although_it_changes_nothing() {
    let Some((db, sink)) = start() else { return };
    let batch = rows(INSERT, "[1,1], [2,2]");
    expect(&sink, &batch, &[OK]).await;
    let name_standby = |name: &str| {
        db.sql(&format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'"));
        db.sql("SELECT pg_reload_conf()");
        test_kit::eventually("the setting is in force", || {
            db.sql("SHOW synchronous_standby_names") == name
        });
    };
    name_standby("away");
    // Commits wait only once the checkpointer has read the setting.
    db.sql("CHECKPOINT");
    let hasty = SinkSpec {
        postgresql: Some(database(&db.server)),
        timeout_milliseconds: 2_000,
        ..patient()
    };
    expect(&Sink::new(&hasty).unwrap(), &batch, &["Unavailable…no response"]).await;
    name_standby("");
    expect(&sink, &batch, &[OK]).await;
}
