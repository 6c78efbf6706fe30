//! Tests that a waiting hook pauses only its connection, not the worker.

use std::collections::BTreeSet;

use broker_core::codec::packet::Packet;
use mqtt_client::{Options, ProtocolVersion, request};
use test_kit::guest::{Module, cases, hook};

use super::{Rig, Service};
use crate::support::peer::{Peer, reply, reply_of, shown};

/// Replaces the payload `ask` with the service's answer.
fn asking(service: &Service) -> Vec<u8> {
    let ask = service.post("'{CLIENT_ID}'") + "(call $write PAYLOAD '{RESULT}') PASS";
    hook("publish", &cases("PAYLOAD", &[("ask", &ask)], "PASS"))
}

#[test]
fn a_waiting_publisher_keeps_its_order_while_others_proceed() {
    let service = Service::start();
    let rig = Rig::started(&[("ask", &asking(&service), &(service.grant() + "topics = ['t']"))]);
    let (mut reader, mut slow) = (rig.reader("reader", "#"), rig.peer("slow"));
    for qos in 0..=1 {
        slow.send("t", "ask", qos);
        slow.send("t", "second", qos);
        slow.send("unhooked", "third", qos);
        let held = service.asked("slow");
        rig.peer("other").pass("t", "meanwhile", 1);
        assert_eq!(reader.message(), "t meanwhile");
        held.answer(200, "first");
        assert_eq!(reader.messages(), ["t first", "t second", "unhooked third"]);
        (0..3 * qos).for_each(|_| assert_eq!(slow.acknowledgement(), reply(0, "")));
    }
    slow.send("t", "ask", 2);
    service.asked("slow").answer(200, "once");
    assert_eq!((slow.acknowledgement(), reader.message()), (reply(0, ""), "t once".into()));

    slow.send("t", "ask", 0);
    slow.send("t", "last", 0);
    slow.write(|out| out.extend(request::DISCONNECT));
    drop(slow);
    service.asked("slow").answer(200, "before it left");
    assert_eq!(reader.messages(), ["t before it left", "t last"]);
}

#[test]
fn calls_wait_concurrently_and_further_ones_queue_for_an_instance() {
    let service = Service::start();
    let keys = service.grant() + "limits.concurrency = 2";
    let rig = Rig::started(&[("ask", &asking(&service), &keys)]);
    let mut reader = rig.reader("reader", "t");
    let mut pumps = ["a", "b", "c", "d", "e"].map(|client_id| rig.peer(client_id));
    pumps[0].send("t", "ask", 1);
    let first = service.asked("a");
    pumps[1..].iter_mut().for_each(|pump| pump.send("t", "ask", 1));
    for _ in 1..pumps.len() {
        let held = service.next();
        let client_id = held.request.text();
        held.answer(200, &client_id);
    }
    assert_eq!(reader.sorted_messages(), ["t b", "t c", "t d", "t e"]);
    first.answer(200, "a");
    assert_eq!(reader.message(), "t a");
    pumps.iter_mut().for_each(|pump| assert_eq!(pump.acknowledgement(), reply(0, "")));
}

#[test]
fn the_waiting_calls_of_all_extensions_share_one_memory_budget() {
    let (service, mut rig) = (Service::start(), Rig::new());
    // A quarter of the memory is for running calls, so four of them fit.
    rig.replace("[policy]", "[limits]\nmemory_bytes_max = 1073741824\n[policy]");
    let (names, module) = (["a", "b", "c", "d", "e", "f"], asking(&service));
    let keys = |name| {
        format!("{}topics = ['{name}']\nlimits.memory_bytes = {}", service.grant(), 64 << 20)
    };
    rig.start_with(&names.map(|name| rig.table(name, &module, &keys(name))).concat());
    names.iter().for_each(|name| rig.until_runs(name, &module));
    let mut devices = names.map(|name| rig.peer(name));
    devices.iter_mut().zip(names).for_each(|(device, name)| device.send(name, "ask", 1));
    let mut running = Vec::from_iter((0..4).map(|_| service.next()));
    for _ in 0..2 {
        names.iter().for_each(|name| drop(rig.status(name)));
        assert!(service.is_idle());
        running.remove(0).answer(200, "");
        running.push(service.next());
    }
    running.into_iter().for_each(|held| held.answer(200, ""));
    devices.iter_mut().for_each(|device| assert_eq!(device.acknowledgement(), reply(0, "")));
}

