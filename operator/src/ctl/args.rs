//! Arguments of `kubectl mqtt`. `complete` relies on value names such as CLUSTER, BROKER and USER.

use std::path::PathBuf;
use std::time::Duration;

use broker_admin_api::DrainRequest;
use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};

use super::admin_roles::{BindingCommand, TokenCommand};
use crate::args::parse_duration;

const AFTER_HELP: &str = "Examples:
  kubectl mqtt status -A
  kubectl mqtt -n iot console
  kubectl mqtt -n iot why mqu/pump-17
  kubectl mqtt -n iot can pump-17 publish fleet/pump-17/telemetry/flow
  kubectl mqtt -n iot subscribe -u control-room 'fleet/#'

Exit status: 0 on success; 1 if status, why, can, validate, diff --fail-on-loss or a rule, schema or
extension test has a negative result, or if export, forget, revoke or a replay is incomplete; 2 on error.";

/// Inspects and operates Dunlin's MQTT clusters.
#[derive(Debug, Parser)]
#[command(name = "kubectl-mqtt", bin_name = "kubectl mqtt", version, after_help = AFTER_HELP)]
pub(super) struct PluginArgs {
    #[command(flatten)]
    pub(super) ctl: CtlArgs,
}

/// A command for a running cluster, with its flags.
#[derive(Debug, Args)]
pub struct CtlArgs {
    #[command(flatten)]
    pub(super) global: GlobalArgs,
    #[command(subcommand)]
    pub(super) command: TopCommand,
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Global options")]
pub(super) struct GlobalArgs {
    /// The namespace [default: the context's namespace].
    #[arg(short, long, global = true, value_parser = parse_object_name)]
    pub(super) namespace: Option<String>,
    /// The MqttCluster [default: the only one in the namespace].
    #[arg(short, long, global = true, value_parser = parse_object_name)]
    pub(super) cluster: Option<String>,
    /// The kubeconfig context.
    #[arg(long, global = true)]
    pub(super) context: Option<String>,
    /// The kubeconfig [default: $KUBECONFIG or ~/.kube/config].
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) kubeconfig: Option<PathBuf>,
    /// Use the state directory of `mqtt-operator local up`, not Kubernetes [default for ctl:
    /// $DUNLIN_STATE or .dunlin].
    #[arg(long, global = true, value_name = "DIR", conflicts_with_all = ["context", "kubeconfig"])]
    pub(super) state: Option<PathBuf>,
    /// The output format.
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "table")]
    pub(super) output: Format,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    #[default]
    Table,
    Json,
}

