//! The `deliver` hook on every delivery path.

use mqtt_client::{Options, Packet};
use test_kit::guest::{cases, hook};

use super::{Rig, Service};
use crate::support::peer::{durable, shown};

/// Payloads that are not delivered, except the first to `boss`.
const WITHHELD: [&str; 3] = ["secret", "noise", "bug"];

/// Addresses each message to its receiver.
fn postman() -> Vec<u8> {
    let secret = ("secret", "(select PASS REFUSE (call $is CLIENT_ID 'boss'))");
    let address = "(call $write PAYLOAD '{PAYLOAD} for {CLIENT_ID}') PASS";
    hook(
        "deliver",
        &cases("PAYLOAD", &[secret, ("noise", "DISCARD"), ("bug", "unreachable")], address),
    )
}

#[test]
fn each_receiver_gets_its_own_version_of_live_and_retained_messages() {
    let rig = Rig::started(&[("post", &postman(), "topics = ['t/#']")]);
    let (mut pump, mut boss) = (rig.peer("pump"), rig.reader("boss", "#"));
    let mut readers = [
        ("clean", rig.reader("clean", "#")),
        ("durable", rig.peer_with(&durable("durable")).subscribed("#")),
        ("member", rig.reader("member", "$share/g/#")),
    ];
    for qos in 0..=2 {
        for payload in WITHHELD {
            pump.pass("t/live", payload, qos);
            pump.pass("t/live", "x", qos);
            if payload == "secret" {
                assert_eq!(boss.message(), "t/live secret");
            }
            assert_eq!(boss.message(), "t/live x for boss");
            for (name, reader) in &mut readers {
                let got = reader.message_with(|it| (shown(it), it.qos.as_u8()));
                assert_eq!(got, (format!("t/live x for {name}"), qos));
            }
        }
    }
    pump.pass("other", "secret", 1);
    assert_eq!(readers[0].1.message(), "other secret");

    pump.retain("t/kept/a", "secret");
    pump.retain("t/kept/b", "x");
    for options in [Options::new("late"), durable("later")] {
        let mut reader = rig.peer_with(&options).subscribed("t/kept/#");
        let got = reader.message_with(|it| (shown(it), it.retain));
        assert_eq!(got, (format!("t/kept/b x for {}", options.client_id()), true));
        reader.assert_quiet();
    }
    assert_eq!(rig.reader("boss", "t/kept/a").message(), "t/kept/a secret");
}

#[test]
fn queued_durable_and_resent_messages_are_changed_once_and_withheld_ones_hold_up_nothing() {
    let mut rig = Rig::started(&[("post", &postman(), "")]);
    let mut narrow = rig.peer_with(&Options::new("narrow").receive_maximum(1)).subscribed("t");
    rig.peer_with(&durable("away")).subscribed("t").leave();
    let mut pump = rig.peer("pump");
    for qos in [1, 2] {
        WITHHELD.into_iter().for_each(|payload| pump.pass("t", payload, qos));
        pump.pass("t", &qos.to_string(), qos);
    }
    assert_eq!(narrow.messages(), ["t 1 for narrow", "t 2 for narrow"]);

    rig.restart();
    let options = durable("away").receive_maximum(1);
    let mut away = rig.peer_with(&options);
    let Packet::Publish(unacknowledged) = away.packet() else { panic!("no PUBLISH") };
    assert_eq!(shown(&unacknowledged), "t 1 for away");
    drop(away);
    let mut away = rig.peer_with(&options);
    assert_eq!(away.messages(), ["t 1 for away", "t 2 for away"]);
    rig.peer("pump").pass("t", "3", 1);
    assert_eq!(away.message(), "t 3 for away");
}

#[test]
fn a_delivery_that_waits_for_http_keeps_its_order_and_holds_back_only_its_receiver() {
    let service = Service::start();
    let ask = format!(
        "(if (i32.ne {} 200) (then (return REFUSE))) (call $write PAYLOAD '{{RESULT}}') PASS",
        service.post("'{PAYLOAD}'")
    );
    let body =
        cases("CLIENT_ID", &[("quick", "PASS")], &cases("PAYLOAD", &[("plain", "PASS")], &ask));
    let rig = Rig::started(&[("post", &hook("deliver", &body), &service.grant())]);
    let (mut pump, mut quick) = (rig.peer("pump"), rig.reader("quick", "t"));
    for options in [Options::new("clean"), durable("durable")] {
        let mut slow = rig.peer_with(&options).subscribed("t");
        for qos in 0..=2 {
            ["1", "plain", "2", "3"].into_iter().for_each(|payload| pump.pass("t", payload, qos));
            let first = service.asked("1");
            assert_eq!(quick.messages(), ["t 1", "t plain", "t 2", "t 3"]);
            first.answer(200, "one");
            service.asked("2").answer(403, "");
            service.asked("3").answer(200, "three");
            assert_eq!(slow.messages(), ["t one", "t plain", "t three"], "QoS {qos}");
        }
        slow.leave();
    }

    pump.retain("kept", "4");
    let mut late = rig.reader("late", "kept");
    let held = service.asked("4");
    quick.assert_quiet();
    held.answer(200, "four");
    assert_eq!(late.message_with(|it| (shown(it), it.retain)), ("kept four".into(), true));
}

#[test]
fn a_message_of_qos_1_outlasts_a_series_of_poison_messages() {
    let rig = Rig::started(&[("post", &postman(), "")]);
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    (0..5).for_each(|_| pump.send("t", "bug", 1));
    pump.send("t", "x", 1);
    assert_eq!(reader.message(), "t x for reader");
    rig.until_logged("post", "became a dead letter");
}
