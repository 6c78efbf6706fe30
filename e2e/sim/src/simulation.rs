//! Runs one simulation from start to finish.

use std::cell::RefCell;
use std::sync::Once;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;

use crate::client::{Numbers, leave, presence, read_retained};
use crate::cluster::Cluster;
use crate::counters::{Count, Counts, Tally};
use crate::digest::Digest;
use crate::environment::{elapsed, sleep, spawn};
use crate::history::History;
use crate::network::Network;
use crate::node::keep_running;
use crate::random::Random;
use crate::{faults, feeds, invariant, liveness, membership, policy, scenario, schemas, streams};

/// Cluster sizes, chosen by seed. Brokers beyond the three voters are learners.
const BROKERS: [usize; 6] = [3, 3, 3, 4, 4, 5];

/// The duration of fault injection.
const HARM: Duration = Duration::from_secs(25);

/// How long publishers continue after the faults.
const AFTER: Duration = Duration::from_secs(2);

/// The percentage of simulations with in-memory sessions.
const IN_MEMORY_PERCENT: u64 = 25;

/// The percentage of simulations that wait for a session to expire, which is slow.
const LEAVES_PERCENT: u64 = 25;

/// One in this many seeds has feeds, unless its sessions are in memory.
const FEEDS_EVERY: u64 = 4;

/// Of every sixteen seeds, these have streams, unless their sessions are in memory. They take about
/// twice as long.
const STREAMS_AT: [u64; 2] = [2, 3];

/// One in this many seeds checks wills.
const PRESENCE_EVERY: u64 = 3;

/// One in this many seeds uses tiny batches, so that a few sessions exercise batching.
const SLICED_EVERY: u64 = 5;

/// Of every eight seeds, these have schemas.
const SCHEMAS_AT: [u64; 3] = [5, 6, 7];

/// The result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The first violation, with the invariant's name.
    pub violation: Option<String>,
    /// One event per line, with its virtual time in seconds.
    pub trace: String,
    /// A hash of the trace and all network traffic, which detects any non-determinism.
    pub hash: u64,
    /// The coverage counters.
    pub counts: Counts,
}

thread_local! {
    /// The message of a task panic on this thread, which the runtime would otherwise swallow.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs the simulation of a seed. The same seed gives the same report.
#[must_use]
pub fn run(seed: u64) -> Report {
    note_panics();
    PANIC.take();
    let mut runtime = SimRuntime::with_seed(seed);
    let tally = Tally::default();
    let (history, mut digest) = runtime.block_on(simulate(seed, tally.clone()));
    drop(runtime);
    let panic = PANIC.take().map(|panic| format!("a task panicked: {panic}"));
    let trace = history.render();
    digest.add(trace.as_bytes());
    let violation = panic.or(history.violation());
    Report { violation, trace, hash: digest.value(), counts: tally.read() }
}

fn note_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANIC.with_borrow_mut(|panic| {
                panic.get_or_insert(info.to_string());
            });
            before(info);
        }));
    });
}

async fn simulate(seed: u64, tally: Tally) -> (History, Digest) {
    let network = Network::new(Random::new(seed, "network"), tally.clone());
    let history = History::new(invariant::all(&network, &tally), tally);
    play(seed, network.clone(), &history).await;
    (history, network.digest())
}

async fn play(seed: u64, network: Network, history: &History) {
    let mut random = Random::new(seed, "world");
    let brokers = BROKERS[random.place(BROKERS.len())];
    let is_in_memory = Random::new(seed, "durability").percent(IN_MEMORY_PERCENT);
    if is_in_memory {
        history.count(Count::InMemory);
    }
    let mut cluster = Cluster::new(network, history.clone(), brokers, is_in_memory, &mut random);
    if seed.is_multiple_of(SLICED_EVERY) {
        cluster.sessions_at_once = 3;
    }
    let numbers = Numbers::default();
    spawn(keep_running(cluster.clone()));
    spawn(membership::keep(cluster.clone()));
    let has_feeds = seed % FEEDS_EVERY == FEEDS_EVERY - 1 && !is_in_memory;
    let has_streams = STREAMS_AT.contains(&(seed % 16)) && !is_in_memory;
    if let Some(missing) = begin(&cluster, &mut random, &numbers, has_feeds, has_streams).await {
        return history.violate(format!("liveness, at the beginning: {missing}"));
    }
    let mut ledger = None;
    if SCHEMAS_AT.contains(&(seed % 8)) {
        match schemas::start(&cluster, Random::new(seed, "schemas"), &numbers).await {
            Ok(started) => ledger = Some(started),
            Err(missing) => return history.violate(format!("liveness, for schemas: {missing}")),
        }
    }
    let has_presence = seed % PRESENCE_EVERY == PRESENCE_EVERY - 1;
    if has_presence {
        presence::start(&cluster, Random::new(seed, "presence"), &numbers).await;
    }
    faults::harm(&cluster, &mut random, elapsed() + HARM).await;
    sleep(AFTER).await;
    cluster.end();
    if has_presence && let Some(missing) = presence::rest(&cluster).await {
        history.violate(format!("liveness: {missing}"));
    }
    if let Some(missing) = liveness::rest(&cluster).await {
        history.end();
        return history.violate(format!("liveness: {missing}"));
    }
    if let Some(ledger) = ledger
        && let Some(missing) = ledger.rest(&cluster).await
    {
        history.violate(format!("liveness: {missing}"));
    }
    if let Some(missing) = liveness::working(&cluster, &mut random, &numbers).await {
        history.violate(format!("liveness: {missing}"));
    }
    if has_streams && let Some(missing) = streams::rest(&cluster, seed, &numbers).await {
        history.violate(missing);
    }
    if random.percent(LEAVES_PERCENT) {
        leave(&cluster, &mut random, &numbers).await;
    }
    for node in cluster.nodes() {
        if !read_retained(&cluster, &node, &mut random, &numbers).await {
            history.violate(format!("liveness: {} lets nobody read", node.id));
        }
    }
    history.end();
}

/// Bootstraps the cluster, applies the policy and starts the clients. On timeout, returns the unmet
/// condition.
async fn begin(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
    has_feeds: bool,
    has_streams: bool,
) -> Option<String> {
    let missing = liveness::serving(cluster).await;
    if missing.is_some() {
        return missing;
    }
    policy::establish(cluster).await;
    if has_feeds && let missing @ Some(_) = feeds::start(cluster).await {
        return missing;
    }
    if has_streams
        && let missing @ Some(_) = streams::start(cluster, random.number(), numbers).await
    {
        return missing;
    }
    spawn(policy::keep_changing(cluster.clone(), Random::new(random.number(), "policy")));
    scenario::start_subscribers(cluster, random, numbers);
    // All are subscribed before anything is published.
    sleep(Duration::from_secs(1)).await;
    scenario::start_publishers(cluster, random, numbers);
    None
}
