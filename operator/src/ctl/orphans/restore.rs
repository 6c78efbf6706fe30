//! `orphans restore`: gives recreated users their earlier credentials.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::{ArgGroup, Args};
use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::backup::Identities;
use operator_core::policy::Teams;
use operator_core::user::SecretData;
use operator_core::user::orphaned::{self, Orphans, RESTORED, is_same_identity};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::CREDENTIALS;
use super::secrets::{Secrets, WRITES_AT_ONCE};
use crate::backup::keys::PrivateKeys;
use crate::backup::manual;
use crate::ctl::broker_connections::Brokers;
use crate::ctl::object_source::Platform;
use crate::ctl::output::{CommandOutput, columns};
use crate::ctl::revoke;
use crate::kubernetes::{data_of, ensure_controlled_by};
use crate::reconcile::revocation::record_replaced;

/// How long the operator may take to accept a further Secret.
const ACCEPTS_WITHIN: Duration = Duration::from_secs(120);
/// How often a Secret is written. After a large prune, the operator is still creating them.
const WRITE_ATTEMPTS: usize = 3;
const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("who").required(true).multiple(true).args(["users", "selector", "user_namespace"])))]
pub(in crate::ctl) struct RestoreArgs {
    /// A username, or a name from the list, such as credentials/pump-17.
    #[arg(value_name = "USER")]
    users: Vec<String>,
    /// Restore the MqttUsers with these labels, such as site=north,model=p3.
    #[arg(short = 'l', long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = parse_label)]
    selector: Vec<(String, String)>,
    /// Restore the MqttUsers in this namespace: a team's, or the cluster's.
    #[arg(long, value_name = "NAMESPACE", value_parser = crate::ctl::args::parse_object_name)]
    user_namespace: Option<String>,
    /// Take the credentials of the first deletion since this time, such as 2027-01-03T09:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "from_backup")]
    as_of: Option<Timestamp>,
    /// Take the credentials from this archive of the cluster. Nothing else is restored.
    #[arg(long, value_name = "FILE")]
    from_backup: Option<PathBuf>,
    /// An age-keygen private key file for an encrypted archive. May be repeated.
    #[arg(long, value_name = "FILE", requires = "from_backup")]
    key_file: Vec<PathBuf>,
    /// Only list the users whose credentials would be restored.
    #[arg(long)]
    dry_run: bool,
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(key, it)| !key.ends_with('!') && !it.contains('='));
    pair.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write it as KEY=VALUE")
}

/// The restore of one user.
struct Restore<'a> {
    user: &'a MqttUser,
    /// The desired content of its Secret.
    data: SecretData,
    /// The version of its Secret.
    version: Option<String>,
    /// An earlier run has written the Secret, or the user never lost these credentials.
    is_written: bool,
}

