//! The device registry: presence when brokers fail, and why a device is silent.

use std::time::Duration;

use broker_admin_api::{Device, DeviceDiagnosis, DevicePage, DeviceVerdict, RefusalKind, path};
use broker_config::RawConfig;
use broker_policy::{Acl, AclType, Record};
use serde_json::{Value, json};
use test_servers::Pki;

use super::ask;
use crate::rules::fixture::Single;
use crate::rules::{republish, rule};
use crate::support::broker::Broker;
use crate::support::client::{Client, SUBACK, connect, subscribe_to};
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::node::policy;
use crate::support::policy::edited;

/// A new cluster, whose user may watch presence and may not use `denied/…`.
fn cluster(size: usize, change: impl Fn(&mut RawConfig)) -> Vec<Broker> {
    let brokers = Broker::cluster_with(size, change);
    let rules = [
        (AclType::SubscribePattern, "$events/presence/#", true),
        (AclType::PublishClientReceive, "$events/presence/#", true),
        (AclType::PublishClientSend, "denied/publish", false),
        (AclType::SubscribePattern, "denied/subscribe", false),
        (AclType::PublishClientReceive, "denied/receive", false),
    ];
    let acl = |(acl_type, topic, allow)| Acl { priority: 1, ..Acl::new(acl_type, topic, allow) };
    let before = policy(&["pump"]);
    let wanted = edited(&before, |record| {
        if let Record::Role(role) = record {
            role.acls.splice(..0, rules.map(acl));
        }
    });
    brokers[0].change_policy(&before, &wanted);
    for broker in &brokers {
        broker.until_enforced(&wanted.revision().to_string());
    }
    brokers
}

fn devices(broker: &Broker, query: &Value) -> Vec<Device> {
    ask::<DevicePage>(broker, path::DEVICES_LIST, query).devices
}

/// Waits for the next presence message, and returns its `online` and `reason`.
fn presence(watcher: &mut Client) -> (Value, Value) {
    let mut fields: Value = serde_json::from_slice(&watcher.message().1).unwrap();
    (fields["online"].take(), fields["reason"].take())
}

#[test]
fn a_dead_brokers_devices_go_offline_and_are_remembered_after_restarts_until_they_are_erased() {
    let mut brokers = cluster(3, |_| {});
    let _pump = brokers[0].plain("pump-1");
    eventually("it is registered", || !devices(&brokers[1], &json!({"online": true})).is_empty());
    let mut watcher = brokers[1].plain("watcher");
    watcher.subscribe("$events/presence/pump-1", 0);
    assert_eq!(presence(&mut watcher), (json!(true), Value::Null));
    brokers[0].process.kill();
    assert_eq!(presence(&mut watcher), (json!(false), json!("broker_down")));

    brokers.iter_mut().for_each(|broker| broker.process.kill());
    brokers.iter_mut().for_each(Broker::restart);
    eventually("both are offline", || devices(&brokers[0], &json!({"online": false})).len() == 2);
    let first: DevicePage = ask(&brokers[0], path::DEVICES_LIST, &json!({"limit": 1}));
    assert_eq!((&*first.devices[0].client_id, first.more), ("pump-1", 1));
    assert_eq!(devices(&brokers[0], &json!({"after": first.next}))[0].client_id, "watcher");

    eventually("the user is erased", || {
        ask::<Value>(&brokers[0], path::PERSON_FORGET, &json!({"username": "pump"}));
        brokers.iter().all(|broker| devices(broker, &json!({})).is_empty())
    });
}

#[test]
fn a_stand_alone_broker_takes_its_devices_offline_after_a_crash() {
    let mut broker = Single::started("durability = 'memory'\n[devices]\nenabled = true");
    let _pump = broker.client("pump");
    let has = |broker: &Single, online: bool| {
        let query = json!({"search": "pump", "online": online}).to_string();
        !broker.call::<DevicePage>("POST", path::DEVICES_LIST, &query).devices.is_empty()
    };
    eventually("it is online", || has(&broker, true));
    broker.alone.kill();
    broker.alone.start();
    eventually("it is offline", || has(&broker, false));
}

