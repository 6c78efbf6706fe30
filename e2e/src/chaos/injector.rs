//! Injects and clears process, network, disk and clock faults.

use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker_admin_api::{BrokerStatus, RepairState, path};
use mqtt_bench::brokers::{Brokers, ClusterSettings, Placement, loopback};
use test_kit::FakeClock;

use super::damage::damage;
use super::disk::Disks;
use super::fault::{BROKERS, Fault, Kind};
use super::network::Network;
use super::random::Random;

/// How long a broker may take to end after SIGTERM.
const ENDS_WITHIN: Duration = Duration::from_secs(30);
const SIGTERM: i32 = 15;
/// The timeout of a leader query, which a stopped broker never answers.
const LEADS_WITHIN: Duration = Duration::from_millis(300);

/// How wrong a clock may be, in seconds: up to ten years.
const CLOCK_ERRORS: [i64; 5] = [5, 120, 7_200, 172_800, 315_360_000];

/// The cluster and its infrastructure. The fields are in drop order.
pub(super) struct Injector {
    pub(super) brokers: Brokers,
    clocks: Vec<FakeClock>,
    random: Random,
    disks: Option<Disks>,
    network: Option<Network>,
}

/// Descriptions of the faults that are skipped because the host does not support them.
pub(super) type LeftOut = Vec<String>;

/// Reports the skipped faults.
///
/// # Errors
/// A fault is skipped although `is_all_required` is set.
pub(super) fn accept(left_out: &[String], is_all_required: bool) -> Result<()> {
    ensure!(
        left_out.is_empty() || !is_all_required,
        "DUNLIN_TEST_REQUIRE=all, but this would be left out: {}",
        left_out.join("; ")
    );
    for what in left_out {
        println!("left out: {what}");
    }
    Ok(())
}

/// The cluster's network namespaces and disks.
pub(super) struct Infrastructure {
    network: Option<Network>,
    disks: Option<Disks>,
    has_clocks: bool,
    pub(super) left_out: LeftOut,
}

impl Infrastructure {
    /// Creates namespaces unless `is_loopback`, and the disks that `kinds` need.
    pub(super) fn prepare(dir: &Path, is_loopback: bool, kinds: &[Kind]) -> Self {
        let mut left_out = LeftOut::new();
        let made = || super::network::remove_leftovers().and_then(|()| Network::create());
        let network = (!is_loopback).then(made).and_then(|network| {
            let noted = network.map_err(|error| {
                left_out.push(format!(
                    "no network namespaces, so no partitions; the brokers listen on 127.0.0.0/8: {error:#}"
                ));
            });
            noted.ok()
        });
        let mounted = || super::disk::remove_leftovers().and_then(|()| Disks::mount(dir));
        let disks = kinds.contains(&Kind::DiskFull).then(mounted).and_then(|disks| {
            let noted = disks.map_err(|error| left_out.push(format!("no full disks: {error:#}")));
            noted.ok()
        });
        let wants_clocks = kinds.iter().any(|kind| kind.sets_clock());
        let has_clocks = wants_clocks && FakeClock::library().is_some();
        if wants_clocks && !has_clocks {
            left_out.push(format!("no wrong clocks: {}", FakeClock::NEED));
        }
        Self { network, disks, has_clocks, left_out }
    }

    /// Whether this kind of fault can be injected.
    pub(super) const fn allows(&self, kind: Kind) -> bool {
        match kind {
            Kind::DiskFull => self.disks.is_some(),
            Kind::Clock | Kind::ClockRestart => self.has_clocks,
            kind => self.network.is_some() || !kind.needs_network(),
        }
    }

    /// Starts the cluster on it.
    ///
    /// # Errors
    /// It does not become ready.
    pub(super) fn start(self, program: PathBuf, dir: &Path, seed: u64) -> Result<Injector> {
        let mut places = match &self.network {
            None => loopback(BROKERS, dir),
            Some(network) => (0..BROKERS)
                .map(|node| Placement {
                    address: network.broker(node),
                    namespace: Some(network.namespace(node)),
                    data: dir.join(format!("data-{node}")),
                })
                .collect(),
        };
        if let Some(disks) = &self.disks {
            for (node, place) in places.iter_mut().enumerate() {
                place.data = disks.data(node);
            }
        }
        let settings = ClusterSettings { program, dir: dir.to_owned(), places, workers: 2 };
        let (mut brokers, mut clocks) = (Brokers::start(&settings)?, Vec::new());
        if self.has_clocks {
            for node in &mut brokers.nodes {
                clocks.push(FakeClock::attach(node));
                node.start()?;
            }
            brokers.ready(ENDS_WITHIN)?;
        }
        let random = Random::new(seed, u64::MAX);
        Ok(Injector { brokers, clocks, random, disks: self.disks, network: self.network })
    }
}

impl Injector {
    /// The address at which the brokers reach this process.
    pub(super) fn host(&self) -> Ipv4Addr {
        self.network.as_ref().map_or(Ipv4Addr::LOCALHOST, Network::host)
    }

    /// Resolves the fault's target: the leader if requested and available, but no broker in
    /// `taken`.
    pub(super) fn aim(&self, mut fault: Fault, taken: &[usize]) -> Fault {
        if fault.hits_leader
            && let Some(leader) = self.brokers.leader(LEADS_WITHIN)
        {
            fault.node = leader;
        }
        while taken.contains(&fault.node) {
            fault.node = (fault.node + 1) % BROKERS;
        }
        fault
    }

