//! The `backup` and `restore` commands, built on `crate::backup::manual`.

use std::sync::Arc;

use anyhow::Result;
use indicatif::HumanBytes;
use kube::ResourceExt as _;
use operator_core::cluster::names::ClusterNames;
use serde_json::json;

use super::admin_certificate;
use super::args::{BackupArgs, RestoreArgs};
use super::broker_connections::{Brokers, is_quorate_leader};
use super::command_context::Session;
use super::object_source::Platform;
use super::output::{CommandOutput, default_file_name, relative};
use crate::backup::keys::{EncryptionKeys, PrivateKeys};
use crate::backup::manual::{self, NewFile};
use crate::broker_admin::{BrokerAdmin as _, BrokerEndpoint};

fn platform(session: &Session) -> Result<manual::Platform> {
    match &session.platform {
        Platform::Kubernetes(client) => Ok(manual::Platform::Kubernetes(client.clone())),
        Platform::Local(dir) => match dir.not_running_message() {
            Some(stopped) => anyhow::bail!(stopped),
            None => Ok(manual::Platform::Local(dir.path())),
        },
    }
}

fn byte_progress(session: &Session, step: String) -> manual::Progress {
    let progress = session.progress.clone();
    Arc::new(move |bytes| progress.set_message(&format!("{step}: {}", HumanBytes(bytes))))
}

pub(super) async fn backup(session: &Session, args: &BackupArgs) -> Result<CommandOutput> {
    let platform = platform(session)?;
    if let Some(name) = &args.run {
        session.progress.set_message(&format!("waiting for the MqttBackup {name}"));
        let archive = manual::run_now(&platform, &session.namespace, name).await?;
        let line = format!("{name} wrote {} ({})", archive.name, HumanBytes(archive.bytes));
        return Ok(CommandOutput::success(&line, json!({"backup": name, "archive": archive})));
    }
    let seal = EncryptionKeys::from_arguments(&args.encrypt_to)?;
    let (ending, advice) = match seal {
        Some(_) => ("backup.age", "It is encrypted: a restore needs the private key"),
        None => ("backup", "It contains keys and passwords: keep it safe"),
    };
    let cluster = session.cluster(args.name.as_deref()).await?;
    let mut brokers = Brokers::for_cluster(session, &cluster).await?;
    let (broker, mut warning) = select_broker(&brokers).await?;
    brokers.admin.allows_stale_backup = warning.is_some();
    warning.iter().for_each(|warning| session.progress.note(warning));
    let file = args.file.clone().unwrap_or_else(|| default_file_name(&cluster.name_any(), ending));
    let progress = byte_progress(session, format!("saving from {}", broker.name));
    let new = NewFile { path: &file, encryption: seal.as_ref() };
    let archive = manual::save(&platform, &cluster, &brokers.admin, &broker, new, progress).await?;
    if let Some(warning) = &mut warning
        && let Some(omissions) = describe_omissions(&brokers, &broker).await
    {
        session.progress.note(&omissions);
        *warning = format!("{warning}; {omissions}");
    }
    let (file, size) = (file.display().to_string(), HumanBytes(archive.bytes));
    let line = format!("wrote and checked {file} ({size}). {advice}");
    Ok(CommandOutput::success(&line, json!({"file": file, "archive": archive, "warning": warning})))
}

/// Describes the damaged messages that a backup without a quorum has omitted.
async fn describe_omissions(brokers: &Brokers, broker: &BrokerEndpoint) -> Option<String> {
    let Ok(status) = brokers.admin.status(broker).await else {
        return Some(format!("check the log output of {} for omitted messages", broker.name));
    };
    let listed = status.health.backup_omissions.join("; ");
    (!listed.is_empty()).then(|| {
        format!("the backup omits damaged messages ({listed}): repeat it if another broker returns")
    })
}

/// The broker to back up, with a warning if it has no quorum.
async fn select_broker(brokers: &Brokers) -> Result<(BrokerEndpoint, Option<String>)> {
    let current = brokers.with_cluster_state().await.unwrap_or_default();
    if let Some((broker, _)) =
        current.into_iter().find(|(_, raft)| is_quorate_leader(raft) || raft.caught_up)
    {
        return Ok((broker.clone(), None));
    }
    let survivor = super::recover::best_survivor(brokers).await?;
    let warning = format!(
        "{} has no quorum, so this backup may lack acknowledged messages and other recent changes: \
         keep your earlier archives",
        survivor.name
    );
    Ok((survivor.clone(), Some(warning)))
}

pub(super) async fn restore(session: &Session, args: &RestoreArgs) -> Result<CommandOutput> {
    let cluster = session.cluster(args.name.as_deref()).await?;
    let name = cluster.name_any();
    session.progress.set_message("checking the archive, and restoring the CA and the credentials");
    let keys = PrivateKeys::from_files(&args.key_file);
    manual::prepare_restore(&platform(session)?, &cluster, &args.file, &keys, args.allow_foreign)
        .await?;
    // The shared admin certificate now comes from the restored CA. A personal one might not yet.
    let brokers = Brokers::with_certificate(
        session,
        &cluster,
        admin_certificate::operator_certificate(session, &name),
    )
    .await?;
    let first = brokers.by_name(&ClusterNames::new(&name).broker(0))?;
    session
        .progress
        .set_message(&format!("waiting for {} to load its new certificates", first.name));
    let progress = byte_progress(session, format!("sending to {}", first.name));
    let restored = manual::restore(&brokers.admin, first, &args.file, &keys, progress).await?;
    let (age, command) = (relative(restored.backup.created_at), session.command_prefix());
    let line = format!(
        "restored the state from {age}. The other brokers are joining: {command} status {name}"
    );
    Ok(CommandOutput::success(&line, json!(restored)))
}
