//! Tests the creation, takeover and expiry of durable sessions.

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::ConnectionId;

const SECOND: u64 = 1_000;

#[test]
fn an_idle_connection_is_closed_when_its_session_is_taken_over_elsewhere() {
    let mut a = Rig::durable();
    let mut b = a.peer(2);
    let first = a.connect(returning("s"));
    let second = b.connect_returning("s");
    a.hear_from(&mut b);
    assert_eq!(a.received(first), ["DISCONNECT 0x8e"]);
    assert!(a.is_closed(first));
    // The closed connection's last proposal does not affect the session.
    assert_eq!(b.received(second), ["CONNACK 0x00 present"]);
    b.subscribe(second, "t", AtLeastOnce);
}

#[test]
fn connack_waits_for_the_commit_and_reports_session_present() {
    let mut rig = Rig::durable();
    let first = rig.connect_returning("s");
    assert_eq!(rig.received(first), ["CONNACK 0x00"]);
    rig.subscribe(first, "t", AtLeastOnce);
    rig.lose(first);
    assert_eq!(rig.engine.counters().sessions, 0, "the engine keeps nothing of it");
    rig.answers.sessions = false;
    let second = rig.connect_returning("s");
    assert!(rig.received(second).is_empty());
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(second), ["CONNACK 0x00 present"]);
    rig.answers.sessions = false;
    let third = rig.connect_returning("other");
    rig.answer_held(&SessionsOutcome::Unknown);
    assert!(rig.received(third).is_empty() && rig.is_closed(third));
}

#[test]
fn a_client_that_leaves_before_its_session_is_attached_leaves_it_detached() {
    let mut rig = Rig::durable();
    let first = rig.connect_returning("s");
    rig.lose(first);
    rig.answers.sessions = false;
    let id = rig.connect_returning("s");
    rig.lose(id);
    rig.answers.sessions = true;
    rig.commit_held();
    assert!(rig.store().sessions().contains("s"));
    assert!(rig.store().processes().is_empty(), "nobody has it");
    assert!(rig.effects.iter().any(|effect| matches!(effect, Effect::Release { .. })));
}

#[test]
fn a_new_session_without_a_connack_is_not_reported_as_present_on_reconnect() {
    let mut rig = Rig::durable();
    rig.answers.sessions = false;
    let id = rig.connect_returning("s");
    rig.lose(id);
    rig.answers.sessions = true;
    rig.commit_held();
    assert!(!rig.store().sessions().contains("s"));
    let second = rig.connect_returning("s");
    assert_eq!(rig.received(second), ["CONNACK 0x00"]);
}

#[test]
fn late_proposals_of_an_older_connection_do_not_affect_the_newer_session() {
    // The client may discard, replace or resume the session.
    let clean = |session_expiry_seconds| Connect {
        clean_start: true,
        properties: ConnectProperties { session_expiry_seconds, ..Default::default() },
        ..returning("s")
    };
    for late in [clean(None), clean(Some(60)), returning("s")] {
        let mut a = Rig::durable();
        let mut b = a.peer(2);
        let before = a.connect(returning("s"));
        a.lose(before);
        a.answers.sessions = false;
        let old = a.open();
        a.send(old, &Packet::Connect(late));
        let new = b.connect(returning("s"));
        b.subscribe(new, "t", AtLeastOnce);
        a.answers.sessions = true;
        a.commit_held();
        assert_eq!(a.received(old), ["CONNACK 0x89"]);
        b.hear_from(&mut a);
        assert!(!b.is_closed(new));
        let publisher = a.client("p");
        a.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
        b.hear_from(&mut a);
        assert_eq!(b.received(new).len(), 1, "the session has its Subscription");
    }
}

/// A persistent client with a will, and a subscriber to that will.
fn with_will(rig: &mut Rig) -> (ConnectionId, ConnectionId) {
    let watcher = rig.client("watcher");
    rig.subscribe(watcher, "will", AtMostOnce);
    let mourned = Connect { will: Some(will("will", 0)), ..returning("s") };
    (rig.connect(mourned), watcher)
}

