//! Command-line arguments of `mqtt-operator`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use jiff::{Span, SpanRelativeTo};

use crate::logging::LogFormat;

/// The parsed command line.
#[derive(Debug, Parser)]
#[command(
    name = "mqtt-operator",
    version,
    about = "Runs Dunlin's MQTT broker clusters from manifests: on Kubernetes, or on this machine.",
    after_help = AFTER_HELP,
    arg_required_else_help = true
)]
pub struct Args {
    /// Log level for standard error (error, warn, info, debug, trace), optionally per module.
    #[arg(long, value_name = "LEVEL", env = "DUNLIN_LOG", global = true)]
    pub log: Option<String>,
    /// The log format.
    #[arg(long, value_name = "FORMAT", env = "DUNLIN_LOG_FORMAT", global = true)]
    pub log_format: Option<LogFormat>,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

const AFTER_HELP: &str = "Getting started without Kubernetes:
  mqtt-operator local up -f examples/quickstart/   run three local brokers until Ctrl-C
  mqtt-operator local get                          list objects and their status (in another terminal)
  mqtt-operator local status --wait 60s            exit with 0 as soon as everything is Ready

On Kubernetes the chart in charts/mqtt-operator runs `mqtt-operator run`; the manifests are the same.";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run on Kubernetes and reconcile MqttClusters and related resources.
    Run(RunArgs),
    /// Run the same manifests on this machine, without Kubernetes.
    #[command(subcommand, after_help = local_help())]
    Local(LocalCommand),
    /// Calculate the brokers, CPU, memory and disk that a fleet of devices needs.
    Plan(crate::capacity_plan::PlanArgs),
    /// Inspect and operate the clusters of `local up`, with the commands of `kubectl mqtt`.
    Ctl(crate::ctl::CtlArgs),
    /// Convert the files of Mosquitto, EMQX, HiveMQ or AWS IoT Core to manifests, and report the differences.
    Import(crate::migrate::ImportArgs),
    /// Convert manifests and a backup to Mosquitto files.
    Export(crate::migrate::ExportArgs),
    /// Print the CustomResourceDefinitions, for `kubectl apply --server-side --force-conflicts -f -`.
    Crds,
    /// Replace the installed CustomResourceDefinitions. The Helm chart starts this in a Job.
    #[command(hide = true)]
    UpgradeCrds,
    /// Run one step of a backup or restore. The operator starts this in a Job.
    #[command(hide = true)]
    BackupJob(crate::backup::job::JobArgs),
}

fn local_help() -> String {
    format!(
        "`local up` reads {}, Secret and ConfigMap objects from *.yaml, *.yml and *.json files, \
         starts the brokers as child processes on loopback, and applies changes whenever you save \
         a file. Keys, passwords, data, logs and object statuses are stored in the state \
         directory (./.dunlin by default) and reused on the next start.",
        operator_api::kinds::names()
    )
}

/// `mqtt-operator run`.
#[derive(Debug, Clone, ClapArgs)]
pub struct RunArgs {
    /// Listen address for /healthz, /readyz and /metrics; `[::]` includes IPv4.
    #[arg(long, value_name = "ADDRESS", default_value = "[::]:8080")]
    pub http_listen: SocketAddr,
    /// Maximum concurrent reconciles per kind.
    #[arg(long, value_name = "COUNT", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,
    /// Maximum number of concurrent rolling updates, excluding repairs and rollbacks.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub concurrent_rollouts: u16,
    /// A namespace to watch. May be repeated. Default: all namespaces.
    #[arg(long = "watch-namespace", value_name = "NAMESPACE")]
    pub watch_namespaces: Vec<String>,
    /// A label to add to all PodMonitors, PrometheusRules and dashboards. May be repeated.
    #[arg(long = "monitoring-label", value_name = "KEY=VALUE", value_parser = operator_core::monitoring::parse_label)]
    pub monitoring_labels: Vec<(String, String)>,
    /// Allow Prometheus to scrape the brokers only from this namespace. Default: any.
    #[arg(long, value_name = "NAMESPACE")]
    pub prometheus_namespace: Option<String>,
    /// The URL of your copy of docs/reference/alerts.md, which alerts link to.
    #[arg(long, value_name = "URL")]
    pub runbook_url: Option<String>,
    /// Sign personal certificates for the admin API, with the roles that RBAC grants.
    #[arg(long, env = "DUNLIN_PERSONAL_CERTIFICATES")]
    pub personal_certificates: bool,
    /// Let the platform assign user and group IDs to brokers and Jobs, as OpenShift does.
    #[arg(long, env = "DUNLIN_ASSIGNED_USERS")]
    pub assigned_users: bool,
    /// This process's identity in leader election.
    #[arg(long, value_name = "NAME", env = "POD_NAME", default_value = "mqtt-operator")]
    pub identity: String,
    /// The operator's own namespace, which contains its Lease.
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
    /// Check whether all objects are Ready, and list those that are not.
    Status(StatusArgs),
    /// Stop `local up` and its brokers. Data, keys and passwords are kept.
    Down(DownArgs),
}

/// The location of the state directory of `local up`.
#[derive(Debug, Clone, ClapArgs)]
pub struct StateArgs {
    /// The state directory.
    #[arg(long, value_name = "DIR", default_value = ".dunlin", env = "DUNLIN_STATE")]
    pub state: PathBuf,
}