/// A username, and what happened to it or why it failed.
type Outcome = (String, Result<&'static str, String>);

pub(super) async fn restore(secrets: Secrets<'_>, args: &RestoreArgs) -> Result<CommandOutput> {
    if let Platform::Local(dir) = &secrets.session.platform
        && let Some(stopped) = dir.not_running_message()
    {
        bail!(stopped);
    }
    let keys = PrivateKeys::from_files(&args.key_file);
    let archive = match &args.from_backup {
        Some(file) => Some(manual::archive_identities(secrets.cluster, file, &keys).await?),
        None => None,
    };
    let (users, orphans) = (select_users(secrets, args).await?, secrets.orphans().await?);
    let (archive, caller) = (archive.as_ref(), secrets.caller_name().await?);
    let source = Source { secrets, orphans: &orphans, archive, as_of: args.as_of, caller };
    let (users, mut restores, mut outcomes) = (Vec::from_iter(&users), Vec::new(), Vec::new());
    for (user, current) in users.iter().zip(secrets.user_secrets(&users).await?) {
        match source.plan_restore(user, current.as_ref()) {
            Ok(Some(restore)) => restores.push(restore),
            Ok(None) if args.users.is_empty() => {}
            Ok(None) => outcomes.push((user.username(), Err(source.not_found().to_owned()))),
            Err(why) => outcomes.push((user.username(), Err(why))),
        }
    }
    ensure!(restores.len() + outcomes.len() > 0, "nothing to restore: {}", source.not_found());
    if args.dry_run {
        let planned =
            |it: &Restore<'_>| if it.is_written { "unchanged" } else { "would be restored" };
        outcomes.extend(restores.iter().map(|it| (it.user.username(), Ok(planned(it)))));
    } else {
        revoke_others(secrets, &orphans, &restores).await?;
        let restores = write_with_retries(&source, restores, &mut outcomes).await?;
        let done = wait_until_accepted(secrets, restores, &mut outcomes).await?;
        let used = done.iter().flat_map(|restore| {
            orphans.of_user(restore.user).into_iter().map(|(name, orphan)| {
                let is_used = is_same_identity(&orphan.credentials(), &restore.data);
                (name, (!is_used).then(|| orphan.purged()))
            })
        });
        secrets.replace_orphans(used.collect()).await?;
    }
    outcomes.sort();
    let rows = outcomes.iter().map(|(username, outcome)| {
        let text = outcome.clone().map_or_else(|why| format!("failed: {why}"), str::to_owned);
        [username.clone(), text]
    });
    let items =
        rows.clone().map(|[username, result]| json!({"username": username, "result": result}));
    Ok(CommandOutput {
        json: json!({"items": Vec::from_iter(items)}),
        text: columns(["USER", "RESULT"], rows),
        is_success: outcomes.iter().all(|(_, outcome)| outcome.is_ok()),
    })
}

/// The admitted users that match all arguments.
async fn select_users(secrets: Secrets<'_>, args: &RestoreArgs) -> Result<Vec<MqttUser>> {
    let Secrets { session, cluster } = secrets;
    let names =
        BTreeSet::from_iter(args.users.iter().map(|it| it.strip_prefix(CREDENTIALS).unwrap_or(it)));
    let (teams, mut users) = (Teams::of(cluster), Vec::<MqttUser>::new());
    for namespace in teams.namespaces().chain([&*session.namespace]) {
        let is_named =
            |name: &&str| teams.of_username(name).unwrap_or(&session.namespace) == namespace;
        if args.user_namespace.as_ref().is_none_or(|it| it == namespace)
            && (names.is_empty() || names.iter().any(is_named))
        {
            users.extend(session.platform.list(Some(namespace), "").await?);
        }
    }
    users.retain(|user| {
        user.refers_to(&session.namespace, &cluster.name_any())
            && user.metadata.deletion_timestamp.is_none()
            && (names.is_empty() || names.contains(&*user.username()))
            && args.selector.iter().all(|(key, value)| user.labels().get(key) == Some(value))
    });
    let advice = "apply the manifests first, and check that the cluster admits their namespace";
    let found = BTreeSet::from_iter(users.iter().map(MqttUser::username));
    if let Some(name) = names.iter().find(|name| !found.contains(**name)) {
        bail!("no MqttUser has the username {name:?}: {advice}");
    }
    ensure!(!users.is_empty(), "no MqttUser matches: {advice}");
    Ok(users)
}

/// Where the earlier credentials are.
struct Source<'a> {
    secrets: Secrets<'a>,
    orphans: &'a Orphans,
    archive: Option<&'a Identities>,
    as_of: Option<Timestamp>,
    caller: String,
}

impl Source<'_> {
    fn not_found(&self) -> &'static str {
        match self.archive {
            Some(_) => "the archive has no matching credentials",
            None => "no credentials are orphaned; see `orphans list`, or use --from-backup",
        }
    }

    /// `None` if the user has no earlier credentials.
    fn plan_restore<'a>(
        &self,
        user: &'a MqttUser,
        secret: Option<&Secret>,
    ) -> Result<Option<Restore<'a>>, String> {
        if user.spec.authentication.x509.is_none() && user.given_secret().is_some() {
            return Ok(None);
        }
        let is_local = matches!(self.secrets.session.platform, Platform::Local(_));
        let uid = user.uid().unwrap_or_default();
        let foreign = secret.filter(|it| !is_local && ensure_controlled_by(*it, &uid).is_err());
        // After a large prune, the garbage collector needs minutes for the deleted users' Secrets.
        let owner = foreign
            .iter()
            .flat_map(|it| it.owner_references())
            .find(|it| it.controller == Some(true));
        if owner.is_some_and(|it| it.kind != "MqttUser" || it.name != user.name_any()) {
            return Err(format!("the Secret {} has another owner: delete it", user.secret_name()));
        }
        if secret.is_some_and(|it| it.metadata.deletion_timestamp.is_some()) {
            return Err("its Secret is being deleted: run the command again".to_owned());
        }
        let earlier = match self.archive {
            Some(archive) => archive.secret_of(user, None),
            None => {
                let retention = orphaned::retention(&self.secrets.cluster.spec.broker_config);
                let own = self.orphans.of_user(user).into_iter().map(|(_, orphan)| orphan);
                let own =
                    Vec::from_iter(own.filter(|it| it.is_restorable(retention, Timestamp::now())));
                // `--cascade=orphan` leaves a Secret without an owner.
                orphaned::select_orphan(&own, self.as_of)?
                    .map(|it| it.credentials())
                    .or(foreign.filter(|_| owner.is_none()).map(data_of))
            }
        };
        let Some(earlier) = earlier else { return Ok(None) };
        let current = secret.map(data_of).unwrap_or_default();
        let is_written = foreign.is_none() && is_same_identity(&earlier, &current);
        let mut data = orphaned::restored_secret(user, earlier, &current, &self.caller)?;
        // The replaced certificate stays valid, as after a renewal.
        record_replaced(Some(&current), &mut data, Timestamp::now());
        let version = secret.and_then(|it| it.resource_version());
        Ok(Some(Restore { user, data, version, is_written }))
    }
}

