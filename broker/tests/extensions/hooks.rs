//! Hook inputs and effects, and extension ordering.

use broker_admin_api::{DeviceDiagnosis, DeviceRefusal, PublishAnswer, RefusalKind, path};
use mqtt_client::ProtocolVersion::V311;
use mqtt_client::{Options, Packet};
use serde_json::json;
use test_kit::guest::{Module, cases, hook};

use super::{Rig, Service, assert_has, publishing, relay};
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::peer::{Peer, durable, reply, shown, will};

const TOO_HOT: (&str, &str) = ("hot", "(call $write REASON 'too hot') REFUSE");

/// Refuses `hot`, and adds a mark to other payloads.
fn marker(mark: &str) -> Vec<u8> {
    let add = format!("(call $write PAYLOAD '{{PAYLOAD}} {mark}') PASS");
    hook("publish", &cases("PAYLOAD", &[TOO_HOT], &add))
}

#[test]
fn publish_accepts_refuses_discards_and_changes_the_messages_of_its_topics() {
    let change = "(call $write PAYLOAD 'was {TOPIC} {QOS}') (call $write TOPIC 'out/{CLIENT_ID}')
        (call $append PROPERTIES 'unit') (call $append PROPERTIES 'bar')
        (call $write CONTENT_TYPE 'text/plain') (call $write RESPONSE_TOPIC 'back')
        (call $write CORRELATION_DATA '7') (call $set_number EXPIRY 3600L)
        (call $set_number RETAIN 1L) PASS";
    let quota = ("quota", "(call $set_number CODE 0x97L) REFUSE");
    let all = [TOO_HOT, quota, ("noise", "DISCARD"), ("change", change)];
    let module = hook("publish", &cases("PAYLOAD", &all, "PASS"));
    let rig = Rig::started(&[("gate", &module, "topics = ['in']\nallow.publish = ['out/#']")]);
    let (mut reader, mut pump) = (rig.reader("reader", "#"), rig.peer("pump"));

    assert_eq!(pump.publish("in", "hot"), reply(0x87, "extension gate: too hot"));
    pump.send("in", "quota", 2);
    assert_eq!(pump.acknowledgement(), reply(0x97, "extension gate: refused"));
    pump.pass("in", "hot", 0);
    let dropped = r#"messages_dropped_total{reason="extension_refused"}"#;
    eventually("the drops are counted", || number(rig.alone.metrics, dropped) == 3);
    for qos in 0..=2 {
        pump.pass("in", "noise", qos);
        pump.pass("in", "fine", qos);
        assert_eq!(reader.message(), "in fine");
    }
    pump.pass("other", "hot", 1);
    assert_eq!(reader.message(), "other hot");

    pump.pass("in", "change", 1);
    for mut reader in [reader, rig.reader("late", "out/#")] {
        reader.message_with(|message| {
            assert_eq!(shown(message), "out/pump was in 1");
            let it = message.properties;
            assert!(it.user_properties.iter().eq([("unit", "bar")]));
            assert_eq!((it.content_type, it.response_topic), (Some("text/plain"), Some("back")));
            assert_eq!(it.correlation_data, Some(&b"7"[..]));
            assert!(it.message_expiry_seconds.is_some_and(|seconds| seconds <= 3_600));
        });
    }
    let tally = rig.status("gate").tally;
    assert!(tally.refusals >= 3 && tally.failures == 0, "{tally:?}");
    assert_eq!(tally.hooks, ["publish"]);
}

