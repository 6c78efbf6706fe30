//! Measures the cost of a message with no identity providers and with the maximum number.

use std::time::Duration;

use anyhow::Result;
use broker_config::SOURCES_MAX;

use super::{IdentityArgs, providers};
use crate::brokers::Brokers;
use crate::load::{self, PAIRS};
use crate::output::print_head;
use crate::tally::median;
use crate::target::{Login, Target, Version};

/// Rounds, alternating between rows; the median is reported.
const ROUNDS: usize = 3;

pub(super) fn run(args: &IdentityArgs) -> Result<()> {
    let served = providers::http(1);
    let without = args.broker(&[], 0)?;
    let with = args.broker(&vec![served.source.clone(); SOURCES_MAX], 60)?;
    let mut rows = [
        (0, "built-in", &without, &without.login, Vec::new()),
        (SOURCES_MAX, "built-in", &with, &with.login, Vec::new()),
        (SOURCES_MAX, "external", &with, &served.logins[0], Vec::new()),
    ];
    for _ in 0..ROUNDS {
        for (_, _, cluster, login, costs) in &mut rows {
            let report = load::run(&settings(args, cluster, login)?)?;
            costs.extend(report.broker.map(|broker| broker.cpu_micros_per_message));
        }
    }
    print_head(
        &format!("A 64-byte QoS 0 message between {PAIRS} pairs on one broker."),
        &["providers", "user", "broker CPU-µs, median", "rounds"],
    );
    for (sources, user, _, _, costs) in rows {
        println!("| {sources} | {user} | {:.3} | {costs:.3?} |", median(&costs));
    }
    Ok(())
}

fn settings(args: &IdentityArgs, cluster: &Brokers, login: &Login) -> Result<load::Settings> {
    let target = cluster.target(0, false, Version::V311)?;
    let target = Target { login: Some(login.clone()), ..target };
    let (warm_up, length) = (Duration::from_millis(300), Duration::from_secs(args.seconds));
    Ok(load::Settings::pairs(target, cluster.pids(), warm_up, length))
}
