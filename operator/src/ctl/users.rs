//! The `users` commands: import from a spreadsheet, export credentials, and list.

use std::collections::HashMap;
use std::io::Read as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use broker_admin_api::DeviceQuery;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use operator_api::acl::UserSelector;
use operator_api::{AccessObject as _, MqttCluster, MqttUser};
use operator_core::condition::is_true;
use operator_migration::spreadsheet;
use serde_json::{Value, json};

use super::args::GlobalArgs;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::devices::{format_age, list_devices};
use super::output::{CommandOutput, columns, printable};
use super::progress::write_stderr;

/// Enough for 100,000 rows, which is what local mode can load from one file.
const FILE_BYTES_MAX: u64 = 32 << 20;
const SECRETS_AT_ONCE: usize = 16;

#[derive(Debug, clap::Subcommand)]
pub(super) enum UsersCommand {
    /// Print an MqttUser for each row of a CSV file. Needs -c, but no cluster.
    Import(ImportArgs),
    /// Write the credentials of MqttUsers to files that only you can read.
    Export(ExportArgs),
    /// List MqttUsers, with when their devices were last seen.
    List(ListArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct ImportArgs {
    /// The CSV file, with a header row; - for standard input.
    file: PathBuf,
    /// The column with the usernames [default: username, serial number, device ID, name or similar].
    #[arg(long, value_name = "COLUMN")]
    username_column: Option<String>,
    /// The columns that become labels, separated by commas [default: all that have no other meaning].
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    labels: Option<Vec<String>>,
    /// The file's encoding, such as shift_jis [default: UTF-8, UTF-16 or else windows-1252].
    #[arg(long)]
    encoding: Option<String>,
    /// Give the users client certificates instead of passwords.
    #[arg(long)]
    x509: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// Only MqttUsers with all these labels, such as site=north,kind=pump.
    #[arg(short = 'l', long, value_name = "LABELS", value_delimiter = ',', value_parser = parse_label)]
    selector: Vec<(String, String)>,
}

#[derive(Debug, clap::Args)]
pub(super) struct ExportArgs {
    /// The directory to create.
    directory: PathBuf,
    #[command(flatten)]
    selection: Selection,
    /// Export all of the cluster's MqttUsers in the namespace.
    #[arg(long, required_unless_present = "selector", conflicts_with = "selector")]
    all: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    selection: Selection,
    /// Only users that have no device in the device registry.
    #[arg(long)]
    never_connected: bool,
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once("==").or(text.split_once('=')).filter(|it| !it.0.contains('!'));
    pair.map(|(key, value)| (key.trim().into(), value.trim().into()))
        .ok_or("write each label as KEY=VALUE")
}

pub(super) fn import(global: &GlobalArgs, args: &ImportArgs) -> Result<CommandOutput> {
    let cluster = global.cluster.as_deref().context("name the users' MqttCluster with -c")?;
    let (name, mut bytes) = (args.file.display(), Vec::new());
    let read = match args.file.as_os_str() == "-" {
        true => std::io::stdin().take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes),
        false => std::fs::File::open(&args.file)
            .and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)),
    };
    read.with_context(|| format!("cannot read {name}"))?;
    ensure!(
        bytes.len() as u64 <= FILE_BYTES_MAX,
        "{name} has more than {FILE_BYTES_MAX} bytes: split it"
    );
    let options = spreadsheet::Options {
        cluster,
        namespace: global.namespace.as_deref(),
        username_column: args.username_column.as_deref(),
        labels: args.labels.as_deref(),
        encoding: args.encoding.as_deref(),
        has_certificates: args.x509,
    };
    let users = spreadsheet::import(&bytes, &options)
        .map_err(|errors| anyhow!("{name}: {}", errors.join("\n")))?;
    users.notes.iter().for_each(|note| write_stderr(&format!("note: {}", printable(note))));
    let text = users.to_yaml();
    Ok(CommandOutput {
        text,
        json: json!({"apiVersion": "v1", "kind": "List", "items": users.objects}),
        is_success: true,
    })
}

