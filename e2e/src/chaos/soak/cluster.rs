//! The production guide's cluster in local mode, and measurements of its brokers.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use mqtt_bench::target::Login;
use rustls::ClientConfig;
use serde_json::Value;
use test_kit::http::{Http, connect_tcp};

use super::SoakArgs;
use super::growth::Usage;
use super::manifests::{CLUSTER, from_guide};
use crate::local::LocalUp;
use crate::peer_proxies::PeerProxies;

/// The user of the well-behaved clients.
pub(super) const APPLICATION: &str = "application";
const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guides/production.md");
const READY_WITHIN_SECONDS: u64 = 180;
const METRICS_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct Broker {
    pub(super) name: String,
    pid: u32,
    admin: SocketAddr,
}

/// A ready cluster, stopped when dropped.
pub(super) struct Cluster {
    pub(super) up: LocalUp,
    pub(super) proxies: PeerProxies,
    pub(super) objects: Vec<Value>,
    pub(super) brokers: Vec<Broker>,
    pub(super) tls: Arc<ClientConfig>,
}

impl Cluster {
    /// Starts the cluster with its manifests and `state` in `dir`, and waits until it is ready.
    pub(super) fn start(args: &SoakArgs, dir: &Path, workers: u8) -> Result<Self> {
        let users = args.only.iter().map(|habit| habit.name()).chain([APPLICATION.to_owned()]);
        let guide = fs::read_to_string(GUIDE).context(GUIDE)?;
        let objects = from_guide(&guide, workers, args.memory, &users.collect::<Vec<_>>())?;
        let (file, state) = (write(dir, &objects)?, dir.join("state"));
        let (up, proxies) = PeerProxies::start(&args.binaries, &file, &state, CLUSTER)?;
        up.wait_ready(READY_WITHIN_SECONDS)?;
        let record = fs::read(state.join(format!("clusters/{CLUSTER}/cluster.json")))?;
        let (record, printed): (Value, _) = (serde_json::from_slice(&record)?, up.printed());
        let broker = |ordinal| {
            let name = format!("{CLUSTER}-{ordinal}");
            let mut lines = printed.lines().rev().filter(|line| line.contains(&name));
            let (_, rest) = lines.find_map(|line| line.split_once("started, process "))?;
            let port = record["ports"][&name]["admin"].as_u64()?.try_into().ok()?;
            let pid = rest.split(',').next()?.parse().ok()?;
            Some(Broker { name, pid, admin: (Ipv4Addr::LOCALHOST, port).into() })
        };
        let brokers = (0..up.endpoints(CLUSTER)?.len()).map(broker).collect::<Option<_>>();
        let brokers = brokers.with_context(|| format!("a broker did not start:\n{printed}"))?;
        let ca = fs::read(state.join(format!("secrets/{CLUSTER}-ca-bundle/ca.crt")))?;
        Ok(Self {
            up,
            proxies,
            objects,
            brokers,
            tls: test_kit::certificates::tls_client(&ca, None)?,
        })
    }

    /// Replaces the manifests, and waits until the brokers enforce them.
    pub(super) fn apply(&self, dir: &Path, objects: &[Value]) -> Result<()> {
        write(dir, objects)?;
        self.up.wait_ready(READY_WITHIN_SECONDS)
    }

    /// A user's generated credentials.
    pub(super) fn login(&self, user: &str) -> Result<Login> {
        let file = self.up.state.join(format!("secrets/{user}-mqtt/password"));
        Ok(Login { username: user.to_owned(), password: Some(fs::read_to_string(file)?) })
    }

    /// Measures a broker; `None` if its process has exited.
    pub(super) fn usage(&self, Broker { name, pid, .. }: &Broker) -> Option<Usage> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let memory = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
        let kibibytes: u64 = memory.split_whitespace().next()?.parse().ok()?;
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64;
        let data = self.up.state.join("data").join(name);
        Some([kibibytes << 10, bytes_in(&data.join("snapshots")), bytes_in(&data), descriptors])
    }

    fn metrics(&self, broker: &Broker) -> Result<String> {
        let tcp = connect_tcp(broker.admin, METRICS_WITHIN)?;
        Ok(Http::secure(tcp, "localhost", &self.tls)?.call("GET", "/metrics", "")?.1)
    }

    /// The ordinals of the followers that have links to both their peers.
    pub(super) fn linked_followers(&self) -> Vec<usize> {
        let series = [r#"raft_role{role="follower"} 1"#, r#"peer_links{direction="dialled"} 2"#];
        let is_linked = |metrics: String| series.iter().all(|it| metrics.contains(it));
        let ordinals = 0..self.brokers.len();
        ordinals.filter(|it| self.metrics(&self.brokers[*it]).is_ok_and(is_linked)).collect()
    }

    /// How full a broker's durable and in-memory queues are, relative to their total limits.
    pub(super) fn queues(&self, broker: &Broker) -> Result<String> {
        let metrics = self.metrics(broker)?;
        let [durable, memory] = ["durable", "memory"].map(|queues| {
            let series = format!("mqtt_broker_{queues}_queue_used_percent{{limit=\"total\"}} ");
            metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap_or("?")
        });
        Ok(format!("durable queues {durable} %, in-memory queues {memory} %"))
    }

    /// The first panic in a broker's log. A panic in a background thread appears only there.
    pub(super) fn panic(&self, broker: &Broker) -> Result<Option<String>> {
        let log = fs::read_to_string(self.up.state.join(format!("logs/{}.log", broker.name)))?;
        Ok(log.lines().find(|line| line.contains("panicked")).map(str::to_owned))
    }
}

fn write(dir: &Path, objects: &[Value]) -> Result<PathBuf> {
    let documents = objects.iter().map(serde_yaml::to_string).collect::<Result<Vec<_>, _>>()?;
    let (new, file) = (dir.join("manifests.new"), dir.join("manifests.yaml"));
    fs::write(&new, documents.join("---\n"))?;
    fs::rename(new, &file)?;
    Ok(file)
}

/// The size of a directory's files, except those that are deleted meanwhile.
fn bytes_in(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { bytes_in(&entry.path()) } else { metadata.len() })
    });
    sizes.sum()
}
