//! A local cluster of broker processes for fault tests and benchmarks: certificates, configuration,
//! bootstrap, and one user with all permissions.

mod admin;
mod changes;
mod configuration;
mod node;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, BrokerState, BrokerStatus, PromoteRequest, Role, path,
};
use broker_policy::external_user::EVERYONE;
use broker_policy::records::CONTENT_KIND;
use broker_policy::{
    Acl, AclType, Client, Group, PasswordHash, Policy, Record, Role as PolicyRole, RoleAssignment,
};
use test_servers::{CLUSTER_ID, Pki};

pub use admin::Admin;
pub(crate) use node::FLEET_PROGRAM;
pub use node::{Node, Placement};

use crate::target::{Login, Target, Tls, Version};

const CLUSTER_NAME: &str = "fleet";
/// Certificate lifetime, far longer than any run.
const HOLDS: Duration = Duration::from_hours(7 * 24);
const USERNAME: &str = "fleet";

/// Timeout for cluster bootstrap and broker readiness.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The timeout for each step of an admin API call.
pub const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// The settings of a benchmark cluster.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The `mqtt-broker` binary.
    pub program: PathBuf,
    /// An empty directory for certificates, configuration and logs.
    pub dir: PathBuf,
    /// One placement per broker.
    pub places: Vec<Placement>,
    /// Workers per broker; 0 means one per core.
    pub workers: u16,
}

/// Running brokers; killed when dropped.
pub struct Brokers {
    /// The brokers by their ordinal.
    pub nodes: Vec<Node>,
    /// The client credentials.
    pub login: Login,
    pub(crate) pki: Pki,
}

impl Brokers {
    /// Bootstraps a cluster of voters, applies its policy, and waits until all brokers serve.
    ///
    /// # Errors
    /// A broker did not become ready in time. The error includes its log path.
    pub fn start(settings: &ClusterSettings) -> Result<Self> {
        Self::start_with(settings, "")
    }

    /// As [`Self::start`], with further `tables` in each broker.toml.
    pub(crate) fn start_with(settings: &ClusterSettings, tables: &str) -> Result<Self> {
        Self::prepare(settings, tables)?.run(settings)
    }

    /// As [`Self::start`], with a TLS listener that also asks for client certificates.
    pub(crate) fn start_with_client_certificates(settings: &ClusterSettings) -> Result<Self> {
        let brokers = Self::prepare(settings, "")?;
        for node in &brokers.nodes {
            let text = std::fs::read_to_string(&node.config)?;
            // The TLS listener is the last one.
            let (head, tail) = text.rsplit_once("[\"password\"]").context("no listener")?;
            std::fs::write(&node.config, format!("{head}[\"password\", \"x509\"]{tail}"))?;
        }
        brokers.run(settings)
    }

    /// As [`Self::start`], with a shared `library` preloaded into each broker.
    pub(crate) fn start_with_preload(settings: &ClusterSettings, library: &Path) -> Result<Self> {
        let mut brokers = Self::prepare(settings, "")?;
        let preload = |it: Node| Node { launcher: it.launcher.env("LD_PRELOAD", library), ..it };
        brokers.nodes = brokers.nodes.into_iter().map(preload).collect();
        brokers.run(settings)
    }

    /// As [`Self::start`], with each launcher changed by `wrapper`.
    pub(crate) fn start_under(
        settings: &ClusterSettings,
        wrapper: fn(test_kit::Launcher) -> test_kit::Launcher,
    ) -> Result<Self> {
        let mut brokers = Self::prepare(settings, "")?;
        let wrap = |it: Node| Node { launcher: wrapper(it.launcher), ..it };
        brokers.nodes = brokers.nodes.into_iter().map(wrap).collect();
        brokers.run(settings)
    }

    fn run(mut self, settings: &ClusterSettings) -> Result<Self> {
        for node in &mut self.nodes {
            node.start()?;
        }
        let logs = || format!("the brokers' logs are in {}", settings.dir.display());
        self.found().with_context(logs)?;
        Ok(self)
    }

    /// Runs `measure` with a new cluster on loopback, and removes the cluster afterwards.
    pub(crate) fn on_loopback<T>(
        program: &Path,
        brokers: usize,
        workers: u16,
        measure: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let mut brokers = Self::start(&ClusterSettings {
            program: program.to_owned(),
            dir: dir.path().to_owned(),
            places: loopback(brokers, dir.path()),
            workers,
        })?;
        measure(&mut brokers)
    }

