//! The command line. `complete` knows the value names CLUSTER, BROKER, USER and so on.

use std::path::PathBuf;
use std::time::Duration;

use broker_admin_api::DrainRequest;
use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};

use super::roles::{BindingCommand, TokenCommand};
use crate::args::duration;

const AFTER_HELP: &str = "\
Examples:
  kubectl mqtt status -A
  kubectl mqtt -n iot console
  kubectl mqtt -n iot why mqu/pump-17
  kubectl mqtt -n iot can pump-17 publish fleet/pump-17/telemetry/flow
  kubectl mqtt -n iot subscribe -u control-room 'fleet/#'

The exit status is 0 for success, 1 if status, why, can or the test of a rule, schema or extension
answers no or if export, forget, revoke or a replay is incomplete, and 2 for an error.";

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
    /// The namespace [default: that of the context].
    #[arg(short, long, global = true, value_parser = name)]
    pub(super) namespace: Option<String>,
    /// The MqttCluster [default: the only one in the namespace].
    #[arg(short, long, global = true, value_parser = name)]
    pub(super) cluster: Option<String>,
    /// The context of the kubeconfig.
    #[arg(long, global = true)]
    pub(super) context: Option<String>,
    /// The kubeconfig [default: $KUBECONFIG or ~/.kube/config].
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) kubeconfig: Option<PathBuf>,
    /// Use the state folder of `mqtt-operator local up`, not Kubernetes [default for ctl: $DUNLIN_STATE or .dunlin].
    #[arg(long, global = true, value_name = "DIR", conflicts_with_all = ["context", "kubeconfig"])]
    pub(super) state: Option<PathBuf>,
    /// The format of the answer.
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
    /// List rules, sinks and bridges, or try a rule on a sample.
    #[command(subcommand, alias = "rules")]
    Rule(super::rule::RuleCommand),
    /// Try a schema on a sample or on live messages, learn one, or see what fails.
    #[command(subcommand, alias = "schemas")]
    Schema(super::schema::SchemaCommand),
    /// Begin an extension, try a module on a sample, or see what the brokers run.
    #[command(subcommand, alias = "extensions")]
    Extension(super::extension::ExtensionCommand),
    /// Print a completion script. That for kubectl goes on your PATH as kubectl_complete-mqtt.
    Completion {
        /// The program that completes.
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
    /// Say whether a cluster is well, and which problem comes first.
    Status(StatusArgs),
    /// Say why a cluster, broker, user, MqttAcl, backup, rule, sink, bridge, schema or stream is not ready.
    Why(WhyArgs),
    /// Say whether a user may use a topic, and name the rule that decides.
    Can(CanArgs),
    /// Open the console in your browser, with your own role.
    Console(super::console::ConsoleArgs),
    /// Print the packets of a client or a topic as they pass, with the reason for each verdict.
    Trace(super::trace::TraceArgs),
    /// List and search clients, or show one client's session, subscriptions and queue.
    Clients(ClientsArgs),
    /// End a client's connection. The client may connect again.
    Disconnect(DisconnectArgs),
    /// Revoke client certificates and close their connections, or list the revoked ones. This can't be undone.
    Revoke(super::revoke::RevokeArgs),
    /// Publish a message with a user's own Secret.
    Publish(PublishArgs),
    /// Print messages, received with a user's own Secret.
    Subscribe(SubscribeArgs),
    /// Move a broker's clients to the others, or let it take clients again.
    Drain(DrainArgs),
    /// Move clients until each broker is within 20 % of its share.
    Rebalance(RebalanceArgs),
    /// Save a cluster to a file, or run an MqttBackup now.
    Backup(BackupArgs),
    /// Found a new cluster (spec.foundedFrom: Backup) from a file.
    Restore(RestoreArgs),
    /// Write an archive for a bug report, without secrets.
    Report(ReportArgs),
    /// Print the logs of all brokers, merged by time.
    Logs(LogsArgs),
    /// Print who changed which right, and who was refused.
    Audit(super::audit::AuditArgs),
    /// Write a user's identity, sessions, messages and audit entries as JSON.
    Export(super::person::ExportArgs),
    /// Erase a user's identity, sessions and messages. This can't be undone: try --dry-run first.
    Forget(super::person::ForgetArgs),
    /// Print your name and role in the brokers' admin API.
    Whoami,
    /// Create, list and revoke tokens for the admin API.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Limit or lock out certificates of the admin API.
    #[command(subcommand)]
    Binding(BindingCommand),
    /// List, replay and discard the messages that a rule or a bridge could not deliver.
    #[command(subcommand)]
    DeadLetters(super::rule::DeadLetterCommand),
    /// List streams and their groups, read messages, or rewind a group.
    #[command(subcommand, alias = "streams")]
    Stream(super::stream::StreamCommand),
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// The MqttCluster. Without it, several clusters get one line each.
    #[arg(value_name = "CLUSTER", value_parser = name)]
    pub(super) name: Option<String>,
    /// One line for each cluster of every namespace, the worst first.
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub(super) all_namespaces: bool,
}

