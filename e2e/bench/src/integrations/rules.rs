//! Measures the cost of 0, 1 and 100 rules: when idle, and for matching and other messages.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{FILTER, IntegrationsArgs, WITHIN, publish, timed};
use crate::load::{self, PAIRS};
use crate::output::print_head;
use crate::process::usage;
use crate::queued::broker::Broker;
use crate::queued::client::Client;
use crate::target::{Target, Version};

const RULES: [u32; 3] = [0, 1, 100];

pub(super) fn run(args: &IntegrationsArgs) -> Result<()> {
    let medians = args.in_turn(&RULES, |&rules| measure(args, rules))?;
    print_head(
        &format!(
            "Not matching: QoS 0 and 64 bytes between {PAIRS} pairs. Matching: QoS 1 without a subscriber; \
             each rule queues it on disk, parses it and tests a WHERE."
        ),
        &[
            "rules",
            "idle MB",
            "idle threads",
            "not matching, CPU-µs",
            "matching, CPU-µs",
            "matching, messages/s",
        ],
    );
    for (rules, [megabytes, threads, other, own, rate]) in RULES.iter().zip(medians) {
        println!("| {rules} | {megabytes:.1} | {threads:.0} | {other:.3} | {own:.1} | {rate:.0} |");
    }
    Ok(())
}

fn measure(args: &IntegrationsArgs, rules: u32) -> Result<[f64; 5]> {
    let messages = (args.messages * 3 / rules.max(1)).min(args.messages);
    // Each rule reports the last message, which shows that its queue is drained.
    let rule = |number| {
        format!(
            "[[rule]]
             name = 'rule-{number}'
             sql = 'SELECT clientid FROM \"{FILTER}\" WHERE payload.n = {messages}'
             actions = [{{ republish = {{ topic = 'done/{number}', qos = 0 }} }}]\n"
        )
    };
    let dunlin = args.dunlin("", &String::from_iter((0..rules).map(rule)))?;
    let (broker, pid) = (&dunlin, dunlin.id());
    broker.settle(WITHIN)?;
    let megabytes = usage(pid)?.resident_bytes as f64 / 1e6;
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))?.count();
    let other = not_matching(broker)?;
    let mut reports = Client::connect(broker.address, "reports", false)?;
    reports.subscribe("done/+")?;
    let [rate, own] = timed(pid, messages, || {
        publish(broker.address, messages)?;
        let done = (0..rules).map(|_| reports.next_topic()).collect::<Result<BTreeSet<_>>>()?;
        ensure!(done.len() == rules as usize, "only {} rules got the last message", done.len());
        Ok(())
    })?;
    Ok([megabytes, threads as f64, other, own, rate])
}

/// The topics start like the rules' filter, so a look-up can't end at the first level.
fn not_matching(broker: &Broker) -> Result<f64> {
    let target = Target::anonymous(broker.address, Version::V311);
    let (warm_up, length) = (Duration::from_millis(300), Duration::from_secs(2));
    let pairs = load::Settings::pairs(target, vec![broker.id()], warm_up, length);
    let report = load::run(&load::Settings { topic: "devices".to_owned(), ..pairs })?;
    ensure!(report.lost == 0, "{} messages were lost", report.lost);
    Ok(report.broker.context("cannot read the broker's CPU time")?.cpu_micros_per_message)
}
