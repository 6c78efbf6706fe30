//! Tests that a shared subscription's unsent messages go to any member that can take them.

use super::bus::Bus;
use super::rig::*;
use super::streams::{Got, with_window};
use crate::codec::packet::{Connect, Packet};
use crate::engine::{EngineConfig, SessionsOutcome, SharedSubscriptionStrategy as Strategy};
use crate::state::Operation;
use crate::types::{ConnectionId, NodeId};

type Session = fn(&str) -> Connect<'_>;
type Member = (usize, ConnectionId);

/// Each pair of session kinds, with the second member on the same and on another broker.
fn pairs() -> impl Iterator<Item = (Session, Session, usize)> {
    let kinds: [Session; 2] = [connect, returning];
    (0..8).map(move |bits| (kinds[bits & 1], kinds[bits >> 1 & 1], bits >> 2))
}

fn join(bus: &mut Bus, engine: usize, connect: Connect<'_>) -> Member {
    let at = bus.rigs[engine].connect(connect);
    bus.subscribe(engine, at, "$share/g/t", AtLeastOnce);
    (engine, at)
}

fn publish_jobs(bus: &mut Bus) {
    let publisher = bus.rigs[0].client("p");
    for number in 0..100 {
        bus.rigs[0].put(publisher, AtLeastOnce, 1, &format!("{number:0200}"));
        bus.carry();
    }
}

/// The jobs that a member finishes in three seconds.
fn work(bus: &mut Bus, (engine, at): Member) -> Vec<u32> {
    let mut done = Vec::new();
    for _ in 0..300 {
        bus.rigs.iter_mut().for_each(|rig| rig.wait(10));
        bus.carry();
        done.extend(bus.rigs[engine].consume(at));
    }
    done
}

fn sorted(mut jobs: Vec<u32>) -> Vec<u32> {
    jobs.sort_unstable();
    jobs
}

#[test]
fn a_hung_member_keeps_only_its_in_flight_messages() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = Bus::durable(2, Strategy::RoundRobin);
        let hung = join(&mut bus, 0, with_window(first("a"), 5));
        publish_jobs(&mut bus);
        let late = join(&mut bus, engine, with_window(second("b"), 3));
        assert_eq!(sorted(work(&mut bus, late)), Vec::from_iter(5..100), "case {case}");
        bus.rigs[0].reload_state();
        publish_jobs(&mut bus);
        assert_eq!(work(&mut bus, late).len(), 100, "case {case}");
        assert_eq!(work(&mut bus, hung), Vec::from_iter(0..5), "case {case}");
    }
}

#[test]
fn a_new_member_gets_the_backlog_of_offline_members_under_every_strategy() {
    for strategy in [Strategy::RoundRobin, Strategy::Random, Strategy::Sticky, Strategy::HashTopic]
    {
        for session in [connect, returning] {
            let mut bus = Bus::durable(2, strategy);
            for name in ["a", "b"] {
                let (_, at) = join(&mut bus, 0, returning(name));
                bus.rigs[0].lose(at);
            }
            publish_jobs(&mut bus);
            let new = join(&mut bus, 1, session("c"));
            assert_eq!(sorted(work(&mut bus, new)), Vec::from_iter(0..100), "{strategy:?}");
        }
    }
}

#[test]
fn a_busy_member_keeps_its_messages_under_the_sticky_and_hash_strategies() {
    for strategy in [Strategy::Sticky, Strategy::HashClient, Strategy::HashTopic] {
        for (first, second, engine) in pairs() {
            let mut bus = Bus::durable(2, strategy);
            let busy = join(&mut bus, 0, with_window(first("a"), 5));
            publish_jobs(&mut bus);
            let late = join(&mut bus, engine, second("b"));
            assert_eq!(
                [work(&mut bus, late), work(&mut bus, busy)],
                [vec![], Vec::from_iter(0..100)]
            );
        }
    }
}

