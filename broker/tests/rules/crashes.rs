//! Messages that crash a broker, or could.

use super::fixture::Single;
use super::{republish, rule};
use crate::support::eventually;

/// Whether the rule's crash marker shows an evaluation in progress, with this crash count.
fn is_evaluating(broker: &Single, death: u8) -> bool {
    let files = std::fs::read_dir(broker.path("data")).unwrap().map(|entry| entry.unwrap().path());
    let mut trails = files.filter(|file| file.extension().is_some_and(|it| it == "trail"));
    trails.any(|file| std::fs::read(file).is_ok_and(|bytes| bytes.get(8) == Some(&death)))
}

#[test]
fn a_message_that_crashed_the_broker_three_times_is_a_dead_letter() {
    let sql = r#"SELECT jq('last(range(.))', payload) AS v FROM "in""#;
    let mut broker = Single::started(&rule("r", sql, &[&republish("out", "${v}")]));
    broker.publish("in", &["1e18"]);
    for death in 1..=3 {
        eventually("the rule is at work", || is_evaluating(&broker, death));
        broker.alone.kill();
        broker.alone.start();
    }
    broker.publish("in", &["3"]);
    let [letter] = broker.dead_letters("r").try_into().unwrap();
    assert!(letter.payload == "1e18" && letter.reason.contains("crashed 3 times"), "{letter:?}");
    assert_eq!(broker.drained("r").counts.delivered, 1);
}

/// Five rules can process such a message at once; dead letters are written one at a time.
#[test]
fn rules_that_take_turns_on_a_large_message_each_get_their_result() {
    let sql = |n: usize| format!(r#"SELECT {} AS v FROM "in""#, ["qos", "payload.t"][n % 2]);
    let rules = (0..12).map(|n| rule(&format!("r{n}"), &sql(n), &[&republish("out", "${v}")]));
    let broker = Single::started(&rules.collect::<String>());
    broker.publish("in", &[&"x".repeat(1_000_000)]);
    for n in 0..12 {
        assert_eq!(broker.dead_letters(&format!("r{n}")).len(), n % 2);
    }
}
