//! Tests of when the operator rebalances a cluster.

use broker_admin_api::{BrokerStatus, MoveStatus};
use jiff::{SignedDuration, Timestamp};

use super::{BalanceInput, Decision};
use crate::cluster::fixture::validated;
use crate::membership::simulated::SimulatedCluster;
use crate::rollout::{Instance, Observed, Readiness};

/// Brokers whose clients always return to them. Only their note persists between reconciles.
struct Brokers {
    observed: Vec<Observed>,
    rollout: &'static str,
    is_settled: bool,
    now: Timestamp,
}

impl Brokers {
    fn with(clients: [u64; 3]) -> Self {
        let (cluster, now) = (SimulatedCluster::bootstrapped(3), Timestamp::UNIX_EPOCH);
        let observed = cluster.observe().into_iter().zip(clients).map(|(broker, connections)| {
            let moves = Some(MoveStatus::default());
            let instance = Instance {
                version: "0.1.0".into(),
                template: String::new(),
                readiness: Readiness::Ready(now),
                is_terminating: false,
                failure: None,
            };
            let status = broker.status.map(|mut status| {
                (status.connections, status.moves) = (connections, moves);
                status
            });
            Observed { name: broker.name, instance: Some(instance), status }
        });
        Self { observed: observed.collect(), rollout: "{}", is_settled: true, now }
    }

    fn status(&mut self, broker: usize) -> &mut BrokerStatus {
        self.observed[broker].status.as_mut().unwrap()
    }

    fn moves(&mut self, broker: usize) -> &mut MoveStatus {
        self.status(broker).moves.as_mut().unwrap()
    }

    fn pass(&mut self) -> Decision {
        self.now += SignedDuration::from_secs(10);
        let cluster = validated(&format!("{{version: 0.1.0, rollout: {}}}", self.rollout));
        let Self { is_settled, now, .. } = *self;
        let decision =
            BalanceInput { rollout: &cluster.rollout, observed: &self.observed, is_settled, now }
                .decide();
        if let Some((keeper, request)) = decision.requests.first() {
            assert_eq!(*keeper, self.observed[0].name);
            self.moves(0).note.clone_from(&request.note);
        }
        decision
    }

    /// Runs for ten minutes. Returns the number of moved clients and the reported reasons.
    fn run(&mut self) -> (u64, Vec<String>) {
        let decisions: Vec<_> = (0..60).map(|_| self.pass()).collect();
        let requests = decisions.iter().flat_map(|decision| &decision.requests);
        let moved = requests.map(|(_, request)| request.clients).sum();
        (moved, decisions.into_iter().filter_map(|one| Some(one.event?.reason)).collect())
    }
}

#[test]
fn rebalancing_gives_up_once_and_retries_only_when_a_broker_returns() {
    let mut brokers = Brokers::with([90, 0, 0]);
    let tried = (120, vec!["Rebalancing".to_owned(), "NotRebalanced".to_owned()]);
    assert_eq!(brokers.run(), tried);
    assert_eq!(brokers.pass(), Decision::default());
    brokers.status(2).started_at += 1;
    assert_eq!(brokers.run(), tried);
    brokers.moves(1).absences += 1;
    assert_eq!(brokers.run(), tried);
    brokers.moves(0).note = Some("not the operator's".into());
    assert_eq!(brokers.run(), tried);
}

#[test]
fn an_already_balanced_cluster_causes_no_event_and_no_later_rebalancing() {
    let mut brokers = Brokers::with([0, 0, 0]);
    assert_eq!(brokers.run(), (0, Vec::new()));
    brokers.status(0).connections = 1_000;
    assert_eq!(brokers.pass(), Decision::default());
}

#[test]
fn blocked_rebalancing_moves_no_client_and_starts_once_unblocked() {
    let holds: [fn(&mut Brokers); 8] = [
        |it| it.rollout = "{rebalance: false}",
        |it| it.rollout = "{paused: true}",
        |it| it.rollout = "{maintenanceWindows: [{schedule: '0 0 29 2 *', duration: 1m}]}",
        |it| it.is_settled = false,
        |it| it.status(1).ready = false,
        |it| it.status(1).moves = None,
        |it| it.moves(2).moving = true,
        |it| it.observed[1].instance.as_mut().unwrap().readiness = Readiness::Unready(it.now),
    ];
    for (number, hold) in holds.into_iter().enumerate() {
        let mut brokers = Brokers::with([90, 0, 212]);
        hold(&mut brokers);
        assert_eq!(brokers.run(), (0, Vec::new()), "hold {number}");
        assert_eq!(brokers.moves(0).note, None, "hold {number}");
    }
}
