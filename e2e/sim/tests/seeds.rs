//! Seeds that every test run simulates. `make test-full` runs the first 200, and `make sim` more.

use std::sync::OnceLock;

use broker_sim::{Count, Counts, Report, run};

/// Together, these first seeds enable every feature.
const SEEDS: u64 = 8;
const FURTHER_SEEDS: u64 = 2;

/// Runs a seed below 128 once for all tests.
fn run_once(seed: u64) -> &'static Report {
    static REPORTS: [OnceLock<Report>; 128] = [const { OnceLock::new() }; _];
    REPORTS[seed as usize].get_or_init(|| run(seed))
}

/// Runs the seeds, and returns their counters.
fn nothing_is_wrong(seeds: std::ops::Range<u64>) -> Counts {
    let mut counts = Counts::default();
    for seed in seeds {
        let report = run_once(seed);
        if let Some(violation) = &report.violation {
            let lines: Vec<&str> = report.trace.lines().collect();
            let last = lines[lines.len().saturating_sub(40)..].join("\n");
            panic!(
                "{last}\nseed {seed}: {violation}\nall of it: \
                 cargo run -p broker-sim -- --seed {seed} --trace"
            );
        }
        counts.add(&report.counts);
    }
    counts
}

#[test]
fn the_same_seed_gives_the_same_down_to_each_frame_and_another_one_another() {
    let mut hashes = Vec::new();
    for seed in [2, 7, 8] {
        let (first, second) = (run(seed), run_once(seed));
        assert!(first.trace == second.trace, "the traces of seed {seed} differ");
        assert_eq!(first.hash, second.hash, "what the network carried under seed {seed} differs");
        assert!(first.trace.lines().count() > 500, "{}", first.trace);
        hashes.push(first.hash);
    }
    hashes.dedup();
    assert_eq!(hashes.len(), 3, "two seeds have given the same");
}

#[test]
fn nothing_is_wrong_under_the_first_seeds() {
    let counts = nothing_is_wrong(1..1 + SEEDS);
    for count in [
        Count::Killed,
        Count::StartedAgain,
        Count::Elections,
        Count::AcknowledgedQos1,
        Count::AcknowledgedQos2,
        Count::RetainedAcknowledged,
        Count::Denied,
        Count::TakenOver,
        Count::AgainstSchema,
        Count::PassedSchema,
        Count::Wills,
        Count::Replayed,
        Count::ReadersOvertaken,
    ] {
        assert!(counts.get(count) > 0, "no {}", count.name());
    }
}

#[test]
fn nothing_is_wrong_under_further_seeds() {
    nothing_is_wrong(1 + SEEDS..1 + SEEDS + FURTHER_SEEDS);
}

/// Regression seeds: reordered proposals (2, 5), an incomplete membership change (17, 25), a leader
/// that restarted in its term without the entries it had sent (81, 114), and a message acknowledged
/// before a new subscription had propagated (20, 28).
#[test]
fn nothing_is_wrong_under_seeds_that_have_shown_bugs() {
    for seed in [25, 28, 81, 114] {
        nothing_is_wrong(seed..seed + 1);
    }
}
