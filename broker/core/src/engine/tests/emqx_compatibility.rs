//! Tests the behaviour that devices and backends written for EMQX depend on.

use broker_config::OnDenial;
use broker_policy::AclType;
use serde_json::{Value, json};

use super::events::{declare, declare_all, events, feed, lines};
use super::rig::*;
use super::two_engines::{carry, subscribe_at};
use crate::codec::packet::*;
use crate::codec::{ReasonCode, UserProperties};
use crate::engine::*;
use crate::state::Operation;
use crate::state::feeds::FeedOperation;

const CLIENTS: &str = "$SYS/brokers/+/clients/+/+";

fn ann(client_id: &str) -> Connect<'_> {
    Connect { user_name: Some("ann"), ..connect(client_id) }
}

#[test]
fn a_queue_subscription_shares_with_the_group_of_that_name_until_it_is_unsubscribed() {
    let mut rig = Rig::new();
    let [a, b, publisher] = ["a", "b", "p"].map(|name| rig.client(name));
    rig.subscribe(a, "$queue/t/#", AtMostOnce);
    rig.subscribe(b, "$share/$queue/t/#", AtMostOnce);
    let counts = |rig: &mut Rig| {
        (0..32)
            .for_each(|_| rig.send(publisher, &Packet::Publish(publish("t/x", AtMostOnce, 0, ""))));
        [a, b].map(|member| rig.received(member).len())
    };
    assert_eq!(counts(&mut rig), [16, 16]);
    rig.send(a, &unsubscribe(2, "$queue/t/#"));
    assert_eq!(rig.received(a), ["UNSUBACK #2 0x00"]);
    assert_eq!(counts(&mut rig), [0, 32]);
}

#[test]
fn a_queue_subscription_needs_permission_for_its_real_filter() {
    let acls = [(AclType::SubscribePattern, "keys/#", false)];
    let mut rig = Rig::with(EngineConfig::default(), policy(&["ann"], &acls));
    let client = rig.connect(ann("a"));
    rig.send(client, &subscribe(1, "$queue/keys/#", AtMostOnce));
    rig.send(client, &subscribe(2, "$queue/open/#", AtMostOnce));
    assert_eq!(rig.received(client), ["SUBACK #1 0x87", "SUBACK #2 0x00"]);
}

#[test]
fn a_denial_disconnects_as_configured_and_the_message_is_dropped() {
    let acls =
        [(AclType::PublishClientSend, "no", false), (AclType::SubscribePattern, "no", false)];
    for (on_denial, expected) in [
        (OnDenial::Reject, [false, false, false]),
        (OnDenial::DisconnectPublisher, [true, true, false]),
        (OnDenial::Disconnect, [true, true, true]),
    ] {
        let config = EngineConfig::default().with(|it| it.mqtt.on_denial = on_denial);
        let mut rig = Rig::with(config, policy(&["ann"], &acls));
        let watcher = rig.client("watcher");
        rig.subscribe(watcher, "no", AtMostOnce);
        let packets = [
            Packet::Publish(publish("no", AtMostOnce, 0, "x")),
            Packet::Publish(publish("no", AtLeastOnce, 1, "x")),
            subscribe(1, "no", AtMostOnce),
        ];
        let closed = packets.map(|packet| {
            let client = rig.connect(ann("a"));
            rig.send(client, &Packet::Publish(publish("unheard", AtLeastOnce, 9, "x")));
            assert!(!rig.is_closed(client));
            rig.send(client, &packet);
            let is_told = rig.received(client).iter().any(|it| it.starts_with("DISCONNECT 0x87"));
            assert_eq!(is_told, rig.is_closed(client));
            is_told
        });
        assert_eq!((closed, rig.received(watcher).len()), (expected, 0), "{on_denial:?}");
    }
}

#[test]
fn client_topics_exist_only_when_enabled_and_keep_the_client_id_in_one_level() {
    for is_on in [false, true] {
        let config = EngineConfig::default().with(|it| it.mqtt.emqx_compatibility = is_on);
        let mut rig = Rig::with(config, open_policy());
        let backend = rig.client("backend");
        rig.subscribe(backend, CLIENTS, AtMostOnce);
        let device = rig.connect(Connect { keep_alive_seconds: 30, ..connect("a/+#") });
        rig.lose(device);
        let got = rig.received(backend);
        assert_eq!(got.len(), if is_on { 2 } else { 0 }, "{got:?}");
        for (packet, event) in got.iter().zip(["connected", "disconnected"]) {
            let topic = format!("PUBLISH $SYS/brokers/dunlin/clients/a%2F%2B%23/{event} q0");
            assert!(packet.starts_with(&topic), "{packet}");
        }
    }
}

#[test]
fn the_connected_topic_has_the_session_expiry_in_milliseconds() {
    let config = EngineConfig::default().with(|it| it.mqtt.emqx_compatibility = true);
    let mut rig = Rig::with(config, open_policy());
    let backend = rig.client("backend");
    rig.subscribe(backend, CLIENTS, AtMostOnce);
    rig.connect(returning("device"));
    let got = rig.received(backend).concat();
    assert!(got.contains(":3600000"), "{got}");
}

#[test]
fn a_client_cannot_forge_a_client_topic() {
    let config = EngineConfig::default().with(|it| it.mqtt.emqx_compatibility = true);
    let acls = [(AclType::PublishClientSend, "$SYS/#", true)];
    let mut rig = Rig::with(config, policy(&["ann"], &acls));
    let (forger, backend) = (rig.connect(ann("forger")), rig.client("backend"));
    rig.subscribe(backend, CLIENTS, AtMostOnce);
    let topic = "$SYS/brokers/dunlin/clients/pump/disconnected";
    rig.send(forger, &Packet::Publish(publish(topic, AtMostOnce, 0, "{}")));
    assert_eq!(rig.received(backend), [""; 0]);
}

