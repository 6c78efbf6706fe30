//! One chaos run: start-up, rounds of faults, recovery and the report.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::ChaosArgs;
use super::client::{Clients, Shared};
use super::fault::{Fault, Round, plan};
use super::history::{Event, History, read};
use super::injector::{Infrastructure, Injector, accept};
use super::integrations::Targets;
use super::network::PREFIX;

/// The readiness timeout when no fault is active.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Time without a fault at the start.
const CALM: Duration = Duration::from_secs(1);
/// The deadline for all responses and deliveries after the last fault.
const ENDS_WITHIN: Duration = Duration::from_secs(60);
/// The minimum publishing time after the last fault.
const SERVES_FOR: Duration = Duration::from_secs(2);
/// How long session takeovers are still checked after the last fault.
const LOOK_FOR: Duration = Duration::from_secs(8);
/// The polling interval.
const LOOK: Duration = Duration::from_millis(50);
const HISTORY: &str = "history.jsonl";

struct Run<'a> {
    injector: Injector,
    shared: Arc<Shared>,
    interrupted: &'a AtomicBool,
    started: Instant,
    fault: usize,
}

/// Runs the test, or checks a saved history. Returns whether it passed.
pub(super) fn run(args: &ChaosArgs, interrupted: &AtomicBool) -> Result<bool> {
    if let Some(path) = &args.check {
        let (checker, violation) = read(path)?;
        println!("{:?}", checker.counts);
        return Ok(verdict(violation));
    }
    let seed = args.seed.unwrap_or_else(super::any_seed);
    let prefix = format!("{PREFIX}{}-", std::process::id());
    let mut dir = tempfile::Builder::new().prefix(&prefix).tempdir()?;
    dir.disable_cleanup(true);
    println!("seed {seed}, {} faults; history and logs in {}", args.faults, dir.path().display());
    let outcome = in_dir(args, seed, dir.path(), interrupted);
    let has_found = !matches!(outcome, Ok(None | Some(true)));
    if has_found || args.keep {
        let history = dir.path().join(HISTORY);
        println!("to check the history again: dunlin-e2e chaos --check {}", history.display());
    } else {
        dir.disable_cleanup(false);
    }
    if has_found {
        println!("to run it again: {}", command(args, seed));
    }
    Ok(outcome?.unwrap_or(false))
}

/// The command that reproduces this run.
fn command(args: &ChaosArgs, seed: u64) -> String {
    let kinds = args.only.iter().filter_map(clap::ValueEnum::to_possible_value);
    let kinds: Vec<String> = kinds.map(|kind| kind.get_name().to_owned()).collect();
    let only =
        if kinds.is_empty() { String::new() } else { format!(" --only {}", kinds.join(",")) };
    let loopback = if args.loopback { " --loopback" } else { "" };
    let binaries = args.binaries.display();
    format!(
        "dunlin-e2e chaos --binaries {binaries} --seed {seed} --faults {}{only}{loopback}",
        args.faults
    )
}

