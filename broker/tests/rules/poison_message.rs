//! Poison-message detection: other messages show whether a message or its target is at fault.

use std::sync::{Arc, Mutex, RwLock};

use broker_admin_api::IntegrationStatus;
use test_servers::{Postgres, Web};

use super::fixture::Single;
use super::{database, insert, rule};

const ALL: &str = r#"SELECT * FROM "in""#;
const WAIT: &str = "messages stay queued until one is accepted";

fn into_postgres(postgres: &Postgres, statement: &str, is_ordered: bool) -> Single {
    let sink = database("postgresql", &postgres.server, &postgres.server.address());
    let sink = sink.replace("[sink.", "batch.messages_max = 3\n[sink.");
    let rule = rule("r", ALL, &[&insert("postgresql", statement)]);
    Single::started(&format!("{sink}{rule}ordered = {is_ordered}"))
}

#[test]
fn a_run_of_bad_messages_longer_than_all_batches_does_not_block_the_good_one_behind_it() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql("CREATE TABLE t (n serial, query tsquery)");
    for is_ordered in [true, false] {
        // This type's parser returns the error code of an invalid statement.
        let statement = "INSERT INTO t (query) VALUES (to_tsquery('simple', ${payload}))";
        let broker = into_postgres(&postgres, statement, is_ordered);
        broker.publish("in", &["a b &"; 20]);
        assert_eq!(broker.until_problem("r", WAIT).dead_letters.unwrap().messages, 0);
        broker.publish("in", &["good", "better"]);
        assert_eq!(broker.dead_letters("r").len(), 20);
        let rows = postgres.sql("SELECT query FROM t ORDER BY n; TRUNCATE t");
        assert!(rows == "'good'\n'better'" || !is_ordered && rows == "'better'\n'good'", "{rows}");
        broker.until("r", |status| status.problem.is_none());
    }
}

#[test]
fn messages_that_all_fail_alike_wait_and_arrive_once() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql("CREATE TABLE t (key uuid PRIMARY KEY, body int, site text NOT NULL)");
    let statement = "INSERT INTO t (key, body) VALUES (${row_key}, ${payload})";
    let broker = into_postgres(&postgres, statement, true);
    broker.publish("in", &["1", "2", "3", "4", "5", "6", "7"]);
    let status = broker.until("r", |status| status.counts.retries > 3);
    assert!(status.problem.is_some_and(|it| it.contains("site") && it.contains(WAIT)));
    postgres.sql("ALTER TABLE t ALTER site SET DEFAULT 'north'");
    assert_eq!(broker.dead_letters("r"), []);
    assert_eq!(postgres.sql("SELECT count(*), sum(body) FROM t"), "7|28");
}

#[test]
fn a_service_error_is_attributed_to_a_message_only_if_it_persists_while_others_pass() {
    let seen = Arc::new(Mutex::new(Vec::<String>::new()));
    let log = Arc::clone(&seen);
    let web = Web::start(move |request| {
        let mut seen = log.lock().unwrap();
        seen.push(request.body.clone());
        let attempts = seen.iter().filter(|body| **body == request.body).count();
        let fails = request.body == "poison" || request.body == "unlucky" && attempts < 4;
        (if fails { 500 } else { 200 }, String::new())
    });
    let action = r#"{ sink = { name = "web", body = "${payload}" } }"#;
    let (url, rule) = (web.url("/"), rule("r", ALL, &[action]));
    let broker = Single::started(&format!(
        "[[sink]]\nname = \"web\"\nhttp.url = {url:?}\n{rule}ordered = true"
    ));
    broker.publish("in", &["unlucky", "1", "poison", "2", "3"]);
    let [letter] = broker.dead_letters("r").try_into().unwrap();
    assert!(letter.payload == "poison" && letter.reason.contains("500"), "{letter:?}");
    let mut seen = seen.lock().unwrap().clone();
    seen.dedup();
    assert_eq!(seen, ["unlucky", "1", "poison", "2", "poison", "3"]);
}

#[test]
fn one_success_during_an_outage_costs_at_most_one_message() {
    let is_down = Arc::new(Mutex::new(true));
    let state = Arc::clone(&is_down);
    let web = Web::start(move |request| {
        let fails = *state.lock().unwrap() && request.body != "lucky";
        (if fails { 500 } else { 200 }, String::new())
    });
    let action = r#"{ sink = { name = "web", body = "${payload}" } }"#;
    let (url, rule) = (web.url("/"), rule("r", ALL, &[action]));
    let broker = Single::started(&format!(
        "[[sink]]\nname = \"web\"\nhttp.url = {url:?}\n{rule}ordered = true"
    ));
    broker.publish("in", &["1", "2", "3", "lucky"]);
    let letters =
        |status: &IntegrationStatus| status.dead_letters.as_ref().map_or(0, |it| it.messages);
    // All three would be dead letters after eight repetitions.
    let status = broker.until("r", |status| status.counts.retries > 9 || letters(status) > 1);
    assert!(letters(&status) <= 1, "{status:?}");
    *is_down.lock().unwrap() = false;
    assert_eq!(broker.dead_letters("r").len(), 1);
}

#[test]
fn a_message_that_a_service_never_answers_does_not_block_the_rule() {
    let stall = Arc::new(RwLock::new(()));
    let (_stalled, shared) = (stall.write().unwrap(), Arc::clone(&stall));
    let web = Web::start(move |request| {
        drop((request.body == "poison").then(|| shared.read()));
        (200, String::new())
    });
    let action = r#"{ sink = { name = "web", body = "${payload}" } }"#;
    let (url, rule) = (web.url("/"), rule("r", ALL, &[action]));
    let sink = format!("[[sink]]\nname = \"web\"\ntimeout_milliseconds = 300\nhttp.url = {url:?}");
    let broker = Single::started(&format!("{sink}\n{rule}"));
    broker.publish("in", &["poison"]);
    for retries in [5, 8] {
        broker.until("r", |status| status.counts.retries > retries);
    }
    assert_eq!(broker.until_problem("r", WAIT).dead_letters.unwrap().messages, 0);
    broker.publish("in", &["good"]);
    let [letter] = broker.dead_letters("r").try_into().unwrap();
    assert!(letter.payload == "poison" && letter.reason.contains("no response"), "{letter:?}");
}

#[test]
fn an_error_that_a_smaller_batch_avoids_blocks_no_rule_whatever_its_code() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql(
        "CREATE TABLE t (n serial, code text);
         CREATE FUNCTION one_row() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           IF count(*) > 1 FROM batch THEN RAISE USING ERRCODE = (SELECT min(code) FROM batch); END IF;
           RETURN NULL; END $$;
         CREATE TRIGGER one_row AFTER INSERT ON t REFERENCING NEW TABLE batch EXECUTE FUNCTION one_row()");
    let sink = database("postgresql", &postgres.server, &postgres.server.address());
    let sink =
        sink.replace("[sink.", "batch = {messages_max = 4, linger_milliseconds = 5000}\n[sink.");
    let action = insert("postgresql", "INSERT INTO t (code) VALUES (${payload})");
    for code in ["53400", "53200", "57014", "08P01"] {
        let broker = Single::started(&format!("{sink}{}", rule("r", ALL, &[&action])));
        broker.publish("in", &[code; 4]);
        assert_eq!(broker.dead_letters("r"), []);
        assert_eq!(postgres.sql("SELECT count(*) FROM t; TRUNCATE t"), "4", "{code}");
    }
}
