//! `mqtt-bench interest`: how quickly new subscription filters propagate to peers, and the CPU time
//! that a change costs all brokers.

use std::fmt;
use std::future::poll_fn;
use std::net::ToSocketAddrs as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use mqtt_client::{Error, Options, Packet, PacketId, QoS, request};
use serde::Serialize;

use crate::brokers::{Brokers, Node};
use crate::output::OutputArgs;
use crate::payload_header::Stamp;
use crate::process::{SETTLES_WITHIN, allow_connections, runtime, settled_cpu};
use crate::subscribe::{self, FILTERS_PER_PACKET, SUBSCRIBING};
use crate::target::{Connection, Target, TargetArgs, Version};
use crate::template::PublishTemplate;
use resync::Resync;

mod resync;

/// The delivery timeout for the messages to all filters.
const ARRIVES_WITHIN: Duration = Duration::from_secs(60);
/// Messages per write: few enough to fit the subscriber's socket without QoS 0 drops.
const MESSAGES_PER_WRITE: usize = 500;

/// Brokers of the cluster that `--binaries` starts.
const BROKERS: usize = 3;

/// Measures subscription propagation: subscribes to many filters on one broker, and publishes to
/// each on its peers.
///
/// SUBACK is sent once the peers have the filters, so the last SUBACK gives the propagation time. A
/// message to each filter from each peer verifies this. Filters are then repeatedly removed and
/// added. With --binaries, it starts a local three-broker cluster, and finally kills and restarts a
/// peer to measure how quickly it receives all filters again.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench interest --binaries target/release
  mqtt-bench interest -p 18883 --ca ca.crt -u bench --peer 127.0.0.1:18884 --peer 127.0.0.1:18885 --pids 101,102,103
  With `make run`, the log lists the brokers' ports.")]
pub struct InterestArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Start and measure three brokers on loopback, using mqtt-broker from this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["peer", "pids", "host", "port", "ca", "username"])]
    binaries: Option<PathBuf>,
    /// A peer broker, as HOST:PORT. Uses the first broker's TLS settings and credentials.
    #[arg(long, required_unless_present = "binaries")]
    peer: Vec<String>,
    /// Process IDs of all brokers, to measure the CPU time per change.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Number of distinct topic filters.
    #[arg(long, short = 'n', default_value_t = 100_000)]
    filters: usize,
    /// Connections to spread the filters over; default: one per 1,000 filters, to stay within
    /// broker limits.
    #[arg(long)]
    connections: Option<usize>,
    /// Seconds to spend removing and adding filters; 0 skips this phase.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Fail if propagation takes more than this many seconds.
    #[arg(long, value_name = "SECONDS")]
    known_max: Option<f64>,
    #[command(flatten)]
    output: OutputArgs,
}

/// The benchmark's results.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Filters that were subscribed to.
    pub filters: usize,
    /// The other brokers.
    pub peers: usize,
    /// The propagation time: seconds from the first SUBSCRIBE to the last SUBACK.
    pub known_seconds: f64,
    /// CPU-microseconds per filter over all brokers, if their process IDs are known.
    pub cpu_micros_per_filter: Option<f64>,
    /// Messages that the peers sent, one for each filter and peer.
    pub messages: usize,
    /// Messages received.
    pub arrived: usize,
    /// Filters removed or added per second.
    pub changes_per_second: Option<f64>,
    /// CPU-microseconds per change over all brokers.
    pub cpu_micros_per_change: Option<f64>,
    /// The resynchronisation of a restarted peer, if the benchmark started the brokers.
    pub returned: Option<Resync>,
}

struct Bench {
    settings: subscribe::Settings,
    peers: Vec<Target>,
    pids: Vec<u32>,
    churn: Duration,
}

