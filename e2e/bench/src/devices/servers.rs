//! The brokers of `mqtt-bench devices`. Each round starts new ones on loopback.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use test_servers::Pki;

use super::peers;
use super::row::Row;
use crate::brokers::Brokers;
use crate::mosquitto::start_with_conf;
use crate::target::{Target, Tls, Version};

const CLUSTER_BROKERS: usize = 3;
/// Devices are anonymous, and backends have a username.
const ACLS: &str = "pattern readwrite devices/%c/#\nuser backend\ntopic readwrite devices/#\n";

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Kind {
    /// One Dunlin broker, with Mosquitto's configuration file.
    One,
    /// Three Dunlin brokers with one worker each, like default pods. No rows have per-device ACLs.
    Three,
    /// Mosquitto, which does not sync messages to disk.
    Mosquitto,
    /// Three RabbitMQ nodes with quorum queues, which replicate and sync as Dunlin does.
    Rabbitmq,
    /// HiveMQ Community Edition, which neither replicates nor syncs.
    Hivemq,
}

impl Kind {
    /// The least time that its runtime needs under load to reach a steady state.
    pub(super) const fn warm_up(self) -> Duration {
        Duration::from_secs(match self {
            Self::Hivemq => 30,
            Self::Rabbitmq => 10,
            Self::One | Self::Three | Self::Mosquitto => 0,
        })
    }
}

/// Running brokers, which stop when dropped.
pub(super) struct Servers {
    pub(super) targets: Vec<Target>,
    pub(super) pids: Vec<u32>,
    _processes: Box<dyn Send>,
}

impl Servers {
    /// Starts `program` with its files in the empty directory `dir`.
    pub(super) fn start(kind: Kind, program: &Path, row: &Row, dir: &Path) -> Result<Self> {
        match kind {
            Kind::Three => Self::cluster(program, row),
            Kind::One | Kind::Mosquitto => Self::single(program, row, dir),
            Kind::Rabbitmq => peers::rabbitmq(dir).map(|(nodes, mapper)| Self::peer(nodes, mapper)),
            Kind::Hivemq => Ok(Self::peer(vec![peers::hivemq(dir)?], ())),
        }
    }

    fn peer(nodes: Vec<peers::Node>, helper: impl Send + 'static) -> Self {
        Self {
            targets: nodes.iter().map(|it| Target::anonymous(it.1, Version::V311)).collect(),
            pids: nodes.iter().map(|it| it.0.id()).collect(),
            _processes: Box::new((nodes, helper)),
        }
    }

    fn cluster(program: &Path, row: &Row) -> Result<Self> {
        let brokers = Brokers::on_loopback(program, CLUSTER_BROKERS, 1)?;
        let targets = brokers.targets(row.is_tls, Version::V311)?;
        Ok(Self { targets, pids: brokers.pids(), _processes: Box::new(brokers) })
    }

    fn single(program: &Path, row: &Row, dir: &Path) -> Result<Self> {
        let pki = Pki::for_hosts(dir, 1, vec!["localhost".to_owned()], Duration::from_hours(24));
        std::fs::write(dir.join("acls"), ACLS)?;
        let dir = dir.display();
        let optional = |is_set: bool, lines: String| if is_set { lines } else { String::new() };
        let conf = [
            "allow_anonymous true\nlog_type error\nset_tcp_nodelay true\n".to_owned(),
            "max_inflight_messages 1000\nmax_queued_messages 60000\n".to_owned(),
            optional(row.is_durable, format!("persistence true\npersistence_location {dir}/\n")),
            optional(row.has_acls, format!("acl_file {dir}/acls\n")),
            "listener PORT 127.0.0.1\n".to_owned(),
            optional(row.is_tls, format!("certfile {dir}/tls.crt\nkeyfile {dir}/tls.key\n")),
        ];
        let broker = start_with_conf(program, &conf.concat())?;
        let tls = row.is_tls.then(|| Tls::read(&pki.path("ca.crt"), None, "localhost"));
        let target =
            Target { tls: tls.transpose()?, ..Target::anonymous(broker.address, Version::V311) };
        Ok(Self { targets: vec![target], pids: vec![broker.id()], _processes: Box::new(broker) })
    }
}
