//! Hooks in combination with schemas, other hooks and faulty clients.

use broker_admin_api::path;
use mqtt_client::Options;
use serde_json::{Value, json};
use test_kit::guest::{cases, hook};

use super::{Rig, Service, publishing};
use crate::http::{Curl, check, listener};
use crate::support::eventually;
use crate::support::peer::{durable, will};

const MASK: &str = "(call $write PAYLOAD 'masked') PASS";

fn moving(topic: &str) -> String {
    format!("(call $write TOPIC '{topic}') PASS")
}

fn schema(filter: &str, keys: &str) -> String {
    format!("\n[[schema]]\nname = 's'\ntopics = ['{filter}']\n{keys}\n")
}

#[test]
fn a_moved_message_passes_the_schemas_and_earlier_hooks_of_its_new_topic() {
    let numbers =
        schema("to/#", "versions = [{ version = 1, json_schema.source = 'type: number' }]");
    let rig = Rig::started(&[
        ("a", &hook("publish", "(call $write PAYLOAD '{PAYLOAD}0') PASS"), "topics = ['to/#']"),
        (
            "b",
            &hook("publish", &moving("to/1")),
            &format!("topics = ['from']\nallow.publish = ['to/#']{numbers}"),
        ),
    ]);
    let (mut reader, mut pump) = (rig.reader("reader", "to/#"), rig.peer("pump"));
    assert_eq!(["text", "7"].map(|payload| pump.publish("from", payload).0), [0x99, 0]);
    assert_eq!(reader.message(), "to/1 70");
    for payload in ["text", "8"] {
        drop(rig.peer_with(&Options::new("mortal").will(will("from", payload, 0))));
    }
    assert_eq!(reader.message(), "to/1 80");
}

#[test]
fn the_replay_of_a_bridges_dead_letter_is_modified_once_by_the_current_hook() {
    let append = hook("deliver", "(call $write PAYLOAD '{PAYLOAD}0') PASS");
    for first in ["PASS", "(call $write PAYLOAD '8') PASS"].map(|it| hook("deliver", it)) {
        let mut remote = Rig::new();
        remote.start_with(&schema(
            "t",
            "versions = [{ version = 1, json_schema.source = 'type: string' }]",
        ));
        assert_eq!(remote.peer("probe").publish("t", "7").0, 0x99);
        let bridge = format!(
            "\n[[bridge]]\nname = 'out'\ntopics = [{{ direction = 'out', filter = 't' }}]\n\
             remote = {{ address = 'mqtt://{}' }}\n",
            remote.alone.address
        );
        let rig = Rig::started(&[("x", &first, &bridge)]);
        eventually("the bridge reads its topic", || rig.peer("pump").publish("t", "7").0 == 0);
        let request = r#"{"kind": "bridge", "name": "out"}"#;
        eventually("it is a dead letter", || {
            rig.call::<Value>("POST", path::DEAD_LETTERS_LIST, request)["total"] == 1
        });
        remote.write("");
        remote.restart();
        let mut far = remote.reader("far", "t");
        rig.edit(&rig.table("x", &append, &bridge));
        rig.until_runs("x", &append);
        rig.call::<Value>("POST", path::DEAD_LETTERS_REPLAY, request);
        assert_eq!(far.message(), "t 70");
    }
}

#[test]
fn a_bridge_subscribes_only_after_a_slow_hook_has_passed_its_newer_retained_value() {
    let (service, remote) = (Service::start(), Rig::started(&[]));
    remote.peer("pump").retain("t", "old");
    let tables = format!(
        "{}[[bridge]]\nname = 'b'\ntopics = [{{ direction = 'both', filter = 't' }}]\n\
         remote = {{ address = 'mqtt://{}' }}\n",
        service.grant(),
        remote.alone.address
    );
    let ask = format!("(drop {}) PASS", service.post("''"));
    let module = hook("deliver", &cases("CLIENT_ID", &[("bridge/b", &ask)], "PASS"));
    let mut rig = Rig::started(&[("slow", &module, &tables)]);
    assert_eq!(rig.reader("near", "t").message(), "t old");
    rig.peer("pump").retain("t", "new");
    let _interrupted = service.next();
    rig.restart();
    let call = service.next();
    let (mut near, mut far) = (rig.reader("near", "t"), remote.reader("far", "t"));
    assert_eq!([near.message(), far.message()], ["t new", "t old"]);
    call.answer(200, "");
    assert_eq!(far.message(), "t new");
    assert_eq!(rig.reader("late", "t").message(), "t new");
}

/// A Sparkplug device birth in which alias 1 is a metric with a one-letter name.
fn birth(name: char) -> String {
    format!("\x08\x01\x12\x09\x0a\x01{name}\x10\x01\x20\x04\x58\x01\x18\x01")
}

