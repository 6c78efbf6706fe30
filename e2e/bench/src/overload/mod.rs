//! `mqtt-bench overload`: more durable messages than the Raft log can take, on slow disks.

mod publishers;
mod report;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use broker_integration_spec::StreamRecord;
use broker_policy::Record;
use clap::value_parser;
use futures::future::{join, join_all};
use mqtt_client::{Options, Session};
use serde_json::{from_value, json};
use test_kit::Launcher;

use crate::brokers::{ANSWERS_WITHIN, Brokers, until};
use crate::process::{allow_connections, binaries, runtime};
use crate::target::{Connection, Target, Version};
use publishers::{Load, light};
use report::Report;

const BROKERS: usize = 3;
/// Messages per broker that measure the idle PUBACK latency.
const IDLE_MESSAGES: u64 = 7;
/// The duration of the run that measures the offered load.
const UNSTORED_MAX: Duration = Duration::from_secs(3);
/// The interval between samples of resident memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Scenario {
    /// One MQTT 5.0 publisher of 64 KiB messages, on a follower.
    Large,
    /// Many MQTT 5.0 and 3.1.1 publishers of 256 B messages.
    Small,
    /// Devices that connect at once with persistent sessions, and send 100 messages of 256 B each.
    Devices,
}

/// Overloads a cluster that has slow disks, and measures refusals, elections, memory and the
/// latency for other clients.
///
/// Each scenario starts three brokers on loopback, with a stream that stores every message.
/// Publishers send at QoS 1 without a rate limit. Meanwhile, a light client on each broker publishes
/// one message at a time. Needs cc and a dynamically linked mqtt-broker.
#[derive(Clone, Debug, clap::Args)]
pub struct OverloadArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The scenarios to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "large,small,devices")]
    scenarios: Vec<Scenario>,
    /// Duration of a scenario. Devices have up to ten times as long to finish.
    #[arg(long, default_value_t = 12, value_parser = value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// The delay added to each fsync and fdatasync.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 50)]
    sync_delay: u16,
    /// Number of publishers of small messages.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u16).range(1..))]
    publishers: u16,
    /// Number of devices.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u16).range(1..))]
    devices: u16,
    /// Workers per broker; 0 means one per core.
    #[arg(long, default_value_t = 1)]
    workers: u16,
}

impl OverloadArgs {
    fn load(&self, scenario: Scenario) -> Load {
        let small = Load {
            prefix: "overload",
            publishers: self.publishers.into(),
            payload: vec![b'x'; 256],
            messages: u64::MAX,
            session: Session::Clean,
            duration_max: Duration::from_secs(self.seconds),
        };
        match scenario {
            Scenario::Large => Load { publishers: 1, payload: vec![b'x'; 64 << 10], ..small },
            Scenario::Small => small,
            Scenario::Devices => Load {
                publishers: self.devices.into(),
                messages: 100,
                session: Session::Resumed { seconds: 3_600 },
                duration_max: 10 * small.duration_max,
                ..small
            },
        }
    }
}

/// `mqtt-bench overload`.
///
/// # Errors
/// The brokers don't start, their syncs can't be delayed, or one exits. Refusals are only reported.
pub fn main(args: &OverloadArgs) -> Result<()> {
    allow_connections(usize::from(args.publishers.max(args.devices)) + BROKERS)?;
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let library = compile_slow_sync(dir.path(), args.sync_delay)?;
    let preload = |launcher: Launcher| Ok(launcher.env("LD_PRELOAD", &library));
    for &scenario in &args.scenarios {
        let brokers = Brokers::on_loopback_with(&program, BROKERS, args.workers, preload)?;
        let stream =
            json!({"name": "overload", "topics": ["overload/#"], "retention": {"bytes": 1 << 30}});
        brokers.integrate(vec![Record::of(&StreamRecord(from_value(stream)?))?])?;
        let (load, delay) = (args.load(scenario), Duration::from_millis(args.sync_delay.into()));
        let title = format!("{scenario:?}: each sync delayed by {delay:?}");
        measure(&brokers, &load, delay)?.print(&title, &load);
    }
    Ok(())
}