fn small(mut connect: Connect<'_>) -> Connect<'_> {
    connect.properties.packet_bytes_max = Some(100);
    connect
}

#[test]
fn a_message_that_is_too_large_for_one_member_goes_to_another() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = Bus::durable(2, Strategy::RoundRobin);
        join(&mut bus, 0, small(first("a")));
        join(&mut bus, 1, small(first("b")));
        let able = join(&mut bus, engine, with_window(second("c"), 3));
        publish_jobs(&mut bus);
        assert_eq!(sorted(work(&mut bus, able)), Vec::from_iter(0..100), "case {case}");
    }
}

#[test]
fn a_message_that_no_connected_member_can_take_waits_for_an_offline_one() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = Bus::durable(2, Strategy::RoundRobin);
        let (_, able) = join(&mut bus, 0, returning("c"));
        bus.rigs[0].lose(able);
        join(&mut bus, 0, small(first("a")));
        let unable = join(&mut bus, engine, small(second("b")));
        publish_jobs(&mut bus);
        work(&mut bus, unable);
        let able = (0, bus.rigs[0].connect_returning("c"));
        assert_eq!(sorted(work(&mut bus, able)), Vec::from_iter(0..100), "case {case}");
    }
}

#[test]
fn a_message_that_moves_to_a_durable_member_survives_a_failed_proposal() {
    let mut bus = Bus::durable(2, Strategy::RoundRobin);
    join(&mut bus, 0, with_window(connect("a"), 5));
    publish_jobs(&mut bus);
    let durable = join(&mut bus, 1, returning("b"));
    bus.rigs[0].answers.sessions = false;
    bus.rigs[0].wait(100);
    assert!(bus.rigs[0].has_held());
    bus.rigs[0].answer_held(&SessionsOutcome::Refused);
    bus.rigs[0].answers.sessions = true;
    assert_eq!(sorted(work(&mut bus, durable)), Vec::from_iter(5..100));
}

#[test]
fn a_declined_message_leaves_a_hung_or_offline_member_when_an_able_one_joins() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        for (holder, sent) in [(connect as Session, 1), (returning, 1), (returning, 0)] {
            let mut bus = Bus::durable(2, Strategy::RoundRobin);
            let (_, at) = join(&mut bus, 0, with_window(holder("a"), 1));
            if sent == 0 {
                bus.rigs[0].lose(at);
            }
            let unable = join(&mut bus, 0, small(first("b")));
            publish_jobs(&mut bus);
            let declines = [(); 2].map(|()| {
                work(&mut bus, unable);
                bus.rigs[0].engine.counters().dropped.too_large
            });
            assert_eq!(declines[0], declines[1], "case {case}: the messages come to rest");
            let able = join(&mut bus, engine, second("c"));
            assert_eq!(work(&mut bus, able).len(), 100 - sent, "case {case}, {sent} sent");
        }
    }
}

#[test]
fn after_a_crash_only_the_qos_2_messages_within_a_members_window_stay_with_it() {
    for strategy in [Strategy::RoundRobin, Strategy::Sticky] {
        let mut bus = Bus::durable(2, strategy);
        let hung = bus.rigs[0].connect(with_window(returning("a"), 2));
        bus.subscribe(0, hung, "$share/g/t", ExactlyOnce);
        let publisher = bus.rigs[0].client("p");
        (1..=9).for_each(|id| bus.rigs[0].put(publisher, ExactlyOnce, id, &id.to_string()));
        bus.rigs[0].wait(100);
        bus.rigs[1].commit(&Operation::NodeGone { node: NodeId(0), start: 1 });
        let new = join(&mut bus, 1, returning("b"));
        assert_eq!(work(&mut bus, new), Vec::from_iter(3..=9));
    }
}

