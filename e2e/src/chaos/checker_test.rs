use super::checker::Checker;
use super::history::Event;

fn connected(client: &str, connection: u64, node: usize, is_session_present: bool) -> Event {
    Event::Connected { client: client.into(), connection, node, is_session_present }
}

fn subscribed(client: &str, group: Option<&str>) -> Event {
    Event::Subscribed { client: client.into(), group: group.map(str::to_owned) }
}

const fn sent(flow: u32, number: u64, qos: u8) -> Event {
    Event::Sent { flow, number, qos, node: 0 }
}

const fn acknowledged(flow: u32, number: u64) -> Event {
    Event::Acknowledged { flow, number, node: 0 }
}

const fn refused(flow: u32, number: u64) -> Event {
    Event::Refused { flow, number, code: 0x83 }
}

fn received(client: &str, flow: u32, number: u64) -> Event {
    Event::Received { client: client.into(), flow, number, marks: Vec::new() }
}

fn alive(client: &str, connection: u64, seconds: u64) -> Event {
    Event::Alive { client: client.into(), connection, pinged_at: seconds * 1_000_000 }
}

/// The first violation, with the events one second apart.
fn check(events: &[Event]) -> Option<String> {
    let mut checker = Checker::default();
    (0..).zip(events).find_map(|(second, event)| checker.observe(second * 1_000_000, event).err())
}

/// The violated rule.
fn rule(events: &[Event]) -> String {
    let violation = check(events).unwrap_or_default();
    violation.split(':').next().unwrap_or_default().to_owned()
}

/// A flow of QoS 1 and one of QoS 2, both complete at a durable session and at a group.
fn sound() -> Vec<Event> {
    vec![
        subscribed("s", None),
        subscribed("m1", Some("g")),
        subscribed("m2", Some("g")),
        sent(0, 0, 1),
        sent(0, 1, 1),
        sent(1, 0, 2),
        received("s", 0, 0),
        acknowledged(0, 0),
        acknowledged(0, 1),
        acknowledged(1, 0),
        received("m2", 0, 1),
        received("m1", 0, 0),
        received("s", 0, 1),
        received("s", 1, 0),
        received("m1", 1, 0),
        // QoS 1 allows duplicates.
        received("s", 0, 0),
        Event::Healed,
        Event::Ended,
    ]
}

/// A valid history without the events in `taken`.
fn sound_without(taken: &[Event]) -> Vec<Event> {
    sound().into_iter().filter(|event| !taken.contains(event)).collect()
}

#[test]
fn a_valid_history_has_no_violations_and_its_events_are_counted() {
    assert_eq!(check(&sound()), None);
    let mut checker = Checker::default();
    for event in sound() {
        checker.observe(0, &event).unwrap();
    }
    let counts = checker.counts;
    assert_eq!((counts.sent, counts.acknowledged, counts.received, counts.repeated), (3, 3, 7, 1));
    assert_eq!(checker.due(), 0);
}

#[test]
fn an_acknowledged_message_missing_from_a_session_or_group_is_detected() {
    assert_eq!(rule(&sound_without(&[received("s", 0, 1)])), "acknowledged_is_delivered");
    assert_eq!(rule(&sound_without(&[received("m2", 0, 1)])), "acknowledged_is_delivered");
    assert_eq!(rule(&sound_without(&[received("s", 1, 0)])), "qos2_once");
    assert_eq!(rule(&sound_without(&[received("m1", 1, 0)])), "qos2_once");
    let without_acknowledgement = sound_without(&[received("s", 0, 1), acknowledged(0, 1)]);
    assert_eq!(rule(&without_acknowledgement), "liveness", "it may be lost, not unanswered");
}

#[test]
fn delivery_of_a_refused_message_is_optional() {
    let mut events = vec![subscribed("s", None), sent(0, 0, 1), refused(0, 0), Event::Ended];
    assert_eq!(check(&events), None);
    events.insert(3, received("s", 0, 0));
    assert_eq!(check(&events), None);
}

#[test]
fn messages_acknowledged_before_a_subscription_need_not_be_delivered() {
    let events = [sent(0, 0, 1), subscribed("s", None), acknowledged(0, 0), Event::Ended];
    assert_eq!(check(&events), None);
    let events =
        [sent(0, 0, 1), subscribed("s", None), sent(0, 1, 1), acknowledged(0, 1), Event::Ended];
    assert_eq!(rule(&events), "acknowledged_is_delivered");
}

#[test]
fn a_duplicate_qos_2_message_is_detected_even_across_two_group_members() {
    let mut events = sound();
    events.insert(15, received("s", 1, 0));
    assert_eq!(rule(&events), "qos2_once");
    let mut events = sound();
    events.insert(15, received("m2", 1, 0));
    assert_eq!(rule(&events), "qos2_once");
}

#[test]
fn an_out_of_order_first_delivery_is_detected_and_a_redelivery_is_allowed() {
    let early = [subscribed("s", None), sent(0, 0, 1), sent(0, 1, 1), received("s", 0, 1)];
    assert_eq!(rule(&[&early[..], &[received("s", 0, 0)]].concat()), "order");
    assert_eq!(check(&[&early[..], &[received("s", 0, 1)]].concat()), None);
    // A group member may receive another member's redelivered messages out of order.
    let member = [subscribed("m", Some("g")), sent(0, 0, 1), sent(0, 1, 1), received("m", 0, 1)];
    assert_eq!(check(&[&member[..], &[received("m", 0, 0)]].concat()), None);
}

