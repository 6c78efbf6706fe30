//! Redis test servers: stand-alone, Sentinel and Cluster.

use std::time::Duration;

use broker_config::{RedisSentinel, RedisSource, RemoteTls, TlsMode};
use rustix::process::Signal;
use test_kit::{free_port, program, within};

use crate::PASSWORD;
use crate::server::{Server, Site, run};

const CHANGE_MAX: Duration = Duration::from_secs(120);
/// The Sentinel's password is not that of the servers.
const SENTINEL_PASSWORD: &str = "sentinel-secret";

/// Redis, whose default user has [`PASSWORD`]. [`Server::port`] has no TLS.
pub struct Redis {
    /// The process.
    pub server: Server,
    password: &'static str,
}

impl Redis {
    /// Starts the server; `None` if it is not installed.
    pub fn start() -> Option<Self> {
        Self::start_with("")
    }

    /// The same with further command-line options.
    pub fn start_with(options: &str) -> Option<Self> {
        let (serve, site) = (program("redis-server")?, Site::new());
        let arguments = format!(
            "--bind 127.0.0.1 --port {} --tls-port {} --requirepass {PASSWORD}
             --appendonly yes --appendfsync no --tls-auth-clients optional
             --tls-cert-file cert.pem --tls-key-file key.pem --tls-ca-cert-file ca.pem
             --masterauth {PASSWORD} --repl-diskless-sync-delay 0 {options}",
            site.port, site.tls_port
        );
        let serve = site.command(serve, &arguments);
        Some(Self {
            server: site.serve(serve, "Ready to accept", Signal::KILL),
            password: PASSWORD,
        })
    }

    /// Runs one command per line, and returns the replies.
    pub fn commands(&self, lines: &str) -> String {
        let arguments = format!("-h 127.0.0.1 -p {} -a {}", self.server.port(), self.password);
        run(&mut self.server.site.command("redis-cli", &arguments), lines)
    }

    /// Repeats commands until their replies contain `expected`.
    fn until(&self, lines: &str, expected: &str) {
        let holds = || {
            let replies = self.commands(lines);
            anyhow::ensure!(replies.contains(expected), "it gives {replies}");
            Ok(())
        };
        within(CHANGE_MAX).until(lines, holds).expect("the expected reply");
    }

    fn catch_up_with(&self, primary: &Self) {
        // `WAIT` covers what its own connection has written.
        primary.until("SET {a}last x\nWAIT 1 1000", "OK\n1");
        self.until("INFO replication", "master_link_status:up");
    }

    /// An identity provider that queries this server over TLS.
    pub fn source(&self) -> RedisSource {
        RedisSource {
            address: format!("127.0.0.1:{}", self.server.site.tls_port),
            password: Some(PASSWORD.into()),
            tls: self.server.tls(),
            ..RedisSource::default()
        }
    }
}

/// An identity provider without TLS, whose first address is unreachable.
fn source_at(address: &str) -> RedisSource {
    RedisSource {
        address: format!("127.0.0.1:{}, {address}", free_port()),
        password: Some(PASSWORD.into()),
        tls: RemoteTls { mode: TlsMode::Disable, ..RemoteTls::default() },
        ..RedisSource::default()
    }
}

/// A primary, its replica, and a Sentinel that never fails over by itself.
pub struct RedisSentinels {
    /// The first primary.
    pub primary: Redis,
    /// Its replica.
    pub replica: Redis,
    sentinel: Redis,
}

impl RedisSentinels {
    /// Starts the servers; `None` if Redis is not installed.
    pub fn start() -> Option<Self> {
        let primary = Redis::start()?;
        let port = primary.server.port();
        let replica = Redis::start_with(&format!("--replicaof 127.0.0.1 {port}"))?;
        replica.until("INFO replication", "master_link_status:up");
        let site = Site::new();
        let settings = format!(
            "bind 127.0.0.1\nport {}\nrequirepass {SENTINEL_PASSWORD}
             sentinel monitor main 127.0.0.1 {port} 2\nsentinel auth-pass main {PASSWORD}\n",
            site.port
        );
        site.write("sentinel.conf", &settings);
        let serve = site.command(program("redis-server")?, "@/sentinel.conf --sentinel");
        let server = site.serve(serve, "+monitor", Signal::KILL);
        Some(Self { primary, replica, sentinel: Redis { server, password: SENTINEL_PASSWORD } })
    }

