//! Tests that an edit of the policy takes effect at once, and that its rollback loses nothing.

use broker_config::SessionWhenFull;
use broker_policy::{AclType, Client, Policy, Record};

use super::overload::with_queues;
use super::rig::*;
use crate::codec::packet::{Connect, Packet, Will};
use crate::state::{Operation, OrphanOperation};
use crate::types::ConnectionId;

const DAY: u64 = 86_400_000;

fn allowed() -> Policy {
    policy(&["ann", "bob"], &[])
}

fn denied() -> Policy {
    policy(&["ann", "bob"], &[(AclType::SubscribePattern, "t", false)])
}

fn deleted() -> Policy {
    policy(&["bob"], &[])
}

fn with_ann(edit: fn(&mut Client)) -> Policy {
    let (policy, mut ann) = (allowed(), allowed().client("ann").unwrap().clone());
    edit(&mut ann);
    policy.apply(&policy.change(vec![Record::Client(ann)], Vec::new()).unwrap()).unwrap()
}

fn suspended() -> Policy {
    with_ann(|it| it.disabled = true)
}

/// Another user of the same name.
fn replaced() -> Policy {
    with_ann(|it| it.certificate = true)
}

fn of_ann(connect: Connect<'_>) -> Connect<'_> {
    let mut connect = Connect { user_name: Some("ann"), ..connect };
    connect.properties.session_expiry_seconds.iter_mut().for_each(|it| *it = 7 * 86_400);
    connect
}

impl Rig {
    fn ann_subscribes(&mut self, connect: Connect<'_>, filter: &str) -> ConnectionId {
        self.commit_policy(allowed());
        let at = self.connect(of_ann(connect));
        self.subscribe(at, filter, AtLeastOnce);
        at
    }

    fn ann_returns(&mut self) -> ConnectionId {
        let at = self.open();
        self.send(at, &Packet::Connect(of_ann(returning("a"))));
        at
    }

    /// Publishes a number, which must not be refused.
    fn announce(&mut self, number: u32) {
        let from = self.client("publisher");
        self.put(from, AtLeastOnce, 1, &number.to_string());
        assert!(!self.received(from)[0].contains("0x97"));
    }

    fn orphans(&self) -> Vec<(String, u64)> {
        self.store().orphans(self.now).into_iter().map(|it| (it.name, it.messages)).collect()
    }
}

/// Ann's offline session has the message 1.
fn with_queue() -> Rig {
    let mut rig = Rig::durable();
    let at = rig.ann_subscribes(returning("a"), "t");
    rig.lose(at);
    rig.announce(1);
    rig
}

#[test]
fn a_denied_subscription_matches_nothing_and_works_again_without_a_new_subscribe() {
    for case in 0..16 {
        let [is_durable, is_shared, is_online, reconnects] =
            [1, 2, 4, 8].map(|bit| case & bit != 0);
        let (mut rig, filter) = (
            if is_durable { Rig::durable() } else { Rig::new() },
            ["t", "$share/g/t"][usize::from(is_shared)],
        );
        let mut at = rig.ann_subscribes(returning("a"), filter);
        if !is_online {
            rig.lose(at);
        }
        rig.commit_policy(denied());
        if reconnects {
            at = rig.ann_returns();
            assert_eq!(rig.engine.counters().dormant_subscriptions, 1, "case {case:04b}");
        }
        rig.announce(1);
        assert_eq!(rig.consume(at), [0; 0], "case {case:04b}");
        let dormant = rig.engine.inspect().dormant_filters("a");
        let dormant = dormant.or_else(|| rig.store().dormant_filters("a", &denied()));
        assert_eq!(dormant.unwrap(), [filter], "case {case:04b}");

        rig.commit_policy(allowed());
        rig.announce(2);
        if !is_online && !reconnects {
            at = rig.ann_returns();
        }
        assert_eq!(rig.consume(at), [2], "case {case:04b}");
        assert_eq!(rig.engine.counters().dormant_subscriptions, 0, "case {case:04b}");
    }
}

#[test]
fn a_dormant_member_leaves_all_messages_to_the_others() {
    for (is_durable, is_other_durable) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let (mut rig, kind) = (Rig::durable(), |is: bool| if is { returning } else { connect });
        let ann = rig.ann_subscribes(kind(is_durable)("a"), "$share/g/t");
        let other = rig.connect(kind(is_other_durable)("other"));
        rig.subscribe(other, "$share/g/t", AtLeastOnce);
        rig.commit_policy(denied());
        (0..6).for_each(|it| rig.announce(it));
        assert_eq!([rig.consume(ann), rig.consume(other)], [vec![], Vec::from_iter(0..6)]);
    }
}