#[test]
fn an_unsent_or_unsubscribed_message_is_detected() {
    let events = [subscribed("s", None), sent(0, 0, 1), received("s", 0, 1)];
    assert_eq!(rule(&events), "sent_is_received");
    assert_eq!(rule(&[sent(0, 0, 1), received("s", 0, 0)]), "sent_is_received");
}

#[test]
fn a_flow_without_acknowledgements_after_all_faults_have_ended_is_detected() {
    let before = [subscribed("s", None), sent(0, 0, 1), acknowledged(0, 0), received("s", 0, 0)];
    let after = |answers: &[Event]| {
        let all = [&before[..], &[Event::Ready], answers, &[Event::Healed, Event::Ended]].concat();
        rule(&all)
    };
    assert_eq!(after(&[]), "liveness", "nothing was sent either");
    assert_eq!(after(&[sent(0, 1, 1), refused(0, 1)]), "liveness", "a refusal is no service");
    let served = [sent(0, 1, 1), refused(0, 1), sent(0, 2, 1), acknowledged(0, 2)];
    assert_eq!(after(&[&served[..], &[received("s", 0, 2)]].concat()), "");
    // Acknowledging an earlier message does not show that new ones are accepted.
    let mut late = before.to_vec();
    late[2] = Event::Ready;
    late.extend([acknowledged(0, 0), Event::Healed, Event::Ended]);
    assert_eq!(rule(&late), "liveness");
}

#[test]
fn a_lost_session_is_detected() {
    let first = connected("s", 1, 0, false);
    assert_eq!(check(&[first.clone(), connected("s", 2, 1, true)]), None);
    assert_eq!(rule(&[first, connected("s", 2, 1, false)]), "durable_session_stays");
}

#[test]
fn a_superseded_connection_that_still_responds_is_detected_if_the_brokers_were_healthy() {
    let both = [connected("w", 1, 0, false), connected("w", 2, 1, true)];
    let with = |later: &[Event]| rule(&[&both[..], later].concat());
    assert_eq!(with(&[alive("w", 1, 30)]), "one_connection");
    assert_eq!(with(&[alive("w", 2, 30)]), "", "the newest lives");
    assert_eq!(with(&[alive("w", 1, 5)]), "", "it takes a moment to close the older one");
    let fault =
        |nodes: &[usize]| Event::FaultBegan { fault: 1, nodes: nodes.into(), what: "".into() };
    assert_eq!(with(&[fault(&[1]), alive("w", 1, 30)]), "", "broker 1 is not well");
    assert_eq!(with(&[fault(&[2]), alive("w", 1, 30)]), "one_connection", "another one is not");
    assert_eq!(with(&[fault(&[2]), alive("w", 1, 7)]), "", "which may have led a moment ago");
    let ended = Event::FaultEnded { fault: 1 };
    assert_eq!(with(&[fault(&[1]), ended.clone(), alive("w", 1, 7)]), "");
    assert_eq!(with(&[fault(&[1]), ended, alive("w", 1, 30)]), "one_connection");
}

#[test]
fn a_rule_may_repeat_a_message_but_keeps_it_and_its_id_and_the_promised_order() {
    let broken = |qos, is_ordered, arrivals: &[(u64, u64)]| {
        let mut events = vec![Event::Integrated { route: "r".into(), is_ordered }];
        events.extend((0..2).flat_map(|number| [sent(0, number, qos), acknowledged(0, number)]));
        events.extend(arrivals.iter().map(|&(number, id)| Event::Arrived {
            route: "r".into(),
            flow: 0,
            number,
            id: Some(id),
        }));
        events.push(Event::Ended);
        rule(&events)
    };
    assert_eq!(broken(2, true, &[(0, 7), (1, 8), (0, 7)]), "");
    assert_eq!(broken(1, false, &[(1, 8), (0, 7), (0, 9)]), "");
    assert_eq!(broken(1, true, &[(1, 8), (0, 7)]), "order");
    assert_eq!(broken(1, false, &[(0, 7)]), "acknowledged_is_delivered");
    assert_eq!(broken(1, false, &[(0, 7), (1, 7)]), "one_id");
    assert_eq!(broken(2, false, &[(0, 7), (1, 8), (0, 9)]), "one_id");
}

#[test]
fn missing_messages_are_counted_by_receiver_and_refusals_by_code() {
    let mut checker = Checker::default();
    let subscriptions = [subscribed("served", None), subscribed("starved", None)];
    let messages = [sent(0, 0, 1), acknowledged(0, 0), sent(0, 1, 1), refused(0, 1)];
    for event in subscriptions.iter().chain(&messages).chain(&[received("served", 0, 0)]) {
        checker.observe(0, event).unwrap();
    }
    assert_eq!(checker.missing(), [("starved".to_owned(), 1)].into());
    assert_eq!(checker.refusals, [(0x83, (1, [0].into()))].into());
}
