//! Rules of a stand-alone broker that need no database.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use broker_admin_api::{ErrorBody, path};
use test_servers::Web;

use super::fixture::Single;
use super::{republish, rule};
use crate::support::client::PUBLISH;
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::metrics::{get, number};
use crate::support::process::program;

const ALL: &str = r#"SELECT * FROM "in""#;
const POST: &str = r#"{ sink = { name = "web", body = "${payload}" } }"#;

/// A web service that returns a given status, and records the accepted bodies.
struct Service {
    web: Web,
    status: Arc<AtomicU16>,
    bodies: Arc<Mutex<Vec<String>>>,
}

impl Service {
    fn start(status: u16) -> Self {
        let (status, bodies) = (Arc::new(AtomicU16::new(status)), Arc::new(Mutex::new(Vec::new())));
        let (answer, taken) = (Arc::clone(&status), Arc::clone(&bodies));
        let web = Web::start(move |request| {
            let status = answer.load(Ordering::SeqCst);
            taken.lock().unwrap().extend((status == 200).then(|| request.body.clone()));
            (status, String::new())
        });
        Self { web, status, bodies }
    }

    /// The sink, and the ordered rule `r`.
    fn tables(&self, sql: &str, actions: &[&str]) -> String {
        let (url, rule) = (self.web.url("/"), rule("r", sql, actions));
        format!("[[sink]]\nname = \"web\"\nhttp.url = {url:?}\n{rule}ordered = true\n")
    }

