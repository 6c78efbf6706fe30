//! `rebalance`: moves clients until each broker is near its share.

use std::time::Duration;

use anyhow::{Result, ensure};
use broker_admin_api::{BrokerStatus, MoveRequest, MoveStatus, path};
use jiff::Timestamp;
use operator_core::balance::{Outcome, Pace, Step, describe_distribution, is_balanced, step_for};
use serde_json::json;

use super::args::RebalanceArgs;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::CommandOutput;

const LOOK: Duration = Duration::from_millis(250);

pub(super) async fn rebalance(session: &Session, args: &RebalanceArgs) -> Result<CommandOutput> {
    let cluster = session.cluster(args.name.as_deref()).await?;
    let brokers = Brokers::for_cluster(session, &cluster).await?;
    let clients_per_second = args.rate.unwrap_or(cluster.spec.rollout.clients_moved_per_second);
    let pace = Pace { clients_per_second, retries_moves: false };
    let mut statuses = require_all_serving(&brokers).await?;
    if args.dry_run {
        let is_even = is_balanced(&client_counts(&statuses));
        let what = if is_even { "the load is even" } else { "the load is uneven" };
        return Ok(build_output(what, is_even, &statuses, 0));
    }
    let (moved_before, mut ledger) = (moved_count(&statuses), None);
    loop {
        session
            .progress
            .set_message(&format!("moving clients: {}", describe_distribution(&statuses)));
        match step_for(&statuses, ledger.as_ref(), pace, Timestamp::now()) {
            Step::Wait => {}
            Step::Round(round, next) => {
                ledger = Some(next);
                for one in round {
                    let request = MoveRequest { force: args.force, ..one.request() };
                    let broker = &brokers.all[one.broker];
                    brokers.post_json::<MoveStatus>(broker, path::CLIENTS_MOVE, &request).await?;
                }
            }
            Step::End(outcome) => {
                let moved = moved_count(&statuses).saturating_sub(moved_before);
                let what = format!("{moved} clients were moved, and {outcome}");
                return Ok(build_output(&what, outcome == Outcome::Even, &statuses, moved));
            }
        }
        tokio::time::sleep(LOOK).await;
        statuses = require_all_serving(&brokers).await?;
    }
}

/// Returns every broker's status, by ordinal. Fails unless all brokers accept clients.
async fn require_all_serving(brokers: &Brokers) -> Result<Vec<BrokerStatus>> {
    ensure!(!brokers.all.is_empty(), "no broker has been started yet");
    let statuses = brokers.statuses().await.into_iter().map(|(broker, status)| {
        let (name, status) = (&broker.name, status?);
        let why = &status.ready_message;
        ensure!(
            status.ready,
            "{name} is not accepting clients ({why}): try again when all brokers are ready"
        );
        Ok(status)
    });
    statuses.collect()
}

fn client_counts(statuses: &[BrokerStatus]) -> Vec<u64> {
    statuses.iter().map(|status| status.connections).collect()
}

fn moved_count(statuses: &[BrokerStatus]) -> u64 {
    statuses.iter().filter_map(|status| status.moves.as_ref()).map(|moves| moves.moved).sum()
}

fn build_output(what: &str, is_even: bool, statuses: &[BrokerStatus], moved: u64) -> CommandOutput {
    let one = |status: &BrokerStatus| json!({"name": status.name, "clients": status.connections});
    let brokers: Vec<_> = statuses.iter().map(one).collect();
    let json = json!({"even": is_even, "moved": moved, "message": what, "brokers": brokers});
    CommandOutput {
        is_success: is_even,
        ..CommandOutput::success(&format!("{what}: {}", describe_distribution(statuses)), json)
    }
}
