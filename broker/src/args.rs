//! Command-line arguments.

use std::path::{Path, PathBuf};

use broker_admin_api::AdminRole;
use clap::{Args as ClapArgs, Parser, Subcommand};

/// The parsed command line.
#[derive(Debug, Parser)]
#[command(
    name = "mqtt-broker",
    about = "Dunlin's MQTT broker: MQTT 3.1, 3.1.1 and 5.0 over TLS, stand-alone or clustered.",
    after_help = AFTER_HELP,
    disable_version_flag = true,
    arg_required_else_help = true
)]
pub struct Args {
    /// Print the version.
    #[arg(long, short = 'V')]
    pub version: bool,
    /// Always an error. Without it, clap would suggest `--config-file`, which reads a
    /// `mosquitto.conf`.
    #[arg(long, hide = true)]
    pub config: Option<PathBuf>,
    /// Mosquitto-compatible options.
    #[command(flatten)]
    pub mosquitto: MosquittoArgs,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Option<Command>,
}

const AFTER_HELP: &str = "\
Start with the operator: it writes the configuration, issues certificates and bootstraps the cluster.
  On Kubernetes:     kubectl apply -f examples/quickstart/
  Locally:           mqtt-operator local up -f examples/quickstart/

As a Mosquitto replacement:
  mqtt-broker -c /etc/mosquitto/mosquitto.conf     run stand-alone, with password and ACL files
  mqtt-broker -p 1883                              listen on loopback, without authentication
  mqtt-broker -c mosquitto.conf --test-config      validate the configuration and exit
  mqtt-broker import-mosquitto mosquitto.conf      print the equivalent broker.toml

A cluster member opens its MQTT listeners once the cluster exists: POST /v1/cluster/bootstrap \
on its admin API creates a single-node cluster. Until then /healthz returns 200 and /readyz reports \
what is missing. Without [cluster], the broker is stand-alone and opens them immediately.

Signals: TERM and INT stop the broker (clients are disconnected with 0x8B); HUP reloads certificates, \
password and ACL files, and reopens the log file; USR1 logs the persistence status, and USR2 the \
subscription count.
Variables: DUNLIN_DATA_DIR, DUNLIN_WORKERS, DUNLIN_LOG_FORMAT and DUNLIN_LOG_LEVEL override the file; \
RUST_LOG sets log levels by module, and libraries log only if listed, as in \
RUST_LOG=info,openraft=debug. DUNLIN_METRICS_ADDRESS=127.0.0.1:9090 makes a stand-alone broker \
serve /metrics, /healthz and /readyz there, even with a mosquitto.conf. \
DUNLIN_CONSOLE_LISTEN=127.0.0.1:8080 does the same for the console.";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the broker.
    Run(RunArgs),
    /// Validate a configuration file and exit.
    Check(CheckArgs),
    /// Convert a mosquitto.conf to broker.toml and report differences in behaviour.
    ImportMosquitto(ImportArgs),
    /// Print a password file entry for SCRAM-SHA-256 authentication; reads the password from the
    /// first line of standard input.
    ScramPassword(ScramArgs),
    /// Print a one-time console login link for a running stand-alone broker.
    ConsoleLink(LinkArgs),
    /// Print the OpenAPI document of the admin API.
    Openapi,
}

/// Mosquitto-compatible options.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct MosquittoArgs {
    /// Run as Mosquitto would with this mosquitto.conf.
    #[arg(
        long = "mosquitto-conf",
        short = 'c',
        visible_alias = "config-file",
        overrides_with = "conf",
        value_name = "FILE"
    )]
    pub conf: Option<PathBuf>,
    /// Listen on this loopback port; with -c, only if the file has no listener. Repeatable.
    #[arg(
        long = "port",
        short = 'p',
        value_name = "PORT",
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub ports: Vec<u16>,
    /// Log everything.
    #[arg(long, short = 'v', overrides_with = "verbose")]
    pub verbose: bool,
    /// Disable logging, overriding the file. Start-up errors are still printed.
    #[arg(long, short = 'q', overrides_with = "quiet")]
    pub quiet: bool,
    /// Run in the background. Returns once the broker is listening or has failed.
    #[arg(long, short = 'd', overrides_with = "daemon")]
    pub daemon: bool,
    /// Validate the configuration and exit.
    #[arg(long, overrides_with = "test_config")]
    pub test_config: bool,
}

impl MosquittoArgs {
    /// Whether the broker was started with Mosquitto-compatible options.
    pub fn is_given(&self) -> bool {
        let Self { conf, ports, verbose, quiet, daemon, test_config } = self;
        let is_switched = *verbose || *quiet || *daemon || *test_config;
        conf.is_some() || !ports.is_empty() || is_switched
    }

    /// The configuration's name in messages.
    pub fn file(&self) -> &Path {
        self.conf.as_deref().unwrap_or_else(|| Path::new("-p"))
    }
}

/// `mqtt-broker run`.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct RunArgs {
    /// The configuration, for example /etc/dunlin/broker.toml.
    #[arg(long, value_name = "FILE", env = "DUNLIN_CONFIG")]
    pub config: Option<PathBuf>,
    /// Mosquitto-compatible options, instead of --config.
    #[command(flatten)]
    pub mosquitto: MosquittoArgs,
    /// The broker name in the peer certificate, for example fleet-0; optional when stand-alone.
    #[arg(long, value_name = "NAME", env = "DUNLIN_NAME")]
    pub name: Option<String>,
    /// Shut down, as on TERM, when standard input closes, so the broker exits with its parent.
    #[arg(long, conflicts_with = "daemon")]
    pub exit_when_stdin_closes: bool,
}

/// `mqtt-broker check`.
#[derive(Debug, ClapArgs)]
pub struct CheckArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
}

/// `mqtt-broker import-mosquitto`.
#[derive(Debug, ClapArgs)]
pub struct ImportArgs {
    /// The mosquitto.conf.
    #[arg(value_name = "FILE")]
    pub conf: PathBuf,
}

/// `mqtt-broker scram-password`.
#[derive(Debug, ClapArgs)]
pub struct ScramArgs {
    /// The username.
    #[arg(value_name = "USER")]
    pub username: String,
}

/// `mqtt-broker console-link`.
#[derive(Debug, ClapArgs)]
pub struct LinkArgs {
    /// The broker's broker.toml.
    #[arg(long, value_name = "FILE", env = "DUNLIN_CONFIG")]
    pub config: Option<PathBuf>,
    /// The broker's mosquitto.conf, in place of --config.
    #[arg(long = "mosquitto-conf", short = 'c', value_name = "FILE")]
    pub conf: Option<PathBuf>,
    /// The broker's admin.sock, in place of a configuration.
    #[arg(long, value_name = "FILE", conflicts_with = "conf")]
    pub socket: Option<PathBuf>,
    /// The role that the link grants: viewer, operator or administrator (the default).
    #[arg(long, value_name = "ROLE")]
    pub role: Option<AdminRole>,
}
