//! `mqtt-bench idle`: the CPU time to open a connection, and the memory of an idle connection.

use std::fmt;
use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use mqtt_client::{Error, Options, Packet, request};
use serde::Serialize;

use crate::output::OutputArgs;
use crate::process::{allow_connections, runtime, settled};
use crate::target::{Connection, Target, TargetArgs};

/// Keep Alive of the connections, in seconds.
const KEEP_ALIVE: u16 = 300;
/// How often they send PINGREQ while they are held.
const PING: Duration = Duration::from_secs(120);
/// The longest wait for a broker to become idle.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// Opens many idle connections, and reports the cost of opening one and, with --pid, the memory per
/// connection.
///
/// Raises the open-file limit as far as the system allows. On loopback, every 5,000 connections use
/// a different source address (127.0.0.2, ...) to avoid port exhaustion.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench idle --connections 10000 --pid $(pidof mosquitto)
  mqtt-bench idle --connections 1000 --per-second 100 --hold 3600")]
pub struct IdleArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of connections.
    #[arg(long, short = 'n', default_value_t = 10_000)]
    connections: usize,
    /// Concurrent connection attempts.
    #[arg(long, default_value_t = 64)]
    opening: usize,
    /// Maximum new connections per second; default: unlimited.
    #[arg(long)]
    per_second: Option<f64>,
    /// Seconds to hold the connections open, with a PINGREQ every two minutes.
    #[arg(long, default_value_t = 0)]
    hold: u64,
    #[command(flatten)]
    output: OutputArgs,
}

/// The cost of idle connections.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Connections that were opened.
    pub connections: usize,
    /// Seconds from the first to the last CONNACK.
    pub seconds: f64,
    /// Connections opened per second.
    pub opened_per_second: f64,
    /// Broker CPU-microseconds per opened connection, if its process ID is known.
    pub cpu_micros_per_connection: Option<f64>,
    /// Broker memory per connection in bytes, if its process ID is known.
    pub bytes_per_connection: Option<f64>,
    /// Connections that the broker had closed at the end.
    pub closed: usize,
}

/// The benchmark's settings.
#[derive(Clone)]
pub struct Settings {
    /// The broker.
    pub target: Target,
    /// The broker's process ID, if it is local.
    pub pid: Option<u32>,
    /// Number of connections.
    pub connections: usize,
    /// Concurrent connection attempts, at least 1.
    pub opening: usize,
    /// Maximum new connections per second.
    pub per_second: Option<f64>,
    /// How long they are held.
    pub hold: Duration,
}

/// `mqtt-bench idle`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &IdleArgs) -> Result<()> {
    ensure!(args.per_second.is_none_or(|rate| rate > 0.0), "--per-second must be above 0");
    let report = run(&Settings {
        target: args.target.target()?,
        pid: args.target.pid,
        connections: args.connections.max(1),
        opening: args.opening.max(1),
        per_second: args.per_second,
        hold: Duration::from_secs(args.hold),
    })?;
    args.output.print(&report)
}

/// Opens the connections, holds them, and closes them.
///
/// # Errors
/// The limit of open files is too low, or a connection could not be opened.
pub fn run(settings: &Settings) -> Result<Report> {
    allow_connections(settings.connections)?;
    runtime()?.block_on(open_and_hold(settings))
}

async fn open_and_hold(settings: &Settings) -> Result<Report> {
    let before = match settings.pid {
        Some(pid) => Some(settled(pid, SETTLES_WITHIN).await?),
        None => None,
    };
    let began = Instant::now();
    let mut connections = open(settings, began).await?;
    let seconds = began.elapsed().as_secs_f64();
    let count = settings.connections as f64;
    let (mut cpu, mut bytes) = (None, None);
    if let (Some(pid), Some(before)) = (settings.pid, before) {
        let after = settled(pid, SETTLES_WITHIN).await?;
        cpu = Some(after.cpu.saturating_sub(before.cpu).as_secs_f64() * 1e6 / count);
        bytes = Some((after.resident_bytes as f64 - before.resident_bytes as f64) / count);
    }
    let closed = hold(&mut connections, settings.hold).await;
    Ok(Report {
        connections: settings.connections,
        seconds,
        opened_per_second: count / seconds,
        cpu_micros_per_connection: cpu,
        bytes_per_connection: bytes,
        closed,
    })
}

async fn open(settings: &Settings, began: Instant) -> Result<Vec<Connection>> {
    let mut opening = futures::stream::iter(0..settings.connections)
        .map(|n| async move {
            if let Some(per_second) = settings.per_second {
                let due = began + Duration::from_secs_f64(n as f64 / per_second);
                tokio::time::sleep_until(due.into()).await;
            }
            let client_id = format!("bench-{}-idle-{n}", std::process::id());
            settings.target.connect(n, Options::new(&client_id).keep_alive(KEEP_ALIVE)).await
        })
        .buffer_unordered(settings.opening);
    let mut connections = Vec::with_capacity(settings.connections);
    while let Some(opened) = opening.next().await {
        let (connection, _) = opened.with_context(|| {
            format!(
                "failed with {} connections open: check --per-second and the broker's limits on \
                 connections, connection rate and open files",
                connections.len()
            )
        })?;
        connections.push(connection);
    }
    Ok(connections)
}

/// Holds the connections and returns how many the broker has closed.
async fn hold(connections: &mut Vec<Connection>, length: Duration) -> usize {
    let (count, deadline) = (connections.len(), Instant::now() + length);
    let mut ping_at = Instant::now() + PING;
    loop {
        let now = Instant::now();
        if now >= ping_at {
            ping_at = now + PING;
            connections
                .iter_mut()
                .for_each(|connection| connection.output().extend(request::PINGREQ));
        }
        let mut open = Vec::with_capacity(connections.len());
        for mut connection in connections.drain(..) {
            if poll_fn(|cx| Poll::Ready(is_open(&mut connection, cx))).await {
                open.push(connection);
            }
        }
        *connections = open;
        if now >= deadline {
            return count - connections.len();
        }
        let left = deadline - now;
        tokio::time::sleep(left.min(Duration::from_secs(1))).await;
    }
}

/// Flushes pending output and reads available input.
fn is_open(connection: &mut Connection, cx: &mut std::task::Context<'_>) -> bool {
    if matches!(connection.poll_flush(cx), Poll::Ready(Err(_))) {
        return false;
    }
    loop {
        let read = connection.poll_frames(cx, |frame, _| match frame.packet()? {
            Packet::PingResp => Ok(()),
            other => Err(Error::unexpected(&other)),
        });
        match read {
            Poll::Pending => return true,
            Poll::Ready(Err(_)) => return false,
            Poll::Ready(Ok(())) => {}
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} connections opened in {:.1} s, {:.0} per second",
            self.connections, self.seconds, self.opened_per_second
        )?;
        if let Some(micros) = self.cpu_micros_per_connection {
            write!(f, "\n  broker        {micros:.1} CPU-us per opened connection")?;
        }
        if let Some(bytes) = self.bytes_per_connection {
            write!(f, "\n  memory        {:.2} KB per idle connection", bytes / 1000.0)?;
        }
        if self.closed > 0 {
            write!(f, "\n  CLOSED        {} by the broker", self.closed)?;
        }
        Ok(())
    }
}
