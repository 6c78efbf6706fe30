//! One node of a test cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_cluster::inter_thread::Clock;
use broker_cluster::node_identity::Identity;
use broker_cluster::raft::{COMMAND_BYTES_MAX, GroupStatus, RaftConfig, RaftGroup, RaftTiming};
use broker_cluster::storage::DataDirectory;
use broker_cluster::{Discovery, LinkTiming, Links, LinksConfig, NodeId, SupportedVersions};
use broker_core::cluster_state::RetainedLimits;
use broker_core::state::SessionLimits;
use broker_tls::PeerTls;
use test_kit::soon;
use test_kit::within;

use super::certificates::PeerCa;

pub(crate) const CLUSTER_ID: &str = "01KTEST";

/// How long anything may take before a test fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// Timing for tests that need a stable leader. The nodes share the test's thread, and a busy
/// machine must not cause an election.
pub(crate) fn steady() -> RaftTiming {
    let (election_min, election_max) = (Duration::from_secs(4), Duration::from_secs(6));
    RaftTiming { election_min, election_max, ..RaftTiming::default() }
}

/// Addresses, disks and certificates of a cluster whose nodes come and go.
pub(crate) struct Cluster {
    pub(crate) ca: PeerCa,
    pub(crate) addresses: Vec<SocketAddr>,
    disks: tempfile::TempDir,
    timing: RaftTiming,
}

impl Cluster {
    pub(crate) fn new(size: usize) -> Self {
        Self::with_timing(size, RaftTiming::default())
    }

    pub(crate) fn with_timing(size: usize, timing: RaftTiming) -> Self {
        let addresses = (0..size).map(|_| test_kit::free_address()).collect();
        Self { ca: PeerCa::new(), addresses, disks: tempfile::tempdir().unwrap(), timing }
    }

    pub(crate) fn path(&self, ordinal: usize) -> PathBuf {
        self.disks.path().join(format!("fleet-{ordinal}"))
    }

    pub(crate) fn discovery(&self) -> Discovery {
        Discovery::Static { peers: self.addresses.iter().map(ToString::to_string).collect() }
    }

    pub(crate) async fn start(&self, ordinal: usize) -> Node {
        let name = format!("fleet-{ordinal}");
        let tls = self.ca.tls(CLUSTER_ID, &name);
        self.start_as(ordinal, CLUSTER_ID, &name, tls).await
    }

    pub(crate) async fn start_as(
        &self,
        ordinal: usize,
        cluster_id: &str,
        name: &str,
        tls: PeerTls,
    ) -> Node {
        self.start_with(ordinal, cluster_id, name, tls, SupportedVersions::default()).await
    }

    /// A node of another version, as far as its peers can tell.
    pub(crate) async fn start_speaking(&self, ordinal: usize, speaks: SupportedVersions) -> Node {
        let name = format!("fleet-{ordinal}");
        let tls = self.ca.tls(CLUSTER_ID, &name);
        self.start_with(ordinal, CLUSTER_ID, &name, tls, speaks).await
    }

    async fn start_with(
        &self,
        ordinal: usize,
        cluster_id: &str,
        name: &str,
        tls: PeerTls,
        versions: SupportedVersions,
    ) -> Node {
        let listener = bind(self.addresses[ordinal]).await;
        let config = LinksConfig {
            node_id: NodeId(0),
            name: name.to_owned(),
            cluster_id: cluster_id.to_owned(),
            versions,
            discovery: self.discovery(),
            timing: LinkTiming {
                backoff_min: Duration::from_millis(20),
                backoff_max: Duration::from_millis(200),
                ..LinkTiming::default()
            },
        };
        Node::start(&self.path(ordinal), listener, config, self.timing, tls).await
    }
}

/// The previous node may still hold the port briefly.
async fn bind(address: SocketAddr) -> tokio::net::TcpListener {
    let bind = async || Ok(tokio::net::TcpListener::bind(address).await?);
    within(DEADLINE).until_async("the port is free", bind).await.unwrap()
}

/// A running node. Dropped without `stop`, it ends as if its process had been killed, save for
/// what the log's writer still has queued.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) links: Links,
    pub(crate) raft: RaftGroup,
    _directory: Arc<DataDirectory>,
}

impl Node {
    async fn start(
        path: &Path,
        listener: tokio::net::TcpListener,
        mut config: LinksConfig,
        timing: RaftTiming,
        tls: PeerTls,
    ) -> Self {
        // A process forked by another test holds the previous node's lock until its exec.
        let open = || DataDirectory::open(path).ok();
        let directory = crate::support::eventually("the data directory opens", open);
        let identity = Identity::open(&directory, &config.cluster_id, &config.name).unwrap();
        config.node_id = identity.node_id;
        let meta_config = RaftConfig {
            cluster_id: config.cluster_id.clone(),
            is_standalone: false,
            retained_limits: RetainedLimits::default(),
            session_limits: SessionLimits::default(),
            cache_bytes_max: 1 << 20,
            feature_level_max: broker_core::cluster_state::FEATURE_LEVEL_MAX,
            command_bytes_max: COMMAND_BYTES_MAX,
            uses_read_leases: true,
            health: directory.health.clone(),
            timing,
        };
        let links = Links::new(config, Arc::new(ArcSwap::from_pointee(tls)));
        let raft = <RaftGroup>::start(meta_config, links.clone(), &directory, Clock::start())
            .await
            .unwrap();
        links.start(listener);
        Self { id: identity.node_id, links, raft, _directory: Arc::new(directory) }
    }

    /// Shuts down gracefully.
    pub(crate) async fn stop(self) {
        self.raft.shutdown().await;
        self.links.stop();
    }

    /// Stops without notifying the peers.
    pub(crate) async fn kill(self) {
        self.links.stop();
        self.raft.abandon().await;
    }

    pub(crate) async fn wait_for(&self, what: &str, is_met: impl Fn(&GroupStatus) -> bool) {
        if !self.raft.wait_for(DEADLINE, is_met).await {
            panic!("{}: not in time: {what}; status {:?}", self.links.name(), self.raft.status());
        }
    }

    pub(crate) async fn wait_linked(&self, others: &[&Node]) {
        for other in others {
            soon("link", || self.links.is_live(other.id)).await;
        }
    }
}
