//! Shared subscriptions with members on three brokers.

use crate::support::broker::Broker;
use crate::support::client::{Client, PUBLISH};
use crate::support::eventually;
use serde_json::Value;

const FILTER: &str = "$share/workers/jobs/+";

/// The numbers of the messages that a client has been sent.
fn numbers(client: &mut Client) -> Vec<u32> {
    client.send(&[0xC0, 0]);
    let mut numbers = Vec::new();
    loop {
        let packet = client.receive().expect("the broker has closed the connection");
        if packet.kind() != PUBLISH {
            return numbers;
        }
        let text = String::from_utf8(packet.body).unwrap();
        numbers.push(text.rsplit('\0').next().unwrap().parse().unwrap());
    }
}

/// Publishes that many messages, in turn on each broker.
fn publish(publishers: &mut [Client], messages: std::ops::Range<u32>) {
    for number in messages {
        let publisher = number as usize % publishers.len();
        publishers[publisher].publish("jobs/x", number.to_string().as_bytes());
    }
    for publisher in publishers {
        publisher.ping();
    }
}

/// Receives `count` messages across all members, and returns each member's share.
fn hear(members: &mut [Client], count: usize) -> Vec<Vec<u32>> {
    let mut heard = vec![Vec::new(); members.len()];
    eventually("every message has arrived", || {
        for (member, heard) in members.iter_mut().zip(&mut heard) {
            heard.extend(numbers(member));
        }
        heard.iter().map(Vec::len).sum::<usize>() >= count
    });
    heard
}

fn assert_once_each(heard: &[Vec<u32>], messages: std::ops::Range<u32>) {
    let mut all: Vec<u32> = heard.iter().flatten().copied().collect();
    all.sort_unstable();
    assert_eq!(all, messages.collect::<Vec<_>>());
}

#[test]
fn each_message_goes_to_one_member_on_any_broker_and_the_load_is_spread() {
    let brokers = Broker::cluster(3);
    let mut members = Vec::new();
    for number in 0..6 {
        let mut member = brokers[number % 3].plain(&format!("member-{number}"));
        member.subscribe(FILTER, 0);
        members.push(member);
    }
    let mut publishers: Vec<Client> =
        (0..).zip(&brokers).map(|(n, broker)| broker.plain(&format!("publisher-{n}"))).collect();
    // No wait: every broker has learnt of a member before its SUBACK is sent.
    publish(&mut publishers[..1], 0..180);
    let heard = hear(&mut members, 180);
    assert_once_each(&heard, 0..180);
    for (member, heard) in heard.iter().enumerate() {
        assert_eq!(heard.len(), 30, "member {member}: {heard:?}");
    }
    // Brokers that forward to each other exchange turns, so the rotation is no longer strict.
    publish(&mut publishers, 180..360);
    assert_once_each(&hear(&mut members, 180), 180..360);
}

#[test]
fn remaining_group_members_continue_when_members_leave_or_a_broker_is_lost() {
    let mut brokers = Broker::cluster(3);
    let mut members = Vec::new();
    for (number, broker) in brokers.iter().enumerate() {
        let mut member = broker.plain(&format!("member-{number}"));
        member.subscribe(FILTER, 0);
        members.push(member);
    }
    let mut publishers: Vec<Client> =
        (0..).zip(&brokers[..2]).map(|(n, b)| b.plain(&format!("publisher-{n}"))).collect();
    let left = members.remove(1);
    drop(left);
    eventually("its broker knows that the member has left", || brokers[1].status().sessions == 1);
    publish(&mut publishers, 0..60);
    let heard = hear(&mut members, 60);
    assert_once_each(&heard, 0..60);
    assert!(heard.iter().all(|heard| !heard.is_empty()), "{heard:?}");

    brokers[2].process.kill();
    brokers.truncate(2);
    drop(members.pop());
    for broker in &brokers {
        eventually("the link is seen to break", || {
            let is_it = |line: &Value| line["message"] == "link down" && line["name"] == "fleet-2";
            broker.process.lines().iter().any(is_it)
        });
    }
    // Delivery does not wait for the lost broker's interest to expire.
    publish(&mut publishers, 60..120);
    let heard = hear(&mut members, 60);
    assert_once_each(&heard, 60..120);
}

#[test]
fn members_of_a_busy_group_keep_equal_shares_however_they_are_placed() {
    let brokers = Broker::cluster_with(3, |raw| raw.workers = 2);
    let mut members = [0, 0, 0, 1, 2]
        .into_iter()
        .enumerate()
        .map(|(number, at)| {
            let mut member = brokers[at].plain(&format!("member-{number}"));
            member.subscribe(FILTER, 0);
            member
        })
        .collect::<Vec<_>>();
    let mut publishers =
        Vec::from_iter((0..12).map(|it| brokers[it % 3].plain(&format!("p-{it}"))));
    for first in (0..6_000).step_by(12) {
        publish(&mut publishers, first..first + 12);
    }
    let heard = hear(&mut members, 6_000);
    assert_once_each(&heard, 0..6_000);
    let shares = Vec::from_iter(heard.iter().map(Vec::len));
    assert!(shares.iter().all(|it| it.abs_diff(1_200) < 120), "{shares:?}");
}