#[test]
fn a_lost_detach_is_retried_until_committed() {
    for outcome in [SessionsOutcome::Refused, SessionsOutcome::Unknown] {
        let mut rig = Rig::durable();
        let (id, watcher) = with_will(&mut rig);
        rig.answers.sessions = false;
        rig.lose(id);
        for _ in 0..2 {
            assert!(rig.has_held());
            rig.answer_held(&outcome);
            assert!(!rig.has_held(), "not at once: nothing says that it would be taken");
            rig.wait(SECOND);
        }
        rig.answer_held(&outcome);
        rig.answers.sessions = true;
        assert_eq!(rig.store().processes().len(), 1);
        assert!(rig.received(watcher).is_empty());
        rig.wait(SECOND);
        assert!(rig.store().processes().is_empty(), "nobody has it");
        assert_eq!(rig.received(watcher), ["PUBLISH will q0 \"gone\""]);
        assert!(rig.engine.durable.get().unwrap().is_idle());
    }
}

#[test]
fn a_lost_detach_is_retried_as_soon_as_another_proposal_commits() {
    let mut rig = Rig::durable();
    let (id, watcher) = with_will(&mut rig);
    rig.answers.sessions = false;
    rig.lose(id);
    rig.answer_held(&SessionsOutcome::Refused);
    rig.answers.sessions = true;
    rig.connect(returning("other"));
    assert_eq!(rig.received(watcher), ["PUBLISH will q0 \"gone\""]);
}

#[test]
fn a_disconnect_still_applies_if_the_client_reconnects_before_the_detach_commits() {
    for clean_start in [false, true] {
        let mut rig = Rig::durable();
        let (id, watcher) = with_will(&mut rig);
        rig.answers.sessions = false;
        rig.send(id, &Packet::Disconnect(Disconnect::new(ReasonCode::Success)));
        rig.answer_held(&SessionsOutcome::Refused);
        rig.answers.sessions = true;
        let again = if clean_start { connect("s") } else { returning("s") };
        let again = rig.connect(again);
        rig.wait(2 * SECOND);
        assert!(rig.received(watcher).is_empty(), "the will was dropped");
        assert!(!rig.is_closed(again));
        assert_eq!(rig.store().sessions().contains("s"), !clean_start);
    }
}

#[test]
fn a_dropped_will_is_proposed_before_the_client_identifier_is_free() {
    let mut rig = Rig::durable();
    let (id, _) = with_will(&mut rig);
    rig.engine.disconnect_by_command(rig.now, id);
    let mut effects = Vec::new();
    rig.engine.take_effects(&mut effects);
    let proposed = effects.iter().position(|it| matches!(it, Effect::ProposeSessions { .. }));
    let released = effects.iter().position(|it| matches!(it, Effect::Release { .. }));
    assert!(proposed.unwrap() < released.unwrap(), "{effects:?}");
}

#[test]
fn a_session_attached_after_its_client_was_rejected_is_detached() {
    for is_late in [false, true] {
        let mut rig = Rig::durable();
        rig.answers.sessions = false;
        let refused = rig.connect_returning("s");
        match is_late {
            true => rig.commit_held_unheard(),
            false => rig.answer_held(&SessionsOutcome::Unknown),
        }
        assert!(rig.received(refused).is_empty() && rig.is_closed(refused));
        assert_eq!(rig.store().processes().len(), usize::from(is_late));
        rig.wait(SECOND);
        rig.answer_held(&SessionsOutcome::Refused);
        rig.answers.sessions = true;
        rig.wait(SECOND);
        assert!(rig.store().processes().is_empty(), "nobody has it");
        assert!(rig.engine.durable.get().unwrap().is_idle());
    }
}

#[test]
fn a_reconnected_client_stays_connected_when_its_unconfirmed_attach_is_probed() {
    let mut rig = Rig::durable();
    rig.answers.sessions = false;
    rig.connect_returning("s");
    rig.commit_held_unheard();
    // The probe is in flight when the client reconnects, and completes first.
    rig.wait(SECOND);
    let look = std::mem::take(&mut rig.effects);
    let again = rig.connect_returning("s");
    let attach = std::mem::replace(&mut rig.effects, look);
    let mut answers = Vec::new();
    for effect in attach {
        if let Effect::ProposeSessions { proposal, operations, .. } = effect {
            answers.push((proposal, rig.apply_sessions(operations)));
        }
    }
    rig.commit_held();
    for (proposal, outcomes) in answers {
        rig.engine.on_batch_committed(rig.now, proposal, SessionsOutcome::Applied(outcomes));
    }
    rig.answers.sessions = true;
    rig.settle();
    rig.commit_held();
    assert_eq!(rig.received(again), ["CONNACK 0x00 present"]);
    rig.subscribe(again, "t", AtLeastOnce);
}

