//! Consumer groups: a stream as a work queue.

use mqtt_client::{Options, ReasonCode};

use super::rig::{Listening, ROOMY, Reader, cluster, publish, single, table};
use crate::support::eventually;
use crate::support::metrics::number;

const SHARE: &str = "$share/billing/$stream/plant/#";

fn with_group(keys: &str) -> String {
    table("plant", &format!("{ROOMY}\ngroups = [{{ name = 'billing', {keys} }}]"))
}

/// A member that takes one message at a time.
fn member(broker: &impl Listening, client_id: &str) -> Reader {
    Reader::connect(broker, Options::new(client_id).receive_maximum(1)).subscribed(SHARE, 1)
}

fn metric(name: &str) -> String {
    format!("stream_group_{name}{{group=\"billing\",stream=\"plant\"}}")
}

#[test]
fn a_group_collects_without_members_and_reassigns_the_message_of_a_dead_broker() {
    let mut brokers = cluster(3, &with_group("ack_timeout_seconds = 3600"));
    publish(&brokers[0], "plant/a", 0..50);
    eventually("the lag shows", || brokers[1].metric(&metric("lag_messages")) == 50);
    let mut first = member(&brokers[2], "first");
    assert_eq!(first.take().number, 0);
    let mut second = Reader::of(&brokers[1], "second", SHARE);
    second.expect(1..50);
    brokers[2].process.kill();
    let again = second.read();
    assert_eq!((again.number, again.property("stream-try")), (0, None), "it costs no try");
    eventually("all is done", || brokers[0].metric(&metric("lag_messages")) == 0);
}

#[test]
fn a_message_that_is_not_acknowledged_in_time_goes_to_another_member() {
    let broker = single(&with_group("ack_timeout_seconds = 1, tries_max = 100"));
    let mut stuck = member(&broker, "stuck");
    publish(&broker, "plant/a", 0..1);
    assert_eq!(stuck.take().number, 0);
    let again = member(&broker, "other").read();
    assert!(again.number == 0 && again.property("stream-try") >= Some(2), "{again:?}");
}

#[test]
fn a_group_gives_up_after_its_tries_and_keeps_its_position_through_a_kill() {
    let mut broker = single(&with_group("tries_max = 2"));
    let mut worker = member(&broker, "worker");
    publish(&broker, "plant/a", 0..1);
    for _ in 0..2 {
        assert_eq!(worker.answer(ReasonCode::UnspecifiedError).number, 0);
    }
    eventually("it gives up", || number(broker.alone.metrics, &metric("given_up_total")) == 1);
    broker.alone.kill();
    broker.start();
    publish(&broker, "plant/a", 1..4);
    assert_eq!(member(&broker, "next").numbers(3), [1, 2, 3]);
}