    fn prepare(settings: &ClusterSettings, tables: &str) -> Result<Self> {
        let ClusterSettings { program, dir, places, workers } = settings;
        let program = program.canonicalize().with_context(|| {
            format!(
                "{}: --binaries must be the directory that contains mqtt-broker",
                program.display()
            )
        })?;
        let mut names = vec!["localhost".to_owned()];
        names.extend(places.iter().map(|place| place.address.to_string()));
        let pki = Pki::for_hosts(dir, places.len(), names, HOLDS);
        let administrator = pki.administrator();
        let places: Vec<_> = places
            .iter()
            .map(|place| Ok((place.clone(), place.ports()?)))
            .collect::<Result<_>>()?;
        let mut nodes = Vec::new();
        for (ordinal, (place, ports)) in places.iter().enumerate() {
            let name = format!("{CLUSTER_NAME}-{ordinal}");
            let mut launcher = test_kit::Launcher::new(&program).env("DUNLIN_NAME", &name);
            if let Some(namespace) = &place.namespace {
                launcher = launcher.under(&["ip", "netns", "exec", namespace]);
            }
            launcher.config = dir.join(format!("{name}.toml"));
            launcher.log = dir.join(format!("{name}.log"));
            let text = configuration::render(&pki, place, ports, &places, *workers) + tables;
            std::fs::write(&launcher.config, text)?;
            let at = |port| (place.address, port).into();
            nodes.push(Node {
                plain: at(ports.plain),
                tls: at(ports.tls),
                admin: Admin::new(at(ports.admin), administrator.clone()),
                name,
                place: place.clone(),
                launcher,
            });
        }
        let login = Login { username: USERNAME.to_owned(), password: Some(password()?) };
        Ok(Self { nodes, login, pki })
    }