#[test]
fn suback_waits_for_the_commit_and_unsubscribe_removes_the_subscription() {
    let mut rig = Rig::durable();
    let subscriber = rig.connect(returning("s"));
    rig.answers.sessions = false;
    rig.send(subscriber, &subscribe(1, "t", AtLeastOnce));
    assert!(rig.received(subscriber).is_empty());
    let reach = rig.effects.iter().find_map(|effect| match effect {
        Effect::ProposeSessions { reach, .. } => Some(*reach),
        _ => None,
    });
    assert_eq!(reach, Some(CommitLevel::AppliedEverywhere), "whoever publishes is to know of it");
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(subscriber), ["SUBACK #1 0x01"]);
    rig.send(subscriber, &unsubscribe(2, "t"));
    rig.send(subscriber, &unsubscribe(3, "t"));
    assert_eq!(rig.received(subscriber), ["UNSUBACK #2 0x00", "UNSUBACK #3 0x11"]);
    let publisher = rig.client("p");
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    assert_eq!(rig.received(publisher), ["PUBACK #1 0x10"]);
}

#[test]
fn a_clean_start_discards_the_durable_session() {
    let mut rig = Rig::durable();
    for connect in [connect("s"), Connect { clean_start: true, ..returning("s") }] {
        let first = rig.connect(returning("s"));
        rig.subscribe(first, "t", AtLeastOnce);
        rig.lose(first);
        let second = rig.open();
        let keeps = connect.properties.session_expiry_seconds.is_some();
        rig.send(second, &Packet::Connect(connect));
        assert_eq!(rig.received(second), ["CONNACK 0x00"]);
        assert_eq!(rig.store().sessions().contains("s"), keeps);
        rig.send(second, &unsubscribe(1, "t"));
        assert_eq!(rig.received(second), ["UNSUBACK #1 0x11"]);
        rig.lose(second);
    }
}

#[test]
fn a_clean_session_begins_only_after_the_clients_durable_session_is_discarded() {
    let mut rig = Rig::durable();
    let first = rig.connect(returning("s"));
    rig.lose(first);
    rig.answers.sessions = false;
    let second = rig.open();
    rig.send(second, &Packet::Connect(connect("s")));
    assert!(rig.received(second).is_empty(), "its end could come after another beginning");
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(second), ["CONNACK 0x00"]);
    assert!(!rig.store().sessions().contains("s"));
}

#[test]
fn a_connection_that_is_closed_for_a_newer_claim_leaves_the_durable_session_to_it() {
    let mut rig = Rig::durable();
    let first = rig.connect(returning("s"));
    rig.subscribe(first, "t", AtLeastOnce);
    // This is how a node learns of a newer claim granted while it was unreachable.
    let left = rig.engine.take_over_session(rig.now, &ClientId::new("s"), true);
    rig.settle();
    assert!(left.is_none() && rig.is_closed(first));
    let second = rig.connect_returning("s");
    assert_eq!(rig.received(second), ["CONNACK 0x00 present"]);
    // A newer connection with Clean Start discards the session itself.
    let third = rig.connect(Connect { clean_start: true, ..returning("s") });
    rig.send(third, &unsubscribe(1, "t"));
    assert_eq!(rig.received(third), ["UNSUBACK #1 0x11"]);
}

#[test]
fn a_newer_connection_takes_the_session_over() {
    let mut rig = Rig::durable();
    let first = rig.connect(returning("s"));
    rig.subscribe(first, "t", AtLeastOnce);
    let second = rig.connect_returning("s");
    assert_eq!(rig.received(second), ["CONNACK 0x00 present"]);
    assert_eq!(rig.received(first), ["DISCONNECT 0x8e"]);
    let publisher = rig.client("p");
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    assert_eq!(rig.received(second), ["PUBLISH t q1 #1 \"x\""]);
}