#[test]
fn wills_delayed_messages_rules_and_the_admin_api_pass_publish_once() {
    let (mut rig, module) = (Rig::new(), marker("seen"));
    let tables = rig.table("gate", &module, "topics = ['in/#']") + &relay("r", "source", "in/rule");
    rig.start_with(&tables);
    rig.until_runs("gate", &module);
    let (mut reader, mut pump) = (rig.reader("reader", "in/#"), rig.peer("pump"));
    for payload in ["hot", "x"] {
        drop(rig.peer_with(&Options::new(payload).will(will("in/will", payload, 0))));
        let client_id = format!("durable-{payload}");
        drop(rig.peer_with(&durable(&client_id).will(will("in/durable-will", payload, 1))));
        pump.pass("$delayed/1/in/delayed", payload, 1);
        pump.pass("source", payload, 1);
    }
    let request = json!({"topic": "in/admin", "payload_base64": "eA==", "qos": 1});
    let _: PublishAnswer = rig.call("POST", path::MESSAGES_PUBLISH, &request.to_string());

    let ways = ["admin", "delayed", "durable-will", "rule", "will"];
    assert_eq!(reader.sorted_messages::<5>(), ways.map(|way| format!("in/{way} x seen")));
    rig.until_status("gate", |it| it.tally.refusals == 4);
    reader.assert_quiet();
    let [letter] = rig.dead_letters("r").try_into().unwrap();
    assert_has(&letter.reason, &["extension gate: too hot"]);
}

#[test]
fn extensions_run_behind_schemas_by_order_and_then_by_name_until_one_refuses() {
    let mut rig = Rig::new();
    let stop = hook("publish", &cases("PAYLOAD", &[("2 z", "REFUSE")], "PASS"));
    let all =
        [("b", marker("b"), 5), ("z", marker("z"), -1), ("a", marker("a"), 5), ("stop", stop, 0)];
    let tables =
        all.iter().map(|(name, module, n)| rig.table(name, module, &format!("order = {n}")));
    let schema = r#"[[schema]]
        name = "s"
        topics = ["t"]
        versions = [{ version = 1, json_schema.source = '{"type": "number"}' }]"#;
    let tables = String::from_iter(tables) + schema;
    rig.start_with(&tables);
    all.iter().for_each(|(name, module, _)| rig.until_runs(name, module));
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    let refusals = || ["z", "stop", "a", "b"].map(|name| rig.status(name).tally.refusals);

    assert_eq!(pump.publish("t", "hot").0, 0x99, "the schema refuses it first");
    assert_eq!(pump.publish("t", "2"), reply(0x87, "extension stop: refused"));
    assert_eq!(refusals(), [0, 1, 0, 0]);
    pump.pass("t", "1", 1);
    assert_eq!(reader.message(), "t 1 z a b", "the schema does not check the result");
}

/// Rejects `banned`, and reports connections and disconnections.
fn doorman() -> Module {
    let refuse = ("banned", "(call $write REASON 'not you') (call $set_number CODE 0x8aL) REFUSE");
    let admit = "(call $set_attribute 'door' '{LISTENER}')
        (call $log 1 '{CLIENT_ID} comes from {ADDRESS} with {PROTOCOL} {CLEAN_START} {KEEP_ALIVE}') PASS";
    let leave =
        "(call $attribute 'door') (call $log 1 '{CLIENT_ID} leaves by {RESULT}: {REASON}') PASS";
    let connect = cases("CLIENT_ID", &[refuse, ("odd", "REFUSE")], admit);
    Module::new().hook("connect", &connect).hook("disconnect", leave)
}

#[test]
fn connect_decides_before_the_connack_and_disconnect_learns_the_reason() {
    let rig =
        Rig::started(&[("door", &doorman().bytes(), "allow = { log = true, attributes = true }")]);
    let mut reader = rig.reader("reader", "#");
    let mut banned = Peer::open(rig.alone.address);
    let answer = banned.connect(&Options::new("banned").will(will("will", "x", 0)));
    assert_eq!(answer, reply(0x8a, "extension door: not you"));
    banned.assert_closed();
    assert_eq!(Peer::open(rig.alone.address).connect(&Options::new("odd")).0, 0x87);

    rig.peer_with(&durable("pump").keep_alive(600)).leave();
    assert_has(&rig.until_logged("door", "pump comes"), &["from 127.0.0.1:", "with 5 0 600"]);
    rig.until_logged("door", "pump leaves by plain: normal");
    drop(rig.old_peer("old"));
    assert_has(&rig.until_logged("door", "old comes"), &["with 4 1 0"]);
    rig.until_logged("door", "old leaves by plain: tcp_closed");
    let _both = [rig.peer("twin"), rig.peer("twin")];
    rig.until_logged("door", "twin leaves by plain: takenover");

    reader.assert_quiet();
    assert!(rig.status("door").tally.log.iter().all(|line| !line.text.contains("banned")));
}