#[test]
fn in_emqx_mode_a_message_that_only_a_rule_reads_has_no_subscribers() {
    for (is_on, expected) in [(false, &["free"][..]), (true, &["free", "read/only"])] {
        let config = EngineConfig::default().with(|it| it.mqtt.emqx_compatibility = is_on);
        let mut rig = Rig::durable_with(config);
        let feeds = [("rule", "$events/message_dropped"), ("other", "read/#")];
        let feeds = feeds.map(|(name, filter)| feed(name, &[filter])).into();
        rig.commit(&Operation::Feed(FeedOperation::Declare { serial: 1, feeds }));
        let (live, durable) = (rig.client("live"), rig.connect(returning("durable")));
        rig.subscribe(live, "read/live", AtMostOnce);
        rig.subscribe(durable, "read/durable", AtLeastOnce);
        let publisher = rig.client("p");
        for topic in ["free", "read/only", "read/live", "read/durable"] {
            rig.send(publisher, &Packet::Publish(publish(topic, AtLeastOnce, 1, "x")));
        }
        assert_eq!(lines(&rig, &["topic"]), expected);
        assert_eq!(rig.store().feeds().lag("other").unwrap().messages, 3);
    }
}

#[test]
fn only_mqtt_3_sessions_get_their_own_expiry() {
    let config = EngineConfig::default().with(|it| it.sessions.mqtt3_expiry_seconds = 60);
    let mut rig = Rig::durable_with(config);
    let old = Connect { version: V311, clean_start: false, ..connect("old") };
    for connect in [old, returning("new")] {
        let client = rig.connect(connect);
        rig.lose(client);
    }
    for (millis, expected) in [(59_000, [true, true]), (2_000, [false, true])] {
        rig.wait(millis);
        rig.commit(&Operation::Expire { sessions_max: 10 });
        assert_eq!(["old", "new"].map(|id| rig.store().sessions().contains(id)), expected);
    }
}

#[test]
fn client_events_have_the_local_address_and_the_properties_of_their_packets() {
    let pairs = |pairs| UserProperties::from_pairs(pairs);
    for mut connect in [connect("c"), returning("c")] {
        let mut rig = Rig::durable_with(EngineConfig::default());
        declare(&mut rig, 1, "$events/#");
        let client = rig.open();
        rig.engine.record_local_address(client, "192.0.2.1:1883".parse().ok());
        connect.properties.user_properties = pairs(&[("k", "connect")]);
        connect.properties.receive_maximum = Some(7);
        rig.send(client, &Packet::Connect(connect));
        let (Packet::Subscribe(mut add), Packet::Unsubscribe(mut remove)) =
            (subscribe(1, "$queue/t", AtLeastOnce), unsubscribe(2, "$queue/t"))
        else {
            unreachable!()
        };
        add.user_properties = pairs(&[("k", "subscribe")]);
        remove.user_properties = pairs(&[("k", "unsubscribe")]);
        let mut end = Disconnect::new(ReasonCode::Success);
        end.user_properties = pairs(&[("k", "disconnect")]);
        for packet in [Packet::Subscribe(add), Packet::Unsubscribe(remove), Packet::Disconnect(end)]
        {
            rig.send(client, &packet);
        }
        rig.lose(client);
        let all = events(&rig);
        let event = |name: &str| all.iter().find(|it| it["event"] == name).unwrap_or(&Value::Null);
        for (name, field, value) in [
            ("client.connack", "conn_props", "connect"),
            ("client.connected", "conn_props", "connect"),
            ("session.subscribed", "sub_props", "subscribe"),
            ("session.unsubscribed", "unsub_props", "unsubscribe"),
            ("client.disconnected", "disconn_props", "disconnect"),
        ] {
            assert_eq!(event(name)[field]["User-Property"], json!({"k": value}), "{all:#?}");
        }
        assert_eq!(event("client.connected")["receive_maximum"], 7);
        for name in ["client.connack", "client.connected", "client.disconnected"] {
            assert_eq!(event(name)["sockname"], "192.0.2.1:1883");
        }
    }
}

#[test]
fn delivery_events_name_the_publisher_for_every_kind_of_subscriber() {
    for (filter, is_remote) in
        [("t", false), ("t", true), ("$share/g/t", false), ("$share/g/t", true)]
    {
        for connect in [connect("c"), returning("c")] {
            let mut here = Rig::durable();
            declare_all(&mut here, 1, &["$events/message_delivered", "$events/message_acked"]);
            let mut there = here.peer(2);
            (here.answers.interest, there.answers.interest) = (false, false);
            let client = here.connect(connect);
            subscribe_at(&mut here, &mut there, client, filter);
            let origin = if is_remote { &mut there } else { &mut here };
            origin.engine.set_policy(origin.now, policy(&["ann"], &[]).into());
            let publisher = origin.connect(ann("p"));
            origin.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
            here.hear_from(&mut there);
            carry(&mut there, &mut here);
            assert_eq!(
                here.received(client).len(),
                1,
                "{filter} {is_remote} {}",
                connect.clean_start
            );
            let id = events(&here)[0]["packet_id"].as_u64().unwrap() as u16;
            let user_properties = UserProperties::from_pairs(&[("k", "v")]);
            here.send(client, &Packet::PubAck(PublishAck { user_properties, ..ack(id) }));
            let reported = lines(&here, &["event", "from_clientid", "from_username"]);
            assert_eq!(
                reported,
                ["message.delivered p ann", "message.acked p ann"],
                "{filter} {is_remote}"
            );
            assert_eq!(events(&here)[1]["puback_props"]["User-Property"]["k"], "v");
        }
    }
}
