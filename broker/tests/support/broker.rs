//! Broker processes, with helpers that act as their operator.

use std::path::Path;
use std::sync::Arc;

use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, BrokerState, BrokerStatus, ErrorBody, PromoteRequest,
    Reason, path,
};
use broker_config::{RawConfig, RawDiscovery, StaticPeer};
use broker_policy::{Policy, PolicyChange};
use rustls::ClientConfig;
use test_kit::Launcher;
use test_servers::{CLUSTER_ID, Pki};

use super::client::{Client, connect};
use super::eventually;
use super::metrics::number_in;
use super::node::policy;
use super::process::{Process, admin, binary, config, connection, request, write_config};

/// One broker of a cluster called `fleet`.
pub(crate) struct Broker {
    pub(crate) process: Process,
    pub(crate) pki: Arc<Pki>,
    pub(crate) raw: RawConfig,
    name: String,
    pub(crate) administrator: Arc<ClientConfig>,
    _dir: Arc<tempfile::TempDir>,
}

impl Broker {
    /// Starts a single broker without bootstrapping it.
    pub(crate) fn start() -> Self {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let pki = Arc::new(Pki::new(dir.path(), 1));
        let raw = config(&pki);
        Self::spawn(&binary(), &dir, &pki, raw, 0)
    }

    fn spawn(
        program: &Path,
        dir: &Arc<tempfile::TempDir>,
        pki: &Arc<Pki>,
        raw: RawConfig,
        ordinal: usize,
    ) -> Self {
        let name = format!("fleet-{ordinal}");
        let launcher = Launcher::new(program).env("DUNLIN_NAME", &name);
        let process = Process { launcher, admin: admin(&raw).listen };
        let (administrator, pki, _dir) = (pki.administrator(), pki.clone(), dir.clone());
        let mut broker = Self { process, raw, name, administrator, pki, _dir };
        broker.restart();
        broker
    }

    /// Starts brokers with static peers. The first bootstraps the cluster, the others become voters
    /// in turn, and the policy has the user `pump`.
    pub(crate) fn cluster(size: usize) -> Vec<Self> {
        Self::cluster_with(size, |_| {})
    }

    /// The same, with another configuration.
    pub(crate) fn cluster_with(size: usize, change: impl Fn(&mut RawConfig)) -> Vec<Self> {
        Self::cluster_of(&binary(), size, change)
    }

    /// The same, with another binary.
    pub(crate) fn cluster_of(
        program: &Path,
        size: usize,
        change: impl Fn(&mut RawConfig),
    ) -> Vec<Self> {
        Self::founded_from(Self::unfounded(program, size, change), size)
    }

    /// The same, but the last brokers remain learners.
    pub(crate) fn cluster_with_voters(size: usize, voters: usize) -> Vec<Self> {
        Self::founded_from(Self::unfounded(&binary(), size, |_| {}), voters)
    }

    /// A cluster, and a further broker that it has not admitted yet.
    pub(crate) fn cluster_and_newcomer(
        size: usize,
        change: impl Fn(&mut RawConfig),
    ) -> (Vec<Self>, Self) {
        let mut brokers = Self::unfounded(&binary(), size + 1, change);
        let subscriber = brokers.remove(size);
        (Self::founded_from(brokers, size), subscriber)
    }

    /// Bootstraps the first broker with `found`, and promotes the others to voters.
    pub(crate) fn cluster_founded_by(size: usize, found: impl FnOnce(&Self)) -> Vec<Self> {
        let brokers = Self::unfounded(&binary(), size, |_| {});
        found(&brokers[0]);
        Self::admit_all(&brokers, size);
        brokers
    }