const BIRTH: &str = "spBv1.0/g/DBIRTH/n/d";
const DATA: &str = "spBv1.0/g/DDATA/n/d";
/// A value for alias 1, at the time 1.
const VALUE: &str = "\x08\x01\x12\x04\x10\x01\x58\x01\x18\x01";
/// Publishes the name of each value on `names`.
const NAMING_RULE: &str = "[[rule]]\nname = 'r'\n\
    sql = 'SELECT spb_decode(payload) AS data FROM \"spBv1.0/+/DDATA/#\"'\n\
    actions = [{ republish = { topic = 'names', qos = 1, payload = '${data.metrics[1].name}' } }]\n";
/// Replaces each value with its name.
const NAMING_SCHEMA: &str = "[[schema]]\nname = 't'\ntopics = ['spBv1.0/+/DDATA/#']\n\
    transform = \"SELECT map_get('name', first(map_get('metrics', spb_decode(payload)))) AS mqtt.payload\"\n";

fn aware() -> String {
    schema("spBv1.0/#", "versions = [{ version = 1, sparkplug_b = {} }]")
}

#[test]
fn a_transformation_reads_the_births_of_its_own_http_batch() {
    let Some((table, address)) = listener("") else { return };
    let mut rig = Rig::new();
    rig.start_with(&(table + &aware() + NAMING_SCHEMA));
    let mut host = rig.reader("host", DATA);
    let line = |topic, payload: &str| json!({"topic": topic, "payload": payload, "qos": 1});
    let lines =
        ['a', 'b'].map(|it| format!("{}\n{}\n", line(BIRTH, &birth(it)), line(DATA, VALUE)));
    check(&Curl::plain(address).key("k").post("/topics", &lines.concat()), 200, "");
    assert_eq!(host.messages(), ['a', 'b'].map(|it| format!("{DATA} {it}")));
}

#[test]
fn a_transformation_reads_the_births_that_a_hook_publishes_before_its_message() {
    let hex = |text: &str| String::from_iter(text.bytes().map(|it| format!("\\{it:02x}")));
    let code = ['a', 'b'].map(|it| {
        let publish = |topic, payload| format!("(drop {})", publishing(topic, &hex(payload)));
        publish(BIRTH, &birth(it)) + &publish(DATA, VALUE)
    });
    let keys = format!("topics = ['go']\nallow.publish = ['spBv1.0/#']{}{NAMING_SCHEMA}", aware());
    let rig = Rig::started(&[("node", &hook("publish", &(code.concat() + " PASS")), &keys)]);
    let mut host = rig.reader("host", DATA);
    rig.peer("pump").pass("go", "", 1);
    assert_eq!(host.messages(), ['a', 'b'].map(|it| format!("{DATA} {it}")));
}

#[test]
fn the_certificate_of_a_moved_birth_follows_it_under_a_flagging_schema() {
    let keys = "topics = ['spBv1.0/old/#']\nallow.publish = ['spBv1.0/#']";
    let rig = Rig::started(&[(
        "move",
        &hook("publish", &moving(BIRTH)),
        &format!("{keys}{}on_failure.action = 'flag'", aware()),
    )]);
    let mut host = rig.reader("host", "$sparkplug/#");
    rig.peer("node").pass("spBv1.0/old/DBIRTH/n/d", &birth('a'), 1);
    assert_eq!(host.message(), format!("$sparkplug/certificates/{BIRTH} {}", birth('a')));
}