/// `mqtt-bench interest`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &InterestArgs) -> Result<()> {
    let filters = args.filters.max(1);
    let start = |dir: &PathBuf| Brokers::on_loopback(&dir.join("mqtt-broker"), BROKERS, 0);
    let mut brokers = args.binaries.as_ref().map(start).transpose()?;
    let (target, peers) = match &brokers {
        Some(brokers) => {
            let mut all = brokers.targets(true, Version::V5)?;
            (all.remove(0), all)
        }
        None => named(args)?,
    };
    let settings = subscribe::Settings {
        target,
        pid: None,
        filters,
        connections: args.connections.unwrap_or_else(|| filters.div_ceil(1000)).clamp(1, filters),
        filter: "bench/interest/{n}".to_owned(),
        qos: 0,
        load: Duration::ZERO,
    };
    let started = brokers.iter().flat_map(Brokers::pids);
    let bench = Bench {
        settings,
        peers,
        pids: started.chain(args.pids.iter().copied()).collect(),
        churn: Duration::try_from_secs_f64(args.seconds).context("--seconds")?,
    };
    allow_connections(bench.settings.connections + bench.peers.len())?;
    let last = brokers.as_mut().and_then(|brokers| brokers.nodes.last_mut());
    let report = runtime()?.block_on(bench.run(last))?;
    args.output.print(&report)?;
    let missing = report.messages - report.arrived;
    ensure!(missing == 0, "{missing} messages did not arrive: their filters had not propagated");
    let (seconds, most) = (report.known_seconds, args.known_max.unwrap_or(f64::INFINITY));
    ensure!(seconds <= most, "propagation took {seconds:.2} s; the limit is {most}");
    Ok(())
}

/// The subscribers' broker and its peers, from the command line.
fn named(args: &InterestArgs) -> Result<(Target, Vec<Target>)> {
    let target = args.target.target()?;
    let peers = args.peer.iter().map(|peer| {
        let found = peer.to_socket_addrs().with_context(|| format!("--peer {peer}"))?.next();
        let address = found.with_context(|| format!("--peer {peer} has no address"))?;
        Ok(Target { address, ..target.clone() })
    });
    let peers = peers.collect::<Result<_>>()?;
    Ok((target, peers))
}

impl Bench {
    /// `last` is the last peer's process, if it may be killed.
    async fn run(&self, last: Option<&mut Node>) -> Result<Report> {
        let settings = &self.settings;
        let mut connections = subscribe::open_all(settings).await?;
        let mut publishers = Vec::new();
        for n in 0..self.peers.len() {
            publishers.push(self.publisher(n).await?);
        }
        let before = self.cpu().await?;
        let began = Instant::now();
        subscribe::subscribe_all(settings, &mut connections).await?;
        let known_seconds = began.elapsed().as_secs_f64();
        let after = self.cpu().await?;
        let arrived = self.reach(&mut publishers, &mut connections).await?;
        let mut report = Report {
            filters: settings.filters,
            peers: self.peers.len(),
            known_seconds,
            cpu_micros_per_filter: per(before, after, settings.filters),
            messages: settings.filters * self.peers.len(),
            arrived,
            changes_per_second: None,
            cpu_micros_per_change: None,
            returned: None,
        };
        if !self.churn.is_zero() {
            let before = self.cpu().await?;
            let began = Instant::now();
            let changes = self.churn(&mut connections, began + self.churn).await?;
            report.changes_per_second = Some(changes as f64 / began.elapsed().as_secs_f64());
            report.cpu_micros_per_change = per(before, self.cpu().await?, changes);
        }
        if let Some(node) = last {
            drop(publishers);
            report.returned = Some(resync::measure(node, settings.filters)?);
            // Verify the resynchronised filters by publishing again.
            let mut publisher = [self.publisher(self.peers.len() - 1).await?];
            report.messages += settings.filters;
            report.arrived += self.reach(&mut publisher, &mut connections).await?;
        }
        Ok(report)
    }

    /// A connection to a peer.
    async fn publisher(&self, n: usize) -> Result<Connection> {
        let client_id = format!("bench-{}-peer-{n}", std::process::id());
        Ok(self.peers[n].connect(0, Options::new(&client_id)).await?.0)
    }

    /// The CPU time of all brokers, once they are idle.
    async fn cpu(&self) -> Result<Option<Duration>> {
        let total = settled_cpu(&self.pids, SETTLES_WITHIN).await?;
        Ok((!self.pids.is_empty()).then_some(total))
    }

