//! One soak run: start-up, sampling, the final deliveries and the report.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mqtt_client::ProtocolVersion::V5;
use test_kit::within;
use test_servers::Proxy;

use super::cluster::{APPLICATION, Cluster};
use super::growth::{Usage, still_growing};
use super::manifests::CLUSTER;
use super::neighbours::Neighbour;
use super::{SoakArgs, diagnosis, mistakes, newcomer};
use crate::chaos::checker::Checker;
use crate::chaos::client::{Clients, Shared, Transport};
use crate::chaos::history::{Event, History};

/// Clients give up a connection that is silent for a whole Keep Alive.
const SILENT_MAX: Duration = Duration::from_secs(30);
/// The deadline for all responses and deliveries after the last message.
const ENDS_WITHIN: Duration = Duration::from_secs(60);
/// In a run of this length, the neighbours reach their limits within the first third.
const LONG_SECONDS: u64 = 1_800;
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// How many samples of a run are printed, at most.
const REPORTS: u64 = 12;
/// How long a link stalls before it is reset, and how long it is refused afterwards, in
/// milliseconds. Together they stay far below the time that fences a broker.
const LINK_FAULTS: [(u64, u64); 4] = [(0, 0), (600, 0), (0, 600), (300, 300)];
/// The polling interval.
const LOOK: Duration = Duration::from_millis(200);

/// Runs the test with one number of workers. Returns whether it passed.
pub(super) fn run(args: &SoakArgs, seed: u64, workers: u8, stop: &AtomicBool) -> Result<bool> {
    let dir = tempfile::Builder::new().prefix("dunlin-soak-").tempdir()?.keep();
    println!("seed {seed}, {workers} workers; history and logs in {}", dir.display());
    let cluster = Cluster::start(args, &dir, workers);
    let outcome = cluster.and_then(|cluster| violations(args, seed, &cluster, &dir, stop));
    let has_passed = outcome.as_ref().is_ok_and(Vec::is_empty);
    // The brokers' data takes gigabytes, so it is never kept.
    let unwanted = if has_passed && !args.keep { dir } else { dir.join("state/data") };
    let _ = std::fs::remove_dir_all(unwanted);
    outcome?.iter().for_each(|violation| println!("VIOLATION {violation}"));
    println!("seed {seed}, {workers} workers: {}", if has_passed { "passed" } else { "FAILED" });
    Ok(has_passed)
}

fn violations(
    args: &SoakArgs,
    seed: u64,
    cluster: &Cluster,
    dir: &Path,
    stop: &AtomicBool,
) -> Result<Vec<String>> {
    let shared = Arc::new(Shared {
        history: History::create(&dir.join("history.jsonl"))?,
        addresses: cluster.up.endpoints(CLUSTER)?,
        login: cluster.login(APPLICATION)?,
        is_healed: AtomicBool::new(false),
        stop: AtomicBool::new(false),
    });
    let tls = Some(Arc::clone(&cluster.tls));
    let transport = Transport { version: V5, tls, silent_max: SILENT_MAX };
    if let Err(error) = newcomer::catch_up(&shared, &transport) {
        shared.history.violate(format!("own_limit: a backend paused at half its queue: {error:#}"));
    }
    let (mut neighbours, mut troubled) = (Vec::new(), Vec::new());
    for habit in &args.only {
        let login = cluster.login(&habit.name())?;
        let neighbour = Neighbour::new(*habit, Arc::clone(&shared), transport.clone(), login, seed);
        neighbour.accumulate()?;
        troubled.push((*habit, Arc::clone(&neighbour.is_troubled)));
        neighbours.push(neighbour);
    }
    let mut clients = Clients::steady(&shared, &transport, seed)?;
    neighbours.into_iter().try_for_each(|neighbour| clients.spawn(move || neighbour.run()))?;
    let history = &shared.history;
    let samples = watch(cluster, args.seconds, stop)?;
    // The neighbours still hold all that they have taken.
    let diagnosed =
        troubled.iter().try_for_each(|it| diagnosis::check_neighbour(cluster, it.0, &it.1));
    if let Err(error) = diagnosed.and_then(|()| diagnosis::check(cluster, &shared, &transport)) {
        history.violate(format!("diagnosed: {error:#}"));
    }
    newcomer::arrive(&shared, &transport);
    mistakes::make_all(cluster, dir, &shared, &transport);
    shared.is_healed.store(true, Ordering::Relaxed);
    history.record(Event::Healed);
    // The checker names whatever is still due at the end.
    let _ = within(ENDS_WITHIN).every(LOOK).until("the end", || history.look(Checker::due) == 0);
    history.record(Event::Ended);
    drop(clients);
    for (broker, samples) in cluster.brokers.iter().zip(&samples) {
        let growing = still_growing(samples);
        if args.seconds >= LONG_SECONDS && !growing.is_empty() {
            history.violate(format!("levels_off ({}): {}", broker.name, growing.join(", ")));
        }
        if let Some(line) = cluster.panic(broker)? {
            history.violate(format!("{} panicked: {line}", broker.name));
        }
    }
    report(history);
    history.flush()?;
    Ok(history.violations())
}