#[test]
fn a_client_can_remove_a_dormant_subscription() {
    for mut rig in [Rig::new(), Rig::durable()] {
        let at = rig.ann_subscribes(returning("a"), "t");
        rig.commit_policy(denied());
        rig.send(at, &unsubscribe(2, "t"));
        assert_eq!(rig.received(at), ["UNSUBACK #2 0x00"]);
        rig.commit_policy(allowed());
        rig.announce(1);
        assert_eq!(rig.consume(at), [0; 0]);
    }
}

#[test]
fn a_user_that_returns_has_its_queue_without_what_was_published_meanwhile() {
    for (edit, orphans) in [(denied(), 0), (suspended(), 0), (deleted(), 1)] {
        let mut rig = with_queue();
        rig.commit_policy(edit);
        rig.announce(2);
        rig.expire();
        rig.reload_state();
        rig.announce(3);
        assert_eq!(rig.orphans(), vec![("user/ann".to_owned(), 1); orphans]);

        rig.commit_policy(allowed());
        rig.announce(4);
        let at = rig.ann_returns();
        assert_eq!((rig.consume(at), rig.orphans()), (vec![1, 4], Vec::new()));
    }
}

#[test]
fn a_connected_client_of_a_removed_user_keeps_its_session_and_publishes_no_will() {
    for edit in [suspended(), deleted()] {
        let mut rig = Rig::durable();
        let will = Will {
            topic: "t",
            payload: b"9",
            qos: AtLeastOnce,
            retain: false,
            properties: Default::default(),
        };
        let at = rig.ann_subscribes(Connect { will: Some(will), ..returning("a") }, "t");
        let watcher = rig.client("watcher");
        rig.announce(1);
        rig.subscribe(watcher, "t", AtLeastOnce);
        // The broker fails before it can disconnect the client.
        let state = rig.state.as_mut().unwrap();
        state.store.follow_users(&state.policy, &edit);
        state.policy = edit.clone();
        let node = state.node;
        rig.commit(&Operation::NodeGone { node, start: 1 });
        rig.commit_policy(edit);
        assert!(rig.is_closed(at) && rig.consume(watcher).is_empty());

        rig.commit_policy(allowed());
        let at = rig.ann_returns();
        assert_eq!(rig.consume(at), [1]);
    }
}

#[test]
fn another_user_of_the_same_name_neither_resumes_nor_ends_the_orphaned_sessions() {
    for connects in [false, true] {
        let mut rig = with_queue();
        [deleted(), replaced(), deleted(), replaced()]
            .into_iter()
            .for_each(|it| rig.commit_policy(it));
        rig.announce(2);
        if connects {
            let at = rig.ann_returns();
            assert_eq!(rig.consume(at), [0; 0]);
        } else {
            rig.commit_policy(allowed());
            let at = rig.ann_returns();
            assert_eq!(rig.consume(at), [1]);
        }
    }
}

#[test]
fn a_purge_an_erasure_and_the_end_of_the_retention_are_final() {
    let ends: [fn(&mut Rig); 3] = [
        |rig| rig.commit(&Operation::Orphan(OrphanOperation::Purge("user/ann"))),
        |rig| rig.commit(&Operation::Forget { username: "ann", topics: Vec::new() }),
        |rig| {
            rig.now = rig.now.plus(1);
            rig.expire();
        },
    ];
    for end in ends {
        let mut rig = with_queue();
        rig.commit_policy(deleted());
        rig.expire();

        rig.commit_policy(replaced());
        rig.now = rig.now.plus(DAY - 1);
        rig.expire();
        assert_eq!(rig.orphans().len(), 1);
        end(&mut rig);
        assert_eq!((rig.orphans(), rig.store().totals().sessions), (Vec::new(), 0));
    }
}

#[test]
fn a_full_queue_refuses_nothing_while_it_is_dormant() {
    for (edit, filter) in [(denied(), "t"), (deleted(), "t"), (deleted(), "$share/g/t")] {
        let mut rig = with_queues(SessionWhenFull::Refuse);
        let at = rig.ann_subscribes(returning("a"), filter);
        rig.lose(at);
        assert!(rig.send_numbers("t", 20, 1) > 0);
        rig.commit_policy(edit);
        assert_eq!(rig.send_numbers("t", 20, 1), 0);
    }
}

#[test]
fn downtime_does_not_count_towards_the_cap_on_session_expiry() {
    // The client asks for a week. It returns after two weeks down, and some days up.
    for (cap_days, days_up, is_kept) in [(7, 0, true), (7, 6, true), (7, 8, false), (8, 0, false)] {
        let mut rig = with_queue();
        rig.now = rig.now.plus(14 * DAY);
        let state = rig.state.as_mut().unwrap();
        (state.start, state.limits.expiry_max_seconds) = (2, cap_days * 86_400);
        for _ in 0..days_up {
            rig.expire();
            rig.reload_state();
            rig.now = rig.now.plus(DAY);
        }
        let at = rig.ann_returns();
        assert_eq!(rig.consume(at) == [1], is_kept, "a cap of {cap_days}, {days_up} days up");
    }
}
