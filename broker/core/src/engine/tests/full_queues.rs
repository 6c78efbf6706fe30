//! Tests `whenFull: Refuse` for in-memory sessions.

use broker_config::SessionWhenFull;

use super::bus::Bus;
use super::overload::with_queues;
use super::rig::*;
use super::streams::with_window;
use crate::codec::packet::*;
use crate::engine::SharedSubscriptionStrategy;

#[test]
fn a_full_in_memory_queue_refuses_its_topics_on_every_worker_until_it_drains_or_ends() {
    for (filter, engine) in ["+", "$share/g/t"].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let mut bus = Bus::durable(2, SharedSubscriptionStrategy::RoundRobin);
        for limits in bus.rigs.iter_mut().map(|it| &mut it.engine.config.sessions) {
            (limits.queued_messages_max, limits.when_full) = (4, SessionWhenFull::Refuse);
        }
        let slow = bus.rigs[0].connect(with_window(connect("slow"), 1));
        bus.subscribe(0, slow, filter, AtLeastOnce);
        let device = bus.rigs[engine].client("device");
        let accepted = |bus: &mut Bus, topic| {
            let rig = &mut bus.rigs[engine];
            (1..=9).for_each(|id| {
                rig.send(device, &Packet::Publish(publish(topic, AtLeastOnce, id, "0")))
            });
            bus.carry();
            bus.rigs[engine].received(device).iter().filter(|it| !it.contains("0x97")).count()
        };
        let count = [5, 9][engine];
        assert_eq!(["t", "t", "t/other"].map(|it| accepted(&mut bus, it)), [count, 0, 9]);
        assert_eq!(bus.rigs[0].consume(slow).len(), count);
        bus.carry();
        assert_eq!(accepted(&mut bus, "t"), count);
        bus.rigs[0].lose(slow);
        bus.rigs[0].wait(100);
        bus.carry();
        assert_eq!(accepted(&mut bus, "t"), 9);
    }
}

#[test]
fn at_the_total_limit_in_memory_queues_keep_every_acknowledged_message() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    rig.engine.config.sessions.queued_messages_total_max = 2;
    let device = rig.client("device");
    let slow = ["a", "b", "c"].map(|name| {
        let slow = rig.connect(with_window(connect(name), 1));
        rig.subscribe(slow, name, AtLeastOnce);
        (0..9).for_each(|_| rig.send(device, &Packet::Publish(publish(name, AtLeastOnce, 1, "0"))));
        (slow, rig.received(device).iter().filter(|it| *it == "PUBACK #1").count())
    });
    assert_eq!(
        slow.map(|(at, accepted)| (accepted, rig.consume(at).len())),
        [(3, 3), (2, 2), (2, 2)]
    );
}

#[test]
fn a_full_in_memory_member_does_not_refuse_for_a_free_one() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let [full, free, device] = ["full", "free", "device"].map(|it| rig.client(it));
    for (at, filter) in [(full, "t"), (full, "$share/g/jobs"), (free, "$share/g/jobs")] {
        rig.subscribe(at, filter, AtLeastOnce);
    }
    (1..=9).for_each(|id| rig.put(device, AtLeastOnce, id, "0"));
    rig.send(device, &Packet::Publish(publish("jobs", AtLeastOnce, 1, "7")));
    assert_eq!(rig.consume(free), [7]);
}

#[test]
fn a_full_in_memory_member_refuses_messages_that_the_free_member_declines() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let mut small = connect("small");
    small.properties.packet_bytes_max = Some(100);
    let [hung, small, device] =
        [connect("hung"), small, connect("device")].map(|it| rig.connect(it));
    for at in [hung, small] {
        rig.subscribe(at, "$share/g/t", AtLeastOnce);
    }
    (0..30).for_each(|_| rig.put(device, AtLeastOnce, 1, &"0".repeat(200)));
    let accepted = rig.received(device).iter().filter(|it| *it == "PUBACK #1").count();
    assert_eq!([accepted, rig.consume(hung).len()], [10; 2]);
}

#[test]
fn all_topics_are_refused_once_half_of_the_reserve_is_used() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    rig.engine.config.sessions.queued_bytes_total_max = 1;
    for name in 0..200 {
        let slow = rig.connect(with_window(connect(&name.to_string()), 1));
        rig.subscribe(slow, &format!("$app/{name}"), AtLeastOnce);
    }
    let (device, payload) = (rig.client("device"), "0".repeat(100_000));
    let mut is_refused = |topic: &str| {
        rig.send(device, &Packet::Publish(publish(topic, AtLeastOnce, 1, &payload)));
        rig.received(device)[0].contains("0x97")
    };
    assert_eq!(
        ["$app/0", "$app/0", "$app/0", "other"].map(&mut is_refused),
        [false, false, true, false]
    );
    // The first message of each is sent, and the second is queued.
    let first = (1..200).find(|name| (0..2).any(|_| is_refused(&format!("$app/{name}"))));
    assert_eq!((first, is_refused("other")), (Some(168), true), "16 MiB are 168 messages");
}

#[test]
fn a_departing_members_messages_may_exceed_the_total_limit_of_durable_queues() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    rig.state.as_mut().unwrap().limits.bytes_total_max = 300;
    let members = [returning("offline"), connect("hung")].map(|it| rig.connect(it));
    for at in members {
        rig.subscribe(at, "$share/g/t", AtLeastOnce);
    }
    rig.lose(members[0]);
    let device = rig.client("device");
    (0..6).for_each(|number| rig.put(device, AtLeastOnce, 1, &format!("{number:0200}")));
    assert_eq!(rig.received(device), ["PUBACK #1"; 6]);
    rig.lose(members[1]);
    let back = rig.connect_returning("offline");
    assert_eq!(rig.consume(back), Vec::from_iter(0..6));
}