#[derive(Debug, Args)]
pub(super) struct WhyArgs {
    #[arg(num_args = 0..=2, help = format!(
        "NAME, KIND/NAME or KIND NAME. The kinds are {} [default: the cluster]",
        super::why::kind_words("and")
    ))]
    pub(super) object: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct CanArgs {
    /// The MqttUser or its username; '' for an anonymous client.
    pub(super) user: String,
    /// The action.
    #[arg(ignore_case = true)]
    pub(super) action: Action,
    /// The topic, or the filter of a subscription.
    pub(super) topic: String,
    /// The client identifier, which %c stands for [default: the user's first one, or its name].
    #[arg(short = 'i', long)]
    pub(super) client_id: Option<String>,
    /// Assume that this source of spec.authentication accepts the user [default: look the user up].
    #[arg(long)]
    pub(super) source: Option<String>,
    /// Assume that the source gives the user this group. May be repeated.
    #[arg(long = "group", value_name = "GROUP", requires = "source")]
    pub(super) groups: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Action {
    Publish,
    Subscribe,
    Receive,
    Unsubscribe,
    Replay,
}

#[derive(Debug, Args)]
pub(super) struct ClientsArgs {
    /// Show this client in full.
    #[arg(conflicts_with_all = ["search", "user", "broker", "connected", "offline", "by_queue"])]
    pub(super) client_id: Option<String>,
    /// Only clients whose identifier, username or address contains this text.
    #[arg(short, long, value_name = "TEXT")]
    pub(super) search: Option<String>,
    /// Only the clients of this MqttUser or username.
    #[arg(short, long)]
    pub(super) user: Option<String>,
    /// Only the clients of this broker.
    #[arg(long, value_parser = broker)]
    pub(super) broker: Option<String>,
    /// Only connected clients.
    #[arg(long, conflicts_with = "offline")]
    pub(super) connected: bool,
    /// Only sessions that wait for their client.
    #[arg(long)]
    pub(super) offline: bool,
    /// The longest queues first.
    #[arg(long)]
    pub(super) by_queue: bool,
    /// The most clients to list; 0 for all.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    pub(super) limit: usize,
}

#[derive(Debug, Args)]
pub(super) struct DisconnectArgs {
    /// The client identifier.
    pub(super) client_id: String,
    /// Don't publish the client's will.
    #[arg(long)]
    pub(super) no_will: bool,
}

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// The MqttUser whose Secret and rights are used.
    #[arg(short, long)]
    pub(super) user: String,
    /// The client identifier. A device with the same one loses its connection and session [default: a random one].
    #[arg(short = 'i', long)]
    pub(super) client_id: Option<String>,
    /// The broker to connect to [default: any].
    #[arg(long, value_parser = broker)]
    pub(super) broker: Option<String>,
    /// The QoS. A broker does not report a denied message of QoS 0.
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
    /// End after so many messages.
    #[arg(short = 'C', long, value_parser = value_parser!(u64).range(1..))]
    pub(super) count: Option<u64>,
    /// End after this time, such as 30s. It is an error if --count is not reached.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
    /// Write the payloads alone, byte for byte.
    #[arg(long)]
    pub(super) raw: bool,
    #[command(flatten)]
    pub(super) login: LoginArgs,
}