/// `mqtt-operator local up`.
#[derive(Debug, Clone, ClapArgs)]
pub struct UpArgs {
    /// A manifest file, a directory of manifests, or - for standard input. May be repeated.
    #[arg(short = 'f', long = "filename", value_name = "PATH", required = true, num_args = 1..)]
    pub manifests: Vec<PathBuf>,
    /// The state directory.
    #[command(flatten)]
    pub state: StateArgs,
    /// The broker binary [default: mqtt-broker next to this binary].
    #[arg(long, value_name = "PATH", env = "DUNLIN_BROKER_BINARY")]
    pub broker_binary: Option<PathBuf>,
    /// Override the first listener's port on the first broker; the other brokers count up from it.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub listener_port_base: Option<u16>,
    /// A local IP address on which brokers accept clients from the network, such as 192.168.1.20.
    /// It is added to their certificate [default: localhost only].
    #[arg(long, value_name = "IP")]
    pub client_address: Option<IpAddr>,
    /// Serve the operator's /healthz, /readyz and /metrics on this address.
    #[arg(long, value_name = "ADDRESS")]
    pub http_listen: Option<SocketAddr>,
}

/// `mqtt-operator local get`.
#[derive(Debug, Clone, ClapArgs)]
pub struct GetArgs {
    /// Kinds, named as in kubectl: mqttcluster or mqc, mqttuser or mqu, mqttacl or mqa, secret
    /// [default: mqc,mqu,mqa].
    #[arg(value_name = "KIND")]
    pub kind: Option<String>,
    /// The object name.
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// The output format.
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "table")]
    pub output: OutputFormat,
    /// Only objects in this namespace.
    #[arg(short = 'n', long, value_name = "NAMESPACE")]
    pub namespace: Option<String>,
    /// The state directory.
    #[command(flatten)]
    pub state: StateArgs,
}

/// Output formats of `local get`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// A table.
    Table,
    /// A table with additional columns.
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
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub wait: Option<Duration>,
    /// The state directory.
    #[command(flatten)]
    pub state: StateArgs,
}

/// `mqtt-operator local down`.
#[derive(Debug, Clone, ClapArgs)]
pub struct DownArgs {
    /// How long to wait for the brokers to stop.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub wait: Duration,
    /// The state directory.
    #[command(flatten)]
    pub state: StateArgs,
}

/// Parses the duration of any flag: as in manifests, or in a longer form such as `2 days` or `PT30M`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let longer_form = || {
        let span: Span = text.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    operator_api::measure::duration(text).or_else(longer_form).ok_or_else(|| {
        "must be days, hours, minutes or seconds, as in 365d, 1h30m or 60s".to_owned()
    })
}

/// Parses a duration in whole seconds.
pub(crate) fn parse_seconds(text: &str) -> Result<u64, String> {
    let whole = Some(parse_duration(text)?).filter(|time| time.subsec_nanos() == 0);
    whole.map(|time| time.as_secs()).ok_or_else(|| "must be whole seconds, as in 1s".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::*;

    /// Whether a flag's name or placeholder suggests a duration.
    fn is_named_like_a_duration(usage: &str) -> bool {
        let words = ["duration", "seconds", "minutes", "hours", "timeout", "interval", "lifetime"];
        words.iter().any(|word| usage.to_lowercase().contains(word))
    }

    /// Checks a command and its subcommands, and returns the number of flags that take a duration.
    fn assert_durations_accept_days(command: &clap::Command) -> usize {
        let mut checked = command.get_subcommands().map(assert_durations_accept_days).sum();
        for flag in command.get_arguments() {
            let accepts = |text: &str| {
                let alone = Arg::new("x").long("x").value_parser(flag.get_value_parser().clone());
                let line = ["test".to_owned(), format!("--x={text}")];
                clap::Command::new("test").arg(alone).try_get_matches_from(line).is_ok()
            };
            let name = format!("{} {}", command.get_name(), flag.get_id());
            let is_start_position = accepts("-24h") && !accepts("24h");
            assert!(!is_start_position || accepts("-1d"), "{name}");
            let has_units = !accepts("1x") && ["1s", "1h"].into_iter().any(accepts);
            if has_units
                || is_named_like_a_duration(&format!("{name} {:?}", flag.get_value_names()))
            {
                assert!(["90d", "1d12h", "3650d"].into_iter().all(accepts), "{name}");
                checked += 1;
            }
        }
        checked
    }

    /// The commands of `kubectl mqtt` are those of `ctl`.
    #[test]
    fn every_duration_flag_accepts_days() {
        assert!(assert_durations_accept_days(&Args::command()) > 10);
        // The operator cannot depend on the broker, so read the broker's flags from their reference.
        let reference = include_str!("../../docs/reference/commands.md");
        let broker = reference.split("\n## ").find(|it| it.starts_with("mqtt-broker\n")).unwrap();
        for line in broker.lines().map(str::trim).filter(|line| line.starts_with('-')) {
            let usage = line.split("  ").next().unwrap();
            assert!(!is_named_like_a_duration(usage), "check that {usage} accepts days");
        }
    }

    #[test]
    fn a_duration_may_be_written_in_a_longer_form() {
        for text in ["1d12h", "1d 12h", "36 hours", "1 day, 12 hrs", "PT36H", "36.0h"] {
            assert_eq!(parse_duration(text), Ok(Duration::from_hours(36)), "{text}");
        }
        for text in ["", "10", "-1h", "1y", "1 month"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_command_lines_in_the_readme_parse() {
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
    fn an_invalid_time_is_rejected_with_the_expected_format() {
        let line = ["mqtt-operator", "local", "status", "--wait", "soon"];
        let error = Args::try_parse_from(line).unwrap_err().to_string();
        assert!(error.contains("as in 365d, 1h30m or 60s"), "{error}");
    }
}
