//! Tests policy changes while clients are connected.

use std::sync::Arc;

use broker_policy::{Acl, AclType, Policy, Record, RecordKey, Role};

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::{ConnectionId, NodeId};

fn as_user<'a>(client_id: &'a str, username: &'a str) -> Connect<'a> {
    Connect { user_name: Some(username), ..connect(client_id) }
}

fn rig() -> Rig {
    Rig::with(EngineConfig::default(), policy(&["u", "v"], &[]))
}

/// Derives a policy from the current one.
fn change(rig: &Rig, upserts: Vec<Record>, removals: Vec<RecordKey>) -> Arc<Policy> {
    let policy = &rig.engine.policy;
    Arc::new(policy.apply(&policy.change(upserts, removals).unwrap()).unwrap())
}

fn set_acls(rig: &mut Rig, acls: &[(AclType, &str)]) {
    let mut role = Role::new("role");
    role.acls = acls.iter().map(|&(acl_type, topic)| Acl::new(acl_type, topic, false)).collect();
    let policy = change(rig, vec![Record::Role(role)], vec![]);
    rig.engine.set_policy(rig.now, policy);
    rig.settle();
}

fn set_client(rig: &mut Rig, edit: impl Fn(&mut broker_policy::Client)) {
    let mut client = rig.engine.policy.client("u").unwrap().clone();
    edit(&mut client);
    let policy = change(rig, vec![Record::Client(client)], vec![]);
    rig.engine.set_policy(rig.now, policy);
    rig.settle();
}

fn send(rig: &mut Rig, from: ConnectionId, topic: &str) -> Vec<String> {
    rig.send(from, &Packet::Publish(publish(topic, AtLeastOnce, 1, "x")));
    rig.received(from)
}

#[test]
fn new_permissions_apply_immediately_without_a_disconnect() {
    let mut rig = rig();
    let (a, b) = (rig.connect(as_user("a", "u")), rig.connect(as_user("b", "v")));
    rig.subscribe(a, "t/1", AtMostOnce);
    rig.subscribe(a, "t/2", AtMostOnce);
    rig.subscribe(a, "t/3", AtMostOnce);
    assert_eq!(send(&mut rig, b, "t/1"), ["PUBACK #1"]);
    assert_eq!(rig.received(a).len(), 1);
    let acls = [
        (AclType::SubscribePattern, "t/1"),
        (AclType::PublishClientReceive, "t/2"),
        (AclType::PublishClientSend, "t/3"),
    ];
    set_acls(&mut rig, &acls);
    assert_eq!(send(&mut rig, b, "t/1"), ["PUBACK #1 0x10"]);
    assert_eq!(send(&mut rig, b, "t/2"), ["PUBACK #1 0x10"]);
    assert_eq!(send(&mut rig, b, "t/3"), ["PUBACK #1 0x87"]);
    assert_eq!(rig.received(a), [""; 0]);
    assert!(!rig.is_closed(a) && !rig.is_closed(b));
    assert_eq!(rig.engine.counters().subscriptions, 2);
    set_acls(&mut rig, &[]);
    assert_eq!(send(&mut rig, b, "t/2"), ["PUBACK #1"]);
    assert_eq!(rig.received(a).len(), 1);
}

#[test]
fn an_offline_session_loses_subscriptions_too() {
    let mut rig = rig();
    let a = rig.connect(Connect { user_name: Some("u"), ..returning("a") });
    rig.subscribe(a, "t", AtLeastOnce);
    rig.lose(a);
    set_acls(&mut rig, &[(AclType::SubscribePattern, "t")]);
    assert_eq!(rig.engine.counters().subscriptions, 0);
    assert_eq!(rig.engine.counters().sessions, 1);
}

#[test]
fn a_suspended_or_deleted_user_is_disconnected_without_its_will() {
    let mut rig = rig();
    let watcher = rig.connect(as_user("watcher", "v"));
    rig.subscribe(watcher, "will/#", AtMostOnce);
    let with_will = Connect { will: Some(will("will/a", 0)), ..as_user("a", "u") };
    let a = rig.connect(with_will);
    set_client(&mut rig, |client| client.disabled = true);
    assert_eq!(rig.received(a), ["DISCONNECT 0x98"]);
    assert!(rig.is_closed(a));
    set_client(&mut rig, |client| client.disabled = false);
    let a = rig.connect(with_will);
    let policy = change(&rig, vec![], vec![RecordKey::client("u")]);
    rig.engine.set_policy(rig.now, policy);
    rig.settle();
    assert_eq!(rig.received(a), ["DISCONNECT 0x98"]);
    assert_eq!(rig.received(watcher), [""; 0]);
    assert!(!rig.is_closed(watcher));
}