    /// An identity provider that uses the Sentinel.
    pub fn source(&self) -> RedisSource {
        let (primary, password) = ("main".into(), Some(SENTINEL_PASSWORD.into()));
        let sentinel = Some(RedisSentinel { primary, username: None, password });
        RedisSource { sentinel, ..source_at(&self.sentinel.server.address()) }
    }

    /// Promotes the replica. The first primary takes commands for some more seconds.
    pub fn fail_over(&self) {
        self.replica.catch_up_with(&self.primary);
        self.sentinel.until("SENTINEL FAILOVER main", "OK");
        let port = self.replica.server.port().to_string();
        self.sentinel.until("SENTINEL get-master-addr-by-name main", &port);
    }
}

/// Two primaries with half of the slots each, and a replica of the second. No node fails over by itself.
pub struct RedisCluster {
    /// In that order.
    pub nodes: [Redis; 3],
}

impl RedisCluster {
    /// Starts the servers; `None` if Redis is not installed.
    pub fn start() -> Option<Self> {
        let buses = [(); 3].map(|()| free_port());
        let node = |at: usize| {
            Redis::start_with(&format!(
                "--cluster-enabled yes --cluster-port {} --cluster-node-timeout 600000
                 --cluster-replica-no-failover yes",
                buses[at]
            ))
        };
        let nodes = [node(0)?, node(1)?, node(2)?];
        nodes[0].until("CLUSTER SET-CONFIG-EPOCH 1\nCLUSTER ADDSLOTSRANGE 0 8191", "OK");
        nodes[1].until("CLUSTER SET-CONFIG-EPOCH 2\nCLUSTER ADDSLOTSRANGE 8192 16383", "OK");
        for (from, to) in [(0, 1), (0, 2), (1, 2)] {
            let port = nodes[to].server.port();
            nodes[from].until(&format!("CLUSTER MEET 127.0.0.1 {port} {}", buses[to]), "OK");
        }
        for node in &nodes {
            node.until("CLUSTER INFO", "cluster_state:ok");
        }
        nodes[2].until(&format!("CLUSTER REPLICATE {}", nodes[1].commands("CLUSTER MYID")), "OK");
        Some(Self { nodes })
    }

    /// An identity provider with the second node as its seed.
    pub fn source(&self) -> RedisSource {
        RedisSource { cluster: true, ..source_at(&self.nodes[1].server.address()) }
    }

    /// Moves a key from the first node to the second. Its slot stays migrating until
    /// [`Self::finish_move`].
    pub fn begin_move(&self, key: &str) {
        let [from, to, _] = &self.nodes;
        let slot = from.commands(&format!("CLUSTER KEYSLOT {key}"));
        to.until(
            &format!("CLUSTER SETSLOT {slot} IMPORTING {}", from.commands("CLUSTER MYID")),
            "OK",
        );
        from.until(
            &format!("CLUSTER SETSLOT {slot} MIGRATING {}", to.commands("CLUSTER MYID")),
            "OK",
        );
        self.migrate(key);
    }

    /// Moves the last key of a slot, and gives the slot to the second node.
    pub fn finish_move(&self, key: &str) {
        self.migrate(key);
        let [from, to, _] = &self.nodes;
        let (slot, id) =
            (from.commands(&format!("CLUSTER KEYSLOT {key}")), to.commands("CLUSTER MYID"));
        for node in [to, from] {
            node.until(&format!("CLUSTER SETSLOT {slot} NODE {id}"), "OK");
        }
    }

    fn migrate(&self, key: &str) {
        let port = self.nodes[1].server.port();
        self.nodes[0]
            .until(&format!("MIGRATE 127.0.0.1 {port} {key} 0 60000 AUTH {PASSWORD}"), "OK");
    }

    /// Kills the second node, and promotes its replica.
    pub fn fail_over(&mut self) {
        let [first, second, replica] = &mut self.nodes;
        replica.catch_up_with(second);
        second.server.kill();
        replica.until("CLUSTER FAILOVER TAKEOVER", "OK");
        // The slot of this key is the second node's.
        first.until("GET a", &replica.server.address());
    }
}
