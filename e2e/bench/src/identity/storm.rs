//! Measures a connection storm authenticated by PostgreSQL, and another client's latency during it.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::stream::{FuturesUnordered, TryStreamExt as _};
use mqtt_client::Options;

use super::{IdentityArgs, Requester, providers};
use crate::output::print_head;
use crate::process::{allow_connections, runtime, settled_cpu};
use crate::tally::{Latency, Tally};
use crate::target::{Connection, Target, Version};

/// The retry delay after a failed connection.
const RETRY: Duration = Duration::from_millis(500);
/// The time limit for the storm.
const ENDS_WITHIN: Duration = Duration::from_secs(90);
/// The time between two messages of the other client.
const PACE: Duration = Duration::from_millis(2);
const TOPIC: &str = "bench/echo";

pub(super) fn run(args: &IdentityArgs) -> Result<()> {
    let devices = args.devices;
    allow_connections(devices as usize)?;
    let Some((server, source)) = providers::postgres(devices + 1) else {
        println!("Skipping the storm: install PostgreSQL.");
        return Ok(());
    };
    let cluster = args.broker(&[source], 3_600)?;
    let (runtime, target) = (runtime()?, cluster.target(0, false, Version::V5)?);
    print_head(
        &format!(
            "{devices} devices connect at once to one broker with PostgreSQL; hashes use one iteration."
        ),
        &[
            "devices",
            "seconds",
            "SQL statements",
            "failed attempts",
            "another client's round trip, ms: p50",
            "p99",
            "max",
        ],
    );
    for (name, shared) in [
        ("distinct users, empty cache", None),
        ("distinct users, cached", None),
        ("one shared user, empty cache", Some(devices)),
    ] {
        let (questions, failures) = (server.questions(), Cell::new(0));
        let device = |number| {
            let login = Some(providers::login(shared.unwrap_or(number)));
            connect(Target { login, ..target.clone() }, number, &failures)
        };
        let ((connections, took), latency) = beside_echoes(&target, || {
            let started = Instant::now();
            let all: FuturesUnordered<_> = (0..devices).map(device).collect();
            let connections: Vec<_> =
                runtime.block_on(tokio::task::unconstrained(all.try_collect()))?;
            Ok((connections, started.elapsed().as_secs_f64()))
        })?;
        let (questions, failures) = (server.questions() - questions, failures.get());
        let [p50, p99, max] = [latency.p50, latency.p99, latency.max].map(|micros| micros / 1e3);
        println!(
            "| {name} | {took:.2} | {questions} | {failures} | {p50:.2} | {p99:.2} | {max:.2} |"
        );
        drop(connections);
        runtime.block_on(settled_cpu(&cluster.pids(), ENDS_WITHIN))?;
    }
    Ok(())
}

async fn connect(target: Target, number: u32, failures: &Cell<u64>) -> Result<Connection> {
    let client_id = format!("device-{number}");
    let enter = async || {
        let entered = target.connect(number as usize, Options::new(&client_id)).await;
        entered.inspect_err(|_| failures.set(failures.get() + 1))
    };
    Ok(test_kit::within(ENDS_WITHIN).every(RETRY).until_async("a device connects", enter).await?.0)
}

/// Runs `storm` while a connected client on another thread sends messages to itself.
pub(crate) fn beside_echoes<T>(
    target: &Target,
    storm: impl FnOnce() -> Result<T>,
) -> Result<(T, Latency)> {
    let (runtime, is_over) = (runtime()?, AtomicBool::new(false));
    let mut client = runtime.block_on(Requester::connect(target, TOPIC))?;
    std::thread::scope(|scope| {
        let echoes = scope.spawn(|| {
            let mut tally = Tally::new()?;
            while !is_over.load(Ordering::Relaxed) {
                let sent = Instant::now();
                runtime.block_on(client.ask(TOPIC, b"echo"))?;
                // A stall also counts for the messages that were due during it.
                std::iter::successors(Some(sent.elapsed()), |waited| waited.checked_sub(PACE))
                    .for_each(|waited| tally.record(waited.as_nanos() as u64));
                std::thread::sleep(PACE);
            }
            anyhow::Ok(tally.latency())
        });
        let outcome = storm();
        is_over.store(true, Ordering::Relaxed);
        Ok((outcome?, echoes.join().map_err(|_| anyhow!("the other client panicked"))??))
    })
}