impl Selection {
    /// The selected users of the session's namespace, by name, and their cluster.
    async fn users(&self, session: &Session) -> Result<(Vec<MqttUser>, MqttCluster)> {
        let selector = UserSelector {
            match_labels: self.selector.iter().cloned().collect(),
            ..UserSelector::default()
        };
        let mut users = session.list::<MqttUser>("").await?;
        users.retain(|it| {
            selector.matches(it.labels())
                && session
                    .cluster_flag
                    .as_ref()
                    .is_none_or(|name| *name == it.spec.cluster_ref.name)
        });
        users.sort_by_key(MqttUser::name_any);
        let first = users
            .first()
            .with_context(|| format!("no MqttUser in namespace {} matches", session.namespace))?;
        let cluster = session
            .in_cluster_namespace(Some(first))
            .cluster(Some(&first.spec.cluster_ref.name))
            .await?;
        let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
        ensure!(
            users.iter().all(|it| it.refers_to(&namespace, &name)),
            "these users belong to several clusters: choose one with -c"
        );
        Ok((users, cluster))
    }
}

fn is_ready(user: &MqttUser) -> bool {
    user.status
        .as_ref()
        .is_some_and(|it| is_true(&it.conditions, "Ready", user.metadata.generation))
}

pub(super) async fn export(session: &Session, args: &ExportArgs) -> Result<CommandOutput> {
    let (users, _) = args.selection.users(session).await?;
    let is_hashed = |it: &&MqttUser| {
        it.spec.authentication.password.as_ref().is_some_and(|it| it.hash_secret_ref.is_some())
    };
    if let Some(name) = users.iter().find(is_hashed).map(MqttUser::name_any) {
        anyhow::bail!(
            "only a hash of the password of {name} is known: exclude users with hashSecretRef, with -l"
        );
    }
    // A Secret that is about to change would give a device the wrong credential.
    let is_issued = |user: &&MqttUser| {
        user.status.as_ref().is_some_and(|it| {
            is_true(&it.conditions, "CredentialsIssued", user.metadata.generation)
        })
    };
    let waiting = Vec::from_iter(users.iter().filter(|it| !is_issued(it)));
    if let Some(first) = waiting.first().map(|it| it.name_any()) {
        let why = format!("{} why mqu/{first}", session.command_prefix());
        anyhow::bail!(
            "users without up-to-date credentials: {}. Wait until they are Ready, or run `{why}`",
            waiting.len()
        );
    }
    let secrets = futures::stream::iter(users.iter().enumerate()).map(|(done, user)| async move {
        session.progress.set_message(&format!("read {done} Secrets"));
        anyhow::Ok((
            user.name_any(),
            session.platform.secret(&session.namespace, &user.secret_name()).await?,
        ))
    });
    let files =
        spreadsheet::export(&secrets.buffered(SECRETS_AT_ONCE).try_collect::<Vec<_>>().await?);
    crate::migrate::write_private_files(&args.directory, &files, "choose another directory")?;
    let line =
        format!("wrote the credentials of {} users to {}", users.len(), args.directory.display());
    Ok(CommandOutput::success(
        &line,
        json!({"users": users.len(), "directory": args.directory.to_string_lossy()}),
    ))
}

pub(super) async fn list(session: &Session, args: &ListArgs) -> Result<CommandOutput> {
    let (mut users, cluster) = args.selection.users(session).await?;
    let brokers =
        Brokers::for_cluster(&session.in_cluster_namespace(users.first()), &cluster).await?;
    let broker = brokers.most_up_to_date().await?;
    let query = DeviceQuery { include_assigned: true, ..DeviceQuery::default() };
    let page = list_devices(&brokers, broker, query, usize::MAX).await?;
    ensure!(page.enabled, "the device registry is disabled: set spec.brokerConfig.devices.enabled");
    let mut seen = HashMap::new();
    for device in page.devices {
        let last: &mut u64 = seen.entry(device.username.unwrap_or_default()).or_default();
        *last = device.last_seen_ms.max(*last);
    }
    let last_seen = |user: &MqttUser| seen.get(&user.username()).copied();
    users.retain(|user| !args.never_connected || last_seen(user).is_none());
    let rows = users.iter().map(|it| {
        [
            it.name_any(),
            it.username(),
            is_ready(it).to_string(),
            last_seen(it).map_or("never".into(), format_age),
        ]
    });
    let mut text = columns(["NAME", "USERNAME", "READY", "LAST SEEN"], rows);
    if users.is_empty() {
        text += "every user has connected\n";
    }
    let entry = |it: &MqttUser| json!({"name": it.name_any(), "username": it.username(), "ready": is_ready(it), "last_seen_ms": last_seen(it)});
    Ok(CommandOutput {
        text,
        json: json!({"users": Value::from_iter(users.iter().map(entry))}),
        is_success: true,
    })
}