#[test]
fn a_backlog_waits_while_the_worker_of_an_in_memory_member_is_at_the_total_limit() {
    for bytes_max in [0, 100, 1_000] {
        let mut bus = Bus::durable(2, Strategy::RoundRobin);
        let (_, at) = join(&mut bus, 0, returning("a"));
        bus.rigs[0].lose(at);
        publish_jobs(&mut bus);
        bus.rigs[1].engine.config.sessions.queued_bytes_total_max = bytes_max;
        let new = join(&mut bus, 1, connect("b"));
        let mut done = work(&mut bus, new);
        bus.rigs[1].engine.config.sessions.queued_bytes_total_max = 1 << 20;
        done.extend(work(&mut bus, new));
        assert_eq!(sorted(done), Vec::from_iter(0..100), "{bytes_max}");
    }
}

#[test]
fn a_delayed_message_goes_to_the_member_that_its_strategy_selects() {
    for strategy in [Strategy::HashTopic, Strategy::HashClient, Strategy::Sticky] {
        let mut rig = Rig::durable_with(EngineConfig::default().with(|it| {
            (it.mqtt.shared_subscription_strategy, it.delayed) = (strategy, super::delayed::LIMITS);
            (it.delayed.replicated.messages_max, it.delayed.replicated.bytes_max) = (3, 10_000);
        }));
        rig.state.as_mut().unwrap().limits.strategy = strategy;
        let members = ["a", "b", "c"].map(|name| rig.connect(returning(name)));
        members.into_iter().for_each(|at| rig.subscribe(at, "$share/g/+", AtLeastOnce));
        for name in ["u", "v", "w", "x", "y", "z"] {
            let device = rig.client(name);
            for topic in [name, &format!("$delayed/1/{name}")] {
                rig.send(device, &Packet::Publish(publish(topic, AtLeastOnce, 1, "0")));
            }
            rig.wait(2_000);
            rig.expire();
            assert!(members.map(|at| rig.consume(at).len()).contains(&2), "{strategy:?} {name}");
        }
    }
}

/// A member that acknowledges `batch` messages at once, at most every `ticks` ticks.
struct Worker {
    member: Member,
    batch: usize,
    ticks: usize,
    inbox: Vec<Got>,
    waited: usize,
    done: usize,
}

impl Worker {
    fn new(member: Member, batch: usize, ticks: usize) -> Self {
        Self { member, batch, ticks, inbox: Vec::new(), waited: 0, done: 0 }
    }
}

/// Lets the workers run for this many ticks of 50 ms.
fn run(bus: &mut Bus, workers: &mut [Worker], ticks: usize) {
    for _ in 0..ticks {
        for worker in &mut *workers {
            let (rig, at) = (&mut bus.rigs[worker.member.0], worker.member.1);
            worker.inbox.extend(rig.take(at));
            worker.waited += 1;
            if worker.waited >= worker.ticks && worker.inbox.len() >= worker.batch {
                rig.finish(at, &Vec::from_iter(worker.inbox.drain(..worker.batch)));
                (worker.waited, worker.done) = (0, worker.done + worker.batch);
            }
        }
        bus.rigs.iter_mut().for_each(|rig| rig.wait(50));
        bus.carry();
    }
}

/// Two brokers, and an offline member with a backlog.
fn with_backlog(jobs: usize) -> Bus {
    let mut bus = Bus::durable(2, Strategy::RoundRobin);
    let (_, offline) = join(&mut bus, 0, returning("offline"));
    bus.rigs[0].lose(offline);
    (0..jobs / 100).for_each(|_| publish_jobs(&mut bus));
    bus
}

#[test]
fn three_slow_members_with_default_windows_share_a_backlog_about_equally() {
    for session in [connect, returning] {
        let (mut bus, mut workers) = (with_backlog(600), Vec::new());
        for (number, ticks) in [20, 20, 260].into_iter().enumerate() {
            let member = join(&mut bus, number % 2, session(&format!("m{number}")));
            workers.push(Worker::new(member, 1, 1));
            run(&mut bus, &mut workers, ticks);
        }
        let done = Vec::from_iter(workers.iter().map(|it| it.done));
        assert!(done.iter().sum::<usize>() == 600 && done.iter().all(|it| *it >= 160), "{done:?}");
    }
}

