//! Tests that an edit of the policy takes effect at once, and that its rollback loses nothing.

use broker_config::{SessionWhenFull, SharedSubscriptionStrategy};
use broker_policy::{AclType, Client, Policy, Record};

use super::bus::Bus;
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

    fn dormant_count(&self) -> u64 {
        let mut count = self.state.as_ref().map_or(0, |it| it.store.count_dormant(&it.policy));
        assert_eq!(self.engine.inspect().count_dormant(0, &mut count), None);
        count
    }

    fn orphans(&self) -> Vec<(String, u64)> {
        self.store().orphans(self.now).into_iter().map(|it| (it.name, it.messages)).collect()
    }
}

/// Ann's offline session has the message 1.
fn with_queue() -> Rig {
    with_queue_in(Rig::durable())
}

/// The same in a durable session, and in an in-memory one.
fn with_both_queues() -> [Rig; 2] {
    [Rig::durable(), Rig::new()].map(with_queue_in)
}

fn with_queue_in(mut rig: Rig) -> Rig {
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
        }
        assert_eq!(rig.dormant_count(), 1, "case {case:04b}");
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
        assert_eq!(rig.dormant_count(), 0, "case {case:04b}");
    }
}

#[test]
fn a_backlog_waits_while_all_its_subscriptions_are_dormant() {
    for case in 0..8 {
        let [is_durable, is_shared, is_online] = [1, 2, 4].map(|bit| case & bit != 0);
        let mut rig = if is_durable { Rig::durable() } else { Rig::new() };
        let clients = ["a", "b"].map(|id| {
            let mut connect = of_ann(returning(id));
            connect.properties.receive_maximum = 1.try_into().ok();
            connect
        });
        let filter = if is_shared { "$share/g/t" } else { "t" };
        let mut both = clients.map(|it| rig.ann_subscribes(it, filter));
        both.iter().filter(|_| !is_online).for_each(|at| rig.lose(*at));
        (0..6).for_each(|it| rig.announce(it));

        rig.commit_policy(denied());
        if !is_online {
            both = clients.map(|it| {
                let at = rig.open();
                rig.send(at, &Packet::Connect(it));
                at
            });
        }
        let in_flight = both.map(|at| rig.consume(at)).concat();
        assert_eq!(in_flight.len(), if is_online { 2 } else { 0 }, "case {case:03b}");

        rig.commit_policy(allowed());
        let mut all = [in_flight, both.map(|at| rig.consume(at)).concat()].concat();
        all.sort_unstable();
        let copies = (0..6).flat_map(|it| vec![it; if is_shared { 1 } else { 2 }]);
        assert_eq!(all, Vec::from_iter(copies), "case {case:03b}");
    }
}

#[test]
fn a_dormant_members_backlog_moves_to_another_engine_only_if_a_member_stays_active_there() {
    for is_denied_there in [false, true] {
        let mut bus = Bus::new(2, SharedSubscriptionStrategy::RoundRobin);
        bus.rigs.iter_mut().for_each(|it| it.commit_policy(allowed()));
        let mut narrow = of_ann(connect("a"));
        narrow.properties.receive_maximum = Some(1);
        let (here, there) =
            (bus.rigs[0].connect(narrow), bus.rigs[1].connect(of_ann(connect("b"))));
        bus.subscribe(0, here, "$share/g/t", AtLeastOnce);
        (0..6).for_each(|it| bus.rigs[0].announce(it));
        bus.subscribe(1, there, "$share/g/t", AtLeastOnce);

        bus.rigs[0].commit_policy(denied());
        bus.rigs[1].commit_policy(if is_denied_there { denied() } else { allowed() });
        bus.carry();
        bus.rigs[0].wait(2_000);
        bus.carry();
        let moved = bus.rigs[1].consume(there);
        assert_eq!(moved.len(), if is_denied_there { 0 } else { 5 });

        bus.rigs[0].commit_policy(allowed());
        assert_eq!([bus.rigs[0].consume(here), moved].concat(), Vec::from_iter(0..6));
    }
}

#[test]
fn a_denied_backlog_does_not_block_an_active_subscription() {
    for mut rig in with_both_queues() {
        rig.commit_policy(denied());
        let at = rig.ann_returns();
        assert_eq!(rig.consume(at), [0; 0]);
        rig.subscribe(at, "other", AtLeastOnce);
        rig.send_numbers("other", 1, 1);
        assert_eq!(rig.consume(at), [0]);
    }
}

#[test]
fn an_in_memory_session_outlives_its_user_for_the_orphan_retention() {
    for (edit, millis, expected) in [
        (suspended(), 2 * DAY, vec![1, 3]),
        (deleted(), DAY - 1, vec![1, 3]),
        (deleted(), DAY, vec![]),
    ] {
        let mut rig = with_queue_in(Rig::new());
        let at = rig.ann_returns();
        rig.commit_policy(edit);
        assert!(rig.is_closed(at));
        rig.announce(2);
        rig.wait(millis);
        rig.commit_policy(allowed());
        rig.wait(DAY);
        rig.announce(3);
        let at = rig.ann_returns();
        assert_eq!(rig.consume(at), expected);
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
fn a_restored_user_keeps_its_queue_without_messages_published_meanwhile() {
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
        state.store.update_orphaned_users(&state.policy, &edit);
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
    for (connects, mut rig) in
        [false, true].into_iter().flat_map(|it| with_both_queues().map(|rig| (it, rig)))
    {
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
