//! The fleet benchmark's harness: three brokers with in-process clients.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use broker_admin_api::path;
use futures::future::try_join_all;

use super::metrics::{Metrics, Scrapes};
use crate::brokers::{ANSWERS_WITHIN, Brokers, FLEET_PROGRAM, Node, until, with_tables};
use crate::process::{SETTLES_WITHIN, runtime, settled, usage};
use crate::queued::client::Client;

/// The longest time for one step of a part.
pub(super) const STEP_WITHIN: Duration = Duration::from_secs(600);
/// The polling interval.
const LOOK: Duration = Duration::from_millis(100);
/// A message of the traffic that causes snapshots, and how many are in flight.
const FILLER: (usize, usize) = (16 << 10, 16);
/// The metric of all queued messages.
pub(super) const QUEUED: &str = "durable_queued{unit=\"messages\"}";

/// Limits that no run reaches, regardless of its size and the machine's memory.
const LIMITS: &str = "[sessions]\ndurable_max = 1000000000\ndurable_bytes_max = 1000000000000\n\
    queued_messages_max = 100000000\nqueued_bytes_max = 100000000000\n\
    [mqtt]\noutput_bytes_max = 268435456\n";

/// Devices at one broker. They are named `PREFIX-0`, `PREFIX-1` and so on.
pub(crate) struct Devices<'a> {
    /// The broker's ordinal.
    pub(crate) at: usize,
    pub(crate) prefix: String,
    pub(crate) count: u32,
    /// Further keys of `mqtt-broker-fleet`.
    pub(crate) kind: &'a str,
}

pub(crate) struct Harness {
    pub(super) brokers: Brokers,
}

impl Harness {
    /// Runs `measure` with a new cluster. After a failure it prints the end of each log.
    pub(crate) fn with<T>(
        binaries: &Path,
        workers: u16,
        measure: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        Self::with_tables(binaries, workers, "", measure)
    }

