//! The command line.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};

use crate::telemetry::LogFormat;

/// What the program was called with.
#[derive(Debug, Parser)]
#[command(
    name = "mqtt-operator",
    version,
    about = "Runs Dunlin's MQTT broker clusters from manifests: on Kubernetes, or on this machine.",
    after_help = AFTER_HELP,
    arg_required_else_help = true
)]
pub struct Args {
    /// What is logged to standard error: a level (error, warn, info, debug, trace), also by module.
    #[arg(long, value_name = "LEVEL", env = "DUNLIN_LOG", global = true)]
    pub log: Option<String>,
    /// How a log line looks.
    #[arg(long, value_name = "FORMAT", env = "DUNLIN_LOG_FORMAT", global = true)]
    pub log_format: Option<LogFormat>,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

const AFTER_HELP: &str = "\
First steps, without Kubernetes:
  mqtt-operator local up -f examples/quickstart/   three brokers on this machine, until Ctrl-C
  mqtt-operator local get                          from another terminal: the objects and their status
  mqtt-operator local status --wait 60s            ends with 0 as soon as everything is Ready

On Kubernetes the chart in charts/mqtt-operator runs `mqtt-operator run`; the manifests are the same.";

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run on Kubernetes: watch MqttClusters and the resources that name them, and keep them true.
    Run(RunArgs),
    /// Run the same manifests on this machine, without Kubernetes.
    #[command(subcommand, after_help = local_help())]
    Local(LocalCommand),
    /// Calculate the brokers, CPU, memory and disk that a fleet of devices needs.
    Plan(crate::plan::PlanArgs),
    /// Inspect and operate the clusters of `local up`, with the commands of `kubectl mqtt`.
    Ctl(crate::ctl::CtlArgs),
    /// Turn Mosquitto's files or policies of AWS IoT Core into manifests and a report of the differences.
    Import(crate::migrate::ImportArgs),
    /// Turn manifests and a backup into Mosquitto's files.
    Export(crate::migrate::ExportArgs),
    /// Print the CustomResourceDefinitions, for `kubectl apply --server-side -f -`.
    Crds,
    /// Run one step of a backup or restore. The operator starts this in a Job.
    #[command(hide = true)]
    BackupJob(crate::backup::job::JobArgs),
}

fn local_help() -> String {
    format!(
        "\
`local up` reads {}, Secret and ConfigMap from the *.yaml, *.yml and *.json of a folder, starts the brokers as \
child processes on loopback, and keeps watching the folder: save a file, and the change is enforced. Everything it makes (keys, \
passwords, data, logs, the objects' status) is below the state folder, by default ./.dunlin; start again and it goes on from there.",
        operator_api::kinds::names()
    )
}

/// `mqtt-operator run`.
#[derive(Debug, Clone, ClapArgs)]
pub struct RunArgs {
    /// Where /healthz, /readyz and /metrics are served; `[::]` stands for IPv4 too.
    #[arg(long, value_name = "ADDRESS", default_value = "[::]:8080")]
    pub http_listen: SocketAddr,
    /// How many objects of a kind are reconciled at the same time.
    #[arg(long, value_name = "COUNT", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,
    /// How many clusters may restart brokers at the same time. Repairs and reverts don't count.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub concurrent_rollouts: u16,
    /// A namespace to look after; may be given several times. Default: all of them.
    #[arg(long = "watch-namespace", value_name = "NAMESPACE")]
    pub watch_namespaces: Vec<String>,
    /// A label for the PodMonitors, PrometheusRules and dashboards of all clusters; may be given several times.
    #[arg(long = "monitoring-label", value_name = "KEY=VALUE", value_parser = operator_core::monitoring::parse_label)]
    pub monitoring_labels: Vec<(String, String)>,
    /// The only namespace whose Prometheus may reach the brokers' metrics. Default: any.
    #[arg(long, value_name = "NAMESPACE")]
    pub prometheus_namespace: Option<String>,
    /// The address of your copy of docs/reference/alerts.md, which alerts link to.
    #[arg(long, value_name = "URL")]
    pub runbook_url: Option<String>,
    /// Sign personal certificates for the admin API, with the roles that RBAC grants.
    #[arg(long, env = "DUNLIN_PERSONAL_CERTIFICATES")]
    pub personal_certificates: bool,
    /// Name no user or group for brokers and Jobs, because Kubernetes assigns them, as OpenShift does.
    #[arg(long, env = "DUNLIN_ASSIGNED_USERS")]
    pub assigned_users: bool,
    /// This process's name among the candidates for leadership.
    #[arg(long, value_name = "NAME", env = "POD_NAME", default_value = "mqtt-operator")]
    pub identity: String,
    /// The namespace that the operator runs in; its Lease is there.
    #[arg(long, value_name = "NAMESPACE", env = "POD_NAMESPACE", default_value = "default")]
    pub namespace: String,
}