/// Returns whether the run passed; `None` if it was interrupted.
fn in_dir(
    args: &ChaosArgs,
    seed: u64,
    dir: &Path,
    interrupted: &AtomicBool,
) -> Result<Option<bool>> {
    let mut kinds = args.kinds();
    let ground = Infrastructure::prepare(dir, args.loopback, &kinds);
    if args.loopback {
        println!("left out: partitions, as --loopback says");
    }
    accept(&ground.left_out, test_kit::is_all_required())?;
    kinds.retain(|kind| ground.allows(*kind));
    if kinds.is_empty() {
        bail!("no fault is left that can be made here");
    }
    let rounds = plan(seed, args.faults, &kinds);
    let program = args.binaries.join("mqtt-broker");
    let injector = ground.start(program.clone(), dir, seed)?;
    let shared = Arc::new(Shared {
        history: History::create(&dir.join(HISTORY))?,
        addresses: injector.brokers.nodes.iter().map(|node| node.plain).collect(),
        login: injector.brokers.login.clone(),
        is_healed: AtomicBool::new(false),
        stop: AtomicBool::new(false),
    });
    let targets = Targets::start(&injector.brokers, &shared, injector.host(), program, dir)?;
    let started = Instant::now();
    let mut run = Run { injector, shared: Arc::clone(&shared), interrupted, started, fault: 0 };
    let mut clients = Clients::start(&shared, seed)?;
    println!("{:7.1} s  all brokers serve, all clients are there", run.seconds());
    let done = run.wait(CALM).and_then(|()| run.rounds(&rounds)).and_then(|()| run.replace_disk());
    let done = done.and_then(|()| clients.read_every_copy(seed)).and_then(|()| run.heal());
    drop((clients, targets));
    run.panics();
    shared.history.flush()?;
    run.figures();
    done?;
    let violation = shared.history.violation();
    if violation.is_none() && interrupted.load(Ordering::Relaxed) {
        println!("interrupted");
        return Ok(None);
    }
    Ok(Some(verdict(violation)))
}

fn verdict(violation: Option<String>) -> bool {
    match violation {
        None => {
            println!("nothing that was promised is broken");
            true
        }
        Some(violation) => {
            println!("VIOLATION {violation}");
            false
        }
    }
}

