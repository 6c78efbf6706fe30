//! Seeds that every test run simulates. `make test-full` runs the first 200, and `make sim` more.

use std::sync::OnceLock;

use broker_sim::{Count, Counts, Report, run};

/// Together, these seeds enable every feature.
const SEEDS: [u64; 8] = [1, 2, 3, 4, 8, 11, 13, 29];

/// Runs a seed below 128 once for all tests.
fn run_once(seed: u64) -> &'static Report {
    static REPORTS: [OnceLock<Report>; 128] = [const { OnceLock::new() }; _];
    REPORTS[seed as usize].get_or_init(|| run(seed))
}

/// Runs the seeds, and returns their counters.
fn nothing_is_wrong(seeds: &[u64]) -> Counts {
    let mut counts = Counts::default();
    for &seed in seeds {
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
fn the_same_seed_reproduces_every_frame_and_another_seed_differs() {
    let mut hashes = Vec::new();
    for seed in [2, 7] {
        let (first, second) = (run(seed), run_once(seed));
        assert!(first.trace == second.trace, "the traces of seed {seed} differ");
        assert_eq!(first.hash, second.hash, "what the network carried under seed {seed} differs");
        assert!(first.trace.lines().count() > 500, "{}", first.trace);
        hashes.push(first.hash);
    }
    hashes.dedup();
    assert_eq!(hashes.len(), 2, "two seeds have given the same");
}

#[test]
fn invariants_hold_under_the_first_seeds() {
    let counts = nothing_is_wrong(&SEEDS);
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
        Count::InMemory,
        Count::KilledInWrite,
        Count::FileTruncated,
        Count::ClockAhead,
        Count::ClockBack,
        Count::DiskSmall,
        Count::ArchivesRead,
        Count::StatesCompared,
        Count::ReadyProbed,
        Count::LinkReset,
        Count::LiveChecked,
    ] {
        assert!(counts.get(count) > 0, "no {}", count.name());
    }
}

#[test]
fn invariants_hold_under_further_seeds() {
    nothing_is_wrong(&[5, 7, 12, 21]);
}

#[test]
fn a_flipped_bit_costs_a_standalone_broker_at_most_one_message() {
    assert!(nothing_is_wrong(&[26, 84, 87, 95, 117, 122]).get(Count::StandaloneDamaged) > 0);
}

/// These seeds purge a log during its replication, and delete the first segment of one.
#[test]
fn a_log_never_has_a_gap() {
    for seed in [4315, 4611] {
        assert_eq!(run(seed).violation.map(|it| it.to_string()), None, "seed {seed}");
    }
}

/// The broker crashes again after it has repaired its log.
#[test]
fn a_loss_report_survives_a_crash() {
    for seed in [5153, 6091, 8506, 8996] {
        assert_eq!(run(seed).violation.map(|it| it.to_string()), None, "seed {seed}");
    }
}

/// An acknowledged delayed message waits behind its client's will, and both are poison.
#[test]
fn consecutive_poison_messages_become_dead_letters() {
    assert_eq!(run(4222).violation.map(|it| it.to_string()), None);
}

#[test]
fn a_demoted_leader_becomes_a_voter_again() {
    assert_eq!(run(5643).violation.map(|it| it.to_string()), None);
}

#[test]
fn a_cluster_without_faults_agrees_with_the_model_of_one_broker() {
    for seed in 1..=50 {
        broker_sim::check_model(seed, true)
            .unwrap_or_else(|error| panic!("script {seed}: {error}"));
    }
}

/// A broker applies two wills of one client after a partition, while that client connects to it.
#[test]
fn a_superseded_will_is_not_delivered_late() {
    for seed in [261, 5282] {
        assert_eq!(run(seed).violation.map(|it| it.to_string()), None);
    }
}

/// A retained message fails to commit long after its publisher has sent newer values to another broker.
#[test]
fn an_abandoned_retained_value_does_not_replace_newer_ones() {
    assert_eq!(run(2793).violation, None);
}

/// One client leaves several poison wills in a row.
#[test]
fn poison_wills_do_not_hold_up_a_client_for_long() {
    assert_eq!(run(3504).violation, None);
}