    /// Injects a fault.
    ///
    /// # Errors
    /// Injection fails, or a broker does not exit as expected.
    pub(super) fn begin(&mut self, fault: &Fault) -> Result<()> {
        let node = &mut self.brokers.nodes[fault.node];
        match fault.kind {
            Kind::Kill => {
                node.kill();
                Ok(())
            }
            Kind::KillAll => {
                self.brokers.nodes.iter_mut().for_each(|node| node.kill());
                Ok(())
            }
            // A concurrent fault may have killed it.
            Kind::Stop if node.pid().is_none() => Ok(()),
            Kind::Stop => node.try_signal("STOP"),
            Kind::Terminate if node.pid().is_none() => Ok(()),
            Kind::Terminate => {
                let status = node.terminate(ENDS_WITHIN)?;
                // A broker that has just started has no signal handler yet.
                let is_early = status.signal() == Some(SIGTERM);
                ensure!(
                    status.success() || is_early,
                    "{} ended with {status} after SIGTERM",
                    node.name
                );
                Ok(())
            }
            Kind::DiskFull => self.disks()?.fill(fault.node),
            Kind::Clock | Kind::ClockRestart => {
                let sign = if self.random.once_in(2) { 1 } else { -1 };
                let seconds = sign * CLOCK_ERRORS[self.random.below(CLOCK_ERRORS.len())];
                println!("{:16}by {seconds} s", "");
                self.clocks[fault.node].set(seconds);
                if fault.kind == Kind::ClockRestart { node.start() } else { Ok(()) }
            }
            Kind::Damage => {
                node.kill();
                println!("{:16}{}", "", damage(node.data(), &mut self.random)?);
                Ok(())
            }
            Kind::Isolate => self.isolate(fault.node),
            Kind::CutOff => {
                self.isolate(fault.node)?;
                self.network()?.shut_out(fault.node)
            }
            Kind::Sever => {
                self.network()?.silence(fault.node, fault.pair())?;
                self.network()?.silence(fault.pair(), fault.node)
            }
            Kind::OneWay => self.network()?.silence(fault.node, fault.pair()),
        }
    }

    fn isolate(&self, node: usize) -> Result<()> {
        for other in (0..BROKERS).filter(|other| *other != node) {
            self.network()?.silence(other, node)?;
            self.network()?.silence(node, other)?;
        }
        Ok(())
    }

    /// Ends a fault. All network faults end together.
    ///
    /// # Errors
    /// It can't be ended.
    pub(super) fn end(&mut self, fault: &Fault) -> Result<()> {
        let node = &mut self.brokers.nodes[fault.node];
        match fault.kind {
            Kind::Stop if node.pid().is_some() => node.try_signal("CONT"),
            Kind::Kill | Kind::Terminate | Kind::Stop | Kind::Damage => match node.pid() {
                None => node.start(),
                Some(_) => Ok(()),
            },
            Kind::KillAll => {
                let down = self.brokers.nodes.iter_mut().filter(|node| node.pid().is_none());
                down.into_iter().try_for_each(|node| node.start())
            }
            Kind::Clock | Kind::ClockRestart => {
                self.clocks[fault.node].set(0);
                Ok(())
            }
            Kind::DiskFull => self.disks()?.free(fault.node),
            Kind::Isolate | Kind::CutOff | Kind::Sever | Kind::OneWay => self.network()?.heal(),
        }
    }

    /// Waits until a broker is ready, and has repaired all damage that it has found.
    ///
    /// # Errors
    /// A repair does not finish in time, or data was lost.
    pub(super) fn repaired(&self, node: usize, within: Duration) -> Result<()> {
        let node = &self.brokers.nodes[node];
        test_kit::within(within).until(&format!("{} is repaired", node.name), || {
            let (_, body) = node.admin.call("GET", path::STATUS, "", within)?;
            let status: BrokerStatus = serde_json::from_str(&body)?;
            let is_intact =
                status.health.repairs.iter().all(|it| it.state == RepairState::Repaired);
            ensure!(status.ready && is_intact, "{status:?}");
            Ok(())
        })
    }

    /// The first broker that exited unexpectedly.
    ///
    /// # Errors
    /// An exit status can't be read.
    pub(super) fn fallen(&mut self) -> Result<Option<String>> {
        for node in &mut self.brokers.nodes {
            if let Some(status) = node.exited() {
                let log = node.log.display();
                return Ok(Some(format!("{} ended by itself with {status}: {log}", node.name)));
            }
        }
        Ok(None)
    }

    fn network(&self) -> Result<&Network> {
        self.network.as_ref().context("this run has no namespaces")
    }

    fn disks(&self) -> Result<&Disks> {
        self.disks.as_ref().context("this run has no disks")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_fault_kind_is_an_error_when_all_are_required() {
        let full_disks = ["no full disks: not permitted".to_owned()];
        assert!(accept(&full_disks, false).is_ok());
        assert!(accept(&[], true).is_ok());
        let error = accept(&full_disks, true).unwrap_err().to_string();
        assert!(error.contains("no full disks: not permitted"), "{error}");
    }
}
