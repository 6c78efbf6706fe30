//! Extension status in the admin API and metrics.

use broker_admin_api::IntegrationState::Running;
use broker_admin_api::{
    AuditLine, AuditPage, ErrorBody, ExtensionDetail, ExtensionList, Gathered, MessageWay, Reason,
    TokenCreated, path,
};
use broker_policy::Record;
use mqtt_client::Options;
use serde_json::{Value, json};

use super::{Rig, digest, install, records, until_in_cluster};
use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::metrics::{get, number_in};
use crate::support::node::policy;
use crate::support::peer::Peer;
use crate::support::process::connection;

const PASS: &str = "(i32.const 0)";
const REFUSE: &str = "(i32.const 1)";
const FAIL: &str = "(i32.const 3)";
/// Writes the line `quoted`.
const LOG: &str = "(drop (call $log (i32.const 1) (i32.const 0) (i32.const 6)))";
/// Sets the gauge `depth` to -7.
const MEASURE: &str = "(drop (call $gauge (i32.const 6) (i32.const 5) (i64.const -7)))";
/// Disconnects the client `far`.
const DISCONNECT: &str = "(drop (call $disconnect (i32.const 11) (i32.const 3)))";
/// Changes the topic to `t/moved`.
const MOVE: &str = "(call $write (i32.const 0) (i32.const 14) (i32.const 7))";

fn module(hook: &str, steps: &[&str]) -> Vec<u8> {
    let text = format!(
        r#"(module
          (import "dunlin" "log" (func $log (param i32 i32 i32) (result i32)))
          (import "dunlin" "gauge" (func $gauge (param i32 i32 i64) (result i32)))
          (import "dunlin" "disconnect" (func $disconnect (param i32 i32) (result i32)))
          (import "dunlin" "write" (func $write (param i32 i32 i32)))
          (memory (export "memory") 1)
          (data (i32.const 0) "quoted" "depth" "far" "t/moved")
          (func (export "dunlin_abi_1"))
          (func (export "dunlin_{hook}") (result i32) {}))"#,
        steps.join(" ")
    );
    wat::parse_str(text).unwrap()
}

