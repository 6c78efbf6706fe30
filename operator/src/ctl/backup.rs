//! The `backup` and `restore` commands, built on `crate::backup::manual`.

use std::sync::Arc;

use anyhow::Result;
use indicatif::HumanBytes;
use kube::ResourceExt as _;
use operator_core::cluster::names::ClusterNames;
use serde_json::json;

use super::admin_certificate;
use super::args::{BackupArgs, RestoreArgs};
use super::broker_connections::{Brokers, leads};
use super::command_context::Session;
use super::object_source::Platform;
use super::output::{CommandOutput, file_name, relative};
use crate::backup::keys::{EncryptionKeys, PrivateKeys};
use crate::backup::manual::{self, NewFile};
use crate::broker_admin::{BrokerAdmin as _, BrokerEndpoint};

fn platform(session: &Session) -> Result<manual::Platform> {
    match &session.platform {
        Platform::Kubernetes(client) => Ok(manual::Platform::Kubernetes(client.clone())),
        Platform::Local(dir) => match dir.stopped() {
            Some(stopped) => anyhow::bail!(stopped),
            None => Ok(manual::Platform::Local(dir.path())),
        },
    }
}

fn counting(session: &Session, step: String) -> manual::Progress {
    let progress = session.progress.clone();
    Arc::new(move |bytes| progress.say(&format!("{step}: {}", HumanBytes(bytes))))
}

pub(super) async fn backup(session: &Session, args: &BackupArgs) -> Result<CommandOutput> {
    let platform = platform(session)?;
    if let Some(name) = &args.run {
        session.progress.say(&format!("waiting for the MqttBackup {name}"));
        let archive = manual::run_now(&platform, &session.namespace, name).await?;
        let line = format!("{name} wrote {} ({})", archive.name, HumanBytes(archive.bytes));
        return Ok(CommandOutput::done(&line, json!({"backup": name, "archive": archive})));
    }
    let seal = EncryptionKeys::for_arguments(&args.encrypt_to)?;
    let (ending, advice) = match seal {
        Some(_) => ("backup.age", "It is encrypted: a restore needs the private key"),
        None => ("backup", "It contains keys and passwords: keep it safe"),
    };
    let cluster = session.cluster(args.name.as_deref()).await?;
    let mut brokers = Brokers::of(session, &cluster).await?;
    let (broker, mut warning) = source(&brokers).await?;
    brokers.admin.allows_stale_backup = warning.is_some();
    warning.iter().for_each(|warning| session.progress.note(warning));
    let file = args.file.clone().unwrap_or_else(|| file_name(&cluster.name_any(), ending));
    let progress = counting(session, format!("saving from {}", broker.name));
    let new = NewFile { path: &file, seal: seal.as_ref() };
    let archive = manual::save(&platform, &cluster, &brokers.admin, &broker, new, progress).await?;
    if let Some(warning) = &mut warning
        && let Some(omissions) = omissions(&brokers, &broker).await
    {
        session.progress.note(&omissions);
        *warning = format!("{warning}; {omissions}");
    }
    let (file, size) = (file.display().to_string(), HumanBytes(archive.bytes));
    let line = format!("wrote and checked {file} ({size}). {advice}");
    Ok(CommandOutput::done(&line, json!({"file": file, "archive": archive, "warning": warning})))
}

/// Describes the damaged messages that a backup without a quorum has omitted.
async fn omissions(brokers: &Brokers, broker: &BrokerEndpoint) -> Option<String> {
    let Ok(status) = brokers.admin.status(broker).await else {
        return Some(format!("check the log output of {} for omitted messages", broker.name));
    };
    let listed = status.health.backup_omissions.join("; ");
    (!listed.is_empty()).then(|| {
        format!("the backup omits damaged messages ({listed}): repeat it if another broker returns")
    })
}

/// The broker to back up, with a warning if it has no quorum.
async fn source(brokers: &Brokers) -> Result<(BrokerEndpoint, Option<String>)> {
    let current = brokers.current().await.unwrap_or_default();
    if let Some((broker, _)) = current.into_iter().find(|(_, raft)| leads(raft) || raft.caught_up) {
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
    session.progress.say("checking the archive, and restoring the CA and the credentials");
    let keys = PrivateKeys::in_files(&args.key_file);
    manual::prepare_restore(&platform(session)?, &cluster, &args.file, &keys, args.allow_foreign)
        .await?;
    // The shared admin certificate now comes from the restored CA. A personal one might not yet.
    let brokers =
        Brokers::with(session, &cluster, admin_certificate::shared(session, &name)).await?;
    let first = brokers.named(&ClusterNames::new(&name).broker(0))?;
    session.progress.say(&format!("waiting for {} to load its new certificates", first.name));
    let progress = counting(session, format!("sending to {}", first.name));
    let restored = manual::restore(&brokers.admin, first, &args.file, &keys, progress).await?;
    let (age, command) = (relative(restored.backup.created_at), session.command());
    let line = format!(
        "restored the state from {age}. The other brokers are joining: {command} status {name}"
    );
    Ok(CommandOutput::done(&line, json!(restored)))
}