/// Revokes the certificates of the users' other orphans. A restore moves `certificatesSince` back,
/// after which the brokers would accept those of a later user, such as a stolen device's.
async fn revoke_others(
    secrets: Secrets<'_>,
    orphans: &Orphans,
    restores: &[Restore<'_>],
) -> Result<()> {
    let others = restores.iter().flat_map(|restore| {
        let own = orphans.of_user(restore.user).into_iter().map(|(_, orphan)| orphan);
        own.filter(|it| !is_same_identity(&it.credentials(), &restore.data))
    });
    let certificates = Vec::from_iter(others.flat_map(|it| it.certificates.clone()));
    if !certificates.is_empty() {
        let brokers = Brokers::for_cluster(secrets.session, secrets.cluster).await?;
        let revoked =
            revoke::send_revocations(secrets.session, &brokers, &certificates, &[]).await?;
        ensure!(
            revoked.enforced,
            "a broker has not confirmed that the users' other certificates are revoked: run the command again"
        );
    }
    Ok(())
}

/// Returns the restores whose Secrets are written. A failed one is planned again.
async fn write_with_retries<'a>(
    source: &Source<'_>,
    mut restores: Vec<Restore<'a>>,
    outcomes: &mut Vec<Outcome>,
) -> Result<Vec<Restore<'a>>> {
    let mut written = Vec::new();
    for attempt in 1..=WRITE_ATTEMPTS {
        let failed =
            write_secrets(source.secrets, std::mem::take(&mut restores), &mut written).await?;
        if failed.is_empty() {
            break;
        }
        let users = Vec::from_iter(failed.iter().map(|(user, _)| *user));
        for ((user, error), now) in
            failed.into_iter().zip(source.secrets.user_secrets(&users).await?)
        {
            match source.plan_restore(user, now.as_ref()) {
                Ok(Some(restore)) if attempt < WRITE_ATTEMPTS => restores.push(restore),
                other => outcomes.push((user.username(), Err(other.err().unwrap_or(error)))),
            }
        }
    }
    Ok(written)
}

/// Writes the users' Secrets, and returns the failures.
async fn write_secrets<'a>(
    secrets: Secrets<'_>,
    restores: Vec<Restore<'a>>,
    written: &mut Vec<Restore<'a>>,
) -> Result<Vec<(&'a MqttUser, String)>> {
    let (count, mut failed) = (written.len() + restores.len(), Vec::new());
    let writes = futures::stream::iter(restores).map(async |it| match it.is_written {
        true => (Ok(()), it),
        false => (secrets.write(it.user, it.version.as_deref(), &it.data).await, it),
    });
    let mut writes = std::pin::pin!(writes.buffer_unordered(WRITES_AT_ONCE));
    while let Some((result, restore)) = writes.next().await {
        secrets
            .session
            .progress
            .set_message(&format!("writing Secrets: {} of {count}", written.len()));
        match result {
            Ok(()) => written.push(restore),
            Err(error) => failed.push((restore.user, format!("{error:#}"))),
        }
    }
    secrets.notify_operator().map(|()| failed)
}

/// Waits until the operator has processed the Secrets. Returns the restores that it has kept.
async fn wait_until_accepted<'a>(
    secrets: Secrets<'_>,
    mut waiting: Vec<Restore<'a>>,
    outcomes: &mut Vec<Outcome>,
) -> Result<Vec<Restore<'a>>> {
    let (mut done, mut deadline) = (Vec::new(), Instant::now() + ACCEPTS_WITHIN);
    while !waiting.is_empty() && Instant::now() < deadline {
        secrets
            .session
            .progress
            .set_message(&format!("waiting for the operator: {} left", waiting.len()));
        let (users, started) = (Vec::from_iter(waiting.iter().map(|it| it.user)), Instant::now());
        let found = secrets.user_secrets(&users).await?;
        for (restore, secret) in std::mem::take(&mut waiting).into_iter().zip(found) {
            let now = secret.as_ref().map(data_of).unwrap_or_default();
            if now.contains_key(RESTORED) {
                waiting.push(restore);
                continue;
            }
            deadline = Instant::now() + ACCEPTS_WITHIN;
            let outcome = if !is_same_identity(&restore.data, &now) {
                Err("its Secret has changed meanwhile: run the command again".to_owned())
            } else if restore.is_written {
                Ok("unchanged")
            } else if now.get("tls.crt") != restore.data.get("tls.crt") {
                Ok("restored with a new certificate: the earlier one is revoked or due for renewal")
            } else {
                Ok("restored")
            };
            let is_done = outcome.is_ok();
            outcomes.push((restore.user.username(), outcome));
            done.extend(is_done.then_some(restore));
        }
        sleep(started.elapsed().max(POLL)).await;
    }
    let late = "the operator has not accepted its Secret: see `why`, then run the command again";
    outcomes.extend(waiting.iter().map(|it| (it.user.username(), Err(late.to_owned()))));
    Ok(done)
}
