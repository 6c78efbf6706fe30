//! Tests ACLs, identity providers and hooks on stream filters and messages.

use broker_policy::Action;

use super::groups::{GROUP, status};
use super::*;
use crate::codec::ReasonCode;
use crate::engine::tests::external_acl::{answer, enter};
use crate::hooks::{EnabledHooks, HookCall, HookEvent, HookResult, Hooks};
use crate::validation::{HookReason, Memory};

#[test]
fn historic_messages_need_receive_and_replay_permission_and_live_ones_only_receive() {
    for session in [connect("r"), returning("r")] {
        let mut rig = broker();
        let topics = ["t/open", "t/secret", "t/fleeting"];
        (0..).zip(topics).for_each(|(number, topic)| rig.append(topic, number..number + 1));
        rig.grant_replay(&[
            (AclType::PublishClientReceive, "t/secret", false),
            (AclType::Replay, "t/fleeting", false),
        ]);
        let reader = rig.reader(session, FIRST, AtLeastOnce);
        (3..).zip(topics).for_each(|(number, topic)| rig.append(topic, number..number + 1));
        assert_eq!(rig.consume(reader), [0, 3, 5]);
    }
}

#[test]
fn unacknowledged_messages_wait_for_a_reader_that_resumes_without_permission() {
    let no_subscribe = [(AclType::SubscribePattern, "#", false), (AclType::Replay, "#", true)];
    for rules in [&[][..], &no_subscribe] {
        for qos in [AtLeastOnce, ExactlyOnce] {
            for mut rig in [broker(), broker().with_sessions_in_memory()] {
                rig.append("t/a", 0..3);
                let reader = rig.reader(with_window(returning("r"), 2), FIRST, qos);
                assert_eq!(numbers(&rig.take(reader)), [0, 1]);
                rig.lose(reader);
                rig.set_rules(rules);
                let reader = rig.come(returning("r"));
                assert_eq!(rig.consume(reader), NOTHING);
                rig.grant_replay(&[]);
                assert_eq!(rig.consume(reader), [0, 1, 2]);
            }
        }
    }
}

#[test]
fn after_unsubscribe_an_unacknowledged_message_is_resent_only_with_permission() {
    for (rules, expected) in [(&[(AclType::Replay, "#", true)][..], &[0][..]), (&[], &[])] {
        for mut rig in [broker(), broker().with_sessions_in_memory()] {
            rig.append("t/a", 0..1);
            let reader = rig.reader(returning("r"), FIRST, AtLeastOnce);
            assert_eq!(numbers(&rig.take(reader)), [0]);
            rig.send(reader, &unsubscribe(2, FIRST));
            rig.lose(reader);
            rig.set_rules(rules);
            let reader = rig.come(returning("r"));
            assert_eq!(rig.consume(reader), expected);
        }
    }
}

#[test]
fn a_revoked_permission_pauses_a_running_replay() {
    let no_subscribe = [(AclType::SubscribePattern, "#", false), (AclType::Replay, "#", true)];
    let [no_stream, no_past] = [AclType::SubscribePattern, AclType::Replay]
        .map(|kind| [(kind, "$stream/#", false), (AclType::Replay, "#", true)]);
    for session in [connect("r"), returning("r")] {
        for rules in [&[][..], &no_subscribe, &no_stream, &no_past] {
            for filter in [FIRST, "$share/g/$stream/s/@first/#"] {
                let mut rig = broker();
                rig.append("t/a", 0..300);
                let reader = rig.reader(with_window(session, 2), filter, AtLeastOnce);
                rig.set_rules(rules);
                assert_eq!(rig.consume(reader), [0, 1]);
                rig.grant_replay(&[]);
                let rest = std::collections::BTreeSet::from_iter(rig.consume(reader));
                assert!((2..300).all(|it| rest.contains(&it)), "{filter}: {rest:?}");
            }
        }
    }
}

