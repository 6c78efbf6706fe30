//! The regression limits of `mqtt-bench compare`. Pure.

use super::table::{Measured, Results};

/// Describes the limits that are exceeded. Times are ratios to Mosquitto's, and memory is absolute.
pub(super) fn exceeded(results: &Results) -> Vec<String> {
    let Results { load, idle, subscribe, returning, idle_broker } = results;
    let mut all = Vec::new();
    for row in load {
        let limit = if row.name.starts_with("durable") { 0.5 } else { 0.15 };
        all.push(row.ratio_above(limit, |it| it.cpu_micros_per_message));
        all.push(row.above(0.0, "lost messages", row.dunlin.lost as f64));
    }
    for row in idle {
        all.push(row.ratio_above(2.0, |it| it.cpu_micros_per_connection));
        all.push(row.above(2_400.0, "B per connection", row.dunlin.bytes_per_connection));
    }
    for row in subscribe {
        all.push(row.ratio_above(2.0, |it| it.cpu_micros_per_subscription));
        all.push(row.above(500.0, "B per subscription", row.dunlin.bytes_per_subscription));
    }
    for row in returning {
        all.push(row.ratio_above(2.0, |it| it.cpu_micros_per_device.unwrap_or_default()));
    }
    if let Some(row) = idle_broker {
        all.push(row.above(6.0, "MB of anonymous memory", row.dunlin.anonymous_bytes as f64 / 1e6));
        all.push(row.above(0.2, "% of a core", row.dunlin.cpu_percent));
    }
    all.into_iter().flatten().collect()
}

impl<F> Measured<F> {
    fn above(&self, limit: f64, unit: &str, value: f64) -> Option<String> {
        (value > limit).then(|| format!("{}: {value:.2} {unit}, above {limit}", self.name))
    }

    fn ratio_above(&self, limit: f64, cost: impl Fn(&F) -> f64) -> Option<String> {
        let ratio = cost(&self.dunlin) / cost(self.mosquitto.as_ref()?);
        self.above(limit, "times Mosquitto's CPU time", ratio)
    }
}

#[cfg(test)]
mod tests {
    use super::super::measure::IdleFigures;
    use super::*;

    #[test]
    fn cpu_time_is_limited_relative_to_mosquitto_and_memory_also_without_it() {
        let figures = |cpu_micros_per_connection, bytes_per_connection| IdleFigures {
            bytes_per_connection,
            cpu_micros_per_connection,
            opened_per_second: 1.0,
        };
        let check = |dunlin, mosquitto| {
            let row = Measured { name: "idle".into(), title: String::new(), dunlin, mosquitto };
            exceeded(&Results { idle: vec![row], ..Results::default() })
        };
        let mosquitto = || Some(figures(100.0, 700.0));
        assert_eq!(check(figures(200.0, 2_400.0), mosquitto()), [""; 0]);
        assert_eq!(
            check(figures(210.0, 2_400.0), mosquitto()),
            ["idle: 2.10 times Mosquitto's CPU time, above 2"]
        );
        assert_eq!(
            check(figures(210.0, 2_401.0), None),
            ["idle: 2401.00 B per connection, above 2400"]
        );
    }
}
