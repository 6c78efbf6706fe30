//! `recover`: continues from the best surviving broker after a permanent loss of quorum.

use anyhow::{Context as _, Result, bail, ensure};
use broker_admin_api::{RaftStatus, RecoverRequest, Recovery, Replica, path};
use clap::Args;
use kube::ResourceExt as _;
use operator_api::MqttBackup;
use serde_json::json;

use super::args::parse_object_name;
use super::broker_connections::{Brokers, Responses, is_quorate_leader};
use super::command_context::Session;
use super::output::{CommandOutput, columns, printable_lines};
use super::progress::write_stderr;
use crate::broker_admin::BrokerEndpoint;

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    name: Option<String>,
    /// Print the survivor and what may be lost, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Accept the loss without a prompt.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

pub(super) async fn recover(session: &Session, args: &RecoverArgs) -> Result<CommandOutput> {
    let cluster = session.cluster(args.name.as_deref()).await?;
    let brokers = Brokers::for_cluster(session, &cluster).await?;
    let (command, name) = (session.command_prefix(), cluster.name_any());
    let planned = plan_recovery(&brokers).await?;
    let (loss, archive) = (describe_plan(&planned), archive_warning(session, &name).await);
    let text = format!("{loss}{archive}To save the data first: {command} backup {name}\n");
    if args.dry_run {
        return Ok(CommandOutput { text, json: json!(planned), is_success: true });
    }
    session.progress.stop();
    write_stderr(&text);
    let survivor = &planned.survivor;
    if !args.yes {
        write_stderr(&format!("Type the cluster's name ({name}) to recover it:"));
        let mut typed = String::new();
        std::io::stdin().read_line(&mut typed)?;
        ensure!(typed.trim() == name, "not confirmed, so nothing has changed; scripts need --yes");
        // Brokers may have returned during the prompt.
        plan_recovery(&brokers).await?;
    }
    let request = RecoverRequest { confirm: Some(survivor.node_id) };
    let done: Recovery =
        brokers.post_json(brokers.by_name(&survivor.name)?, path::RECOVER, &request).await?;
    let line = format!(
        "recovered {name} from {}. The other brokers are joining: {command} status {name}",
        survivor.name
    );
    Ok(CommandOutput::success(&line, json!(done)))
}

/// A warning about the cluster's latest archive; empty if there is none or the user cannot list it.
async fn archive_warning(session: &Session, cluster: &str) -> String {
    let backups = session.list::<MqttBackup>("").await.unwrap_or_default();
    let own = backups.into_iter().filter(|backup| backup.spec.cluster_ref.name == cluster);
    let latest = own.filter_map(|backup| Some(backup.status?.last?.at.0)).max();
    latest.map_or_else(String::new, |at| {
        format!(
            "The latest archive is from {at}. If the survivor was already offline then, restore \
             that archive instead: after a recovery, retention will replace it.\n"
        )
    })
}

/// The reachable brokers that have a Raft log, most advanced first. There is at least one.
async fn survivors(brokers: &Brokers) -> Result<Vec<(&BrokerEndpoint, RaftStatus)>> {
    let statuses = brokers.statuses().await.into_iter();
    let mut all =
        Responses::from_results(statuses.map(|(broker, status)| Ok((broker, status?.raft))))?
            .received;
    all.retain(|(_, raft)| raft.last_log_index.is_some());
    all.sort_by_key(|(_, raft)| std::cmp::Reverse((raft.term, raft.last_log_index)));
    all.first().context("no reachable broker has data: start one that has, or restore a backup")?;
    Ok(all)
}

/// Unlike a broker, this command can see both sides of a network partition.
async fn plan_recovery(brokers: &Brokers) -> Result<Recovery> {
    let survivors = survivors(brokers).await?;
    if let Some((leader, _)) = survivors.iter().find(|(_, raft)| is_quorate_leader(raft)) {
        bail!("the cluster has a quorum, so it needs no recovery: {} is the leader", leader.name);
    }
    let asked = survivors[0].0;
    let plan: Recovery =
        brokers.post_json(asked, path::RECOVER, &RecoverRequest::default()).await?;
    for (BrokerEndpoint { name, .. }, _) in survivors {
        ensure!(
            replicas(&plan).any(|replica| replica.name == *name),
            "{name} has data, but no link to {}: repair the network, or stop one of them",
            asked.name
        );
    }
    Ok(plan)
}

/// The broker to back up when there is no quorum.
pub(super) async fn best_survivor(brokers: &Brokers) -> Result<&BrokerEndpoint> {
    match plan_recovery(brokers).await {
        Ok(plan) => brokers.by_name(&plan.survivor.name),
        Err(_) => Ok(survivors(brokers).await?[0].0),
    }
}

fn replicas(plan: &Recovery) -> impl Iterator<Item = &Replica> {
    std::iter::once(&plan.survivor).chain(&plan.others)
}

fn describe_plan(plan: &Recovery) -> String {
    let rows = replicas(plan).map(|replica| {
        let (data, last) = match replica.last_log_index {
            None => ("empty", "-".to_owned()),
            Some(index) => (
                if replica.abstains { "damaged" } else { "intact" },
                format!("{index} (term {})", replica.last_log_term),
            ),
        };
        let action = if *replica == plan.survivor { "keep" } else { "rebuild" };
        [replica.name.clone(), data.to_owned(), last, action.to_owned()]
    });
    let table = columns(["BROKER", "DATA", "LAST ENTRY", "ACTION"], rows);
    format!("{table}\n{}\n", printable_lines(&plan.warning).trim_end())
}