#[test]
fn routes_and_metrics_report_the_activity_of_each_extension() {
    let (refuses, fails) = (module("publish", &[LOG, MEASURE, REFUSE]), module("publish", &[FAIL]));
    let keys = "topics = ['r']\nallow = { log = true, metrics = true, http = ['h:1'] }\n\
                settings = { key = 'hunter2' }";
    let rig = Rig::started(&[("z", &refuses, keys), ("a", &fails, "topics = ['f']\norder = 1")]);
    rig.until_runs("z", &refuses);
    rig.until_runs("a", &fails);
    let mut pump = rig.peer("pump");
    assert_eq!(["r", "r", "f"].map(|topic| pump.publish(topic, "x").0), [0x87, 0x87, 0x83]);

    let list: Gathered<ExtensionList> = rig.call("GET", path::EXTENSIONS, "");
    let rows = list.answer.extensions.iter().map(|it| {
        let counts = [it.tally.calls, it.tally.refusals, it.tally.failures];
        (&*it.name, it.state, counts, it.last_error.is_some(), it.tally.log.len())
    });
    let expected = [("z", Running, [2, 2, 0], false, 0), ("a", Running, [1, 0, 1], true, 0)];
    assert_eq!(Vec::from_iter(rows), expected);

    let text: Value = rig.call("POST", path::EXTENSION, r#"{"name": "z"}"#);
    assert!(!text.to_string().contains("hunter2"), "{text}");
    let detail: ExtensionDetail = serde_json::from_value(text).unwrap();
    assert_eq!(detail.grants, ["write to the log", "record metrics", "call h:1"]);
    assert_eq!(detail.settings, ["key"]);
    assert_eq!(detail.summary.hooks, ["publish"]);
    assert_eq!((detail.summary.digest, detail.limits.timeout_ms), (digest(&refuses), 120_000));
    assert!(detail.summary.tally.log.iter().any(|line| line.text == "quoted"));
    let missing: ErrorBody = rig.call("POST", path::EXTENSION, r#"{"name": "none"}"#);
    assert_eq!(missing.reason, Reason::NotFound);

    let page = get(rig.alone.metrics, "/metrics").unwrap().1;
    let number =
        |name: &str, of: &str| number_in(&page, &format!("extension_{name}{{extension={of:?}}}"));
    let names = ["up", "loaded", "paused", "calls_total", "refusals_total", "failures_total"];
    assert_eq!(names.map(|name| number(name, "z")), [1, 1, 0, 2, 2, 0]);
    assert_eq!(names.map(|name| number(name, "a")), [1, 1, 0, 1, 0, 1]);
    assert!(number("fuel_total", "z") > 0);
    assert!(page.contains(r#"extension_call_seconds_total{extension="z"} "#), "{page}");
    assert!(page.contains(r#"extension_value{extension="z",name="depth"} -7"#), "{page}");
}

#[test]
fn explaining_a_message_path_lists_its_extensions_and_has_no_side_effects() {
    let extensions = [
        ("mover", module("publish", &[LOG, MOVE, PASS]), "topics = ['t/#']\nallow.log = true"),
        ("guard", module("publish", &[REFUSE]), "topics = ['r']"),
        ("last", module("deliver", &[PASS]), "topics = ['t/moved']"),
    ];
    let rig = Rig::started(&extensions.each_ref().map(|it| (it.0, it.1.as_slice(), it.2)));
    extensions.iter().for_each(|(name, module, _)| rig.until_runs(name, module));
    let mut reader = rig.reader("reader", "#");
    let way = |topic: &str| {
        let body = json!({"client_id": "pump", "topic": topic, "payload_base64": "eA=="});
        rig.call::<Gathered<MessageWay>>("POST", path::MESSAGES_EXPLAIN, &body.to_string()).answer
    };
    let steps = |way: &MessageWay| {
        Vec::from_iter(way.extensions.iter().map(|it| format!("{} {}", it.name, it.passes)))
    };

    let other = way("other");
    assert_eq!((steps(&other).len(), other.deliver_hooks.len(), other.counts.delivered), (0, 0, 1));
    let moved = way("t/raw");
    assert_eq!(steps(&moved), ["mover true"]);
    assert_eq!(moved.deliver_hooks, ["last"]);
    assert_eq!((moved.counts.delivered, moved.drop_reason), (1, None));
    let refused = way("r");
    assert_eq!(steps(&refused), ["guard false"]);
    assert_eq!(refused.counts.delivered, 0);
    assert!(refused.drop_reason.unwrap().starts_with("extension guard: "));

    let tally = rig.status("mover").tally;
    assert_eq!((tally.calls, tally.log.iter().any(|line| line.text == "quoted")), (0, false));
    reader.assert_quiet();
}

/// Reads the extension `e` with a token of this role.
fn read_as(broker: &Broker, role: &str) -> impl Fn(bool) -> ExtensionDetail {
    let mut names = (1..).map(|number| format!("{role}-{number}"));
    // An attempt may create its token but lose the response.
    let TokenCreated { token, .. } = eventually("a token is made", || {
        let body = json!({"name": names.next(), "role": role}).to_string();
        serde_json::from_str::<TokenCreated>(&broker.call("POST", path::TOKENS, &body).1).ok()
    });
    move |without_log| {
        let body = json!({"name": "e", "without_log": without_log}).to_string();
        eventually("every broker answers", || {
            let caller = connection(broker.process.admin, &broker.pki.device())?;
            let caller = caller.with_header("authorization", &format!("Bearer {token}"));
            let (_, text) = caller.call("POST", path::EXTENSION, &body)?;
            let read: Gathered<ExtensionDetail> = serde_json::from_str(&text)?;
            anyhow::ensure!(read.silent.is_empty(), text);
            Ok(read.answer)
        })
    }
}

/// An entry that an election has kept from the trail is only logged, so `act` is repeated.
fn audited(broker: &Broker, detail: &str, mut act: impl FnMut()) -> AuditLine {
    eventually(&format!("the audit has {detail:?}"), || {
        let page: AuditPage = ask(broker, path::AUDIT, &Value::Null);
        let found = page.entries.into_iter().find(|line| line.detail == detail);
        if found.is_none() {
            act();
        }
        found
    })
}

#[test]
fn a_cluster_collects_extension_logs_for_operators_only_and_audits_extension_actions() {
    let brokers = Broker::cluster(2);
    let module = module("publish", &[LOG, DISCONNECT, PASS]);
    let keys = "topics = ['kick']\nallow = { log = true, disconnect = true }";
    install(&brokers, &policy(&["pump"]), "e", (&module, &["publish"]), keys);
    let stored = records("e", &module, &["publish"], keys);
    let asked = json!(Vec::from_iter(stored.iter().map(Record::key)));
    assert_eq!(ask::<Vec<Record>>(&brokers[1], path::POLICY_RECORDS, &asked), stored);

    let mut pump = Peer::pump(&brokers[0], Options::new("pump"));
    let line = audited(&brokers[0], "disconnected the client far", || {
        let mut far = Peer::pump(&brokers[1], Options::new("far"));
        pump.pass("kick", "x", 0);
        assert_eq!(far.reply().0, 0x98);
    });
    assert_eq!((&*line.via, &*line.actor), ("broker", "extension e"));

    until_in_cluster(&brokers[1], "e", |it| it.tally.log.iter().any(|line| line.text == "quoted"));
    let (viewer, operator) = (read_as(&brokers[1], "viewer"), read_as(&brokers[1], "operator"));
    let seen = [viewer(false), operator(true), operator(false)].map(|detail| {
        let busy = detail.brokers.iter().filter(|it| it.tally.calls > 0).count();
        assert_eq!((detail.summary.state, detail.brokers.len(), busy), (Running, 2, 1));
        (detail.is_log_withheld, json!(detail).to_string().contains("quoted"))
    });
    assert_eq!(seen, [(true, false), (false, false), (false, true)]);
    audited(&brokers[1], "read the log of the extension e", || drop(operator(false)));
}
