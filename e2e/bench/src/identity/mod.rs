//! `mqtt-bench identity`: logins, reconnect storms, `$CONTROL`, and identity provider overhead.

mod control;
mod logins;
mod providers;
mod publish;
pub(crate) mod storm;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use broker_admin_api::BrokerStatus;
use broker_config::RawProvider;
use clap::{ValueEnum, value_parser};
use mqtt_client::{Message, Options, Packet, PacketId, QoS, request};

use crate::brokers::{Brokers, with_tables};
use crate::process::{binaries, usage};
use crate::target::{Connection, Target, subscribe};

/// The response timeout.
const ANSWERS_WITHIN: Duration = Duration::from_secs(120);

/// Measures logins per identity provider, a reconnect storm, $CONTROL changes, and the effect of
/// identity providers on PUBLISH.
///
/// Starts its own brokers and servers on loopback, and prints Markdown tables. Skips servers that
/// are not installed.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench identity
  mqtt-bench identity storm --devices 50000
  mqtt-bench identity control --clients 100,10000")]
pub struct IdentityArgs {
    /// The parts to measure; default: all.
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Logins per identity provider, with and without the cache.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=20_000))]
    logins: u32,
    /// Devices in the storm.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    devices: u32,
    /// Numbers of dynamic-security clients, each with a role of 10 rules.
    #[arg(long, default_value = "100,100000", value_delimiter = ',', value_parser = value_parser!(u32).range(1..))]
    clients: Vec<u32>,
    /// Seconds for each round of changes or messages.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// The Mosquitto binary.
    #[arg(long, default_value = "mosquitto", value_name = "PROGRAM")]
    mosquitto: PathBuf,
    /// Mosquitto's dynamic-security plugin.
    #[arg(long, default_value = "mosquitto_dynamic_security.so", value_name = "FILE")]
    plugin: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Logins per second for each identity provider, with and without the cache.
    Logins,
    /// A connection storm, authenticated by PostgreSQL.
    Storm,
    /// The cost of a message with no identity providers and with many.
    Publish,
    /// The latency and cost of a $CONTROL change.
    Control,
}

/// `mqtt-bench identity`.
///
/// # Errors
/// A broker does not start, or refuses a login or a command.
pub fn main(args: &IdentityArgs) -> Result<()> {
    for part in if args.parts.is_empty() { Part::value_variants() } else { &args.parts } {
        match part {
            Part::Logins => logins::run(args),
            Part::Storm => storm::run(args),
            Part::Publish => publish::run(args),
            Part::Control => control::run(args),
        }?;
        println!();
    }
    Ok(())
}

impl IdentityArgs {
    fn program(&self) -> Result<PathBuf> {
        Ok(binaries(self.binaries.as_deref())?.join("mqtt-broker"))
    }

    fn cluster(&self, count: usize, tables: &str) -> Result<Brokers> {
        let brokers = Brokers::on_loopback_with(&self.program()?, count, 0, with_tables(tables))?;
        let is_raised = |it: &BrokerStatus| it.cluster_feature_level == it.feature_level;
        brokers.until_all("has raised the feature level", is_raised)?;
        Ok(brokers)
    }

    /// Starts a broker with these identity providers and a cache lifetime of `cache_seconds`.
    fn broker(&self, sources: &[RawProvider], cache_seconds: u32) -> Result<Brokers> {
        let mut tables = String::new();
        for (number, source) in sources.iter().cloned().enumerate() {
            let (name, cache_seconds) = (format!("source-{number}"), Some(cache_seconds));
            let source = RawProvider { name, cache_seconds, ..source };
            tables += &toml::to_string(&BTreeMap::from([("authentication", [source])]))?;
        }
        self.cluster(1, &tables)
    }
}

/// The CPU time that these processes have used.
fn cpu(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| Ok(usage(*pid)?.cpu)).sum()
}

/// A client that publishes a message and waits for one in return.
struct Requester(Connection);

impl Requester {
    async fn connect(target: &Target, answers: &str) -> Result<Self> {
        let (mut connection, _) = target.connect(0, Options::new("requester")).await?;
        subscribe(&mut connection, answers, QoS::AtMostOnce).await?;
        Ok(Self(connection))
    }

    async fn ask(&mut self, topic: &str, payload: &[u8]) -> Result<String> {
        let message = Message::new(topic, payload, QoS::AtMostOnce);
        request::publish(self.0.version(), PacketId::MIN, message, self.0.output())?;
        let answer = tokio::time::timeout(ANSWERS_WITHIN, self.0.receive()).await;
        match answer.with_context(|| format!("no response to {topic}"))??.packet()? {
            Packet::Publish(answer) => Ok(String::from_utf8_lossy(answer.payload).into_owned()),
            other => Err(mqtt_client::Error::unexpected(&other).into()),
        }
    }
}