impl Run<'_> {
    fn seconds(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    /// Whether the run must stop early.
    fn is_over(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed) || self.shared.history.violation().is_some()
    }

    fn rounds(&mut self, rounds: &[Round]) -> Result<()> {
        for round in rounds {
            if self.is_over() {
                break;
            }
            self.round(round)?;
        }
        Ok(())
    }

    fn round(&mut self, round: &Round) -> Result<()> {
        let (mut faults, mut taken) = (Vec::new(), Vec::new());
        for fault in &round.faults {
            let fault = self.injector.aim(*fault, &taken);
            taken.push(fault.node);
            faults.push((self.begin(&fault, round.hold)?, fault));
        }
        self.wait(round.hold)?;
        // All network faults end together.
        for (_, fault) in faults.iter().filter(|(_, fault)| fault.kind.parts()) {
            self.shared.history.record(Event::Rejoining { node: fault.node });
        }
        for (_, fault) in &faults {
            self.injector.end(fault)?;
        }
        for (_, fault) in faults.iter().filter(|(_, fault)| fault.kind == super::Kind::Damage) {
            if let Err(error) = self.injector.repaired(fault.node, READY_WITHIN) {
                self.shared.history.violate(format!("repair: {error:#}"));
            }
        }
        if round.settles && !self.is_over() {
            self.until_ready();
        }
        for (number, _) in &faults {
            self.shared.history.record(Event::FaultEnded { fault: *number });
        }
        self.wait(round.pause)
    }

    fn begin(&mut self, fault: &Fault, hold: Duration) -> Result<usize> {
        self.fault += 1;
        let (number, seconds) = (self.fault, hold.as_secs_f64());
        println!("{:7.1} s  {number:3}. {fault} for {seconds:.1} s", self.seconds());
        let (nodes, what) = (fault.nodes(), fault.to_string());
        self.shared.history.record(Event::FaultBegan { fault: number, nodes, what });
        self.injector.begin(fault)?;
        if fault.kind.parts() {
            self.shared.history.record(Event::Parted { node: fault.node });
        }
        Ok(number)
    }

    /// The last fault: a follower loses its disk and joins again, under traffic.
    fn replace_disk(&mut self) -> Result<()> {
        if self.is_over() {
            return Ok(());
        }
        self.until_ready();
        let leader = self.injector.brokers.leader(READY_WITHIN).context("no broker leads")?;
        let (fault, node) = (self.fault + 1, (leader + 1) % self.shared.addresses.len());
        let what = format!("broker {node} joins with an empty disk");
        println!("{:7.1} s  {what}", self.seconds());
        self.shared.history.record(Event::FaultBegan { fault, nodes: vec![node], what });
        self.injector.brokers.replace_disk(leader, node, READY_WITHIN)?;
        self.shared.history.record(Event::FaultEnded { fault });
        Ok(())
    }

    /// Waits, and checks for unexpected broker exits.
    fn wait(&mut self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        while !self.is_over() {
            if let Some(fallen) = self.injector.fallen()? {
                self.shared.history.violate(fallen);
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            std::thread::sleep(left.min(LOOK));
        }
        Ok(())
    }

    fn until_ready(&self) {
        if let Err(error) = self.injector.brokers.ready(READY_WITHIN) {
            self.shared.history.violate(format!("liveness: {error:#}"));
        }
    }

    /// Checks that every publisher has a message accepted after the last fault.
    fn serve(&mut self) -> Result<()> {
        self.shared.history.record(Event::Ready);
        println!("{:7.1} s  all faults are over", self.seconds());
        let ready = Instant::now();
        self.wait(SERVES_FOR)?;
        let is_served = |checker: &super::checker::Checker| checker.unserved().next().is_none();
        while !self.shared.history.look(is_served)
            && ready.elapsed() < ENDS_WITHIN
            && !self.is_over()
        {
            self.wait(LOOK)?;
        }
        Ok(())
    }

    /// Waits for all outstanding responses and deliveries.
    fn heal(&mut self) -> Result<()> {
        if self.is_over() {
            return Ok(());
        }
        self.until_ready();
        self.serve()?;
        self.shared.is_healed.store(true, Ordering::Relaxed);
        self.shared.history.record(Event::Healed);
        let healed = Instant::now();
        println!("{:7.1} s  nothing new is sent", self.seconds());
        let mut due = usize::MAX;
        while due > 0 && healed.elapsed() < ENDS_WITHIN && !self.is_over() {
            self.wait(LOOK)?;
            due = self.shared.history.look(super::checker::Checker::due);
        }
        if due == 0 {
            let seconds = healed.elapsed().as_secs_f64();
            println!(
                "{:7.1} s  all is answered and has arrived, {seconds:.1} s later",
                self.seconds()
            );
        }
        self.wait(LOOK_FOR.saturating_sub(healed.elapsed()))?;
        if !self.interrupted.load(Ordering::Relaxed) {
            self.shared.history.record(Event::Ended);
        }
        Ok(())
    }

    /// Searches the logs for panics, since a panic in a background thread appears only there.
    fn panics(&self) {
        for node in &self.injector.brokers.nodes {
            let log = std::fs::read_to_string(&node.log).unwrap_or_default();
            if let Some(line) = log.lines().find(|line| line.contains("panicked")) {
                self.shared.history.violate(format!("{} panicked: {line}", node.name));
            }
        }
    }

    fn figures(&self) {
        let counts = self.shared.history.look(|checker| checker.counts);
        println!(
            "{} faults in {:.0} s; {} messages sent, {} acknowledged, {} refused; {} deliveries, {} of QoS 1 repeated; \
             {} connections; {} brokers alone for so long that they had to be fenced; longest time without an acknowledgement {:.1} s",
            self.fault,
            self.seconds(),
            counts.sent,
            counts.acknowledged,
            counts.refused,
            counts.received,
            counts.repeated,
            counts.connections,
            counts.fenced,
            counts.longest_silence as f64 / 1e6
        );
        println!(
            "rules and the bridge: {} arrivals, {} repeated",
            counts.arrived, counts.arrived_again
        );
        let (swaps, seen) = self.shared.history.look(|checker| checker.versions.counts());
        println!("the extension: {swaps} swaps; messages have passed {seen} versions");
        let (stored, overtaken) = self.shared.history.look(|checker| checker.replays.counts());
        println!("the streams: {stored} messages; a reader was overtaken {overtaken} times");
        println!("{} wills", self.shared.history.look(|checker| checker.wills.arrived.len()));
    }
}
