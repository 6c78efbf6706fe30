//! Prints the result of one overload scenario.

use std::collections::BTreeMap;
use std::time::Duration;

use super::publishers::{Load, Outcome};
use crate::output::print_head;

pub(super) struct Report {
    /// The publishers' messages per second on topics that nothing stores.
    pub(super) offered: f64,
    pub(super) heavy: Vec<Outcome>,
    pub(super) light: Vec<Outcome>,
    pub(super) elapsed: Duration,
    /// The median PUBACK latency without load.
    pub(super) idle: Duration,
    /// The growth of the Raft term. Every leader change raises it.
    pub(super) elections: u64,
    /// The largest broker's resident bytes at regular intervals; never empty.
    pub(super) resident: Vec<u64>,
}

impl Report {
    pub(super) fn print(&self, title: &str, load: &Load) {
        let Self { offered, heavy, light, elapsed, idle, elections, resident } = self;
        let (count, bytes) = (load.publishers, load.payload.len());
        let title = format!("{title}; publishers: {count}; {bytes} B payloads; {elapsed:.1?}");
        print_head(&title, &["measurement", "result"]);
        let sum = |of: fn(&Outcome) -> u64| heavy.iter().map(of).sum::<u64>();
        let (sent, accepted) = (sum(|it| it.sent), sum(|it| it.accepted));
        let (rate, unanswered) = (accepted as f64 / elapsed.as_secs_f64(), sum(Outcome::in_flight));
        println!("| messages sent / accepted / unanswered | {sent} / {accepted} / {unanswered} |");
        println!("| accepted rate | {rate:.0}/s, {:.1} MB/s |", rate * bytes as f64 / 1e6);
        println!("| offered rate | {offered:.0}/s, {:.0} times as much |", offered / rate);
        print_refusals("publishers", heavy);
        print_refusals("light clients", light);
        println!("| leader changes (new Raft terms) | {elections} |");
        let peaks = resident.chunks(resident.len().div_ceil(4)).filter_map(|it| it.iter().max());
        let memory = Vec::from_iter(peaks.map(|bytes| (bytes >> 20).to_string())).join(" / ");
        println!("| largest resident memory at the start | {} MiB |", resident[0] >> 20);
        println!("| … and in each quarter of the run | {memory} MiB |");
        let longest = light.iter().flat_map(|it| &it.waits).max().copied().unwrap_or_default();
        println!("| light clients: longest wait | {} ms |", longest.as_millis());
        let commits = longest.div_duration_f64(*idle);
        println!(
            "| … in commits of {} ms (idle PUBACK latency) | {commits:.1} |",
            idle.as_millis()
        );
        println!();
    }
}

fn print_refusals(who: &str, outcomes: &[Outcome]) {
    let (mut reasons, mut refused, mut failed) = (BTreeMap::<String, u64>::new(), 0, 0);
    for (reason, count) in outcomes.iter().flat_map(|it| &it.refused) {
        *reasons.entry(reason.to_string()).or_default() += count;
        refused += count;
    }
    for error in outcomes.iter().flat_map(|it| &it.failure) {
        *reasons.entry(error.root_cause().to_string()).or_default() += 1;
        failed += 1;
    }
    println!("| {who}: negative PUBACKs / failed connections | {refused} / {failed} |");
    for (reason, count) in reasons {
        println!("| … {reason} | {count} |");
    }
}