    fn unfounded(program: &Path, size: usize, change: impl Fn(&mut RawConfig)) -> Vec<Self> {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let pki = Arc::new(Pki::new(dir.path(), size));
        let mut raws: Vec<RawConfig> = (0..size).map(|_| config(&pki)).collect();
        let peers: Vec<StaticPeer> =
            (0..).zip(&raws).map(|(ordinal, raw)| peer(ordinal, raw)).collect();
        for (ordinal, raw) in raws.iter_mut().enumerate() {
            change(raw);
            raw.data_dir = dir.path().join(format!("data-{ordinal}"));
            raw.peers.as_mut().unwrap().discovery = RawDiscovery::Static(peers.clone());
        }
        let raws = raws.into_iter().enumerate();
        raws.map(|(ordinal, raw)| Self::spawn(program, &dir, &pki, raw, ordinal)).collect()
    }

    fn founded_from(brokers: Vec<Self>, voters: usize) -> Vec<Self> {
        brokers[0].found();
        Self::admit_all(&brokers, voters);
        brokers[0].set_policy(&policy(&["pump"]));
        let wanted = policy(&["pump"]).revision().to_string();
        for broker in &brokers {
            eventually("the policy is enforced everywhere", || {
                let status = broker.status();
                let serves = status.state == BrokerState::Serving && status.ready;
                serves && status.policy.enforced_revision == wanted
            });
        }
        brokers
    }

    fn admit_all(brokers: &[Self], voters: usize) {
        for other in 1..brokers.len() {
            Self::admit(brokers, other, other < voters);
        }
    }

    /// A broker that has a cluster's peer addresses, but a different cluster ID or CA.
    pub(crate) fn stranger(
        program: &Path,
        dir: tempfile::TempDir,
        pki: Pki,
        ordinal: usize,
        cluster_id: &str,
        peers: &[&Self],
    ) -> Self {
        pki.issue_peer(ordinal, cluster_id);
        let mut raw = config(&pki);
        raw.cluster.as_mut().unwrap().id = cluster_id.to_owned();
        let own = peer(ordinal, &raw);
        let peers = peers.iter().map(|broker| broker.as_peer()).chain([own]).collect();
        raw.peers.as_mut().unwrap().discovery = RawDiscovery::Static(peers);
        Self::spawn(program, &Arc::new(dir), &Arc::new(pki), raw, ordinal)
    }

    pub(crate) fn as_peer(&self) -> StaticPeer {
        let address = self.raw.peers.as_ref().unwrap().listen.to_string();
        StaticPeer { name: self.name.clone(), address }
    }

    /// A cluster of one, whose policy has the user `pump`.
    pub(crate) fn founded() -> Self {
        let broker = Self::start();
        broker.found();
        broker.set_policy(&policy(&["pump"]));
        broker
    }

    /// The same with another configuration.
    pub(crate) fn founded_with(change: impl FnOnce(&mut RawConfig)) -> Self {
        let mut broker = Self::founded();
        broker.process.stop();
        change(&mut broker.raw);
        broker.restart();
        broker
    }

    /// Restarts the process with its existing data.
    pub(crate) fn restart(&mut self) {
        self.try_restart();
        self.process.log("started");
    }

    /// The same without waiting until it has started.
    pub(crate) fn try_restart(&mut self) {
        self.process.kill();
        self.process.forget_lines();
        self.process.admin = admin(&self.raw).listen;
        self.process.config = write_config(&self.pki, &self.raw, &self.name);
        self.process.spawn().unwrap();
    }

    /// Promotes `other` to voter through the current leader.
    pub(crate) fn admit_again(brokers: &[Self], other: usize) {
        Self::admit(brokers, other, true);
    }

    pub(crate) fn call(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        request(self.process.admin, &self.administrator, method, path, body).unwrap()
    }

    /// The same for bodies of any bytes.
    pub(crate) fn call_bytes(&self, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let connection = connection(self.process.admin, &self.administrator).unwrap();
        connection.once(method, path, body).map(|answer| (answer.status(), answer.body)).unwrap()
    }