    /// As [`Self::with`], with further `tables` in each broker.toml.
    pub(super) fn with_tables<T>(
        binaries: &Path,
        workers: u16,
        tables: &str,
        measure: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let (program, tables) = (binaries.join(FLEET_PROGRAM), format!("{LIMITS}{tables}"));
        let brokers = Brokers::on_loopback_with(&program, 3, workers, with_tables(&tables))?;
        let mut rig = Self { brokers };
        for node in rig.running() {
            // A broker is ready a moment before its listeners are open.
            until("the listeners are open", || Ok(std::net::TcpStream::connect(node.tls)?))?;
        }
        measure(&mut rig).inspect_err(|_| eprint!("{}", rig.brokers.log_tails()))
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Node> {
        self.brokers.nodes.iter().filter(|node| node.pid().is_some())
    }

    /// The ordinals of the leader and of the two others.
    pub(crate) fn roles(&self) -> Result<[usize; 3]> {
        let leader = until("a leader is elected", || {
            self.brokers.leader(ANSWERS_WITHIN).context("no leader")
        })?;
        Ok([0, 1, 2].map(|next| (leader + next) % 3))
    }

    /// Connects all groups concurrently, and waits until every device has subscribed.
    pub(crate) fn connect(&self, groups: &[Devices<'_>]) -> Result<()> {
        let login = &self.brokers.login;
        let login = format!("{}:{}", login.username, login.password.as_deref().unwrap_or_default());
        let mut awaited = Vec::new();
        for Devices { at, prefix, count, kind } in groups.iter().filter(|group| group.count > 0) {
            let (node, line) = (&self.brokers.nodes[*at], format!("fleet {prefix} has arrived"));
            awaited.push((node, log(node).matches(&line).count(), line));
            node.order(&format!("prefix={prefix},count={count},login={login},{kind}"))?;
        }
        awaited.into_iter().try_for_each(|(node, before, line)| {
            self.wait(&line, || Ok(log(node).matches(&line).count() > before))
        })
    }

    /// Connects one group of [`Devices`].
    pub(crate) fn connect_at(&self, at: usize, prefix: &str, count: u32, kind: &str) -> Result<()> {
        self.connect(&[Devices { at, prefix: prefix.to_owned(), count, kind }])
    }

    /// Waits for a step. Fails immediately on an error or an unexpected broker exit.
    fn wait(&self, what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
        let started = Instant::now();
        while !is_done()? {
            ensure!(started.elapsed() < STEP_WITHIN, "{what}: timed out after {STEP_WITHIN:?}");
            for node in self.running() {
                node.pid()
                    .map(usage)
                    .transpose()
                    .with_context(|| format!("{} has exited", node.name))?;
            }
            std::thread::sleep(LOOK);
        }
        Ok(())
    }

    /// Waits until a metric of one broker is at least `count`.
    pub(super) fn reaches(&self, node: &Node, name: &str, count: f64) -> Result<()> {
        self.wait(&format!("{name} reaches {count}"), || Ok(scrape(node)?.get(name) >= count))
    }

    pub(super) fn all_reach(&self, name: &str, count: f64) -> Result<()> {
        self.running().try_for_each(|node| self.reaches(node, name, count))
    }

    pub(super) fn scrape(&self) -> Result<Scrapes> {
        self.running().map(|node| Ok((node.pid().unwrap_or_default(), scrape(node)?))).collect()
    }

    /// Waits until the brokers have no work left, and returns the resident bytes of each running one.
    pub(crate) fn settle(&self) -> Result<Vec<f64>> {
        let pids = || self.running().filter_map(Node::pid);
        runtime()?.block_on(try_join_all(pids().map(|pid| settled(pid, SETTLES_WITHIN))))?;
        pids().map(|pid| Ok(usage(pid)?.resident_bytes as f64)).collect()
    }

    /// A client with a socket.
    pub(super) fn client(&self, at: usize, id: &str, is_kept: bool) -> Result<Client> {
        let address = self.brokers.nodes[at].plain;
        until("a client connects", || {
            Client::log_in(address, id, is_kept, Some(&self.brokers.login))
        })
    }

    /// The snapshots that each broker has written.
    pub(super) fn snapshots(&self) -> Vec<f64> {
        self.running().map(|node| log(node).matches("snapshot written").count() as f64).collect()
    }

    /// Replaces one retained message until every broker has written a snapshot. That grows the log,
    /// but not the state. Returns the bytes of all payloads.
    pub(super) fn cause_snapshots(&self) -> Result<f64> {
        let mut client = self.client(self.roles()?[0], "filler", false)?;
        let (before, started, (bytes, window)) = (self.snapshots(), Instant::now(), FILLER);
        let mut sent = 0;
        while self.snapshots().iter().zip(&before).any(|(now, before)| now <= before) {
            ensure!(started.elapsed() < STEP_WITHIN, "no snapshot after {sent} bytes");
            (0..window).try_for_each(|_| client.retain("filler", bytes))?;
            client.wait_for_acknowledgements()?;
            sent += bytes * window;
        }
        Ok(sent as f64)
    }
}

/// Distributes devices across the three brokers.
pub(super) fn spread<'a>(name: &str, count: u32, kind: &'a str) -> [Devices<'a>; 3] {
    [0, 1, 2].map(|at| Devices {
        at,
        prefix: format!("{name}{at}"),
        count: (count + at as u32) / 3,
        kind,
    })
}

/// The largest growth of any broker between two readings.
pub(crate) fn most_grown(before: &[f64], after: &[f64]) -> f64 {
    after.iter().zip(before).map(|(after, before)| after - before).fold(0.0, f64::max)
}

fn scrape(node: &Node) -> Result<Metrics> {
    let page = until("a scrape", || node.admin.get(path::METRICS, STEP_WITHIN))?;
    Ok(Metrics::parse(&String::from_utf8(page)?))
}

fn log(node: &Node) -> String {
    std::fs::read_to_string(&node.log).unwrap_or_default()
}