fn compile_slow_sync(dir: &Path, millis: u16) -> Result<PathBuf> {
    std::fs::write(dir.join("slow_sync.c"), include_str!("slow_sync.c"))?;
    let mut command = Command::new("cc");
    command.args(["-shared", "-fPIC", "-o", "slow_sync.so", "slow_sync.c"]).current_dir(dir);
    command.arg(format!("-DDELAY_MS={millis}"));
    let done = command.output().context("cannot start cc: install a C compiler")?;
    ensure!(done.status.success(), "cc: {}", String::from_utf8_lossy(&done.stderr));
    Ok(dir.join("slow_sync.so"))
}

fn measure(brokers: &Brokers, load: &Load, delay: Duration) -> Result<Report> {
    let leader = until("a broker leads", || brokers.leader(ANSWERS_WITHIN).context("no leader"))?;
    // Both versions on every broker, starting with MQTT 5.0 on a follower.
    let versions = [Version::V5, Version::V311];
    let targets = (0..2 * BROKERS)
        .map(|n| brokers.target((leader + 1 + n) % BROKERS, false, versions[n % 2]))
        .collect::<Result<Vec<_>>>()?;
    let (light_runtime, mut clients) = (runtime()?, Vec::new());
    for ordinal in 0..BROKERS {
        let (target, id) =
            (brokers.target(ordinal, false, Version::V5)?, format!("light-{ordinal}"));
        let connect = || light_runtime.block_on(target.connect(0, Options::new(&id)));
        clients.push(until("a light client connects", connect)?.0);
    }
    let idle = light_runtime.block_on(idle_latency(&mut clients))?;
    ensure!(idle >= delay, "a commit took only {idle:?}: use a dynamically linked mqtt-broker");
    let (term, started) = (raft_term(brokers)?, Instant::now());
    std::thread::scope(|scope| {
        // A separate thread, so that generating the load does not delay the light clients.
        let heavy = scope.spawn(|| {
            let outcomes = runtime()?.block_on(load.run(&targets));
            anyhow::Ok((outcomes, started.elapsed()))
        });
        let lights = join_all(clients.iter_mut().map(|it| light(it, |_| heavy.is_finished())));
        let samples = sample_memory(brokers, || heavy.is_finished());
        let (light, resident) = light_runtime.block_on(join(lights, samples));
        let (heavy, elapsed) = heavy.join().map_err(|_| anyhow!("a publisher panicked"))??;
        let elections = raft_term(brokers)? - term;
        let offered = offered_rate(load, &targets)?;
        Ok(Report { offered, heavy, light, elapsed, idle, elections, resident: resident? })
    })
}

/// The messages per second that the publishers send if no Raft log slows them down.
fn offered_rate(load: &Load, targets: &[Target]) -> Result<f64> {
    let duration_max = load.duration_max.min(UNSTORED_MAX);
    let load = Load { prefix: "unstored", session: Session::Clean, duration_max, ..load.clone() };
    let started = Instant::now();
    let accepted: u64 = runtime()?.block_on(load.run(targets)).iter().map(|it| it.accepted).sum();
    Ok(accepted as f64 / started.elapsed().as_secs_f64())
}

/// The median PUBACK latency. The clients take turns, so that none waits for another's commit.
async fn idle_latency(clients: &mut [Connection]) -> Result<Duration> {
    let mut waits = Vec::new();
    for client in clients {
        let outcome = light(client, |it| it.sent == IDLE_MESSAGES).await;
        outcome.failure.map_or(Ok(()), Err).context("a client of the idle cluster failed")?;
        ensure!(outcome.refused.is_empty(), "the idle cluster refused a message");
        waits.extend(outcome.waits);
    }
    waits.sort_unstable();
    Ok(waits[waits.len() / 2])
}

/// The highest term of any broker.
fn raft_term(brokers: &Brokers) -> Result<u64> {
    brokers.nodes.iter().try_fold(0, |term, node| {
        let raft = until("a broker responds", || node.admin.status(ANSWERS_WITHIN))?.raft;
        Ok(raft.term.max(term))
    })
}

/// Samples the largest broker's resident bytes, at least once.
async fn sample_memory(brokers: &Brokers, is_over: impl Fn() -> bool) -> Result<Vec<u64>> {
    let mut samples = Vec::new();
    while samples.is_empty() || !is_over() {
        samples.push(brokers.largest_resident_bytes()?);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    Ok(samples)
}
