//! Resource usage of an idle broker.

use crate::support::mosquitto::Mosquitto;

/// The limit for heaps and stacks in kB, sized for a gateway. openraft's `runtime-stats` feature would
/// take eight times as much.
const ANONYMOUS_KILOBYTES_MAX: u64 = 3_200;

/// Anonymous memory in mappings without a file, parsed from `smaps`. Excludes relocated pages, of
/// which a debug build has three times as many as a release build.
fn anonymous_kilobytes(smaps: &str) -> u64 {
    let (mut is_of_file, mut sum) = (false, 0);
    for line in smaps.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["Anonymous:", kilobytes, _] if !is_of_file => sum += kilobytes.parse::<u64>().unwrap(),
            [range, ..] if !range.ends_with(':') => is_of_file = line.contains(" /"),
            _ => {}
        }
    }
    sum
}

#[test]
fn an_idle_broker_stays_below_its_anonymous_memory_limit() {
    let mut broker = Mosquitto::started("listener PORT 127.0.0.1\nallow_anonymous true\n");
    let smaps = std::fs::read_to_string(format!("/proc/{}/smaps", broker.id())).unwrap();
    let kilobytes = anonymous_kilobytes(&smaps);
    assert!((1..ANONYMOUS_KILOBYTES_MAX).contains(&kilobytes), "{kilobytes} kB");
    assert_eq!(broker.stop().code(), Some(0));
}