    fn answer(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    fn bodies(&self) -> Vec<String> {
        self.bodies.lock().unwrap().clone()
    }
}

fn metric(broker: &Single, rule: &str, name: &str) -> u64 {
    number(broker.alone.metrics, &format!(r#"integration_{name}{{kind="rule",name="{rule}"}}"#))
}

#[test]
fn one_dead_letter_is_read_in_full_and_replayed_or_discarded_individually() {
    let hot = rule("hot", r#"SELECT payload.t AS t FROM "in""#, &[&republish("out", "${t}")]);
    let broker = Single::started(&hot);
    broker.publish("in", &["{a", &"{".repeat(5_000), "{c"]);
    let post = |path: &str, mut body: serde_json::Value| -> serde_json::Value {
        body["name"] = "hot".into();
        broker.call("POST", path, &body.to_string())
    };
    let until = |sizes: &[u64]| {
        crate::support::eventually("the dead letters are stored", || {
            let found = broker.dead_letters("hot").into_iter().map(|it| it.payload_bytes);
            found.eq(sizes.iter().copied())
        });
    };
    until(&[2, 5_000, 2]);
    let first = post(path::DEAD_LETTERS_PAGE, serde_json::json!({"limit": 1}));
    let rest =
        post(path::DEAD_LETTERS_PAGE, serde_json::json!({"after": first["items"][0]["number"]}));
    assert_eq!([&first["more"], &rest["more"]], [true, false]);
    let [long, last] = [0, 1].map(|at| serde_json::json!({"number": rest["items"][at]["number"]}));
    let base64 = post(path::DEAD_LETTERS_READ, long.clone())["payload"]["base64"].take();
    assert_eq!(base64.as_str().unwrap().len(), 6_668);
    assert_eq!(post(path::DEAD_LETTERS_REPLAY_ONE, long.clone())["taken"], 1);
    until(&[2, 2, 5_000]);
    assert_eq!(post(path::DEAD_LETTERS_DISCARD_ONE, long)["taken"], 0);
    assert_eq!(post(path::DEAD_LETTERS_DISCARD_ONE, last)["taken"], 1);
    until(&[2, 5_000]);
}

#[test]
fn a_rule_that_republishes_acknowledgements_does_not_trigger_itself() {
    let sql = r#"SELECT clientid, payload FROM "$events/message_acked""#;
    let receipts = rule("receipts", sql, &[&republish("seen/${clientid}", "${payload}")]);
    let broker = Single::started(&receipts);
    let mut device = broker.client("valve");
    device.subscribe("+/valve", 1);
    for payload in ["open", "close"] {
        broker.publish("commands/valve", &[payload]);
        assert_eq!([(); 2].map(|()| device.acknowledged_message()), [payload.as_bytes(); 2]);
    }
}

#[test]
fn a_rule_republishes_matching_messages_and_dead_letters_invalid_json() {
    let sql = r#"SELECT payload.t AS t, clientid FROM "in" WHERE t > 50"#;
    let hot = rule("hot", sql, &[&republish("alerts/${clientid}", r#"{"t":${t}}"#)]);
    let broker = Single::started(&format!("durability = \"memory\"\n{hot}"));
    let mut subscriber = broker.subscriber("+/+");
    let huge = r#"{"t":123456789012345678901234567890}"#;
    broker.publish("in", &[r#"{"t":20}"#, huge]);
    assert_eq!(subscriber.message(), ("alerts/pump".to_owned(), huge.into()));

    broker.client("valve").publish("in", b"{broken");
    let announced = String::from_utf8_lossy(&subscriber.expect(PUBLISH).body).into_owned();
    for text in ["dead-letter/hot", "reason", "JSON", "valve", "{broken"] {
        assert!(announced.contains(text), "{announced:?}");
    }
    let [letter] = broker.dead_letters("hot").try_into().unwrap();
    assert_eq!((&*letter.topic, &*letter.payload, letter.action), ("in", "{broken", None));
    let metric = |name| metric(&broker, "hot", name);
    assert_eq!(
        ["received_total", "delivered_total", "dead_letters", "up"].map(metric),
        [3, 1, 1, 1]
    );

    assert_eq!(broker.take(path::DEAD_LETTERS_DISCARD, "hot"), (1, 0));
    assert_eq!(broker.dead_letters("hot"), []);
    broker.alone.log("discarded 1 dead letters of the rule hot");
    let refusal: ErrorBody = broker.call("POST", path::DEAD_LETTERS_LIST, r#"{"name":"cold"}"#);
    assert!(refusal.message.contains("cold"), "{refusal:?}");
    assert_eq!(
        broker.path("data/admin.sock").metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
}

#[test]
fn a_rule_that_feeds_itself_ends_in_one_dead_letter() {
    let broker = Single::started(&rule("r", r##"SELECT * FROM "#""##, &[&republish("in", "x")]));
    broker.publish("in", &["x"]);
    let [letter] = broker.dead_letters("r").try_into().unwrap();
    assert!(letter.reason.contains("loop"), "{letter:?}");
    assert_eq!(broker.drained("r").counts.delivered, 8);
}

#[test]
fn a_rule_reads_events() {
    let sql = r#"SELECT clientid, node FROM "$events/client_connected" WHERE clientid = 'pump'"#;
    let broker = Single::started(&rule("r", sql, &[&republish("online/${clientid}", "${node}")]));
    let mut subscriber = broker.subscriber("online/+");
    broker.client("pump");
    assert_eq!(subscriber.message(), ("online/pump".to_owned(), b"alone-0".into()));
}

#[test]
fn a_broken_rule_is_refused_with_its_position_and_the_old_one_stays() {
    let broker = Single::started(&rule("r", ALL, &[&republish("out", "old")]));
    let cases = [
        ("SELECT *\nFROM \"in\" WHERE", republish("out", "x"), "line 2, column"),
        ("SELECT topic FROM \"in\"", republish("out", "${missing}"), "missing"),
        (ALL, POST.to_owned(), "sink.name"),
    ];
    for (sql, action, said) in cases {
        broker.reload(&rule("r", sql, &[&action]), said);
        let check =
            program().args(["check", "--config"]).arg(broker.path("broker.toml")).output().unwrap();
        assert!(!check.status.success() && String::from_utf8_lossy(&check.stderr).contains(said));
    }
    let mut subscriber = broker.subscriber("out");
    broker.publish("in", &["x"]);
    assert_eq!(subscriber.message().1, b"old");
}

#[test]
fn threads_and_metrics_end_with_the_rule_but_its_queue_and_dead_letters_are_orphaned() {
    let (broker, service) = (Single::started(""), Service::start(503));
    let threads = || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", broker.alone.id())).unwrap();
        let names =
            tasks.flatten().flat_map(|task| std::fs::read_to_string(task.path().join("comm")));
        names.filter(|name| name.contains('/')).count()
    };
    let has_metrics = || get(broker.alone.metrics, "/metrics").unwrap().1.contains("_integration_");
    assert_eq!(
        (threads(), has_metrics(), broker.path("data/admin.sock").exists()),
        (0, false, false)
    );
    broker.edit(&service.tables(ALL, &[POST]));
    service.answer(400);
    broker.publish("in", &["rejected"]);
    assert_eq!(broker.dead_letters("r").len(), 1);
    service.answer(503);
    broker.publish("in", &["x"]);
    broker.until_problem("r", "503");
    assert_eq!((threads(), has_metrics()), (2, true));
    broker.edit("");
    broker.alone.log("data is orphaned");
    eventually("the threads end", || threads() == 0 && !has_metrics());
    broker.edit(&service.tables(ALL, &[POST]));
    assert_eq!(broker.until_problem("r", "503").queue.unwrap().messages, 1);
    service.answer(200);
    assert_eq!(broker.dead_letters("r").len(), 1);
}

#[test]
fn only_the_action_that_failed_is_repeated() {
    let service = Service::start(503);
    let broker = Single::started(&service.tables(ALL, &[&republish("out", "${payload}"), POST]));
    let mut subscriber = broker.subscriber("out");
    broker.publish("in", &["1"]);
    assert_eq!(broker.until("r", |status| status.counts.retries > 1).connected, Some(false));
    service.answer(200);
    broker.publish("in", &["2"]);
    assert_eq!(broker.drained("r").problem, None);
    assert_eq!([subscriber.message().1, subscriber.message().1], [b"1", b"2"]);
    assert_eq!(service.bodies(), ["1", "2"]);
}

#[test]
fn a_full_queue_drops_as_configured_and_the_backlog_survives_an_edit_and_a_restart() {
    for (when_full, kept) in [("drop_oldest", ["3", "4"]), ("drop_newest", ["1", "2"])] {
        let service = Service::start(503);
        let queue = format!("queue = {{ messages_max = 2, when_full = {when_full:?} }}");
        let mut broker = Single::started(&(service.tables(ALL, &[POST]) + &queue));
        let mut pump = broker.client("pump");
        for payload in [b"1", b"2", b"3", b"4"] {
            pump.publish("in", payload);
        }
        broker.until("r", |status| status.queue.unwrap().dropped == 2 && status.counts.retries > 0);
        broker.alone.log("a queue is nearly full");
        broker.alone.log("a full queue has dropped messages");
        let alerting = ["up", "queue_messages", "queue_messages_max", "dropped_total"];
        assert_eq!(alerting.map(|name| metric(&broker, "r", name)), [0, 2, 2, 2]);
        broker.edit(&service.tables(r#"SELECT payload FROM "+""#, &[POST]));
        broker.alone.signal("TERM");
        broker.alone.log("stopped");
        broker.alone.kill();
        service.answer(200);
        broker.start();
        broker.drained("r");
        assert_eq!(service.bodies(), kept);
    }
}

#[test]
fn a_replay_evicts_no_queued_message() {
    let service = Service::start(400);
    let broker = Single::started(&(service.tables(ALL, &[POST]) + "queue.messages_max = 2"));
    broker.publish("in", &["1", "2"]);
    assert_eq!(broker.dead_letters("r").len(), 2);
    service.answer(503);
    broker.publish("in", &["3"]);
    broker.alone.log("a message became a dead letter");
    broker.alone.log("sink web: the service returned 503");
    assert_eq!(broker.take(path::DEAD_LETTERS_REPLAY, "r"), (1, 1));
    service.answer(200);
    assert_eq!(broker.dead_letters("r")[0].payload, "2");
    assert_eq!(service.bodies(), ["3", "1"]);
}

#[test]
fn a_full_disk_refuses_publishers_and_the_queue_still_drains() {
    let service = Service::start(503);
    let mut broker = Single::new(&service.tables(ALL, &[POST]));
    let Some(disk) = SmallDisk::mount(&broker.path("data")) else { return };
    broker.start();
    let (mut pump, mut acknowledged, mut numbers) = (broker.client("pump"), Vec::new(), 0..);
    let mut publish_until = |wanted: u8| {
        eventually("the publisher gets the reason code", || {
            let payload = numbers.next()?.to_string();
            let code = pump.publish_acknowledged("in", payload.as_bytes());
            acknowledged.extend((code == 0).then_some(payload));
            (code == wanted).then_some(())
        });
    };
    publish_until(0);
    disk.fill();
    publish_until(0x97);
    service.answer(200);
    broker.drained("r");
    disk.empty();
    publish_until(0);
    broker.drained("r");
    assert_eq!(service.bodies(), acknowledged);
}

#[test]
fn a_bridge_action_waits_for_the_remote_broker() {
    let mut far = Single::new("");
    let action = r#"{ bridge = { name = "far", topic = "plant/${clientid}", payload = "${payload}", retain = true } }"#;
    let bridge =
        format!("[[bridge]]\nname = \"far\"\nremote.address = \"mqtt://{}\"\n", far.alone.address);
    let near = Single::started(&(bridge + &rule("r", ALL, &[action])));
    near.publish("in", &["x"]);
    near.until("far", |status| {
        status.connected == Some(false) && status.queue.unwrap().messages == 1
    });
    far.start();
    near.until("far", |status| status.connected == Some(true) && status.counts.delivered == 1);
    // The hop count travels in a property between the topic and the payload.
    let body = far.subscriber("plant/#").expect(PUBLISH).body;
    assert!(body.starts_with(b"\0\x0aplant/pump") && body.ends_with(b",h1x"), "{body:?}");
}

#[test]
fn a_message_queued_under_an_old_from_clause_reaches_the_new_sql_only_by_replay() {
    let service = Service::start(503);
    let mut broker = Single::started(&service.tables(r#"SELECT * FROM "in", "old""#, &[POST]));
    broker.publish("old", &["1"]);
    broker.publish("in", &["2"]);
    broker.edit(&service.tables(ALL, &[POST]));
    broker.alone.kill();
    broker.start();
    service.answer(200);
    let letters = broker.dead_letters("r");
    assert!(letters[0].reason.contains("FROM"), "{letters:?}");
    assert_eq!(service.bodies(), ["2"]);
    broker.take(path::DEAD_LETTERS_REPLAY, "r");
    assert_eq!(broker.dead_letters("r"), []);
    assert_eq!(service.bodies()[..2], ["2", "1"]);
}

#[test]
fn a_service_that_drops_repeated_keys_gets_each_row_of_each_action_once() {
    let taken = Arc::new(Mutex::new(BTreeMap::new()));
    let by_key = Arc::clone(&taken);
    let web = Web::start(move |request| {
        let key = request.headers["idempotency-key"].clone();
        // The first answer to each key is lost.
        let earlier = by_key.lock().unwrap().insert(key, request.body.clone());
        (if earlier.is_some() { 200 } else { 504 }, String::new())
    });
    let sink = format!("[[sink]]\nname = \"web\"\nhttp.url = {:?}\n", web.url("/"));
    let (sql, post) = (r#"FOREACH payload FROM "in""#, POST.replace("payload", "row_index"));
    let broker =
        Single::started(&(sink + &rule("a", sql, &[&post, &post]) + &rule("b", sql, &[&post])));
    broker.publish("in", &[r#"[5, {"row_index": 0}]"#]);
    broker.drained("a");
    broker.drained("b");
    let mut bodies: Vec<_> = taken.lock().unwrap().values().cloned().collect();
    bodies.sort();
    assert_eq!(bodies.concat(), "000111");
}

#[test]
fn two_rules_do_not_pass_a_dead_letter_back_and_forth() {
    let failing = |name| rule(name, "SELECT payload.t FROM '#'", &[&republish("out", "x")]);
    let broker = Single::started(&["a", "b"].map(failing).concat());
    broker.publish("in", &["{broken"]);
    for name in ["a", "b"] {
        // The message and both announcements.
        broker.until(name, |status| status.counts.received == 3);
        assert_eq!(broker.dead_letters(name).len(), 2);
    }
}