#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// The broker, such as fleet-1.
    #[arg(value_parser = broker)]
    pub(super) broker: String,
    /// Let the broker take clients again.
    #[arg(long, conflicts_with_all = ["rate", "server_reference"])]
    pub(super) undo: bool,
    /// Clients moved each second [default: spec.rollout.clientsMovedPerSecond].
    #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(DrainRequest::CLIENTS_PER_SECOND_MAX)))]
    pub(super) rate: Option<u32>,
    /// The server that MQTT 5.0 clients are told to use instead.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) server_reference: Option<String>,
    /// Don't wait until the last client has gone.
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Also drain the last serving broker, or one that the operator is draining.
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Debug, Args)]
pub(super) struct RebalanceArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = name)]
    pub(super) name: Option<String>,
    /// Clients moved each second [default: spec.rollout.clientsMovedPerSecond].
    #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(DrainRequest::CLIENTS_PER_SECOND_MAX)))]
    pub(super) rate: Option<u32>,
    /// Move nobody, and say whether the load is even.
    #[arg(long, conflicts_with_all = ["rate", "force"])]
    pub(super) dry_run: bool,
    /// Also move subscribers of QoS 1 or 2 without a lasting session. They miss messages meanwhile.
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = name)]
    pub(super) name: Option<String>,
    /// The archive to write [default: CLUSTER-TIME.backup].
    #[arg(short, long, value_parser = archive)]
    pub(super) file: Option<PathBuf>,
    /// Encrypt the archive for this public key of age, or for those in this file. Can be repeated.
    #[arg(long, value_name = "KEY-or-FILE", conflicts_with = "run")]
    pub(super) encrypt_to: Vec<String>,
    /// Run this MqttBackup now, and write no file.
    #[arg(long, value_name = "BACKUP", value_parser = name, conflicts_with_all = ["file", "name"])]
    pub(super) run: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The new MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = name)]
    pub(super) name: Option<String>,
    /// The archive.
    #[arg(short, long, value_parser = archive)]
    pub(super) file: PathBuf,
    /// A file of age-keygen with the private key of an encrypted archive. Can be repeated.
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Vec<PathBuf>,
    /// Accept the archive of a cluster with another name or namespace.
    #[arg(long)]
    pub(super) allow_foreign: bool,
}

#[derive(Debug, Args)]
pub(super) struct ReportArgs {
    /// The MqttCluster.
    #[arg(value_name = "CLUSTER", value_parser = name)]
    pub(super) name: Option<String>,
    /// The archive to write [default: CLUSTER-TIME.report.tar.gz].
    #[arg(short, long, value_parser = archive)]
    pub(super) file: Option<PathBuf>,
    /// Leave out the logs, which name clients, addresses and topics.
    #[arg(long)]
    pub(super) no_logs: bool,
}

#[derive(Debug, Args)]
pub(super) struct LogsArgs {
    /// One broker, or an MqttCluster [default: all brokers].
    #[arg(value_name = "BROKER", value_parser = broker)]
    pub(super) name: Option<String>,
    /// The operator's log instead.
    #[arg(long, conflicts_with = "name")]
    pub(super) operator: bool,
    /// Keep printing new lines, also after a broker's restart.
    #[arg(short, long, conflicts_with = "previous")]
    pub(super) follow: bool,
    /// The last lines of each broker; -1 for all [default: 100, or all with --since or --grep].
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub(super) tail: Option<i64>,
    /// Only lines newer than this, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(super) since: Option<Duration>,
    /// Only lines that contain this text.
    #[arg(long, value_name = "TEXT")]
    pub(super) grep: Option<String>,
    /// The log of the container before its last restart.
    #[arg(short, long)]
    pub(super) previous: bool,
}

/// `backup -f - | gpg` must not leave the keys in a file with the name `-`.
fn archive(text: &str) -> Result<PathBuf, &'static str> {
    (text != "-").then(|| text.into()).ok_or("an archive can't go through a pipe: name a file")
}

/// A broker's name, also as `status` and kubectl print it.
fn broker(text: &str) -> Result<String, &'static str> {
    name(text.strip_prefix("broker/").or(text.strip_prefix("pod/")).unwrap_or(text))
}

/// Checks the name of an object, which becomes part of a URL or a path.
pub(super) fn name(text: &str) -> Result<String, &'static str> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    match text.starts_with(is_letter) && text.chars().all(|c| is_letter(c) || "-.".contains(c)) {
        true => Ok(text.to_owned()),
        false => Err("a name consists of lower-case letters, digits, - and ."),
    }
}