#[test]
fn a_disconnect_with_zero_session_expiry_ends_the_session() {
    let mut rig = Rig::durable();
    let id = rig.connect(returning("s"));
    let disconnect =
        Disconnect { session_expiry_seconds: Some(0), ..Disconnect::new(ReasonCode::Success) };
    rig.send(id, &Packet::Disconnect(disconnect));
    assert!(!rig.store().sessions().contains("s"));
}

fn to_each_client() -> EngineConfig {
    let options = SubscriptionOptions { qos: AtLeastOnce, ..SubscriptionOptions::default() };
    let auto_subscriptions = [AutoSubscription { filter: "to/%c/#".into(), options }].into();
    EngineConfig { auto_subscriptions, ..EngineConfig::default() }
}

#[test]
fn a_durable_session_keeps_its_automatic_subscriptions_while_offline() {
    let mut rig = Rig::durable_with(to_each_client());
    let publisher = rig.client("p");
    let kept = Publish { retain: true, ..publish("to/s/kept", AtLeastOnce, 1, "k") };
    rig.send(publisher, &Packet::Publish(kept));
    let first = rig.connect_returning("s");
    let expected = ["CONNACK 0x00", "PUBLISH to/s/kept q1 #1 retain \"k\""];
    assert_eq!(rig.received(first), expected);
    rig.send(first, &Packet::PubAck(ack(1)));
    rig.lose(first);
    rig.send(publisher, &Packet::Publish(publish("to/s/x", AtLeastOnce, 2, "x")));
    let second = rig.connect_returning("s");
    let expected = ["CONNACK 0x00 present", "PUBLISH to/s/x q1 #2 \"x\""];
    assert_eq!(rig.received(second), expected, "what is retained was sent once");
}

#[test]
fn unreleased_qos_2_messages_of_earlier_connections_do_not_count_against_a_new_one() {
    let config = EngineConfig::default().with(|it| it.mqtt.receive_maximum = 2);
    let mut rig = Rig::durable_with(config);
    let watcher = rig.connect(returning("watcher"));
    rig.subscribe(watcher, "t", AtLeastOnce);
    let message = |id| Packet::Publish(publish("t", ExactlyOnce, id, "x"));
    let first = rig.connect(returning("s"));
    rig.send(first, &message(1));
    rig.send(first, &message(2));
    assert_eq!(rig.received(first), ["PUBREC #1", "PUBREC #2"]);
    rig.lose(first);
    let second = rig.connect(returning("s"));
    rig.answers.sessions = false;
    rig.send(second, &Packet::PubRel(ack(1)));
    rig.send(second, &Packet::PubRel(ack(2)));
    rig.send(second, &message(3));
    rig.send(second, &message(4));
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(second), ["PUBCOMP #1", "PUBCOMP #2", "PUBREC #3", "PUBREC #4"]);
    rig.send(second, &message(5));
    assert_eq!(rig.received(second), ["DISCONNECT 0x93"], "more than it may");
}

#[test]
fn a_durable_bridges_state_topic_is_published_as_an_ordinary_will() {
    let topic = "$SYS/broker/connection/x/state";
    let mut rig = Rig::durable();
    let watcher = rig.connect(returning("watcher"));
    rig.subscribe(watcher, topic, AtLeastOnce);
    let bridge = rig.connect(Connect {
        will: Some(Will { payload: b"0", qos: AtLeastOnce, retain: true, ..will(topic, 0) }),
        ..returning("x")
    });
    rig.send(bridge, &Packet::Publish(publish(topic, AtLeastOnce, 1, "1")));
    assert_eq!(rig.received(watcher), [format!("PUBLISH {topic} q1 #1 \"1\"")]);
    rig.lose(bridge);
    assert_eq!(rig.received(watcher), [format!("PUBLISH {topic} q1 #2 \"0\"")]);
}

#[test]
fn resubscribing_to_existing_subscriptions_needs_no_log_entry() {
    let mut rig = Rig::durable();
    let first = rig.connect(returning("s"));
    rig.subscribe(first, "t", AtLeastOnce);
    rig.lose(first);
    let second = rig.connect(returning("s"));
    rig.answers.sessions = false;
    rig.send(second, &subscribe(7, "t", AtLeastOnce));
    assert_eq!(rig.received(second), ["SUBACK #7 0x01"]);
    assert!(!rig.has_held());
    // Once a change is possible, every request goes to the replicated state.
    rig.send(second, &unsubscribe(8, "t"));
    rig.send(second, &subscribe(9, "t", AtLeastOnce));
    assert!(rig.received(second).is_empty());
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(second).len(), 2);
    let publisher = rig.client("p");
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    assert_eq!(rig.received(second), ["PUBLISH t q1 #1 \"x\""]);
}