    fn found(&self) -> Result<()> {
        let Some((first, others)) = self.nodes.split_first() else { bail!("no broker") };
        let status = until("the first broker responds", || first.admin.status(ANSWERS_WITHIN))?;
        let body = BootstrapRequest { cluster_id: CLUSTER_ID.to_owned(), node_id: status.node_id };
        accepted(first, path::BOOTSTRAP, &serde_json::to_string(&body)?)?;
        for other in others {
            join(first, other, READY_WITHIN)?;
        }
        let wanted = policy(&self.login)?;
        let records = wanted.records().records().map(|record| (**record).clone()).collect();
        let change = Policy::default().change(records, Vec::new())?;
        accepted(first, path::POLICY_CHANGES, &serde_json::to_string(&change)?)?;
        let revision = wanted.revision().to_string();
        for node in &self.nodes {
            until(&format!("{} serves and enforces the policy", node.name), || {
                let status = node.admin.status(ANSWERS_WITHIN)?;
                let serves = status.state == BrokerState::Serving && status.ready;
                ensure!(serves && status.policy.enforced_revision == revision, "{status:?}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Adds rules, sinks, bridges and extensions to a new cluster, and waits until they are active.
    /// Returns the cluster's policy.
    ///
    /// # Errors
    /// The cluster rejects them, or one does not start in time.
    pub fn integrate(&self, records: Vec<Record>) -> Result<Policy> {
        use broker_admin_api::IntegrationState::{Running, Standby};
        let is_piece =
            |record: &Record| matches!(record, Record::Other(it) if it.kind == CONTENT_KIND);
        let count = records.iter().filter(|record| !is_piece(record)).count();
        let (first, before) = (self.nodes.first().context("no broker")?, policy(&self.login)?);
        let change = before.change(records, Vec::new())?;
        accepted(first, path::POLICY_CHANGES, &serde_json::to_string(&change)?)?;
        self.nodes.iter().try_for_each(|node| {
            until(&format!("{} has its integrations", node.name), || {
                let all = node.admin.status(ANSWERS_WITHIN)?.integrations;
                let in_effect = all.iter().filter(|it| matches!(it.state, Running | Standby));
                ensure!(in_effect.count() == count, "{all:?}");
                Ok(())
            })
        })?;
        Ok(before.apply(&change)?)
    }

    /// The leader's ordinal. `within` is the request timeout.
    #[must_use]
    pub fn leader(&self, within: Duration) -> Option<usize> {
        let leads =
            |status: BrokerStatus| (status.raft.role == Role::Leader).then_some(status.raft.term);
        let terms = self.nodes.iter().enumerate().filter_map(|(ordinal, node)| {
            Some((node.admin.status(within).ok().and_then(leads)?, ordinal))
        });
        // A partitioned broker may still report itself as leader of an old term.
        terms.max().map(|(_, ordinal)| ordinal)
    }

    /// Waits until every broker is ready.
    ///
    /// # Errors
    /// A broker is still not ready after `within`.
    pub fn ready(&self, within: Duration) -> Result<()> {
        let deadline = Instant::now() + within;
        for node in &self.nodes {
            let left = deadline.saturating_duration_since(Instant::now());
            test_kit::within(left).until(&format!("{} is ready", node.name), || {
                let (code, why) = node.admin.call("GET", path::READYZ, "", ANSWERS_WITHIN)?;
                ensure!(code == 200, "{why}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The client settings for broker `ordinal`.
    ///
    /// # Errors
    /// The CA file can't be read.
    pub fn target(&self, ordinal: usize, is_tls: bool, version: Version) -> Result<Target> {
        let node = &self.nodes[ordinal];
        let tls = if is_tls {
            Some(Tls::read(&self.pki.path("ca.crt"), None, "localhost")?)
        } else {
            None
        };
        let address = if is_tls { node.tls } else { node.plain };
        Ok(Target { address, tls, login: Some(self.login.clone()), version })
    }
}

/// A password user with all permissions. External users get the same permissions.
fn policy(login: &Login) -> Result<Policy> {
    let password = login.password.as_deref().unwrap_or_default();
    // One iteration: hashing cost is not under test, and the password is random.
    let hash = PasswordHash::pbkdf2_sha512(password.as_bytes(), &[7; 16], 1)?;
    let mut role = PolicyRole::new("everything");
    role.acls = [
        (AclType::PublishClientSend, "#"),
        (AclType::PublishClientReceive, "#"),
        (AclType::SubscribePattern, "#"),
        (AclType::SubscribePattern, "$share/+/#"),
        (AclType::UnsubscribePattern, "#"),
        (AclType::UnsubscribePattern, "$share/+/#"),
    ]
    .map(|(acl_type, topic)| Acl {
        acl_type,
        topic: topic.to_owned(),
        priority: 0,
        allow: true,
        conditions: None,
    })
    .to_vec();
    let client = Client {
        username: login.username.clone(),
        password: Some(hash),
        roles: vec![RoleAssignment::new("everything")],
        ..Client::default()
    };
    let outside =
        Group { name: EVERYONE.to_owned(), roles: client.roles.clone(), ..Group::default() };
    Ok(Policy::from_records([Record::Group(outside), Record::Client(client), Record::Role(role)])?)
}

/// Generates a password that other local users can't guess.
fn password() -> Result<String> {
    let mut bytes = [0; 16];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Adds a broker with an empty disk as a voter. `within` is the catch-up timeout.
fn join(leader: &Node, new: &Node, within: Duration) -> Result<()> {
    let status = until("a broker responds", || new.admin.status(ANSWERS_WITHIN))?;
    let (node_id, name) = (status.node_id, status.name);
    let learner = AddLearnerRequest { node_id, name, expected_membership_log_index: None };
    accepted(leader, path::LEARNERS, &serde_json::to_string(&learner)?)?;
    let voter = PromoteRequest { node_id, expected_membership_log_index: None };
    accepted_within(leader, path::VOTERS, &serde_json::to_string(&voter)?, within)
}

pub(crate) fn accepted(node: &Node, path: &str, body: &str) -> Result<()> {
    accepted_within(node, path, body, READY_WITHIN)
}

fn accepted_within(node: &Node, path: &str, body: &str, within: Duration) -> Result<()> {
    test_kit::within(within).until(&format!("{} accepts {path}", node.name), || {
        let (code, answer) = node.admin.call("POST", path, body, ANSWERS_WITHIN)?;
        ensure!(code == 200, "{code}: {answer}");
        Ok(())
    })
}

/// Placements without namespaces, on addresses in 127.0.0.0/8 that are unique to this run.
#[must_use]
pub fn loopback(brokers: usize, dir: &Path) -> Vec<Placement> {
    let run = (std::process::id() % 250) as u8 + 1;
    let place = |ordinal: usize| Placement {
        address: [127, 77, run, ordinal as u8 + 1].into(),
        namespace: None,
        data: dir.join(format!("data-{ordinal}")),
    };
    (0..brokers).map(place).collect()
}

pub(crate) fn until<T>(what: &str, ask: impl FnMut() -> Result<T>) -> Result<T> {
    test_kit::within(READY_WITHIN).until(what, ask)
}
