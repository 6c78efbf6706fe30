//! Tests that an HTTP authoriser's decision on a filter governs every kind of subscription.

use broker_policy::external_user::{AuthorizationService, ExternalUser, Grant};

use super::groups::declared;
use super::*;
use crate::engine::tests::external_acl::enter_as;
use crate::engine::{Effect, TopicAuthRequest, TopicDecision};

const STREAM: &str = "$stream/s/t/#";
const FILTERS: [&str; 4] = ["t/#", "$share/g/t/#", STREAM, "$share/g/$stream/s/t/#"];

/// A broker with durable sessions, and one that keeps them in memory.
fn brokers() -> [Rig; 2] {
    [declared(spec()), declared(spec()).with_sessions_in_memory()]
}

fn log_in(rig: &mut Rig) -> ConnectionId {
    let grants = vec![Grant { acl_type: AclType::Replay, topic: "#".into() }];
    let service = Some(AuthorizationService { is_first: true, will: None });
    let bob = ExternalUser { source: "web".into(), grants, service, ..ExternalUser::default() };
    enter_as(rig, returning("r"), bob.stored_name("bob"))
}

/// Answers every request, and returns the filters that were asked about.
fn serve(rig: &mut Rig, allows: impl Fn(&str) -> bool) -> Vec<String> {
    let mut asked = Vec::new();
    for _ in 0..20 {
        rig.settle();
        while rig.read_streams() {}
        for effect in std::mem::take(&mut rig.effects) {
            let Effect::AuthorizeTopics { connection, action, topics } = effect else { continue };
            asked.extend(topics.iter().map(|it| it.topic.to_string()));
            let decide = |query: TopicAuthRequest| TopicDecision {
                is_allowed: Some(allows(&query.topic)),
                query,
                until: rig.now,
            };
            let decisions = topics.into_iter().map(decide).collect();
            rig.engine.on_acl_response(rig.now, connection, action, decisions);
        }
    }
    asked
}

fn publish_numbers(rig: &mut Rig, numbers: Range<u16>) {
    let pump = rig.client("pump");
    for number in numbers {
        rig.send(pump, &Packet::Publish(publish("t/x", AtLeastOnce, 1, &number.to_string())));
    }
}

/// Leaves a session with message 0 unacknowledged, and message 1 published after it disconnected.
fn subscribe_and_leave(rig: &mut Rig, filter: &str) {
    let reader = log_in(rig);
    rig.send(reader, &subscribe(1, filter, AtLeastOnce));
    assert_eq!(serve(rig, |it| it == "t/#"), ["t/#"], "{filter}");
    publish_numbers(rig, 0..1);
    assert_eq!(serve(rig, |_| false), [""; 0], "{filter}");
    assert_eq!(numbers(&rig.take(reader)), [0], "{filter}");
    rig.lose(reader);
    publish_numbers(rig, 1..2);
}

#[test]
fn a_resumed_session_loses_nothing_if_the_service_allows_only_its_exact_filter() {
    for filter in FILTERS {
        for mut rig in brokers() {
            subscribe_and_leave(&mut rig, filter);
            let reader = log_in(&mut rig);
            assert_eq!(serve(&mut rig, |it| it == "t/#"), ["t/#"], "{filter}");
            assert_eq!(rig.consume(reader), [0, 1], "{filter}");
        }
    }
}

#[test]
fn a_resumed_session_receives_nothing_if_the_service_has_revoked_only_its_filter() {
    for filter in FILTERS {
        for mut rig in brokers() {
            subscribe_and_leave(&mut rig, filter);
            let reader = log_in(&mut rig);
            publish_numbers(&mut rig, 2..3);
            assert_eq!(serve(&mut rig, |it| it != "t/#"), ["t/#"], "{filter}");
            assert_eq!(rig.consume(reader), NOTHING, "{filter}");
        }
    }
}

#[test]
fn a_stream_reader_continues_without_a_gap_when_the_service_allows_its_filter_again() {
    for filter in &FILTERS[2..] {
        for resubscribes_at in [None, Some(AtLeastOnce), Some(ExactlyOnce)] {
            for mut rig in brokers() {
                subscribe_and_leave(&mut rig, filter);
                let mut reader = log_in(&mut rig);
                serve(&mut rig, |_| false);
                rig.wait(1);
                match resubscribes_at {
                    Some(qos) => rig.send(reader, &subscribe(2, filter, qos)),
                    None => {
                        rig.lose(reader);
                        reader = log_in(&mut rig);
                    }
                }
                serve(&mut rig, |_| true);
                assert_eq!(rig.consume(reader), [0, 1], "{filter} {resubscribes_at:?}");
            }
        }
    }
}

#[test]
fn a_message_queued_before_unsubscribe_needs_permission_for_its_topic() {
    for is_allowed in [false, true] {
        for mut rig in brokers() {
            subscribe_and_leave(&mut rig, "t/#");
            let reader = log_in(&mut rig);
            rig.send(reader, &unsubscribe(2, "t/#"));
            assert_eq!(serve(&mut rig, |it| is_allowed && it == "t/x"), ["t/#", "t/x"]);
            assert_eq!(rig.consume(reader), [0, 1][..if is_allowed { 2 } else { 0 }]);
        }
    }
}
