//! Tests which client a loss is attributed to, and for how long.

use broker_admin_api::PersonRequest;

use super::*;

#[test]
fn success_on_another_topic_ends_a_refusal_only_after_an_hour_without_it() {
    let mut fleet = Fleet::new(false);
    fleet.act_as_publisher(LossReason::PublishDenied, true);
    for (wait, expected) in [(0, Some("publish_denied")), (3_600_000, None)] {
        fleet.rig.wait(wait);
        fleet.up("other", "1");
        assert_eq!(fleet.refusal().as_deref(), expected);
    }
}

#[test]
fn a_passing_problem_does_not_clear_a_refused_subscription() {
    let mut fleet = Fleet::new(false);
    fleet.act_as_publisher(LossReason::SubscribeDenied, true);
    for (fails, expected) in [(true, "schema_rejected"), (false, "subscribe_denied")] {
        fleet.act_as_publisher(LossReason::SchemaRejected, fails);
        assert_eq!(fleet.refusal().as_deref(), Some(expected));
    }
}

#[test]
fn a_refused_subscription_is_not_forgotten_while_the_device_publishes() {
    let mut fleet = Fleet::new(false);
    fleet.act_as_publisher(LossReason::SubscribeDenied, true);
    fleet.rig.wait(2 * 3_600_000);
    fleet.up("other", "1");
    assert_eq!(fleet.refusal().as_deref(), Some("subscribe_denied"));
}

#[test]
fn an_invalid_filter_is_named() {
    for is_durable in [false, true] {
        for (filter, reason) in
            [("a/#/b".to_owned(), "closed"), ("a/".repeat(400), "subscribe_rejected")]
        {
            let mut fleet = Fleet::new(is_durable);
            fleet.rig.send(fleet.device, &subscribe(2, &filter, AtMostOnce));
            assert_eq!(fleet.refusal().as_deref(), Some(reason), "{filter}");
        }
    }
}

#[test]
fn a_slow_connection_does_not_hide_the_problems_of_the_next_one() {
    let mut fleet = Fleet::new(false);
    fleet.act_as_publisher(LossReason::SlowConsumer, true);
    fleet.reconnect();
    fleet.rig.wait(60_000);
    fleet.act_as_publisher(LossReason::RateLimited, true);
    assert_eq!(fleet.refusal().as_deref(), Some("rate_limited"));
}

#[test]
fn a_qos0_message_that_a_rule_misses_on_a_full_disk_is_logged_once() {
    let mut fleet = Fleet::new(false);
    declare_all(&mut fleet.rig, 1, &["up"]);
    fleet.rig.store().set_disk_low(true);
    (0..3).for_each(|_| {
        fleet.rig.send(fleet.device, &Packet::Publish(publish("up", AtMostOnce, 0, "1")))
    });
    let is_loss =
        |it: &&Effect| matches!(it, Effect::Loss { reason: LossReason::LimitReached, .. });
    assert_eq!(fleet.rig.effects.iter().filter(is_loss).count(), 1);
}

#[test]
fn full_queues_are_blamed_on_each_of_their_subscribers_and_not_on_the_publisher() {
    let mut rig = Rig::durable_with(config(1_000));
    rig.state.as_mut().unwrap().limits.messages_max = 1;
    let sleepers = Vec::from_iter((0..300).map(|it| format!("sleeper-{it}")));
    for name in &sleepers {
        let sleeper = rig.connect(returning(name));
        rig.subscribe(sleeper, "t", AtLeastOnce);
        rig.lose(sleeper);
    }
    let pump = rig.connect(Connect { version: ProtocolVersion::V311, ..connect("pump") });
    for id in 1..=3 {
        rig.wait(SETTLED);
        rig.send(pump, &Packet::Publish(publish("t", AtLeastOnce, id, "1")));
    }
    let sent_at = rig.now.0;
    rig.lose(pump);
    rig.wait(SETTLED);
    let pump = rig.device("pump");
    assert_eq!((pump.refusal, pump.last_published_ms), (None, Some(sent_at)));
    for device in sleepers.iter().map(|it| rig.device(it)) {
        let reason = device.refusal_reason.filter(|_| device.is_refusal_current);
        assert_eq!(reason.as_deref(), Some("queue_full"), "{}", device.client_id);
    }
}