#[derive(Debug, Subcommand)]
pub(super) enum TopCommand {
    #[command(flatten)]
    Cluster(Box<Command>),
    /// List rules, sinks and bridges, or test a rule on a sample.
    #[command(subcommand, alias = "rules")]
    Rule(super::rule::RuleCommand),
    /// Test a schema on a sample or live messages, infer a schema, or inspect failures.
    #[command(subcommand, alias = "schemas")]
    Schema(super::schema::SchemaCommand),
    /// Create, test and inspect extensions.
    #[command(subcommand, alias = "extensions")]
    Extension(super::extension::ExtensionCommand),
    /// Print a completion script. For kubectl, install it on your PATH as kubectl_complete-mqtt.
    Completion {
        /// The shell or tool to generate the script for.
        shell: Shell,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Shell {
    Kubectl,
    Bash,
    Zsh,
    Fish,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show a cluster's health and its problems, most important first.
    Status(StatusArgs),
    /// Explain why a cluster, broker, user, MqttAcl, backup, rule, sink, bridge, schema or stream
    /// is not ready, or why a device is silent.
    Why(WhyArgs),
    /// Check whether a user may access a topic, and show the deciding ACL rule.
    Can(super::access::CanArgs),
    /// Validate manifests and test their ACLs against expectations, without a cluster.
    Validate(super::access::ValidateArgs),
    /// Preview who would gain or lose access if manifests were applied. Changes nothing.
    Diff(super::access::DiffArgs),
    /// Create MqttUsers from a CSV file, export their credentials, or list them.
    #[command(subcommand)]
    Users(super::users::UsersCommand),
    /// Open the console in your browser, with your own role.
    Console(super::console::ConsoleArgs),
    /// Trace the packets of a client or topic live, with the reason for each outcome.
    Trace(super::trace::TraceArgs),
    /// List and search clients, or show one client's session, subscriptions and queue.
    Clients(ClientsArgs),
    /// List devices with their presence, when they were last seen, and their last refusal.
    Devices(super::devices::DevicesArgs),
    /// Disconnect a client. The client may reconnect.
    Disconnect(DisconnectArgs),
    /// Revoke client certificates permanently and close their connections, or list revoked ones.
    Revoke(super::revoke::RevokeArgs),
    /// Publish a message with a user's credentials.
    Publish(PublishArgs),
    /// Subscribe with a user's credentials and print the messages.
    Subscribe(SubscribeArgs),
    /// Move a broker's clients to other brokers, or undo a drain.
    Drain(DrainArgs),
    /// Move clients until each broker is within 20 % of its share.
    Rebalance(RebalanceArgs),
    /// Save a cluster to a file, or run an MqttBackup now.
    Backup(BackupArgs),
    /// Restore a backup file into a new cluster (spec.foundedFrom: Backup).
    Restore(RestoreArgs),
    /// Continue from the best surviving broker after the quorum is lost. This may lose data.
    Recover(super::recover::RecoverArgs),
    /// Write an archive for a bug report, without secrets.
    Report(ReportArgs),
    /// Print the logs of all brokers, merged by time.
    Logs(LogsArgs),
    /// Print the audit trail of access changes and denied requests.
    Audit(super::audit::AuditArgs),
    /// Write a user's identity, sessions, messages and audit entries as JSON.
    Export(super::personal_data::ExportArgs),
    /// Erase a user's identity, sessions and messages. This can't be undone: try --dry-run first.
    Forget(super::personal_data::ForgetArgs),
    /// Print your name and role in the brokers' admin API.
    Whoami,
    /// Create, list and revoke tokens for the admin API.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Limit or lock out certificates of the admin API.
    #[command(subcommand)]
    Binding(BindingCommand),
    /// List, replay and discard the messages that a rule or bridge could not deliver.
    #[command(subcommand)]
    DeadLetters(super::rule::DeadLetterCommand),
    /// List streams and their groups, read messages, or rewind a group.
    #[command(subcommand, alias = "streams")]
    Stream(super::stream::StreamCommand),
    /// List, purge or restore the data and credentials whose definitions were removed.
    #[command(subcommand, alias = "orphan")]
    Orphans(super::orphans::OrphanCommand),
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// The MqttCluster. If omitted, multiple clusters are summarised one per line.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    pub(super) name: Option<String>,
    /// Summarise the clusters in all namespaces, least healthy first.
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub(super) all_namespaces: bool,
}

#[derive(Debug, Args)]
pub(super) struct WhyArgs {
    #[arg(num_args = 0..=2, help = format!(
        "NAME, KIND/NAME or KIND NAME. The kinds are {}. Use device/CLIENT_ID for a device [default: the cluster]",
        super::why_not_ready::format_kinds("and")
    ))]
    pub(super) object: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct ClientsArgs {
    /// Show the details of this client.
    #[arg(conflicts_with_all = ["search", "user", "broker", "connected", "offline", "by_queue"])]
    pub(super) client_id: Option<String>,
    /// Only clients whose ID, username or address contains this text.
    #[arg(short, long, value_name = "TEXT")]
    pub(super) search: Option<String>,
    /// Only the clients of this MqttUser or username.
    #[arg(short, long)]
    pub(super) user: Option<String>,
    /// Only the clients of this broker.
    #[arg(long, value_parser = parse_broker_name)]
    pub(super) broker: Option<String>,
    /// Only connected clients.
    #[arg(long, conflicts_with = "offline")]
    pub(super) connected: bool,
    /// Only offline sessions.
    #[arg(long)]
    pub(super) offline: bool,
    /// Sort by queue length, longest first.
    #[arg(long)]
    pub(super) by_queue: bool,
    /// Maximum number of clients; 0 for all.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    pub(super) limit: usize,
}

#[derive(Debug, Args)]
pub(super) struct DisconnectArgs {
    /// The client ID.
    pub(super) client_id: String,
    /// Don't publish the client's will.
    #[arg(long)]
    pub(super) no_will: bool,
}

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// The MqttUser whose Secret and permissions are used.
    #[arg(short, long)]
    pub(super) user: String,
    /// The client ID. A device with the same ID loses its connection and session [default: a random
    /// ID].
    #[arg(short = 'i', long)]
    pub(super) client_id: Option<String>,
    /// The broker to connect to [default: any].
    #[arg(long, value_parser = parse_broker_name)]
    pub(super) broker: Option<String>,
    /// The QoS. Brokers do not report denied QoS 0 messages.
    #[arg(short, long, default_value_t = 1, value_parser = value_parser!(u8).range(0..=2))]
    pub(super) qos: u8,
}

#[derive(Debug, Args)]
pub(super) struct PublishArgs {
    /// The topic.
    pub(super) topic: String,
    /// The payload.
    #[arg(required_unless_present = "file", allow_negative_numbers = true)]
    pub(super) message: Option<String>,
    /// Read the payload from this file; - for standard input.
    #[arg(short, long, conflicts_with = "message")]
    pub(super) file: Option<PathBuf>,
    /// Retain the message. An empty one deletes the retained message.
    #[arg(short, long)]
    pub(super) retain: bool,
    #[command(flatten)]
    pub(super) login: LoginArgs,
}

