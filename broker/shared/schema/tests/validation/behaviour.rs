//! Tests of per-connection behaviour checks.

use broker_admin_api::SchemaOutcome;
use broker_schema::PublishHistory;

use super::*;

fn passes(schemas: &Schemas, history: &mut PublishHistory, message: &Message) -> bool {
    let checks = schemas.for_topic(message.topic).unwrap();
    checks.evaluate(message, &Context::default(), Some(history)).disposition == Disposition::Pass
}

#[test]
fn a_message_may_not_repeat_the_topic_and_payload_of_the_one_before_it() {
    let schemas = set([schema("s", "#", &["behaviour.forbid_repeats = true"])]);
    let mut history = PublishHistory::new(7);
    let sent = [("a", "1"), ("a", "1"), ("a", "1"), ("b", "1"), ("a", "1"), ("a", "2"), ("a2", "")];
    let passed =
        sent.map(|(topic, payload)| passes(&schemas, &mut history, &message(topic, payload)));
    assert_eq!(passed, [true, false, false, true, true, true, true]);

    let retained =
        ["1", "", "", "1"].map(|payload| Message { retain: true, ..message("a", payload) });
    assert!(retained.iter().all(|message| passes(&schemas, &mut history, message)));
    assert!(passes(&schemas, &mut PublishHistory::new(7), &retained[0]));
    assert_eq!(evaluate(&schemas, &retained[0]).disposition, Disposition::Pass);
}

#[test]
fn the_message_limit_applies_per_schema_and_across_edits() {
    let most = |name| schema(name, name, &["behaviour.messages_max = 2"]);
    let (before, after, mut history) =
        (set([most("b")]), set([most("a"), most("b")]), PublishHistory::new(7));
    assert!(passes(&before, &mut history, &message("b", "1")));
    let passed =
        ["a", "b", "a", "b"].map(|topic| passes(&after, &mut history, &message(topic, "1")));
    assert_eq!(passed, [true, true, true, false]);
    let checks = after.for_topic("a").unwrap();
    let reason =
        refusal(checks.evaluate(&message("a", "1"), &Context::default(), Some(&mut history)));
    assert_eq!(reason, "schema a: the connection has published more than 2 messages");
}

#[test]
fn a_publisher_that_disconnects_with_too_few_messages_is_reported() {
    let schemas = set([schema("s", "in", &["behaviour.messages_min = 2"])]);
    let mut history = PublishHistory::new(7);
    assert_eq!(history.check_minimum_counts(&schemas), []);
    assert!(passes(&schemas, &mut history, &message("in", "1")));
    let [failure] = history.check_minimum_counts(&schemas).try_into().unwrap();
    assert_eq!(failure.reveal(), "schema s: the connection ended after 1 of at least 2 messages");
    assert_eq!(failure.outcome, SchemaOutcome::Noted);
    assert!(passes(&schemas, &mut history, &message("in", "1")));
    assert_eq!(history.check_minimum_counts(&schemas), []);
}

#[test]
fn a_schema_without_a_behaviour_tracks_no_connection_state() {
    let (schemas, mut history) = (set([schema("s", "in", &[UP_TO_200])]), PublishHistory::new(7));
    assert!(passes(&schemas, &mut history, &message("in", GOOD)) && history.is_empty());
}
