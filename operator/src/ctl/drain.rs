//! The `drain` command: moves a broker's clients to other brokers, or undoes a drain.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker_admin_api::{DrainRequest, DrainStatus, path};
use operator_core::rollout::drain_rate;
use serde_json::json;

use super::args::DrainArgs;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, or_dash};
use crate::broker_admin::BrokerAdmin as _;

const LOOK: Duration = Duration::from_millis(250);

pub(super) async fn drain(session: &Session, args: &DrainArgs) -> Result<CommandOutput> {
    let name = &args.broker;
    let cluster = session.cluster_of_broker(Some(name)).await?;
    let brokers = Brokers::for_cluster(session, &cluster).await?;
    let broker = brokers.by_name(name)?;
    if !args.force {
        check_can_drain(&brokers, args).await?;
    }
    let before = brokers.admin.status(broker).await?;
    let usual = drain_rate(cluster.spec.rollout.clients_moved_per_second, before.connections);
    let request = DrainRequest {
        enabled: !args.undo,
        clients_per_second: args.rate.unwrap_or(usual),
        server_reference: args.server_reference.clone(),
        requested_by: Some("kubectl-mqtt".to_owned()),
    };
    let mut status: DrainStatus = brokers.post_json(broker, path::DRAIN, &request).await?;
    while !args.undo && !args.no_wait && status.connections > 0 {
        let (left, seconds) = (status.connections, or_dash(status.seconds_left));
        session
            .progress
            .set_message(&format!("draining {name}: {left} clients left, about {seconds} s"));
        tokio::time::sleep(LOOK).await;
        let asked = brokers.admin.get(broker, path::DRAIN).await;
        status = asked.context("the drain has started, but its progress is unknown")?;
        ensure!(status.draining, "the drain of {name} was cancelled, or the broker has restarted");
    }
    let line = match args.undo {
        true => format!("{name} accepts clients again"),
        false => format!(
            "{name} has {} clients and accepts no new ones. Rollouts are paused until you run: {} \
             drain {name} --undo",
            status.connections,
            session.command_prefix()
        ),
    };
    Ok(CommandOutput::success(&line, json!({"broker": name, "drain": status})))
}

async fn check_can_drain(brokers: &Brokers, args: &DrainArgs) -> Result<()> {
    let (name, mut has_other) = (&args.broker, false);
    for (broker, status) in brokers.statuses().await {
        if broker.name == *name {
            ensure!(
                !status?.drain.is_by_operator(),
                "the operator is draining {name}: wait for it, or use --force"
            );
        } else {
            has_other |= status.is_ok_and(|status| status.ready);
        }
    }
    ensure!(
        args.undo || has_other,
        "no other broker is serving, so the clients of {name} could not reconnect: use --force to \
         drain it anyway"
    );
    Ok(())
}
