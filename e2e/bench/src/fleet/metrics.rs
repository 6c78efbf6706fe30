//! Parses broker metrics, and finds the cluster thread's longest iteration between two scrapes.

use std::collections::BTreeMap;

use super::table::Table;

/// The limit on the CPU time of an event-loop iteration, in seconds. It is a histogram bucket bound.
/// The wall time also depends on the other brokers and the load generator, which share the cores.
const TURN_GOAL: f64 = 0.05;

/// Values by name and labels, without `mqtt_broker_`.
#[derive(Default)]
pub(super) struct Metrics(BTreeMap<String, f64>);

/// The metrics of the running brokers, by process. A new process counts from 0.
pub(super) type Scrapes = BTreeMap<u32, Metrics>;

impl Metrics {
    pub(super) fn parse(page: &str) -> Self {
        let sample = |line: &str| {
            let (name, value) = line.strip_prefix("mqtt_broker_")?.rsplit_once(' ')?;
            Some((name.to_owned(), value.parse().ok()?))
        };
        Self(page.lines().filter_map(sample).collect())
    }

    pub(super) fn get(&self, name: &str) -> f64 {
        self.0.get(name).copied().unwrap_or_default()
    }

    /// The lowest bucket bound that covers all observations since `before`.
    fn bound_since(&self, before: &Self, histogram: &str) -> f64 {
        let growth = |name: &str| self.get(name) - before.get(name);
        let (all, bucket) =
            (growth(&format!("{histogram}_count")), format!("{histogram}_bucket{{le=\""));
        let full = self.0.keys().filter(|name| growth(name) >= all);
        let bounds =
            full.filter_map(|name| name.strip_prefix(&bucket)?.strip_suffix("\"}")?.parse().ok());
        bounds.fold(f64::INFINITY, f64::min)
    }
}

/// The growth of a metric on each broker that is in both scrapes.
pub(super) fn growth(before: &Scrapes, after: &Scrapes, name: &str) -> impl Iterator<Item = f64> {
    after.iter().filter_map(move |(pid, now)| Some(now.get(name) - before.get(pid)?.get(name)))
}

/// Prints the longest event-loop iteration of any broker between two scrapes.
pub(super) fn turn_row(table: &mut Table, when: &str, before: &Scrapes, after: &Scrapes) {
    let new = Metrics::default();
    let [wall, cpu] = ["cluster_turn_seconds", "cluster_turn_cpu_seconds"].map(|name| {
        let bounds =
            after.iter().map(|(pid, now)| now.bound_since(before.get(pid).unwrap_or(&new), name));
        bounds.fold(0.0, f64::max)
    });
    let text = |bound: f64| match bound.is_finite() {
        true => format!("≤ {} ms", bound * 1e3),
        false => "above all buckets".to_owned(),
    };
    let mut measured = format!("wall {}, CPU {}", text(wall), text(cpu));
    let terms = growth(before, after, "raft_term").fold(0.0, f64::max);
    if terms > 0.0 {
        measured += &format!("; elections: {terms}");
    }
    let goal = format!("CPU {} ms", TURN_GOAL * 1e3);
    table.row(&format!("longest iteration {when}"), &measured, &goal, cpu <= TURN_GOAL);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_loop_iteration_is_in_the_highest_bucket_that_grew() {
        let page = |[short, long, all]: [u32; 3]| {
            Metrics::parse(&format!(
                "# HELP t\nmqtt_broker_t_bucket{{le=\"0.05\"}} {short}\nmqtt_broker_t_bucket{{le=\"2.5\"}} {long}\n\
                 mqtt_broker_t_bucket{{le=\"+Inf\"}} {all}\nmqtt_broker_t_count {all}\n"
            ))
        };
        let since = |counts| page(counts).bound_since(&page([5, 6, 7]), "t");
        assert_eq!([[8, 9, 10], [8, 10, 11], [8, 9, 11]].map(since), [0.05, 2.5, f64::INFINITY]);
        assert_eq!(page([1, 1, 1]).bound_since(&page([0; 3]), "absent"), f64::INFINITY);
    }
}