#[test]
fn in_a_cluster_each_subscribe_waits_until_all_brokers_have_applied_it() {
    let mut rig = Rig::durable();
    let first = rig.connect(returning("s"));
    rig.subscribe(first, "t", AtLeastOnce);
    rig.lose(first);
    rig.store().require_confirmation();
    let second = rig.connect(returning("s"));
    rig.answers.sessions = false;
    rig.send(second, &subscribe(7, "t", AtLeastOnce));
    assert!(rig.received(second).is_empty());
    assert!(rig.has_held());
}

/// The commit level of each batch that the engine has proposed.
fn reaches(rig: &Rig) -> Vec<CommitLevel> {
    let reach = |effect: &Effect| match effect {
        Effect::ProposeSessions { reach, .. } => Some(*reach),
        _ => None,
    };
    rig.effects.iter().filter_map(reach).collect()
}

#[test]
fn a_detach_is_batched_lazily_unless_it_has_side_effects() {
    let mourned = Connect { will: Some(will("will", 0)), ..returning("s") };
    for (connect, expected) in
        [(returning("s"), CommitLevel::Later), (mourned, CommitLevel::Committed)]
    {
        let mut rig = Rig::durable();
        let id = rig.connect(connect);
        rig.answers.sessions = false;
        rig.lose(id);
        assert_eq!(reaches(&rig), [expected]);
    }
    let mut rig = Rig::durable();
    let id = rig.connect(returning("s"));
    rig.subscribe(id, "$share/g/t", AtLeastOnce);
    rig.answers.sessions = false;
    rig.lose(id);
    assert_eq!(reaches(&rig), [CommitLevel::Committed], "others of the group get what it leaves");
}

#[test]
fn an_offline_session_gets_nothing_for_a_subscription_whose_permission_is_removed() {
    use broker_policy::AclType::SubscribePattern;
    let allowing = |acls: &[_]| std::sync::Arc::new(policy(&["u"], acls));
    let mut rig = Rig::durable();
    rig.engine.set_policy(rig.now, allowing(&[]));
    let device = || Connect { user_name: Some("u"), ..returning("s") };
    let first = rig.connect(device());
    rig.subscribe(first, "secret/#", AtLeastOnce);
    rig.subscribe(first, "open/#", AtLeastOnce);
    rig.lose(first);
    rig.engine.set_policy(rig.now, allowing(&[(SubscribePattern, "secret/#", false)]));
    let publisher = rig.client("p");
    for (id, topic) in [(1, "secret/a"), (2, "open/a")] {
        rig.send(publisher, &Packet::Publish(publish(topic, AtLeastOnce, id, "x")));
    }
    let second = rig.open();
    rig.send(second, &Packet::Connect(device()));
    let received = rig.received(second);
    assert!(received.len() == 2 && received[1].contains("open/a"), "{received:?}");
}

#[test]
fn an_offline_session_misses_only_messages_published_while_its_acl_is_missing() {
    use broker_policy::AclType::{PublishClientReceive, SubscribePattern};
    let mut rig = Rig::durable();
    rig.engine.set_policy(rig.now, policy(&["u"], &[]).into());
    let device = || Connect { user_name: Some("u"), ..returning("s") };
    let (first, publisher) = (rig.connect(device()), rig.client("p"));
    rig.subscribe(first, "t", AtLeastOnce);
    rig.lose(first);
    for (id, is_allowed) in [(1, true), (2, false), (3, true)] {
        let acls = [SubscribePattern, PublishClientReceive].map(|kind| (kind, "t", is_allowed));
        rig.engine.set_policy(rig.now, policy(&["u"], &acls).into());
        rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, id, "x")));
    }
    let second = rig.open();
    rig.send(second, &Packet::Connect(device()));
    assert_eq!(rig.received(second).iter().filter(|it| it.starts_with("PUBLISH t")).count(), 2);
}