#[derive(Debug, Args)]
pub(super) struct SubscribeArgs {
    /// The topic filters.
    #[arg(required = true, value_name = "FILTER")]
    pub(super) filters: Vec<String>,
    /// Exit after this many messages.
    #[arg(short = 'C', long, value_parser = value_parser!(u64).range(1..))]
    pub(super) count: Option<u64>,
    /// Exit after this time, such as 30s. Fails if --count is not reached.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) timeout: Option<Duration>,
    /// Print only the raw payloads.
    #[arg(long)]
    pub(super) raw: bool,
    #[command(flatten)]
    pub(super) login: LoginArgs,
}

#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// The broker, such as fleet-1.
    #[arg(value_parser = parse_broker_name)]
    pub(super) broker: String,
    /// Let the broker accept clients again.
    #[arg(long, conflicts_with_all = ["rate", "server_reference"])]
    pub(super) undo: bool,
    /// Clients moved per second [default: spec.rollout.clientsMovedPerSecond].
    #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(DrainRequest::CLIENTS_PER_SECOND_MAX)))]
    pub(super) rate: Option<u32>,
    /// The server to redirect MQTT 5.0 clients to.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) server_reference: Option<String>,
    /// Don't wait for the drain to finish.
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Also drain the last serving broker, or one that the operator is draining.
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Debug, Args)]
pub(super) struct RebalanceArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    pub(super) name: Option<String>,
    /// Clients moved per second [default: spec.rollout.clientsMovedPerSecond].
    #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(DrainRequest::CLIENTS_PER_SECOND_MAX)))]
    pub(super) rate: Option<u32>,
    /// Only report whether the load is balanced.
    #[arg(long, conflicts_with_all = ["rate", "force"])]
    pub(super) dry_run: bool,
    /// Also move QoS 1 and 2 subscribers without a persistent session. They miss messages
    /// meanwhile.
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    pub(super) name: Option<String>,
    /// The archive to write [default: CLUSTER-TIME.backup].
    #[arg(short, long, value_parser = parse_archive_path)]
    pub(super) file: Option<PathBuf>,
    /// Encrypt the archive for this age public key, or the keys in this file. May be repeated.
    #[arg(long, value_name = "KEY-or-FILE", conflicts_with = "run")]
    pub(super) encrypt_to: Vec<String>,
    /// Run this MqttBackup now instead of writing a file.
    #[arg(long, value_name = "BACKUP", value_parser = parse_object_name, conflicts_with_all = ["file", "name"])]
    pub(super) run: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The new MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    pub(super) name: Option<String>,
    /// The archive.
    #[arg(short, long, value_parser = parse_archive_path)]
    pub(super) file: PathBuf,
    /// An age-keygen private key file for an encrypted archive. May be repeated.
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Vec<PathBuf>,
    /// Accept the archive of a cluster with another name or namespace.
    #[arg(long)]
    pub(super) allow_foreign: bool,
}

#[derive(Debug, Args)]
pub(super) struct ReportArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = parse_object_name)]
    pub(super) name: Option<String>,
    /// The archive to write [default: CLUSTER-TIME.report.tar.gz].
    #[arg(short, long, value_parser = parse_archive_path)]
    pub(super) file: Option<PathBuf>,
    /// Omit the logs, which contain client IDs, addresses and topics.
    #[arg(long)]
    pub(super) no_logs: bool,
}

#[derive(Debug, Args)]
pub(super) struct LogsArgs {
    /// One broker, or an MqttCluster [default: all brokers].
    #[arg(value_name = "BROKER", value_parser = parse_broker_name)]
    pub(super) name: Option<String>,
    /// Print the operator's log instead.
    #[arg(long, conflicts_with = "name")]
    pub(super) operator: bool,
    /// Keep printing new lines, even across broker restarts.
    #[arg(short, long, conflicts_with = "previous")]
    pub(super) follow: bool,
    /// Number of recent lines per broker; -1 for all [default: 100, or all with --since or --grep].
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub(super) tail: Option<i64>,
    /// Only lines newer than this, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) since: Option<Duration>,
    /// Only lines that contain this text.
    #[arg(long, value_name = "TEXT")]
    pub(super) grep: Option<String>,
    /// Print the log of the previous container instance.
    #[arg(short, long)]
    pub(super) previous: bool,
}

/// `backup -f - | gpg` must not leave the keys in a file with the name `-`.
fn parse_archive_path(text: &str) -> Result<PathBuf, &'static str> {
    (text != "-").then(|| text.into()).ok_or("an archive cannot be piped: specify a file")
}

/// Parses a broker name, including the forms that `status` and kubectl print.
fn parse_broker_name(text: &str) -> Result<String, &'static str> {
    parse_object_name(text.strip_prefix("broker/").or(text.strip_prefix("pod/")).unwrap_or(text))
}

/// Checks the name of an object, which becomes part of a URL or a path.
pub(super) fn parse_object_name(text: &str) -> Result<String, &'static str> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    match text.starts_with(is_letter) && text.chars().all(|c| is_letter(c) || "-.".contains(c)) {
        true => Ok(text.to_owned()),
        false => Err("a name must consist of lower-case letters, digits, - and ."),
    }
}