#[test]
fn a_client_that_is_closed_to_make_it_resend_is_told_why() {
    let mut rig = Rig::durable_with(config(100));
    declare_all(&mut rig, 1, &["t"]);
    let pump = rig.connect(Connect { version: ProtocolVersion::V311, ..connect("pump") });
    rig.wait(SETTLED);
    rig.answers.sessions = false;
    rig.send(pump, &Packet::Publish(publish("t", AtLeastOnce, 1, "1")));
    rig.answer_held(&SessionsOutcome::Unknown);
    rig.answers.sessions = true;
    rig.commit_held();
    rig.wait(SETTLED);
    assert_eq!(rig.device("pump").refusal_reason.as_deref(), Some("closed"));
}

#[test]
fn a_message_counts_as_published_if_its_device_leaves_before_the_commit() {
    let mut fleet = Fleet::new(false);
    declare_all(&mut fleet.rig, 1, &["up"]);
    fleet.rig.answers.sessions = false;
    fleet.up("up", "1");
    fleet.rig.answers.sessions = true;
    fleet.rig.lose(fleet.device);
    fleet.rig.wait(SETTLED);
    assert!(fleet.rig.device("pump").last_published_ms.is_some());
}

#[test]
fn messages_that_end_with_their_session_are_counted() {
    for is_durable in [false, true] {
        let mut rig = if is_durable { Rig::durable() } else { Rig::new() };
        let (away, from) = (rig.connect(returning("away")), rig.client("from"));
        rig.subscribe(away, "t", AtLeastOnce);
        rig.lose(away);
        (1..=3).for_each(|id| rig.send(from, &Packet::Publish(publish("t", AtLeastOnce, id, "1"))));
        rig.wait(3_601_000);
        if is_durable {
            let mut expire = Vec::new();
            assert!(Operation::Expire { sessions_max: 9 }.encode(&mut expire));
            rig.commit_sessions(crate::types::ProposalId(u64::MAX), expire);
        }
        assert_eq!(rig.engine.counters().dropped.session_ended, 3, "durable: {is_durable}");
    }
}

#[test]
fn a_will_that_is_discarded_with_its_user_is_counted_and_logged() {
    for is_durable in [false, true] {
        let mut fleet = Fleet::new(is_durable);
        fleet.rig.commit_policy(policy(&["bob"], &[]));
        assert_eq!(fleet.refusal().as_deref(), Some("access_revoked"), "durable: {is_durable}");
        assert_eq!(fleet.rig.engine.counters().dropped.publish_denied, 1, "durable: {is_durable}");
        let is_will =
            |it: &Effect| matches!(it, Effect::Loss { reason: LossReason::WillDenied, .. });
        assert!(fleet.rig.effects.iter().any(is_will), "durable: {is_durable}");
    }
}

#[test]
fn a_will_that_the_full_retained_store_does_not_keep_is_counted() {
    let mut rig = Rig::durable();
    let will = Some(Will { retain: true, ..will("last", 0) });
    let pump = rig.connect(Connect { will, ..returning("pump") });
    rig.state.as_mut().unwrap().is_retained_full = true;
    rig.lose(pump);
    assert_eq!(rig.engine.counters().limits.retained, 1);
}

#[test]
fn heartbeats_do_not_end_a_problem_that_they_cannot_have() {
    for reason in [
        LossReason::LimitReached,
        LossReason::DelayedRejected,
        LossReason::DeliveryTooLarge,
        LossReason::ExtensionWithheld,
    ] {
        let mut fleet = Fleet::new(false);
        fleet.act_as_publisher(reason, true);
        fleet.rig.send(fleet.device, &Packet::Publish(publish("other", AtMostOnce, 0, "1")));
        fleet.down("down/b", AtMostOnce, "1");
        assert_eq!(fleet.refusal().as_deref(), Some(reason.name()));
    }
}