#[test]
fn a_member_with_jobs_of_several_seconds_leaves_the_backlog_to_later_members() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = with_backlog(300);
        let mut workers = vec![Worker::new(join(&mut bus, 0, first("slow")), 1, 100)];
        run(&mut bus, &mut workers, 400);
        workers.push(Worker::new(join(&mut bus, engine, second("late")), 1, 1));
        run(&mut bus, &mut workers, 300);
        assert!(workers[1].done >= 250, "case {case}: {}", workers[1].done);
    }
}

#[test]
fn members_that_acknowledge_only_large_batches_work_off_a_backlog_in_half_a_minute() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = with_backlog(1_500);
        let mut workers = vec![Worker::new(join(&mut bus, 0, first("a")), 250, 1)];
        if engine == 1 {
            workers.push(Worker::new(join(&mut bus, engine, second("b")), 250, 1));
        }
        run(&mut bus, &mut workers, 600);
        let waiting = Vec::from_iter(workers.iter().map(|it| (it.done, it.inbox.len())));
        let taken: usize = waiting.iter().map(|(done, held)| done + held).sum();
        assert_eq!(taken, 1_500, "case {case}: {waiting:?}");
    }
}

#[test]
fn a_hung_member_does_not_get_a_batch_while_another_member_is_free() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        let mut bus = Bus::durable(2, Strategy::RoundRobin);
        let hung = Worker::new(join(&mut bus, 0, first("hung")), usize::MAX, 1);
        let mut workers = [hung, Worker::new(join(&mut bus, engine, second("free")), 1, 1)];
        publish_jobs(&mut bus);
        run(&mut bus, &mut workers[..1], 1);
        assert_eq!(work(&mut bus, workers[1].member).len(), 80, "case {case}");
        run(&mut bus, &mut workers, 80);
        publish_jobs(&mut bus);
        run(&mut bus, &mut workers[..1], 1);
        assert_eq!(workers[0].inbox.len(), 20, "case {case}");
    }
}

#[test]
fn a_fast_member_soon_gets_the_whole_window() {
    for session in [connect, returning] {
        let mut bus = Bus::durable(1, Strategy::RoundRobin);
        let (_, at) = join(&mut bus, 0, session("fast"));
        (0..30).for_each(|_| publish_jobs(&mut bus));
        let round_trip = |_| {
            let jobs = bus.rigs[0].take(at);
            bus.rigs[0].finish(at, &jobs);
            bus.rigs[0].wait(50);
            jobs.len()
        };
        let sizes = Vec::from_iter((0..6).map(round_trip));
        assert!(sizes[0] == 20 && sizes.contains(&1_024), "{sizes:?}");
    }
}

#[test]
fn a_member_that_unsubscribes_and_leaves_has_its_unacknowledged_messages_reassigned() {
    for (case, (first, second, engine)) in pairs().enumerate() {
        for mut bus in [Bus::durable(2, Strategy::RoundRobin), Bus::new(2, Strategy::RoundRobin)] {
            let (_, old) = join(&mut bus, 0, first("old"));
            publish_jobs(&mut bus);
            assert_eq!(bus.rigs[0].take(old).len(), 20, "case {case}");
            let new = join(&mut bus, engine, second("new"));
            bus.rigs[0].send(old, &unsubscribe(2, "$share/g/t"));
            bus.carry();
            bus.lose(0, old);
            assert_eq!(sorted(work(&mut bus, new)), Vec::from_iter(0..100), "case {case}");
        }
    }
}

#[test]
fn the_last_member_keeps_its_messages_when_it_unsubscribes_and_leaves() {
    let mut bus = Bus::durable(2, Strategy::RoundRobin);
    let (_, only) = join(&mut bus, 0, returning("only"));
    publish_jobs(&mut bus);
    bus.rigs[0].send(only, &unsubscribe(2, "$share/g/t"));
    bus.lose(0, only);
    let back = bus.rigs[0].connect_returning("only");
    assert_eq!(work(&mut bus, (0, back)), Vec::from_iter(0..100));
}