#[test]
fn a_graceful_stop_keeps_the_time_of_the_last_message() {
    let mut broker = Single::started("[devices]\nenabled = true");
    let mut pumps = Vec::from_iter((0..5).map(|it| broker.client(&format!("pump-{it}"))));
    pumps.iter_mut().for_each(|it| _ = it.publish_acknowledged("t", b"1"));
    broker.alone.stop();
    broker.alone.start();
    let query = r#"{"search": "pump-", "not_published_for_seconds": 1, "limit": 2}"#;
    eventually("all are silent", || {
        let page: DevicePage = broker.call("POST", path::DEVICES_LIST, query);
        page.more == 3 && page.devices.iter().all(|it| !it.online && it.last_published_ms.is_some())
    });
}

#[test]
fn a_rule_can_select_the_sequence_numbers_of_presence() {
    let sql = r#"SELECT sequence FROM "$events/client_connected", "$events/client_disconnected"
        WHERE clientid = 'pump'"#;
    let numbers = rule("numbers", sql, &[&republish("numbers", "${sequence}")]);
    let broker = Single::started(&format!("[devices]\nenabled = true\n{numbers}"));
    let mut subscriber = broker.subscriber("numbers");
    drop(broker.client("pump"));
    let numbers = [(); 2]
        .map(|()| String::from_utf8(subscriber.message().1).unwrap().parse::<u64>().unwrap());
    assert_eq!(numbers[0].abs_diff(numbers[1]), 1);
}