#[test]
fn a_queue_that_refuses_publishers_is_blamed_on_its_subscriber_until_it_drains() {
    for (is_durable, filter) in
        [(false, "t"), (true, "t"), (false, "$share/g/t"), (true, "$share/g/t")]
    {
        let mut rig = Rig::durable_with(config(100).with(|it| {
            (it.sessions.inflight_max, it.sessions.queued_messages_max) = (1, 1);
            it.sessions.when_full = broker_config::SessionWhenFull::Refuse;
        }));
        let limits = &mut rig.state.as_mut().unwrap().limits;
        (limits.in_flight_max, limits.messages_max, limits.refuses) = (1, 1, true);
        let slow = rig.connect(if is_durable { returning("slow") } else { connect("slow") });
        rig.subscribe(slow, filter, AtLeastOnce);
        let pump = rig.client("pump");
        rig.wait(SETTLED);
        (1..=4).for_each(|id| rig.send(pump, &Packet::Publish(publish("t", AtLeastOnce, id, "1"))));
        let is_blamed = rig.effects.iter().any(|it| matches!(it, Effect::Dropping { .. }));
        assert!(is_durable || !is_blamed, "it may only be a burst");
        let reason = |rig: &mut Rig, name| {
            rig.wait(2 * SETTLED);
            let device = rig.device(name);
            device.refusal_reason.filter(|_| device.is_refusal_current)
        };
        assert_eq!(reason(&mut rig, "pump").as_deref(), Some("limit_reached"));
        assert_eq!(reason(&mut rig, "slow").as_deref(), Some("queue_full"), "{is_durable}");
        let refused = rig.received(pump).iter().filter(|it| it.contains("0x97")).count();
        let Counters { dropped, problems, .. } = rig.engine.counters();
        assert_eq!(
            (dropped.queue_full, problems[LossReason::LimitReached as usize]),
            (0, refused as u64)
        );

        read_all(&mut rig, slow);
        assert_eq!(reason(&mut rig, "slow"), None, "durable: {is_durable}");
    }
}

#[test]
fn a_failed_login_with_its_client_id_neither_blames_an_online_device_nor_hides_its_problem() {
    let mut fleet = Fleet::new(false);
    fleet.rig.wait(SETTLED);
    fleet.use_wrong_password();
    assert_eq!(fleet.refusal(), None);
    fleet.act_as_publisher(LossReason::NoSubscribers, true);
    assert_eq!(fleet.refusal().as_deref(), Some("no_subscribers"));
}

#[test]
fn of_two_denied_topics_the_one_that_is_still_denied_is_named() {
    for kind in [AclType::PublishClientSend, AclType::SubscribePattern] {
        for still_denied in ["up", "other"] {
            let mut fleet = Fleet::new(false);
            for denied in [&["up", "other"][..], &[still_denied]] {
                let rules = Vec::from_iter(denied.iter().map(|it| (kind, *it, false)));
                fleet.rig.commit_policy(policy(&["ann"], &rules));
                for topic in ["up", "other"] {
                    match kind {
                        AclType::PublishClientSend => fleet.up(topic, "1"),
                        _ => fleet.rig.send(fleet.device, &subscribe(2, topic, AtMostOnce)),
                    }
                }
                assert!(fleet.refusal().is_some(), "{kind:?}, {denied:?}");
            }
            assert_eq!(fleet.rig.device("pump").refusal.unwrap().topic.unwrap(), still_denied);
        }
    }
}

#[test]
fn erasing_a_user_emits_no_problem_that_names_it() {
    let mut fleet = Fleet::new(false);
    declare_all(&mut fleet.rig, 1, &["$events/client_problem"]);
    let person = PersonRequest { username: "ann".into(), ..PersonRequest::default() };
    assert_eq!(fleet.rig.engine.erase_user(fleet.rig.now, &person, 0), None);
    fleet.rig.wait(SETTLED);
    assert_eq!(fleet.rig.engine.counters().clients_connected, 1);
    assert_eq!(lines(&fleet.rig, &["clientid"]), [""; 0]);
}