    /// Publishes to every filter on every peer. Returns the number of messages received.
    async fn reach(
        &self,
        publishers: &mut [Connection],
        connections: &mut [Connection],
    ) -> Result<usize> {
        let wanted = self.settings.filters * publishers.len();
        let deadline = tokio::time::Instant::now() + ARRIVES_WITHIN;
        let mut arrived = 0;
        let mut sent = 0;
        while arrived < wanted && tokio::time::Instant::now() < deadline {
            // Receive each batch before sending more: a slow subscriber loses QoS 0 messages.
            let until = self.settings.filters.min(sent + MESSAGES_PER_WRITE);
            for publisher in publishers.iter_mut() {
                for n in sent..until {
                    let topic = self.settings.filter.replace("{n}", &n.to_string());
                    let template =
                        PublishTemplate::new(publisher.version(), &topic, QoS::AtMostOnce, 0)?;
                    let stamp = Stamp { sent_nanos: 0, sequence: n as u64, publisher: 0 };
                    template.append(PacketId::MIN, stamp, publisher.output());
                }
                publisher.flush().await?;
            }
            sent = until;
            let so_far = sent * publishers.len();
            let received = receive(connections, so_far - arrived);
            match tokio::time::timeout_at(deadline, received).await {
                Ok(count) => arrived += count?,
                Err(_) => break,
            }
        }
        Ok(arrived)
    }

    /// Removes and re-adds filters until the deadline. Returns the number of changes.
    async fn churn(&self, connections: &mut [Connection], until: Instant) -> Result<usize> {
        let churning = connections.iter_mut().enumerate();
        futures::stream::iter(churning)
            .map(|(n, connection)| self.churn_one(n, connection, until))
            .buffer_unordered(SUBSCRIBING)
            .try_fold(0, |total, changes| async move { Ok(total + changes) })
            .await
    }

    async fn churn_one(
        &self,
        n: usize,
        connection: &mut Connection,
        until: Instant,
    ) -> Result<usize> {
        let settings = &self.settings;
        let first = settings.filters * n / settings.connections;
        let end = settings.filters * (n + 1) / settings.connections;
        let filters: Vec<String> = (first..end.min(first + FILTERS_PER_PACKET))
            .map(|n| settings.filter.replace("{n}", &n.to_string()))
            .collect();
        let (version, mut changes) = (connection.version(), 0);
        let id = PacketId::MIN;
        while Instant::now() < until {
            request::unsubscribe(version, id, &filters, connection.output())?;
            let answer = connection.receive().await?.packet()?;
            ensure!(matches!(answer, Packet::UnsubAck(_)), Error::unexpected(&answer));
            request::subscribe(version, id.next(), &filters, QoS::AtMostOnce, connection.output())?;
            connection.receive().await?.suback()?;
            changes += 2 * filters.len();
        }
        Ok(changes)
    }
}

/// Reads from all connections until `wanted` messages have arrived.
async fn receive(connections: &mut [Connection], wanted: usize) -> Result<usize> {
    let mut arrived = 0;
    while arrived < wanted {
        poll_fn(|cx| {
            let mut is_ready = false;
            for connection in connections.iter_mut() {
                let polled = connection.poll_frames(cx, |frame, _| {
                    arrived += usize::from(matches!(frame.packet()?, Packet::Publish(_)));
                    anyhow::Ok(())
                });
                match polled {
                    std::task::Poll::Ready(Ok(())) => is_ready = true,
                    std::task::Poll::Ready(Err(error)) => {
                        return std::task::Poll::Ready(Err(error));
                    }
                    std::task::Poll::Pending => {}
                }
            }
            match is_ready {
                true => std::task::Poll::Ready(Ok(())),
                false => std::task::Poll::Pending,
            }
        })
        .await?;
    }
    Ok(arrived)
}

fn per(before: Option<Duration>, after: Option<Duration>, count: usize) -> Option<f64> {
    let spent = after?.saturating_sub(before?).as_secs_f64();
    Some(spent * 1e6 / count.max(1) as f64)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} filters propagated to {} peers in {:.2} s\n  {} of {} messages from the peers arrived",
            self.filters, self.peers, self.known_seconds, self.arrived, self.messages
        )?;
        if let Some(micros) = self.cpu_micros_per_filter {
            write!(f, "\n  all brokers   {micros:.1} CPU-us per filter")?;
        }
        if let Some(changes) = self.changes_per_second {
            write!(f, "\n{changes:.0} filters removed or added per second")?;
        }
        if let Some(micros) = self.cpu_micros_per_change {
            write!(f, "\n  all brokers   {micros:.1} CPU-us per change")?;
        }
        if let Some(returned) = &self.returned {
            write!(f, "\n{returned}")?;
        }
        Ok(())
    }
}
