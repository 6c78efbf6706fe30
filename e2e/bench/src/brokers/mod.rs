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
use serde::Serialize;
use tempfile::TempDir;
use test_kit::Launcher;
use test_servers::{CLUSTER_ID, Pki};

pub use admin::Admin;
pub(crate) use node::FLEET_PROGRAM;
pub use node::{Node, Placement};

use crate::process::usage;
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
    /// Declared last, so that it is removed after the brokers stop.
    temporary_dir: Option<TempDir>,
}

impl Brokers {
    /// Bootstraps a cluster of voters, applies its policy, and waits until all brokers serve.
    ///
    /// # Errors
    /// A broker did not become ready in time. The error includes its log path.
    pub fn start(settings: &ClusterSettings) -> Result<Self> {
        let mut brokers = Self::prepare(settings, Ok)?;
        let logs = || format!("the brokers' logs are in {}", settings.dir.display());
        brokers.bootstrap().with_context(logs)?;
        Ok(brokers)
    }

    /// Starts a cluster of `count` brokers on loopback, with its files in a temporary directory.
    pub(crate) fn on_loopback(program: &Path, count: usize, workers: u16) -> Result<Self> {
        Self::on_loopback_with(program, count, workers, Ok)
    }

    /// As [`Self::on_loopback`]. `customise` changes each broker's configuration file or command.
    pub(crate) fn on_loopback_with(
        program: &Path,
        count: usize,
        workers: u16,
        customise: impl Fn(Launcher) -> Result<Launcher>,
    ) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let settings = ClusterSettings {
            program: program.to_owned(),
            dir: dir.path().to_owned(),
            places: loopback(count, dir.path()),
            workers,
        };
        let mut brokers = Self::prepare(&settings, customise)?;
        brokers.temporary_dir = Some(dir);
        brokers.bootstrap().with_context(|| brokers.log_tails())?;
        Ok(brokers)
    }

    fn prepare(
        settings: &ClusterSettings,
        customise: impl Fn(Launcher) -> Result<Launcher>,
    ) -> Result<Self> {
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
            let mut launcher = Launcher::new(&program).env("DUNLIN_NAME", &name);
            if let Some(namespace) = &place.namespace {
                launcher = launcher.under(&["ip", "netns", "exec", namespace]);
            }
            launcher.config = dir.join(format!("{name}.toml"));
            launcher.log = dir.join(format!("{name}.log"));
            let text = configuration::render(&pki, place, ports, &places, *workers);
            std::fs::write(&launcher.config, text)?;
            let at = |port| (place.address, port).into();
            nodes.push(Node {
                plain: at(ports.plain),
                tls: at(ports.tls),
                admin: Admin::new(at(ports.admin), administrator.clone()),
                name,
                place: place.clone(),
                launcher: customise(launcher)?,
            });
        }
        let login = Login { username: USERNAME.to_owned(), password: Some(password()?) };
        Ok(Self { nodes, login, pki, temporary_dir: None })
    }

    fn bootstrap(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start)?;
        let Some((first, others)) = self.nodes.split_first() else { bail!("no broker") };
        let status = until("the first broker responds", || first.admin.status(ANSWERS_WITHIN))?;
        let body = BootstrapRequest { cluster_id: CLUSTER_ID.to_owned(), node_id: status.node_id };
        accepted(first, path::BOOTSTRAP, &body)?;
        for other in others {
            join(first, other, READY_WITHIN)?;
        }
        let wanted = policy(&self.login)?;
        let records = wanted.records().records().map(|record| (**record).clone()).collect();
        let change = Policy::default().change(records, Vec::new())?;
        accepted(first, path::POLICY_CHANGES, &change)?;
        let revision = wanted.revision().to_string();
        self.until_all("serves and enforces the policy", |status| {
            let serves = status.state == BrokerState::Serving && status.ready;
            serves && status.policy.enforced_revision == revision
        })
    }

    /// Waits until the status of every broker meets a condition, which `what` describes.
    pub(crate) fn until_all(
        &self,
        what: &str,
        is_met: impl Fn(&BrokerStatus) -> bool,
    ) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            until(&format!("{} {what}", node.name), || {
                let status = node.admin.status(ANSWERS_WITHIN)?;
                ensure!(is_met(&status), "{status:?}");
                Ok(())
            })
        })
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
        accepted(first, path::POLICY_CHANGES, &change)?;
        self.until_all("has its integrations", |status| {
            let all = status.integrations.iter();
            all.filter(|it| matches!(it.state, Running | Standby)).count() == count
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

    /// The client settings for all brokers, by ordinal.
    pub(crate) fn targets(&self, is_tls: bool, version: Version) -> Result<Vec<Target>> {
        (0..self.nodes.len()).map(|ordinal| self.target(ordinal, is_tls, version)).collect()
    }

    /// The process IDs of the running brokers.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    /// The highest resident memory of any running broker, in bytes.
    pub(crate) fn largest_resident_bytes(&self) -> Result<u64> {
        self.pids().into_iter().try_fold(0, |most, pid| Ok(usage(pid)?.resident_bytes.max(most)))
    }

    /// The last lines of each broker's log, to explain a failure.
    pub(crate) fn log_tails(&self) -> String {
        let tail = |node: &Node| {
            let lines = node.lines();
            format!("{}:\n{}\n", node.name, lines[lines.len().saturating_sub(10)..].join("\n"))
        };
        self.nodes.iter().map(tail).collect()
    }
}

/// A customisation for [`Brokers::on_loopback_with`] that appends `tables` to broker.toml.
pub(crate) fn with_tables(tables: &str) -> impl Fn(Launcher) -> Result<Launcher> {
    move |launcher| {
        launcher.append(tables);
        Ok(launcher)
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
    accepted(leader, path::LEARNERS, &learner)?;
    let voter = PromoteRequest { node_id, expected_membership_log_index: None };
    accepted_within(leader, path::VOTERS, &voter, within)
}

fn accepted(node: &Node, path: &str, body: &impl Serialize) -> Result<()> {
    accepted_within(node, path, body, READY_WITHIN)
}

fn accepted_within(node: &Node, path: &str, body: &impl Serialize, within: Duration) -> Result<()> {
    let post = || node.admin.post(path, body, ANSWERS_WITHIN).map(drop);
    test_kit::within(within).until(&format!("{} accepts {path}", node.name), post)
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