/// `mqtt-operator local …`.
#[derive(Debug, Subcommand)]
pub enum LocalCommand {
    /// Start the clusters that manifests describe, and apply edits until Ctrl-C.
    Up(UpArgs),
    /// Print objects with their status, as kubectl get does.
    Get(GetArgs),
    /// Say whether everything is Ready, and what is missing otherwise.
    Status(StatusArgs),
    /// Stop what `local up` runs; data, keys and passwords stay.
    Down(DownArgs),
}

/// The folder that holds all that `local up` makes.
#[derive(Debug, Clone, ClapArgs)]
pub struct StateArgs {
    /// The state folder.
    #[arg(long, value_name = "DIR", default_value = ".dunlin", env = "DUNLIN_STATE")]
    pub state: PathBuf,
}

/// `mqtt-operator local up`.
#[derive(Debug, Clone, ClapArgs)]
pub struct UpArgs {
    /// A manifest file, a directory of manifests, or - for standard input. May be repeated.
    #[arg(short = 'f', long = "filename", value_name = "PATH", required = true, num_args = 1..)]
    pub manifests: Vec<PathBuf>,
    /// The state folder.
    #[command(flatten)]
    pub state: StateArgs,
    /// The broker program [default: mqtt-broker beside this program].
    #[arg(long, value_name = "PATH", env = "DUNLIN_BROKER_BINARY")]
    pub broker_binary: Option<PathBuf>,
    /// The first broker's port for the first listener, instead of the manifest's; further ones follow.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub listener_port_base: Option<u16>,
    /// An address of this machine at which phones and devices in its network reach the brokers, such as 192.168.1.20;
    /// it stands in their certificate [default: this machine alone, localhost].
    #[arg(long, value_name = "IP")]
    pub client_address: Option<IpAddr>,
    /// Also serve /healthz, /readyz and /metrics of the operator there.
    #[arg(long, value_name = "ADDRESS")]
    pub http_listen: Option<SocketAddr>,
}

/// `mqtt-operator local get`.
#[derive(Debug, Clone, ClapArgs)]
pub struct GetArgs {
    /// Kinds, by any name kubectl takes: mqttcluster or mqc, mqttuser or mqu, mqttacl or mqa, secret [default: mqc,mqu,mqa].
    #[arg(value_name = "KIND")]
    pub kind: Option<String>,
    /// One object's name.
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// How it is printed.
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "table")]
    pub output: OutputFormat,
    /// Only objects of this namespace.
    #[arg(short = 'n', long, value_name = "NAMESPACE")]
    pub namespace: Option<String>,
    /// The state folder.
    #[command(flatten)]
    pub state: StateArgs,
}

/// How `local get` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Columns.
    Table,
    /// More columns.
    Wide,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
    /// Kind and name only.
    Name,
}

/// `mqtt-operator local status`.
#[derive(Debug, Clone, ClapArgs)]
pub struct StatusArgs {
    /// How long to wait for everything to be Ready, such as 60s or 2m.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub wait: Option<Duration>,
    /// The state folder.
    #[command(flatten)]
    pub state: StateArgs,
}

/// `mqtt-operator local down`.
#[derive(Debug, Clone, ClapArgs)]
pub struct DownArgs {
    /// How long to wait for the brokers to stop.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub wait: Duration,
    /// The state folder.
    #[command(flatten)]
    pub state: StateArgs,
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    operator_api::measure::duration(text).ok_or_else(|| {
        "write whole days, hours, minutes or seconds, as in 365d, 1h30m or 60s".to_owned()
    })
}

/// A duration of an option that counts in seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    let whole = Some(duration(text)?).filter(|time| time.subsec_nanos() == 0);
    whole.map(|time| time.as_secs()).ok_or_else(|| "write whole seconds, as in 1s".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_lines_are_understood() {
        for line in [
            "mqtt-operator local up -f examples/quickstart/",
            "mqtt-operator local up -f examples/quickstart/ --client-address 192.168.1.20",
            "mqtt-operator local get",
            "mqtt-operator local get mqttcluster fleet -o json --state s",
            "mqtt-operator local status --wait 60s",
            "mqtt-operator local down",
            "mqtt-operator run --http-listen=0.0.0.0:8080 --concurrency=8 --watch-namespace=iot",
        ] {
            Args::try_parse_from(line.split(' ')).unwrap();
        }
    }

    #[test]
    fn a_time_that_is_none_says_how_to_write_it() {
        let line = ["mqtt-operator", "local", "status", "--wait", "soon"];
        let error = Args::try_parse_from(line).unwrap_err().to_string();
        assert!(error.contains("as in 365d, 1h30m or 60s"), "{error}");
    }
}