#[test]
fn a_message_denied_to_all_members_waits_for_an_authorized_member() {
    let mut rig = broker();
    rig.grant_replay(&[(AclType::PublishClientReceive, "t/secret", false)]);
    let weak = rig.reader(connect("weak"), GROUP, AtLeastOnce);
    rig.append("t/secret", 0..2);
    rig.append("t/open", 2..3);
    assert_eq!(rig.consume(weak), [2]);
    rig.wait(1_000_000);
    assert_eq!(status(&rig).lag, 2);
    let mut other = rig.second_broker();
    let strong = other.reader(connect("strong"), GROUP, AtLeastOnce);
    rig.append("t/secret", 3..5);
    assert_eq!(other.consume(strong), [0, 1, 3, 4]);
    other.lose(strong);
    rig.append("t/secret", 5..6);
    rig.grant_replay(&[]);
    assert_eq!((rig.consume(weak), status(&rig).lag), (vec![5], 0));
}

#[test]
fn the_provider_is_queried_for_the_inner_filter_and_each_topic() {
    for session in [connect("r"), returning("r")] {
        let mut rig = Rig::durable();
        rig.declare_streams(vec![spec()]);
        let reader = enter(&mut rig, session);
        rig.send(reader, &subscribe(1, "$stream/s/@new/t/#", AtLeastOnce));
        answer(&mut rig, Action::Subscribe, "t/#", true, 0);
        rig.append("t/no", 0..1);
        rig.append("t/yes", 1..2);
        answer(&mut rig, Action::Receive, "t/no", false, 0);
        assert_eq!(rig.consume(reader), NOTHING);
        // The decision is not cacheable, and the reader is scheduled later.
        let topic = "t/yes".into();
        let yes =
            crate::engine::TopicDecision { query: topic, is_allowed: Some(true), until: rig.now };
        rig.engine.on_acl_response(rig.now, reader, Action::Receive, vec![yes]);
        rig.now = rig.now.plus(5);
        assert_eq!(rig.consume(reader), [1]);
    }
}

/// Narrows `#` to `out/#`, and keeps `out/secret` from the client `weak`.
#[derive(Debug)]
struct Guard;

impl Hooks for Guard {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec!["out/#".into()], subscribe: true, ..EnabledHooks::default() }
    }

    fn sees(&self, _: &str) -> bool {
        false
    }

    fn ask(
        &mut self,
        question: &HookCall<'_>,
        _: Option<&mut Memory>,
    ) -> (Option<HookResult>, u64) {
        let hook_result = match question.subject {
            HookEvent::Subscribe("#", qos) => HookResult::Filter("out/#".into(), qos),
            HookEvent::Deliver(it) if (it.topic, question.client_id) == ("out/secret", "weak") => {
                let (text, code) = ("no".into(), ReasonCode::NotAuthorized);
                HookResult::Refused(Box::new(HookReason::new(text, code)))
            }
            _ => HookResult::Pass,
        };
        (Some(hook_result), 1)
    }
}

#[test]
fn hooks_see_the_inner_filter_and_the_real_topic_and_withhold_from_one_member_only() {
    for session in [connect("weak"), returning("weak")] {
        let (mut rig, filter) = (broker(), "$share/g/$stream/s/@first,wrap/#");
        rig.engine.set_hooks(Some(Box::new(Guard)));
        for (number, topic) in (0..).zip(["t/a", "out/secret", "out/open"]) {
            rig.append(topic, number..number + 1);
        }
        let weak = rig.reader(session, filter, AtLeastOnce);
        assert_eq!(rig.consume(weak), [2]);
        let strong = rig.reader(connect("strong"), filter, AtLeastOnce);
        assert_eq!(
            rig.received(strong)[2..],
            [r#"PUBLISH $stream/s/@first,wrap/out/secret q1 #1 "1""#]
        );
    }
}

#[test]
fn a_deny_on_the_stream_prefix_refuses_the_subscription() {
    let mut rig = broker();
    rig.grant_replay(&[(AclType::SubscribePattern, "$stream/s/#", false)]);
    let reader = rig.connect(ann(connect("r")));
    for filter in [FIRST, GROUP, "$stream/s"] {
        rig.send(reader, &subscribe(1, filter, AtLeastOnce));
        assert!(rig.received(reader)[0].starts_with("SUBACK #1 0x87"), "{filter}");
    }
}