#[test]
fn replayed_sparkplug_messages_never_mix_two_births() {
    let tables = aware() + NAMING_RULE;
    let failing = hook("deliver", &cases("CLIENT_ID", &[("host", "unreachable")], "PASS"));
    let rig = Rig::started(&[("x", &failing, &tables)]);
    let host = rig.reader("host", "$sparkplug/#").subscribed(DATA);
    let (mut names, mut node) = (rig.reader("names", "names"), rig.peer("node"));
    node.pass(BIRTH, &birth('a'), 1);
    node.pass(DATA, VALUE, 1);
    assert_eq!(names.message(), "names a");
    let letters = |kind, name| {
        let request = json!({"kind": kind, "name": name}).to_string();
        rig.call::<Value>("POST", path::DEAD_LETTERS_LIST, &request)["total"].as_u64()
    };
    // The certificate has QoS 1 like its birth.
    eventually("both are dead letters", || letters("extension", "x") == Some(2));
    host.leave();
    node.pass(BIRTH, &birth('b').replacen('\x01', "\x02", 1), 1);
    rig.call::<Value>("POST", path::DEAD_LETTERS_REPLAY, r#"{"kind": "extension", "name": "x"}"#);
    eventually("the rule refuses the old value", || letters("rule", "r") == Some(1));
    node.pass(DATA, VALUE, 1);
    assert_eq!(names.message(), "names b");
}

#[test]
fn a_deliver_hook_covers_the_dead_letter_announcements_that_a_bridge_sends() {
    let remote = Rig::started(&[]);
    let tables = format!(
        "\n[[bridge]]\nname = 'out'\ntopics = [{{ direction = 'out', filter = 'dead-letter/#' }}]\n\
         remote = {{ address = 'mqtt://{}' }}\n\
         [[rule]]\nname = 'r'\nsql = 'SELECT json_decode(payload) AS body FROM \"t\"'\n\
         actions = [{{ republish = {{ topic = 'parsed' }} }}]\n",
        remote.alone.address
    );
    let (mut far, rig) =
        (remote.reader("far", "#"), Rig::started(&[("mask", &hook("deliver", MASK), &tables)]));
    eventually("the rule reads its topic", || rig.peer("pump").publish("t", "secret").0 == 0);
    assert_eq!(far.message(), "dead-letter/r masked");
}

#[test]
fn events_expose_to_rules_only_data_that_passed_the_hook() {
    let numbers = "versions = [{ version = 1, json_schema.source = 'type: number' }]";
    let tables = schema("t", &format!("{numbers}\non_failure.action = 'flag'"))
        + "[[rule]]\nname = 'r'\nordered = true\n\
           sql = 'SELECT reason, payload FROM \"$events/message_dropped\", \"$events/schema_validation_failed\"'\n\
           actions = [{ republish = { topic = 'events', qos = 1, payload = '<${payload}>' } }]\n";
    let module = hook("publish", &cases("PAYLOAD", &[("1", "unreachable")], MASK));
    let rig = Rig::started(&[("mask", &module, &format!("topics = ['t']{tables}"))]);
    let (mut events, mut pump) = (rig.reader("events", "events"), rig.peer("pump"));
    assert_eq!(["1", "2", "flagged"].map(|it| pump.publish("t", it).0), [0x83, 0, 0]);
    let masked = "events <masked>";
    assert_eq!(events.messages(), ["events <>", masked, masked, masked]);
}

#[test]
fn a_birth_that_is_not_stored_voids_the_earlier_one() {
    let rule = NAMING_RULE.replace(".name}", "}");
    let large = birth('b') + "\x2a\x7f" + &"x".repeat(127);
    let module = hook("publish", &cases("CLIENT_ID", &[("unlucky", "unreachable")], "PASS"));
    let keys = format!("topics = ['spBv1.0/#']{}{rule}[retained]\nbytes_max = 200\n", aware());
    let rig = Rig::started(&[("x", &module, &keys)]);
    let mut names = rig.reader("names", "names");
    for (node, name) in [("unlucky", None), ("large", Some("b"))] {
        rig.peer("node").pass(BIRTH, &birth('a'), 1);
        let mut pump = rig.peer(node);
        pump.pass(BIRTH, &large, 0);
        pump.pass("barrier", "", 1);
        rig.peer("node").pass(DATA, VALUE, 1);
        let metric: Value = names.message_with(|it| serde_json::from_slice(it.payload)).unwrap();
        assert_eq!(metric["name"].as_str(), name);
        rig.reader("host", "$sparkplug/#").assert_quiet();
    }
}

#[test]
fn the_stored_birth_is_the_one_that_hosts_got() {
    let rig = Rig::started(&[("mask", &hook("publish", MASK), &aware())]);
    let mut host = rig.reader("host", "$sparkplug/#");
    rig.peer("node").pass(BIRTH, &birth('a'), 1);
    assert_eq!(host.message(), "$sparkplug/certificates/spBv1.0/g/DBIRTH/n/d masked");
}

#[test]
fn queued_sparkplug_data_keeps_the_names_of_its_own_birth_across_a_restart() {
    let tables = aware() + NAMING_RULE;
    let mut rig = Rig::started(&[(
        "down",
        &hook("publish", "unreachable"),
        &format!("topics = ['names']{tables}"),
    )]);
    rig.peer_with(&durable("reader")).subscribed("names").leave();
    let mut node = rig.peer("node");
    for name in ['a', 'b', 'c'] {
        node.pass(BIRTH, &birth(name), 0);
        node.pass(DATA, VALUE, 1);
    }
    rig.write(&tables);
    rig.restart();
    assert_eq!(
        rig.peer_with(&durable("reader")).sorted_messages(),
        ["names a", "names b", "names c"]
    );
}

#[test]
fn many_faulty_clients_do_not_switch_a_hook_off_for_another() {
    for name in ["publish", "deliver"] {
        let module = hook(name, &cases("PAYLOAD", &[("bad", "unreachable")], MASK));
        let rig = Rig::started(&[("mask", &module, "on_failure = 'continue'")]);
        let mut reader = rig.reader("reader", "t");
        for number in 0..60 {
            rig.peer(&format!("faulty-{}", number % 10)).pass("t", "bad", 1);
            assert_eq!(reader.message(), "t bad");
        }
        rig.peer("good").pass("t", "secret", 1);
        assert_eq!(reader.message(), "t masked", "{name}");
    }
}

#[test]
fn a_retry_after_a_hook_failure_does_not_count_as_a_repeat() {
    let service = Service::start();
    let module = hook(
        "publish",
        &format!("(if (i32.ne {} 200) (then unreachable)) PASS", service.post("''")),
    );
    let rig = Rig::started(&[(
        "ask",
        &module,
        &(service.grant() + &schema("t", "behaviour.forbid_repeats = true")),
    )]);
    let (_reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    for (status, code) in [(503, 0x83), (200, 0)] {
        pump.send("t", "same", 1);
        service.next().answer(status, "");
        assert_eq!(pump.acknowledgement().0, code);
    }
    assert_eq!(pump.publish("t", "same").0, 0x99);
}

#[test]
fn a_dead_letter_is_replayed_through_the_corrected_hook() {
    let rig = Rig::started(&[(
        "x",
        &hook("deliver", &cases("PAYLOAD", &[("bad", "unreachable")], "PASS")),
        "",
    )]);
    let (mut reader, mut pump) = (rig.reader("reader", "#"), rig.peer("pump"));
    ["bad", "good"].into_iter().for_each(|payload| pump.pass("t", payload, 1));
    assert_eq!(reader.message(), "t good");
    rig.edit(&rig.table("x", &hook("deliver", MASK), ""));
    rig.until_runs("x", &hook("deliver", MASK));
    let replayed: Value =
        rig.call("POST", path::DEAD_LETTERS_REPLAY, r#"{"kind": "extension", "name": "x"}"#);
    assert_eq!((replayed["taken"].as_u64(), reader.message()), (Some(1), "t masked".into()));
}

#[test]
fn a_deliver_hook_covers_the_stored_copy_of_a_birth() {
    let rig = Rig::started(&[("mask", &hook("deliver", MASK), &aware())]);
    rig.peer("node").pass(BIRTH, &birth('a'), 1);
    assert!(rig.reader("host", "$sparkplug/#").message().ends_with("/d masked"));
}

#[test]
fn delayed_messages_keep_their_order_after_a_failure() {
    let service = Service::start();
    let module = hook(
        "publish",
        &format!("(if (i32.ne {} 200) (then unreachable)) PASS", service.post("'{PAYLOAD}'")),
    );
    let rig = Rig::started(&[("ask", &module, &service.grant())]);
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    ["1", "2"].into_iter().for_each(|payload| pump.pass("$delayed/1/t", payload, 1));
    for (payload, status) in [("1", 503), ("1", 200), ("2", 200)] {
        service.asked(payload).answer(status, "");
    }
    assert_eq!(reader.messages(), ["t 1", "t 2"]);
}

#[test]
fn a_replay_transforms_a_dead_letter_once_and_removes_a_rejected_one() {
    let append = hook("publish", "(call $write PAYLOAD '{PAYLOAD}0') PASS");
    let failing = hook("publish", &cases("PAYLOAD", &[("good0", "PASS")], "unreachable"));
    let corrected = hook("publish", &cases("PAYLOAD", &[("20", "REFUSE")], "PASS"));
    let rig = Rig::started(&[("a", &append, ""), ("b", &failing, "")]);
    let (mut reader, mut pump) = (rig.reader("reader", "t/#"), rig.peer("pump"));
    ["1", "2"].into_iter().for_each(|it| pump.pass(&format!("$delayed/1/t/{it}"), it, 1));
    let request = r#"{"kind": "extension", "name": "b"}"#;
    eventually("both are dead letters", || {
        pump.pass("other", "good", 1);
        rig.call::<Value>("POST", path::DEAD_LETTERS_LIST, request)["total"] == 2
    });
    rig.edit(&(rig.table("a", &append, "") + &rig.table("b", &corrected, "")));
    rig.until_runs("b", &corrected);
    let replayed: Value = rig.call("POST", path::DEAD_LETTERS_REPLAY, request);
    assert_eq!((replayed["taken"].as_u64(), reader.message()), (Some(2), "t/1 10".into()));
    reader.assert_quiet();
}