#[test]
fn workers_share_the_instances_if_one_for_each_does_not_fit() {
    let (module, mut rig) = (hook("publish", "REFUSE"), Rig::new());
    rig.replace("workers = 1", "workers = 32");
    // Half of the memory holds eight instances.
    rig.replace("[policy]", "[limits]\nmemory_bytes_max = 1073741824\n[policy]");
    let keys = format!("limits.memory_bytes = {}", 64 << 20);
    rig.start_with(&rig.table("guard", &module, &keys));
    rig.until_runs("guard", &module);
    let mut devices = Vec::from_iter((0..64).map(|number| rig.peer(&format!("device-{number}"))));
    for device in &mut devices {
        assert_eq!(device.publish("t", "x"), reply(0x87, "extension guard: refused"));
    }
}

#[test]
fn connect_and_subscribe_hooks_block_later_packets_and_a_hung_disconnect_hook_blocks_no_login() {
    let service = Service::start();
    let hooks = ["connect", "subscribe", "unsubscribe", "disconnect"];
    let module = hooks.iter().fold(Module::new(), |module, name| {
        let ask =
            format!("(select PASS REFUSE (i32.eq {} 200))", service.post(&format!("'{name}'")));
        module.hook(name, &cases("CLIENT_ID", &[("slow", &ask)], "PASS"))
    });
    let rig = Rig::started(&[("ask", &module.bytes(), &service.grant())]);
    let mut slow = Peer::open(rig.alone.address);
    slow.begin(&Options::new("slow"));
    slow.ask_for(&["t"]);
    slow.send("t", "own", 0);
    for name in ["connect", "subscribe"] {
        let held = service.asked(name);
        rig.reader("other", "x").assert_quiet();
        held.answer(200, "");
    }
    assert_eq!(slow.reply(), reply(0, ""));
    // A message may come before the SUBACK of its subscription.
    let mut next = || match slow.packet() {
        Packet::Publish(publish) => shown(&publish),
        other => format!("SUBACK {}", reply_of(&other).0),
    };
    assert_eq!(BTreeSet::from([next(), next()]), ["SUBACK 2".into(), "t own".into()].into());
    std::thread::scope(|scope| {
        scope.spawn(|| service.asked("unsubscribe").answer(403, ""));
        assert_eq!(slow.unsubscribe("t").0, 0x87);
    });

    slow.leave();
    let _held = service.asked("disconnect");
    let mut again = Peer::open(rig.alone.address);
    again.begin(&Options::new("slow"));
    service.asked("connect").answer(403, "");
    assert_eq!(again.reply().0, 0x87);
}

#[test]
fn an_mqtt_3_client_gets_no_unsuback_if_the_hook_fails() {
    let rig = Rig::started(&[("x", &hook("unsubscribe", "unreachable"), "")]);
    let mut old = rig.old_peer("old").subscribed("t");
    let id = old.next_id();
    old.write(|out| request::unsubscribe(ProtocolVersion::V311, id, &["t"], out).unwrap());
    old.assert_closed();
}

#[test]
fn a_call_whose_server_never_answers_ends_at_its_timeout() {
    let service = Service::start();
    let keys = service.grant() + "topics = ['t']\nlimits.timeout_ms = 300";
    let rig = Rig::started(&[("ask", &asking(&service), &keys)]);
    let (mut reader, mut pump, mut old) =
        (rig.reader("reader", "#"), rig.peer("pump"), rig.old_peer("old"));
    old.send("t", "ask", 1);
    assert_eq!(pump.publish("t", "ask"), reply(0x83, "extension ask has failed"));
    old.assert_closed();
    pump.pass("unhooked", "x", 1);
    assert_eq!(reader.message(), "unhooked x");
    rig.until_status("ask", |it| it.tally.failures + it.tally.skipped >= 2);
}