#[test]
fn a_failover_raises_one_alert_and_without_a_quorum_no_state_is_known() {
    let mut brokers = cluster(3, |raw| raw.devices.offline_alert_seconds = 1);
    let _lost = brokers[0].plain("pump-1");
    eventually("it is registered", || !devices(&brokers[1], &json!({"online": true})).is_empty());
    let mut watcher = brokers[1].plain("watcher");
    watcher.subscribe("$events/presence/pump-1/alert", 0);
    let mut status =
        || serde_json::from_slice::<Value>(&watcher.message().1).unwrap()["status"].take();
    brokers[0].process.kill();
    assert_eq!(status(), "firing");
    let _pump = brokers[2].plain("pump-1");
    assert_eq!(status(), "resolved");

    brokers[2].process.kill();
    eventually("its state is unknown", || {
        let (_, text) =
            brokers[1].call("POST", path::DEVICES_DESCRIBE, r#"{"client_id": "watcher"}"#);
        let found: DeviceDiagnosis = serde_json::from_str(&text).unwrap();
        found.verdict == Some(DeviceVerdict::Unknown) && found.headline.contains("quorum")
    });
    assert!(devices(&brokers[1], &json!({})).iter().all(|it| it.is_state_unknown));
}

#[test]
fn a_device_that_only_connects_raises_the_silent_alert_until_it_publishes() {
    let broker = Single::started("[devices]\nsilent_alert_seconds = 2");
    let mut watcher = broker.subscriber("$events/presence/pump/alert");
    let mut alert = || {
        let fields: Value = serde_json::from_slice(&watcher.message().1).unwrap();
        json!([fields["alert"], fields["status"], fields["online"]])
    };
    let mut pump = broker.client("pump");
    assert_eq!(alert(), json!(["silent", "firing", true]));
    eventually("it is resolved", || {
        pump.publish_acknowledged("t", b"1");
        let request = r#"{"client_id": "pump"}"#;
        let found: DeviceDiagnosis = broker.call("POST", path::DEVICES_DESCRIBE, request);
        found.device.is_some_and(|it| it.alerts.is_empty())
    });
    assert_eq!(alert(), json!(["silent", "resolved", true]));
}

#[test]
fn a_rule_can_select_the_problems_of_clients() {
    let sql = r#"SELECT * FROM "$events/client_problem""#;
    let problems =
        rule("problems", sql, &[&republish("problems", "${clientid} ${reason} ${topic}")]);
    let broker = Single::started(&problems);
    let mut subscriber = broker.subscriber("problems");
    broker.client("pump").publish_acknowledged("$SYS/typo", b"1");
    assert_eq!(subscriber.message().1, b"pump publish_denied $SYS/typo");
    assert_eq!(
        number(broker.alone.metrics, r#"client_problems_total{reason="publish_denied"}"#),
        1
    );
}

#[test]
fn the_owning_broker_tells_a_busy_device_from_one_that_only_pings() {
    let brokers = cluster(3, |_| {});
    let [mut busy, mut mute, _idle] = ["busy", "mute", "idle"].map(|it| brokers[0].plain(it));
    let mut listed = |query: Value| {
        busy.publish_acknowledged("t", b"1");
        mute.send(&[0xC0, 0]);
        Vec::from_iter(devices(&brokers[1], &query).into_iter().map(|it| it.client_id))
    };
    eventually("one has sent nothing", || listed(json!({"not_seen_for_seconds": 2})) == ["idle"]);
    eventually("two are mute", || {
        listed(json!({"not_published_for_seconds": 2})) == ["idle", "mute"]
    });
}

#[test]
fn a_dead_letter_is_named_until_later_messages_pass_the_rule() {
    let hot = rule("hot", r#"SELECT payload.t AS t FROM "heat""#, &[&republish("hot", "${t}")]);
    let broker = Single::started(&format!("[devices]\nenabled = true\n{hot}"));
    let mut pump = broker.client("pump");
    for (payload, expected) in
        [(r#"{"t":0}"#, None), ("warm", Some("rule/hot")), (r#"{"t":1}"#, None)]
    {
        eventually(payload, || {
            pump.publish_acknowledged("heat", payload.as_bytes());
            let found: DeviceDiagnosis =
                broker.call("POST", path::DEVICES_DESCRIBE, r#"{"client_id": "pump"}"#);
            found.device.is_some() && found.rule.as_deref() == expected
        });
    }
}

fn knock(broker: &Broker, client_id: &str, password: &[u8]) {
    Client::plain(broker.process.listener("plain")).connect(client_id, Some("pump"), password);
}

fn with_foreign_certificate(broker: &Broker, name: &str) {
    let dir = tempfile::tempdir().unwrap();
    let wanted = operator_pki::LeafRequest::client(name, Duration::from_secs(3_600));
    let pair = Pki::new(dir.path(), 1).issue(&wanted).pair;
    let config = broker.pki.showing(&pair.certificate, pair.key.as_bytes());
    if let Ok(mut client) = Client::try_secure(broker.process.listener("secure"), &config) {
        let _ = client.try_send(&connect(name, None, b"", true));
        client.until_closed();
    }
}

fn subscribe(broker: &Broker, client_id: &str, filters: &[&str]) -> Client {
    let mut client = broker.plain(client_id);
    for filter in filters {
        client.send(&subscribe_to(filter, 1));
        client.expect(SUBACK);
    }
    client
}

fn overflow_queue(broker: &Broker, client_id: &str) {
    let (mut client, _) = broker.durable(client_id);
    client.subscribe("busy", 1);
    drop(client);
    eventually("it is registered", || {
        !devices(broker, &json!({"search": client_id, "online": false})).is_empty()
    });
    let mut backend = broker.plain("backend");
    (0..5).for_each(|_| _ = backend.publish_acknowledged("busy", b"1"));
}

/// A client ID, what provokes its refusal, and the expected kind and text.
type Cause = (&'static str, fn(&Broker, &str), RefusalKind, &'static str);

const CAUSES: [Cause; 12] = [
    (
        "distrust",
        |it, id| {
            drop(it.plain(id));
            eventually(id, || !devices(it, &json!({"search": id, "online": false})).is_empty());
            let dir = tempfile::tempdir().unwrap();
            let other = Pki::new(dir.path(), 1);
            let config =
                test_kit::certificates::tls_client(other.root_pem().as_ref(), None).unwrap();
            if let Ok(mut client) = Client::try_secure(it.process.listener("secure"), &config) {
                let _ = client.try_send(&connect(id, None, b"", true));
            }
        },
        RefusalKind::Connect,
        "at its last address",
    ),
    ("tls", with_foreign_certificate, RefusalKind::Connect, "the handshake failed"),
    ("credentials", |it, id| knock(it, id, b"wrong"), RefusalKind::Connect, "wrong password"),
    (
        "ban",
        |it, id| {
            drop(it.plain(id));
            let until = jiff::Timestamp::now().as_second() + 3_600;
            ask::<Value>(
                it,
                path::BANS,
                &json!({"kind": "client_id", "value": id, "until": until}),
            );
            knock(it, id, b"secret");
        },
        RefusalKind::Connect,
        "banned",
    ),
    (
        "publish",
        |it, id| _ = it.plain(id).publish_acknowledged("denied/publish", b"1"),
        RefusalKind::Publish,
        "denied/publish): denied by",
    ),
    (
        "subscribe",
        |it, id| drop(subscribe(it, id, &["denied/subscribe"])),
        RefusalKind::Subscribe,
        "denied/subscribe): denied by",
    ),
    (
        "receive",
        |it, id| {
            _ = subscribe(it, id, &["denied/receive"]).publish_acknowledged("denied/receive", b"1")
        },
        RefusalKind::Receive,
        "denied/receive): denied by",
    ),
    (
        "quota",
        |it, id| drop(subscribe(it, id, &["a", "b"])),
        RefusalKind::Quota,
        "subscriptions_max",
    ),
    (
        "size",
        |it, id| {
            let mut client = it.plain(id);
            // The header of a PUBLISH of 128 MiB.
            client.send(&[0x30, 0x80, 0x80, 0x80, 0x40]);
            client.until_closed();
        },
        RefusalKind::PacketSize,
        "too large",
    ),
    ("takeover", |it, id| drop([it.plain(id), it.plain(id)]), RefusalKind::TakenOver, "client ID"),
    ("queue", overflow_queue, RefusalKind::QueueFull, "queue was full"),
    (
        "unheard",
        |it, id| _ = it.plain(id).publish_acknowledged("nowhere", b"1"),
        RefusalKind::NoSubscribers,
        "nowhere",
    ),
];

/// Schemas and extensions have their rows in `extensions/hooks.rs`.
#[test]
fn each_cause_of_silence_is_named_after_the_device_has_disconnected() {
    let brokers = cluster(1, |raw| {
        (raw.sessions.subscriptions_max, raw.sessions.queued_messages_max) = (Some(1), 1);
        raw.sessions.inflight_max = 1;
    });
    for (client_id, provoke, kind, text) in CAUSES {
        provoke(&brokers[0], client_id);
        eventually(client_id, || {
            let found: DeviceDiagnosis =
                ask(&brokers[0], path::DEVICES_DESCRIBE, &json!({"client_id": client_id}));
            let is_named = found.refusal.as_ref().is_some_and(|it| it.kind == kind)
                && found.summary.contains(text);
            anyhow::ensure!(
                is_named && !found.device.as_ref().is_some_and(|it| it.online),
                "{found:?}"
            );
            Ok(())
        });
    }
    let _fixed = brokers[0].plain("credentials");
    eventually("a later login makes the refusal obsolete", || {
        let found: DeviceDiagnosis =
            ask(&brokers[0], path::DEVICES_DESCRIBE, &json!({"client_id": "credentials"}));
        found.refusal.is_none()
    });
}