    /// The value of a metric, with its labels.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let (code, text) = self.call("GET", "/metrics", "");
        assert_eq!(code, 200);
        number_in(&text, name)
    }

    pub(crate) fn status(&self) -> BrokerStatus {
        let (code, body) = self.call("GET", path::STATUS, "");
        assert_eq!(code, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    pub(crate) fn found(&self) {
        let node_id = self.status().node_id;
        let body = BootstrapRequest { cluster_id: CLUSTER_ID.to_owned(), node_id };
        let (code, answer) =
            self.call("POST", path::BOOTSTRAP, &serde_json::to_string(&body).unwrap());
        assert_eq!(code, 200, "{answer}");
    }

    /// Adds `other` as a member, and promotes it if `votes` is set.
    fn admit(brokers: &[Self], other: usize, votes: bool) {
        let status = brokers[other].status();
        let (node_id, name) = (status.node_id, status.name);
        let learner = AddLearnerRequest { node_id, name, expected_membership_log_index: None };
        Self::until_accepted(brokers, path::LEARNERS, &serde_json::to_string(&learner).unwrap());
        if !votes {
            return;
        }
        let voter = PromoteRequest { node_id, expected_membership_log_index: None };
        Self::until_accepted(brokers, path::VOTERS, &serde_json::to_string(&voter).unwrap());
    }

    /// Tries the brokers in turn until the leader accepts the request.
    fn until_accepted(brokers: &[Self], path: &str, body: &str) {
        let mut asked = 0;
        eventually(&format!("{path} accepts {body}"), || {
            let (code, answer) = brokers[asked].call("POST", path, body);
            let refusal = serde_json::from_str::<ErrorBody>(&answer);
            if refusal.is_ok_and(|refusal| refusal.reason == Reason::NotLeader) {
                asked = (asked + 1) % brokers.len();
            }
            anyhow::ensure!(code == 200, answer);
            Ok(())
        });
    }

    /// Replaces the policy, and waits until every worker here enforces it.
    pub(crate) fn set_policy(&self, wanted: &Policy) {
        let records = wanted.records().records().map(|record| (**record).clone());
        let change: PolicyChange = Policy::default().change(records.collect(), Vec::new()).unwrap();
        let body = serde_json::to_string(&change).unwrap();
        Self::until_accepted(std::slice::from_ref(self), path::POLICY_CHANGES, &body);
        self.until_enforced(&wanted.revision().to_string());
    }

    pub(crate) fn until_enforced(&self, revision: &str) {
        eventually("the policy is enforced", || self.status().policy.enforced_revision == revision);
    }

    /// A client on the plaintext listener, if the broker accepts it now.
    pub(crate) fn try_log_in(&self, client_id: &str, username: &str) -> Option<Client> {
        let connect = connect(client_id, Some(username), b"secret", true);
        Client::try_open_session(self.process.listener("plain"), &connect).map(|(client, _)| client)
    }

    /// Connects as `pump` with a persistent session, which the broker must accept at once. Also
    /// returns Session Present.
    #[track_caller]
    pub(crate) fn durable(&self, client_id: &str) -> (Client, bool) {
        let connect = connect(client_id, Some("pump"), b"secret", false);
        Client::open_session(self.process.listener("plain"), &connect)
    }

    /// The same, retrying until the broker accepts the client.
    pub(crate) fn resume(&self, client_id: &str) -> (Client, bool) {
        self.until_connected(&connect(client_id, Some("pump"), b"secret", false))
    }

    /// Sends this CONNECT to the plaintext listener until the broker accepts it.
    pub(crate) fn until_connected(&self, connect: &[u8]) -> (Client, bool) {
        let address = self.process.listener("plain");
        eventually("the client is accepted", || Client::try_open_session(address, connect))
    }

    /// A client on the plaintext listener, logged in as `pump`. Retries during an election, and
    /// panics on any other rejection.
    pub(crate) fn plain(&self, client_id: &str) -> Client {
        let address = self.process.listener("plain");
        let (code, client) = eventually("a leader grants the client identifier", || {
            let mut client = Client::plain(address);
            client.send(&connect(client_id, Some("pump"), b"secret", true));
            Some((client.receive()?.body[1], client))
        });
        assert_eq!(code, 0);
        client
    }
}

fn peer(ordinal: usize, raw: &RawConfig) -> StaticPeer {
    StaticPeer {
        name: format!("fleet-{ordinal}"),
        address: raw.peers.as_ref().unwrap().listen.to_string(),
    }
}
