//! `status.capacity`: a one-line summary of resource utilisation. Pure.

use std::cmp::Reverse;

use broker_admin_api::{Fill, Usage};

use super::USABLE_PERCENT;

/// Percentages are rounded down to a multiple of this.
const STEP: u64 = 10;
/// A shown percentage stays until the real one is more than this below it. So a value that hovers
/// around a step causes one write.
const HYSTERESIS: u64 = 5;

/// The highest utilisation of each resource, in descending order: `queues 40%, disk 10%`.
///
/// `before` is the line in the status now. `None` if no broker reports its usage.
#[must_use]
pub fn utilisation_summary(
    brokers: impl Iterator<Item = Usage>,
    before: Option<&str>,
) -> Option<String> {
    let highest =
        brokers.map(percentages).reduce(|a, b| std::array::from_fn(|at| a[at].max(b[at])))?;
    let mut steps = highest.map(|(name, percent)| {
        let shown = before.and_then(|line| parse_percentage(line, name));
        let kept = shown.filter(|shown| percent + HYSTERESIS >= *shown);
        (name, (percent / STEP * STEP).max(kept.unwrap_or(0)))
    });
    steps.sort_by_key(|(_, step)| Reverse(*step));
    let used = steps.iter().filter(|(_, step)| *step > 0);
    let parts: Vec<String> = used.map(|(name, step)| format!("{name} {step}%")).collect();
    Some(if parts.is_empty() { format!("below {STEP}%") } else { parts.join(", ") })
}

fn percentages(usage: Usage) -> [(&'static str, u64); 6] {
    let of = |fill: Fill| fill.percent().unwrap_or(0);
    [
        ("connections", of(usage.connections)),
        ("sessions", of(usage.sessions)),
        ("queues", of(usage.queued_messages).max(of(usage.queued_bytes))),
        ("retained", of(usage.retained_messages).max(of(usage.retained_bytes))),
        ("memory", of(Fill { max: usage.memory.max / 100 * USABLE_PERCENT, ..usage.memory })),
        ("disk", of(usage.disk)),
    ]
}

fn parse_percentage(line: &str, name: &str) -> Option<u64> {
    line.split(", ")
        .find_map(|part| part.strip_prefix(name)?.trim().strip_suffix('%')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(used: u64) -> Fill {
        Fill { used, max: 100 }
    }

    #[test]
    fn the_line_has_the_fullest_broker_of_each_resource_and_the_highest_share_first() {
        let one = Usage {
            connections: fill(19),
            queued_messages: fill(47),
            disk: fill(9),
            ..Usage::default()
        };
        let other =
            Usage { connections: fill(25), retained_bytes: fill(130), memory: fill(35), ..one };
        let line = utilisation_summary([one, other, one].into_iter(), None).unwrap();
        assert_eq!(line, "retained 100%, memory 50%, queues 40%, connections 20%");
    }

    #[test]
    fn a_value_that_hovers_around_a_step_changes_the_line_once() {
        let mut line = None;
        let lines = [9, 10, 9, 11, 5, 19, 4].map(|used| {
            let usage = Usage { queued_bytes: fill(used), ..Usage::default() };
            line = utilisation_summary([usage].into_iter(), line.as_deref());
            line.clone().unwrap()
        });
        assert_eq!(lines[1..6], ["queues 10%"; 5]);
        assert_eq!([&lines[0], &lines[6]], ["below 10%"; 2]);
    }

    #[test]
    fn without_reports_there_is_no_line() {
        assert_eq!(utilisation_summary(std::iter::empty(), Some("disk 10%")), None);
    }
}