/// Breaks the link between the followers. Losing the leader's could refuse a publisher's commit.
fn break_link(cluster: &Cluster, number: usize) -> Option<()> {
    let [one, other] = cluster.linked_followers().try_into().ok()?;
    let (stall, outage) = LINK_FAULTS[number % LINK_FAULTS.len()];
    let proxies = cluster.proxies.between(one, other);
    for (step, millis) in
        [(Proxy::stall as fn(&Proxy), stall), (Proxy::cut, outage), (Proxy::heal, 0)]
    {
        proxies.into_iter().for_each(step);
        std::thread::sleep(Duration::from_millis(millis));
    }
    Some(())
}

/// Breaks links and samples each broker until the time is over. Fails if one exits.
fn watch(cluster: &Cluster, seconds: u64, stop: &AtomicBool) -> Result<Vec<Vec<Usage>>> {
    let (started, count) = (Instant::now(), seconds.div_ceil(SAMPLE_EVERY.as_secs()));
    let mut samples = vec![Vec::new(); cluster.brokers.len()];
    let mut faults = 0;
    for sample in 1..=count {
        faults += usize::from(break_link(cluster, faults).is_some());
        while started.elapsed() < SAMPLE_EVERY * sample as u32 {
            ensure!(!stop.load(Ordering::Relaxed), "interrupted");
            std::thread::sleep(LOOK);
        }
        let now = started.elapsed().as_secs();
        for (broker, of_broker) in cluster.brokers.iter().zip(&mut samples) {
            let usage = cluster.usage(broker).with_context(|| format!("{} exited", broker.name))?;
            let [memory, snapshots, disk, descriptors] = usage;
            of_broker.push(usage);
            if (count - sample).is_multiple_of(count.div_ceil(REPORTS)) {
                let [memory, snapshots, disk] = [memory, snapshots, disk].map(|it| it as f64 / 1e6);
                println!(
                    "{now:5} s  {}: memory {memory:.1} MB, snapshots {snapshots:.1} MB, disk {disk:.0} MB, {descriptors} descriptors; {}",
                    broker.name,
                    cluster.queues(broker).unwrap_or_else(|error| format!("no metrics: {error}"))
                );
            }
        }
    }
    println!("{faults} link faults");
    Ok(samples)
}

fn report(history: &History) {
    let (counts, missing) = history.look(|checker| (checker.counts, checker.missing()));
    println!(
        "well-behaved clients: {} messages sent, {} acknowledged; {} deliveries; longest time without an acknowledgement {:.1} s",
        counts.sent,
        counts.acknowledged,
        counts.received,
        counts.longest_silence as f64 / 1e6
    );
    missing.iter().for_each(|(client, count)| println!("{client} lacks {count} messages"));
    for (code, (count, flows)) in history.look(|checker| checker.refusals.clone()) {
        history.violate(format!("not_refused ({code:#04x}): {count} messages of flows {flows:?}"));
    }
}
