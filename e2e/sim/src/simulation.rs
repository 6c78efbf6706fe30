//! Runs one simulation from start to finish.

use std::cell::RefCell;
use std::sync::Once;
use std::time::Duration;

use openraft::AsyncRuntime;

use crate::client::{Numbers, leave, presence, read_retained, registered_devices};
use crate::cluster::Cluster;
use crate::counters::{Count, Counts, Tally};
use crate::digest::Digest;
use crate::environment::{elapsed, sleep, spawn};
use crate::event::Event;
use crate::features::Features;
use crate::history::History;
use crate::network::Network;
use crate::node::keep_running;
use crate::random::Random;
use crate::runtime::SimRuntime;
use crate::{
    archive, faults, feeds, invariant, liveness, membership, policy, scenario, schemas, standalone,
    streams,
};

/// Cluster sizes, chosen by seed. Brokers beyond the three voters are learners.
const BROKERS: [usize; 6] = [3, 3, 3, 4, 4, 5];

/// The duration of fault injection.
const HARM: Duration = Duration::from_secs(25);

/// How long publishers continue after the faults.
const AFTER: Duration = Duration::from_secs(2);

/// The time limit for a whole run, which otherwise ends at its first violation.
const RUN_MAX: Duration = Duration::from_secs(600);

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
    let violation = async {
        while history.violation().is_none() && elapsed() < RUN_MAX {
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        biased;
        () = play(seed, network.clone(), &history) => {}
        () = violation => history.violate("liveness: the run does not end".to_owned()),
    }
    (history, network.digest())
}

async fn play(seed: u64, network: Network, history: &History) {
    let mut random = Random::new(seed, "world");
    let features = Features::of(seed);
    history.note(Event::Chosen(format!("{features:?}")));
    let brokers = if features.standalone { 1 } else { BROKERS[random.place(BROKERS.len())] };
    if features.in_memory {
        history.count(Count::InMemory);
    }
    let cluster = Cluster::new(network, history.clone(), brokers, features, &mut random);
    let numbers = Numbers::default();
    spawn(keep_running(cluster.clone()));
    spawn(membership::keep(cluster.clone()));
    if let Some(missing) = begin(&cluster, &mut random, &numbers).await {
        return history.violate(format!("liveness, at the beginning: {missing}"));
    }
    if features.standalone {
        return history
            .check("standalone", standalone::play(&cluster, &mut random, &numbers).await);
    }
    scenario::start_steady_listeners(&cluster, Random::new(seed, "steady"), &numbers).await;
    let mut ledger = None;
    if features.schemas {
        match schemas::start(&cluster, Random::new(seed, "schemas"), &numbers).await {
            Ok(started) => ledger = Some(started),
            Err(missing) => return history.violate(format!("liveness, for schemas: {missing}")),
        }
    }
    let mut sensors = None;
    if features.wills {
        sensors = Some(presence::start(&cluster, Random::new(seed, "presence"), &numbers).await);
    }
    let observers = features
        .devices
        .then(|| registered_devices::start(&cluster, Random::new(seed, "devices"), &numbers));
    spawn(faults::break_links(cluster.clone(), Random::new(seed, "links"), elapsed() + HARM));
    faults::harm(&cluster, &mut random, elapsed() + HARM).await;
    sleep(AFTER).await;
    cluster.end();
    if let Some(sensors) = sensors
        && let Some(missing) = presence::rest(&cluster, sensors).await
    {
        history.violate(format!("liveness: {missing}"));
    }
    if let Some(missing) = liveness::rest(&cluster).await {
        history.end();
        return history.violate(format!("liveness: {missing}"));
    }
    if let Some(observers) = observers
        && let Some(wrong) = observers.rest().await
    {
        history.violate(wrong);
    }
    if let Some(ledger) = ledger
        && let Some(missing) = ledger.rest(&cluster).await
    {
        history.violate(format!("liveness: {missing}"));
    }
    check_healed(seed, &cluster, random, numbers).await;
}

/// Checks that the healed cluster works, and still has its data.
async fn check_healed(seed: u64, cluster: &Cluster, mut random: Random, numbers: Numbers) {
    let (features, history) = (cluster.features, &cluster.history);
    if let Some(missing) = liveness::working(cluster, &mut random, &numbers).await {
        history.violate(format!("liveness: {missing}"));
    }
    if features.streams
        && let Some(missing) = streams::rest(cluster, seed, &numbers).await
    {
        history.violate(missing);
    }
    if features.session_expiry {
        leave(cluster, &mut random, &numbers).await;
    }
    for node in cluster.nodes() {
        if !read_retained(cluster, &node, &mut random, &numbers).await {
            history.violate(format!("liveness: {} lets nobody read", node.id));
        }
    }
    if features.archive {
        history.check("archive", archive::read(cluster, &mut random, &numbers).await);
    }
    history.end();
    if features.small_disks {
        history.check("full_disks", archive::fill_disks(cluster, &mut random, &numbers).await);
    }
}

/// Bootstraps the cluster, applies the policy and starts the clients. On timeout, returns the unmet
/// condition.
async fn begin(cluster: &Cluster, random: &mut Random, numbers: &Numbers) -> Option<String> {
    let missing = liveness::serving(cluster).await;
    if missing.is_some() {
        return missing;
    }
    policy::establish(cluster).await;
    let features = cluster.features;
    if features.standalone {
        return None;
    }
    if features.streams || features.archive {
        policy::allow_replay(cluster).await;
        spawn(streams::declare(cluster.clone()));
    }
    if features.archive
        && let Err(missing) = archive::write(cluster, random, numbers).await
    {
        return Some(missing);
    }
    if features.feeds
        && let missing @ Some(_) = feeds::start(cluster).await
    {
        return missing;
    }
    if features.streams
        && let missing @ Some(_) = streams::start(cluster, random.number(), numbers).await
    {
        return missing;
    }
    spawn(invariant::sample_states(cluster.clone()));
    spawn(invariant::watch_time(cluster.clone()));
    let canary = Random::new(random.number(), "canary");
    spawn(invariant::probe_ready_brokers(cluster.clone(), canary, numbers.clone()));
    spawn(policy::keep_changing(cluster.clone(), Random::new(random.number(), "policy")));
    scenario::start_subscribers(cluster, random, numbers);
    // All are subscribed before anything is published.
    sleep(Duration::from_secs(1)).await;
    scenario::start_publishers(cluster, random, numbers);
    None
}
