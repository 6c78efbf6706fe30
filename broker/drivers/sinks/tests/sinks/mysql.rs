//! MySQL sink tests.

use broker_config::{SinkSpec, SqlSink};
use broker_sinks::Sink;
use test_servers::MariaDb;

use crate::support::*;

const INSERT: &str = "INSERT INTO t (id, body) VALUES (?, ?) ON DUPLICATE KEY UPDATE id = id";

fn open(config: SqlSink) -> Sink {
    Sink::new(&SinkSpec { mysql: Some(config), ..patient() }).unwrap()
}

fn start() -> Option<(MariaDb, Sink)> {
    let db = MariaDb::start()?;
    db.sql("CREATE TABLE t (id bigint PRIMARY KEY, body varchar(1024) NOT NULL, n serial)");
    let sink = open(database(&db.server));
    Some((db, sink))
}

#[tokio::test]
async fn a_server_in_non_strict_mode_truncates_no_value() {
    let Some((db, sink)) = start() else { return };
    db.sql("SET GLOBAL sql_mode = '', max_allowed_packet = 65536");
    let (long, huge) = ("x".repeat(1025), "x".repeat(1 << 20));
    let mixed = format!(
        r#"[9,"🐦"], [2,"{long}"], [3,"{huge}"], [18446744073709551616,"b"], [4,null], ["5x","c"], [7,"'); --?"], [7,"'); --?"]"#
    );
    let expected = [
        OK,
        "Refused…body",
        "Refused…max_allowed_packet",
        "Refused…range",
        "Doubted…null",
        "Refused…id",
        OK,
    ];
    for statement in
        [INSERT, "INSERT IGNORE INTO t (id, body) VALUES (?, ?)", "REPLACE t SET id = ?, body = ?"]
    {
        expect(&sink, &rows(statement, &mixed), &expected).await;
        assert_eq!(db.sql("SELECT id, body FROM t ORDER BY n; DELETE FROM t"), "9\t🐦\n7\t'); --?");
    }
    let many: Vec<_> = (0..5000).map(|id: i64| row(INSERT, vec![id.into(), "x".into()])).collect();
    expect(&sink, &many, &[OK]).await;
    assert_eq!(
        db.sql("SELECT count(*) FROM t; CREATE TABLE u (at datetime(3), b blob, j json)"),
        "5000"
    );
    let typed = |json: &str| {
        row(
            "INSERT INTO u VALUES (FROM_UNIXTIME(? / 1000), ?, ?)",
            vec![1_700_000_000_123.into(), vec![0xff_u8, 0].into(), json.into()],
        )
    };
    expect(&sink, &[typed("[1]"), typed("no json")], &[OK, "Doubted"]).await;
    assert_eq!(db.sql("SELECT unix_timestamp(at), hex(b), j FROM u"), "1700000000.123\tFF00\t[1]");
}

#[tokio::test]
async fn rows_stay_queued_through_configuration_and_server_errors() {
    let Some((mut db, sink)) = start() else { return };
    let batch = rows(INSERT, "[1,1], [2,2]");
    for (harm, repair, fault) in [
        (
            "REVOKE INSERT ON fleet.* FROM broker",
            "GRANT INSERT ON fleet.* TO broker",
            "Setup…denied",
        ),
        ("ALTER TABLE t DROP body", "ALTER TABLE t ADD body text", "Setup…body"),
    ] {
        db.sql(harm);
        assert_like(sink.probe(&[INSERT]).await, fault);
        expect(&sink, &batch, &[fault]).await;
        db.sql(repair);
        sink.probe(&[INSERT]).await.unwrap();
    }
    db.sql("SET GLOBAL read_only = 1");
    expect(&sink, &batch, &["Unavailable…read-only"]).await;
    db.server.kill();
    expect(&sink, &batch, &["Unavailable"]).await;
    db.server.restart();
    expect(&sink, &batch, &[OK]).await;
    assert_eq!(db.sql("SELECT count(*) FROM t"), "2");
    let stranger =
        open(SqlSink { address: wrong_host(&db.server.address()), ..database(&db.server) });
    assert_like(stranger.probe(&[]).await, "Unavailable…not valid for name");
}

#[tokio::test]
async fn the_manuals_expression_writes_utc_in_any_time_zone() {
    let Some((db, sink)) = start() else { return };
    db.sql("SET GLOBAL time_zone = '+05:00'; CREATE TABLE times (at datetime(3))");
    let insert =
        "INSERT INTO times VALUES (TIMESTAMPADD(MICROSECOND, ? * 1000, '1970-01-01 00:00:00'))";
    expect(&sink, &rows(insert, "[1800000000123], [0]"), &[OK]).await;
    assert_eq!(db.sql("SELECT at FROM times"), "2027-01-15 08:00:00.123\n1970-01-01 00:00:00.000");
}