#[test]
fn subscribe_and_unsubscribe_hooks_are_called_for_each_filter_and_may_change_it() {
    let refuse = "(call $write REASON 'no wildcards') (call $set_number CODE 0xa2L) REFUSE";
    let rename = "(call $write TOPIC 'new') (call $set_number QOS 1L) PASS";
    let subscribe =
        cases("TOPIC", &[("#", refuse), ("$share/g/#", refuse), ("old", rename)], "PASS");
    let unsubscribe = [("old", "(call $write TOPIC 'new') PASS"), ("alarm", "REFUSE")];
    let module = Module::new().hook("subscribe", &subscribe);
    let module = module.hook("unsubscribe", &cases("TOPIC", &unsubscribe, "PASS")).bytes();
    let rig = Rig::started(&[("filters", &module, "")]);
    let mut pump = rig.peer("pump");
    for options in [Options::new("clean"), durable("durable")] {
        let mut reader = rig.peer_with(&options);
        assert_eq!(reader.subscribe("$share/g/#"), reply(0xa2, "extension filters: no wildcards"));
        assert_eq!(reader.subscribe("$share/h/#"), reply(0xa2, "extension filters: no wildcards"));
        for filter in ["$share/h/new", "$share/h/old"] {
            assert_eq!(reader.subscribe("$share/h/old"), reply(1, ""));
            assert_eq!(reader.unsubscribe(filter), reply(0, ""));
        }
        reader.ask_for(&["alarm", "#", "old"]);
        let Packet::SubAck(answer) = reader.packet() else { panic!("no SUBACK") };
        assert!(answer.reason_codes.iter().map(|code| code.as_u8()).eq([2, 0xa2, 1]));
        ["old", "other", "new"].into_iter().for_each(|topic| pump.pass(topic, "x", 2));
        assert_eq!(reader.message_with(|it| (shown(it), it.qos.as_u8())), ("new x".into(), 1));

        assert_eq!(reader.unsubscribe("alarm"), reply(0x87, "extension filters: refused"));
        assert_eq!(reader.unsubscribe("old"), reply(0, ""));
        ["new", "alarm"].into_iter().for_each(|topic| pump.pass(topic, "x", 1));
        assert_eq!(reader.message(), "alarm x");
    }
}

#[test]
fn mqtt_3_clients_pass_the_same_hooks_and_get_mqtt_3_return_codes() {
    let publish = cases(
        "PAYLOAD",
        &[TOO_HOT, ("bug", "unreachable")],
        "(call $write PAYLOAD 'v{PROTOCOL}') PASS",
    );
    let module = doorman().hook("publish", &publish);
    let module = module.hook("subscribe", &cases("TOPIC", &[("#", "REFUSE")], "PASS"));
    let deliver = "(call $append PROPERTIES 'a') (call $append PROPERTIES 'b')
        (call $write PAYLOAD '{PAYLOAD} to v{PROTOCOL}') PASS";
    let rig = Rig::started(&[("all", &module.hook("deliver", deliver).bytes(), "")]);
    let mut odd = Peer::open_as(rig.alone.address, V311);
    assert!(odd.connect(&Options::new("odd")).0 >= 0x80);
    let (mut reader, mut pump) = (rig.old_peer("reader").subscribed("t"), rig.old_peer("pump"));
    assert_eq!(reader.subscribe("#").0, 0x80);
    for qos in 0..=2 {
        ["hot", "fine"].into_iter().for_each(|payload| pump.pass("t", payload, qos));
        assert_eq!(reader.message(), "t v4 to v4");
    }
    pump.send("t", "bug", 2);
    pump.assert_closed();
    rig.peer("new").pass("t", "fine", 1);
    assert_eq!(reader.message(), "t v5 to v4");
}