#[test]
fn a_changed_password_ends_connections_that_used_the_old_one() {
    let mut rig = rig();
    let password = Some(crate::codec::Sensitive(b"secret"));
    let a = rig.connect(Connect { password, ..as_user("a", "u") });
    let hash = "$7$1$c2FsdHNhbHRzYWx0$".to_owned() + &"A".repeat(86) + "==";
    let hash = broker_policy::PasswordHash::parse(&hash).unwrap();
    set_client(&mut rig, |client| client.text_name = "a pump".into());
    assert!(!rig.is_closed(a));
    set_client(&mut rig, |client| client.password = Some(hash.clone()));
    assert_eq!(rig.received(a), ["DISCONNECT 0x98"]);
}

#[test]
fn a_changed_password_publishes_the_will_if_the_user_may_still_publish_it() {
    for case in 0..16 {
        let [is_durable, is_persistent, is_denied, is_mosquitto] =
            [1, 2, 4, 8].map(|bit| case & bit != 0);
        let mut config = EngineConfig { node: NodeId(1), ..EngineConfig::default() };
        if is_mosquitto {
            config = config.with(|it| it.mqtt.profile = Profile::Mosquitto);
        }
        let mut rig = Rig::with(config, policy(&["u", "v"], &[]));
        if is_durable {
            rig.join(NodeId(1), Arc::default(), Arc::default());
        }
        let watcher = rig.connect(as_user("watcher", "v"));
        rig.subscribe(watcher, "will/#", AtMostOnce);
        let device = rig.connect(Connect {
            user_name: Some("u"),
            password: Some(crate::codec::Sensitive(b"secret")),
            will: Some(will("will/a", 0)),
            ..if is_persistent { returning("a") } else { connect("a") }
        });

        let mut client = rig.engine.policy.client("u").unwrap().clone();
        client.password = broker_policy::PasswordHash::pbkdf2_sha512(b"new", &[1; 16], 1).ok();
        let mut role = Role::new("role");
        role.acls.extend(is_denied.then(|| Acl::new(AclType::PublishClientSend, "will/#", false)));
        let policy = change(&rig, vec![Record::Client(client), Record::Role(role)], vec![]);
        rig.engine.set_policy(rig.now, policy);
        rig.wait(1_000);
        if is_durable {
            rig.expire();
        }
        assert_eq!(rig.received(device), ["DISCONNECT 0x98"], "case {case}");
        let expected = usize::from(!is_denied && !is_mosquitto);
        assert_eq!(rig.received(watcher).len(), expected, "case {case}");
    }
}

#[test]
fn a_policy_change_during_connect_is_enforced() {
    let mut rig = rig();
    rig.answers.claim = false;
    let a = rig.open();
    rig.send(a, &Packet::Connect(as_user("a", "u")));
    set_client(&mut rig, |client| client.disabled = true);
    rig.grant(a, None);
    rig.settle();
    assert_eq!(rig.received(a), ["CONNACK 0x87"]);
    assert!(rig.is_closed(a));
    assert!(rig.effects.iter().any(|effect| matches!(effect, Effect::Release { .. })));
    set_client(&mut rig, |client| client.disabled = false);
    rig.answers.authenticate = false;
    let a = rig.open();
    rig.send(a, &Packet::Connect(as_user("a", "u")));
    set_client(&mut rig, |client| client.disabled = true);
    let outcome = AuthOutcome::Accepted { username: Some("u".into()), proof: AuthMethod::None };
    rig.engine.on_authenticated(rig.now, a, outcome);
    assert_eq!(rig.received(a), [format!("CONNACK {:#04x}", ReasonCode::NotAuthorized.as_u8())]);
}

