//! Runs one connection storm against one broker.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use anyhow::Result;
use futures::stream::{FuturesUnordered, StreamExt as _};
use mqtt_client::Options;
use tokio::time::{Instant, sleep, timeout_at};

use crate::identity::storm::beside_echoes;
use crate::process::{SETTLES_WITHIN, runtime, settled, usage};
use crate::tally::Latency;
use crate::target::{Connection, PER_SOURCE, Target};

/// The retry delay after a failed connection.
const RETRY: Duration = Duration::from_millis(500);

/// The table's columns: two that name a row, and those of a [`Report`].
pub(super) const COLUMNS: [&str; 11] = [
    "devices",
    "broker",
    "connected",
    "resumed",
    "failed attempts",
    "handshakes/s",
    "broker's CPU-us each",
    "generator's",
    "another client's round trip, ms: p50",
    "p99",
    "max",
];

/// The devices and the broker of one connection storm.
pub(super) struct Round<'a> {
    /// From 1. Each round has source addresses of its own, as used ports are not free again at once.
    pub(super) number: usize,
    /// Each keeps its tickets from round to round.
    pub(super) devices: &'a [Target],
    pub(super) pid: u32,
    pub(super) within: Duration,
}

/// A storm's results. CPU times include CONNECT and the other client's messages.
pub(super) struct Report {
    pub(super) connected: usize,
    resumed: usize,
    failures: u64,
    took: Duration,
    broker_cpu: Duration,
    generator_cpu: Duration,
    latency: Latency,
}

impl Round<'_> {
    /// Connects all devices while `other` exchanges messages, and closes them again.
    pub(super) fn run(&self, other: &Target) -> Result<Report> {
        let (runtime, failures) = (runtime()?, Cell::new(0));
        let broker_before = runtime.block_on(settled(self.pid, SETTLES_WITHIN))?.cpu;
        let generator_before = usage(std::process::id())?.cpu;
        let ((connections, took), latency) = beside_echoes(other, || {
            Ok(runtime.block_on(tokio::task::unconstrained(self.connect_all(&failures))))
        })?;
        Ok(Report {
            connected: connections.len(),
            resumed: connections.iter().filter(|(_, is_resumed)| *is_resumed).count(),
            failures: failures.get(),
            took,
            generator_cpu: usage(std::process::id())?.cpu.saturating_sub(generator_before),
            broker_cpu: usage(self.pid)?.cpu.saturating_sub(broker_before),
            latency,
        })
    }

    /// Connects devices until the time limit. Returns the connections and the elapsed time.
    async fn connect_all(&self, failures: &Cell<u64>) -> (Vec<(Connection, bool)>, Duration) {
        let started = Instant::now();
        let mut coming: FuturesUnordered<_> =
            (0..self.devices.len()).map(|device| self.persist(device, failures)).collect();
        let mut connections = Vec::new();
        while let Ok(Some(connection)) = timeout_at(started + self.within, coming.next()).await {
            connections.push(connection);
        }
        (connections, started.elapsed())
    }

    async fn persist(&self, device: usize, failures: &Cell<u64>) -> (Connection, bool) {
        loop {
            match self.connect(device).await {
                Ok(connected) => return connected,
                Err(_) => failures.set(failures.get() + 1),
            }
            sleep(RETRY).await;
        }
    }

    /// The connection, and whether its TLS session is resumed. The ticket comes before CONNACK.
    async fn connect(&self, device: usize) -> Result<(Connection, bool)> {
        let target = &self.devices[device];
        let first = self.number * self.devices.len().next_multiple_of(PER_SOURCE);
        let stream = target.open_stream(first + device).await?;
        let is_resumed = stream.is_resumed();
        let mut connection = Connection::new(stream, target.version.into());
        connection.connect(&Options::new(&format!("device-{device}"))).await?;
        Ok((connection, is_resumed))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { connected, resumed, failures, latency, .. } = self;
        let rate = *connected as f64 / self.took.as_secs_f64();
        let [broker, generator] = [self.broker_cpu, self.generator_cpu]
            .map(|cpu| cpu.as_secs_f64() * 1e6 / (*connected).max(1) as f64);
        let [p50, p99, max] = [latency.p50, latency.p99, latency.max].map(|micros| micros / 1e3);
        write!(
            f,
            "{connected} | {resumed} | {failures} | {rate:.0} | {broker:.0} | {generator:.0} | \
             {p50:.2} | {p99:.2} | {max:.2}"
        )
    }
}
