//! A message that a broker dies at.

use super::single::Single;
use super::{republish, rule};
use crate::support::eventually;

/// Whether the rule's trail says that it is at work, and that this would be the given death.
fn is_evaluating(broker: &Single, death: u8) -> bool {
    let files = std::fs::read_dir(broker.path("data")).unwrap().map(|entry| entry.unwrap().path());
    let mut trails = files.filter(|file| file.extension().is_some_and(|it| it == "trail"));
    trails.any(|file| std::fs::read(file).is_ok_and(|bytes| bytes.get(8) == Some(&death)))
}

#[test]
fn a_message_that_the_broker_has_died_at_three_times_is_a_dead_letter() {
    let sql = r#"SELECT jq('last(range(.))', payload) AS v FROM "in""#;
    let mut broker = Single::started(&rule("r", sql, &[&republish("out", "${v}")]));
    broker.publish("in", &["1e18"]);
    for death in 1..=3 {
        eventually("the rule is at work", || is_evaluating(&broker, death).then_some(()));
        broker.alone.kill();
        broker.alone.start();
    }
    broker.publish("in", &["3"]);
    let [letter] = broker.dead_letters("r").try_into().unwrap();
    assert!(letter.payload == "1e18" && letter.reason.contains("died 3 times"), "{letter:?}");
    assert_eq!(broker.drained("r").counts.delivered, 1);
}