#[test]
fn a_client_beyond_its_quota_is_read_more_slowly_and_loses_nothing() {
    let mut rig = rig();
    set_client(&mut rig, |client| client.quotas.publishes_per_second = Some(10));
    let a = rig.connect(Connect { keep_alive_seconds: 1, ..as_user("a", "u") });
    let b = rig.connect(as_user("b", "v"));
    rig.subscribe(b, "t", AtMostOnce);
    let mut bytes = Vec::new();
    for number in 0..50 {
        let payload = number.to_string();
        Packet::Publish(publish("t", AtMostOnce, 0, &payload)).encode(V5, &mut bytes).unwrap();
    }
    assert_eq!(rig.engine.receive(rig.now, a, &bytes), ReadState::Paused);
    let first = rig.received(b).len();
    assert!((10..=11).contains(&first), "{first}");
    rig.resumed.clear();
    rig.wait(2000);
    let next = rig.received(b).len();
    assert!((19..=21).contains(&next), "{next}");
    rig.wait(2100);
    assert_eq!(first + next + rig.received(b).len(), 50);
    assert!(!rig.is_closed(a), "waiting is not silence");
    assert_eq!(rig.resumed.last(), Some(&a));
    rig.wait(1600);
    assert_eq!(rig.received(a), ["DISCONNECT 0x8d"]);
}

/// Puts messages to these topics into the queue of an offline session of user `u`.
fn leave_waiting(rig: &mut Rig, topics: &[&str]) {
    let a = rig.connect(Connect { user_name: Some("u"), ..returning("a") });
    rig.subscribe(a, "#", AtLeastOnce);
    rig.lose(a);
    let b = rig.connect(as_user("b", "v"));
    for topic in topics {
        send(rig, b, topic);
    }
}

fn return_as_u(rig: &mut Rig) -> Vec<String> {
    let a = rig.open();
    rig.send(a, &Packet::Connect(Connect { user_name: Some("u"), ..returning("a") }));
    rig.received(a)
}