#[test]
fn start_prepares_each_instance_and_the_timer_fires_repeatedly() {
    let tick = "(if (i32.eqz (global.get $ready)) (then (return FAIL)))";
    let module = Module::new()
        .with("(global $ready (mut i32) 0)")
        .hook("start", "(global.set $ready 1) PASS")
        .hook("timer", &format!("{tick} {} PASS", publishing("tick", "{BROKER} {LEADER}")))
        .hook("publish", &cases("PAYLOAD", &[("bug", "unreachable")], &format!("{tick} PASS")));
    let keys = "timer_seconds = 1\ntopics = ['t']\nallow.publish = ['tick']";
    let rig = Rig::started(&[("clock", &module.bytes(), keys)]);
    let mut pump = rig.peer("pump");
    assert_eq!(pump.publish("t", "bug").0, 0x83);
    pump.pass("t", "in a new instance", 1);
    assert_eq!(rig.reader("reader", "tick").messages(), ["tick alone-0 1"; 2]);
    assert_eq!(rig.status("clock").tally.failures, 1);
}

#[test]
fn an_event_reaches_its_hook_at_least_once_even_if_the_broker_crashes_on_it() {
    let service = Service::start();
    let module = hook("event", &format!("{} PASS", service.post("'{TOPIC} {PAYLOAD}'")));
    let keys = service.grant() + "events = ['$events/session_subscribed']";
    let mut rig = Rig::started(&[("watch", &module, &keys)]);
    let _reader = rig.reader("reader", "a/#");
    let first = service.next();
    let text = first.request.text();
    let (topic, payload) = text.split_once(' ').unwrap();
    let event: serde_json::Value = serde_json::from_str(payload).unwrap();
    assert_eq!(topic, "$events/session_subscribed");
    assert_eq!((&event["clientid"], &event["topic"]), (&json!("reader"), &json!("a/#")));
    rig.until_status("watch", |it| it.queue.is_some_and(|queue| queue.messages == 1));

    rig.restart();
    let again = service.next();
    assert_has(&again.request.text(), &[topic, "reader", "a/#"]);
    again.answer(200, "");
    rig.until_status("watch", |it| it.queue.is_some_and(|queue| queue.messages == 0));
}

#[test]
fn the_device_registry_names_the_schema_or_extension_that_rejected_a_message() {
    let (mut rig, module) = (Rig::new(), marker("m"));
    let tables = rig.table("gate", &module, "topics = ['hooked']")
        + r#"[devices]
        enabled = true
        [[schema]]
        name = "readings"
        topics = ["typed"]
        versions = [{ version = 1, json_schema.source = '{"type": "number"}' }]"#;
    rig.start_with(&tables);
    rig.until_runs("gate", &module);
    for (topic, rule) in [("hooked", "extension gate"), ("typed", "readings")] {
        let (mut peer, request) = (rig.peer(topic), json!({"client_id": topic}).to_string());
        assert!(peer.publish(topic, "hot").0 >= 0x80);
        let session: serde_json::Value = rig.call("POST", path::CLIENTS_DESCRIBE, &request);
        assert_eq!(session["dropped_messages"], 1);
        drop(peer);
        eventually(topic, || {
            let found: DeviceDiagnosis = rig.call("POST", path::DEVICES_DESCRIBE, &request);
            let is_named =
                |it: &DeviceRefusal| it.kind == RefusalKind::Validation && it.rule.contains(rule);
            anyhow::ensure!(found.refusal.as_ref().is_some_and(is_named), "{found:?}");
            Ok(())
        });
    }
}
