//! Decides when to rebalance a cluster, and checkpoints the progress. Pure.

use broker_admin_api::{BrokerStatus, MoveRequest};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::planner::{Move, Outcome, Pace, RoundState, Step, next_step};
use crate::events::StatusEvent;
use crate::rollout::{Observed, ValidatedRollout};

/// The inputs of one reconcile.
#[derive(Clone, Copy, Debug)]
pub struct BalanceInput<'a> {
    /// The cluster's `spec.rollout`.
    pub rollout: &'a ValidatedRollout,
    /// Every broker, by ordinal.
    pub observed: &'a [Observed],
    /// Whether the membership and rollout planners are idle.
    pub is_settled: bool,
    /// The time.
    pub now: Timestamp,
}

/// The result of one reconcile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// Requests by broker name. The first stores the checkpoint: if it fails, the rest are skipped.
    pub requests: Vec<(String, MoveRequest)>,
    /// The Event to publish once the checkpoint is stored.
    pub event: Option<StatusEvent>,
    /// Whether the cluster should be reconciled again soon.
    pub is_in_progress: bool,
}

/// The rebalancing state that the first broker stores for the operator.
#[derive(Serialize, Deserialize)]
struct Checkpoint {
    /// Changes when a broker is added, removed, restarted, drained or partitioned.
    occasion: String,
    /// `None` once rebalancing for this `occasion` has finished.
    ledger: Option<RoundState>,
}

impl BalanceInput<'_> {
    /// Decides which clients are moved now.
    #[must_use]
    pub fn decide(&self) -> Decision {
        self.try_decide().unwrap_or_default()
    }

    fn try_decide(&self) -> Option<Decision> {
        if !self.rollout.rebalance || !self.is_settled || self.observed.len() < 2 {
            return None;
        }
        let brokers: Vec<_> =
            self.observed.iter().map(status_if_accepting).collect::<Option<_>>()?;
        let moves: Vec<_> = brokers.iter().map(|one| one.moves.as_ref()).collect::<Option<_>>()?;
        let lives = brokers.iter().zip(&moves);
        let occasion: String =
            lives.map(|(one, moves)| format!("{}.{} ", one.started_at, moves.absences)).collect();
        let note =
            moves[0].note.as_deref().and_then(|text| serde_json::from_str::<Checkpoint>(text).ok());
        let ledger = match note.filter(|note| note.occasion == occasion) {
            Some(note) => Some(note.ledger?),
            None => None,
        };
        let rollout = self.rollout;
        let is_held = rollout.paused || rollout.windows.closed_until(self.now).is_some();
        let pace =
            Pace { clients_per_second: rollout.clients_moved_per_second, retries_moves: true };
        let step = step_for(brokers.iter().copied(), ledger.as_ref(), pace, self.now);
        let event = rebalance_event(&step, ledger.is_some(), &brokers);
        let (round, ledger) = match step {
            Step::End(_) => (Vec::new(), None),
            _ if is_held => return None,
            Step::Wait => return Some(Decision { is_in_progress: true, ..Decision::default() }),
            Step::Round(round, ledger) => (round, Some(ledger)),
        };
        let note = serde_json::to_string(&Checkpoint { occasion, ledger }).ok();
        let keep = Move { broker: 0, clients: 0, clients_per_second: 1 }.request();
        let mut requests = vec![(self.observed[0].name.clone(), MoveRequest { note, ..keep })];
        requests.extend(
            round.iter().map(|one| (self.observed[one.broker].name.clone(), one.request())),
        );
        Some(Decision { requests, event, is_in_progress: ledger.is_some() })
    }
}

/// The next step for these brokers. It waits while one of them moves clients. `ledger` is that of the
/// last round, and `None` before the first.
#[must_use]
pub fn step_for<'a>(
    brokers: impl IntoIterator<Item = &'a BrokerStatus>,
    ledger: Option<&RoundState>,
    pace: Pace,
    now: Timestamp,
) -> Step {
    let at_rest = |broker: &BrokerStatus| {
        let is_moving = broker.moves.as_ref().is_some_and(|moves| moves.moving);
        (!is_moving).then_some(broker.connections)
    };
    let clients: Option<Vec<u64>> = brokers.into_iter().map(at_rest).collect();
    clients.map_or(Step::Wait, |clients| next_step(&clients, ledger, pace, now))
}

/// The status of a broker that the platform sends clients to.
fn status_if_accepting(broker: &Observed) -> Option<&BrokerStatus> {
    let is_staying = broker.instance.as_ref().is_some_and(|instance| !instance.is_terminating);
    let status = broker.status.as_ref().ok()?;
    (status.ready && is_staying && broker.is_ready_for_platform()).then_some(status)
}

/// The Event for the first round or the outcome. An already balanced cluster gets none.
fn rebalance_event(step: &Step, has_begun: bool, brokers: &[&BrokerStatus]) -> Option<StatusEvent> {
    let (is_problem, reason, what) = match (step, has_begun) {
        (Step::Round(..), false) => {
            (false, "Rebalancing", "moving clients to rebalance the load".into())
        }
        (Step::End(even @ Outcome::Even), true) => (false, "Rebalanced", even.to_string()),
        (Step::End(outcome), true) => (true, "NotRebalanced", outcome.to_string()),
        _ => return None,
    };
    let note = format!("{what}: {}", describe_distribution(brokers.iter().copied()));
    Some(StatusEvent { is_problem, reason: reason.to_owned(), note })
}

/// The clients of each broker, as `fleet-0 has 90, fleet-1 has 0`.
pub fn describe_distribution<'a>(brokers: impl IntoIterator<Item = &'a BrokerStatus>) -> String {
    let one = |broker: &BrokerStatus| format!("{} has {}", broker.name, broker.connections);
    brokers.into_iter().map(one).collect::<Vec<_>>().join(", ")
}