#[test]
fn queued_messages_are_not_sent_after_receive_permission_is_revoked() {
    let mut rig = rig();
    leave_waiting(&mut rig, &["open", "secret/1", "late"]);
    set_acls(&mut rig, &[(AclType::PublishClientReceive, "secret/#")]);
    let expected =
        ["CONNACK 0x00 present", r#"PUBLISH open q1 #1 "x""#, r#"PUBLISH late q1 #2 "x""#];
    assert_eq!(return_as_u(&mut rig), expected);
    assert_eq!(rig.engine.counters().dropped.receive_denied, 1);
    assert_eq!(rig.engine.counters().queued_messages, 0);
    // Neither are those that were sent once and not acknowledged.
    set_acls(&mut rig, &[(AclType::PublishClientReceive, "open")]);
    assert_eq!(return_as_u(&mut rig), ["CONNACK 0x00 present", r#"PUBLISH late q1 #2 dup "x""#]);
    assert_eq!(rig.engine.counters().dropped.receive_denied, 2);
}

#[test]
fn durable_queued_messages_are_not_sent_after_receive_permission_is_revoked() {
    let node = NodeId(1);
    let config = EngineConfig { node, ..EngineConfig::default() };
    let mut rig = Rig::with(config, policy(&["u", "v"], &[]));
    rig.join(node, Arc::default(), Arc::default());
    leave_waiting(&mut rig, &["open", "secret/1", "late"]);
    set_acls(&mut rig, &[(AclType::PublishClientReceive, "secret/#")]);
    let expected =
        ["CONNACK 0x00 present", r#"PUBLISH open q1 #1 "x""#, r#"PUBLISH late q1 #3 "x""#];
    assert_eq!(return_as_u(&mut rig), expected);
    assert_eq!(rig.engine.counters().dropped.receive_denied, 1);
    assert_eq!(rig.store().totals().messages, 2, "the one that is denied waits no longer");
    // Neither are those that were sent once and not acknowledged.
    set_acls(&mut rig, &[(AclType::PublishClientReceive, "open")]);
    assert_eq!(return_as_u(&mut rig), ["CONNACK 0x00 present", r#"PUBLISH late q1 #3 dup "x""#]);
    assert_eq!(rig.engine.counters().dropped.receive_denied, 2);
}

#[test]
fn a_session_is_resumable_with_the_new_password_after_a_password_change() {
    let mut rig = rig();
    leave_waiting(&mut rig, &["t"]);
    let hash = "$7$1$c2FsdHNhbHRzYWx0$".to_owned() + &"A".repeat(86) + "==";
    let hash = broker_policy::PasswordHash::parse(&hash).unwrap();
    set_client(&mut rig, |client| client.password = Some(hash.clone()));
    assert_eq!(return_as_u(&mut rig), ["CONNACK 0x00 present", r#"PUBLISH t q1 #1 "x""#]);
}

#[test]
fn a_retained_message_is_withheld_while_its_publisher_lacks_permission() {
    let retained =
        |topic, qos| Packet::Publish(Publish { retain: true, ..publish(topic, qos, 1, "x") });
    for is_checked in [true, false] {
        let config = EngineConfig::default().with(|it| it.retained.check_source = is_checked);
        let mut rig = Rig::durable_with(config);
        rig.engine.set_policy(rig.now, Arc::new(policy(&["u", "v"], &[])));
        rig.state.as_mut().unwrap().policy = policy(&["u", "v"], &[]);
        // Each of these reaches the store by a different path.
        let waiting = rig.connect(Connect { user_name: Some("v"), ..returning("waiting") });
        rig.subscribe(waiting, "t/queued", AtLeastOnce);
        let last = |topic| Some(Will { retain: true, ..will(topic, 0) });
        let clean = rig.connect(Connect { will: last("t/will"), ..as_user("a", "u") });
        rig.send(clean, &retained("t/plain", AtMostOnce));
        rig.send(clean, &retained("t/queued", AtLeastOnce));
        let will = last("t/durable-will");
        let durable = rig.connect(Connect { will, user_name: Some("u"), ..returning("b") });
        [clean, durable].into_iter().for_each(|connection| rig.lose(connection));
        rig.expire();
        rig.send(waiting, &retained("t/other", AtMostOnce));
        let count = |rig: &mut Rig| {
            let reader = rig.connect(as_user("reader", "v"));
            rig.send(reader, &subscribe(1, "t/#", AtMostOnce));
            rig.received(reader).iter().filter(|packet| packet.contains("retain")).count()
        };
        assert_eq!(count(&mut rig), 5);

        set_client(&mut rig, |client| client.disabled = true);
        assert_eq!(count(&mut rig), if is_checked { 1 } else { 5 });
        set_client(&mut rig, |client| client.disabled = false);
        set_acls(&mut rig, &[(AclType::PublishClientSend, "t/plain")]);
        assert_eq!(count(&mut rig), if is_checked { 4 } else { 5 });
        assert_eq!(rig.engine.counters().dropped.retained_withheld, if is_checked { 5 } else { 0 });
    }
}

#[test]
fn a_certificate_login_ends_when_another_user_takes_its_name() {
    let mut rig = rig();
    let set_since = |rig: &mut Rig, since: u32| {
        set_client(rig, |client| {
            client.certificate = true;
            client.certificates_since = since.try_into().ok();
        });
    };
    set_since(&mut rig, 20);
    rig.answers.authenticate = false;
    let id = rig.open();
    rig.send(id, &Packet::Connect(as_user("a", "u")));
    let (username, proof) = (Some("u".into()), AuthMethod::Certificate);
    rig.engine.on_authenticated(rig.now, id, AuthOutcome::Accepted { username, proof });
    set_since(&mut rig, 10);
    assert!(!rig.is_closed(id));
    set_since(&mut rig, 30);
    assert!(rig.is_closed(id));
}

#[test]
fn only_a_team_opens_sessions_with_its_prefix_and_it_opens_none_with_the_http_client_id() {
    use broker_policy::{Client, RoleAssignment, team};
    let mut rig = Rig::durable();
    rig.connect(returning("paint.earlier"));
    let roles = vec![RoleAssignment::with_priority(team::role_name("paint"), team::PRIORITY)];
    let records = vec![
        Record::Role(team::role("paint")),
        Record::Client(Client { username: "u".into(), roles, ..Client::default() }),
        Record::Client(Client { username: "v".into(), ..Client::default() }),
    ];
    let policy = change(&rig, records, vec![]);
    rig.engine.set_policy(rig.now, policy);
    for (user, client_id, is_open) in [
        ("u", "paint.1", true),
        ("u", "paint.earlier", false),
        ("v", "paint.1", false),
        ("v", "weld.1", true),
        ("u", "#http", false),
        ("v", "#http", true),
    ] {
        let id = rig.open();
        rig.send(id, &Packet::Connect(as_user(client_id, user)));
        assert_eq!(!rig.is_closed(id), is_open, "{user} as {client_id}");
    }
}
