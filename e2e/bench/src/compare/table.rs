//! Renders the comparison's results as Markdown. Pure.

use std::fmt::Write as _;

use serde::Serialize;

use super::measure::{IdleFigures, LoadFigures, SubscribeFigures};
use crate::idle_usage::IdleUsage;
use crate::reconnect;
use crate::tally::Latency;

/// A row with each broker's results, Dunlin first.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Measured<F> {
    pub(super) name: String,
    #[serde(skip)]
    pub(super) title: String,
    pub(super) dunlin: F,
    pub(super) mosquitto: Option<F>,
}

/// All results of a comparison.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Results {
    pub(super) load: Vec<Measured<LoadFigures>>,
    pub(super) idle: Vec<Measured<IdleFigures>>,
    pub(super) subscribe: Vec<Measured<SubscribeFigures>>,
    pub(super) returning: Vec<Measured<reconnect::Report>>,
    pub(super) idle_broker: Option<Measured<IdleUsage>>,
}

/// The heading of the workload table.
pub(super) const LOAD_HEAD: &str = "| CPU-us per delivered message | Dunlin | Mosquitto | ratio | msg/s Dunlin | Mosquitto | p50 / p99 / p999 us Dunlin | Mosquitto |
|---|---:|---:|---:|---:|---:|---:|---:|";

/// The heading of the idle connection table.
pub(super) const IDLE_HEAD: &str = "| idle | KB per connection: Dunlin | Mosquitto | CPU-us per connect: Dunlin | Mosquitto | ratio | connects/s Dunlin | Mosquitto |
|---|---:|---:|---:|---:|---:|---:|---:|";

/// The heading of the subscription table.
pub(super) const SUBSCRIBE_HEAD: &str = "\
| subscriptions | CPU-us each: Dunlin | Mosquitto | ratio | bytes each: Dunlin | Mosquitto | added/s Dunlin | Mosquitto | CPU-us per message without -> with: Dunlin | Mosquitto |
|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|";

/// The table heading for reconnecting devices.
pub(super) const RETURNING_HEAD: &str = "| reconnecting devices | CPU-us each: Dunlin | Mosquitto | ratio | devices/s Dunlin | Mosquitto | generator CPU-us |
|---|---:|---:|---:|---:|---:|---:|";

/// The heading of the idle broker table.
pub(super) const AT_REST_HEAD: &str = "| idle broker | private MB (of which anonymous): Dunlin | Mosquitto | % of a core: Dunlin | Mosquitto | threads: Dunlin | Mosquitto | wake-ups/s: Dunlin | Mosquitto |
|---|---:|---:|---:|---:|---:|---:|---:|---:|";

impl<F> Measured<F> {
    /// Two cells: Dunlin's figure, and Mosquitto's unless it was skipped.
    fn both(&self, show: impl Fn(&F) -> String) -> String {
        let mosquitto = self.mosquitto.as_ref().map_or_else(|| "-".to_owned(), &show);
        format!("{} | {mosquitto}", show(&self.dunlin))
    }

    /// Three cells: both brokers' costs with `digits` decimals, and their ratio.
    fn costs(&self, digits: usize, cost: impl Fn(&F) -> f64) -> String {
        let ratio = ratio(cost(&self.dunlin), self.mosquitto.as_ref().map(&cost));
        format!("{} | {ratio}", self.both(|it| format!("{:.digits$}", cost(it))))
    }
}

/// Dunlin's share of Mosquitto's cost: `1/12.3`, or `1.2` where it costs more.
fn ratio(dunlin: f64, mosquitto: Option<f64>) -> String {
    match mosquitto {
        Some(mosquitto) if mosquitto > 0.0 && dunlin > mosquitto => {
            format!("{:.1}", dunlin / mosquitto)
        }
        Some(mosquitto) if dunlin > 0.0 && mosquitto > 0.0 => {
            format!("1/{:.1}", mosquitto / dunlin)
        }
        _ => "-".to_owned(),
    }
}

fn quantiles(latency: &Latency) -> String {
    format!("{:.0} / {:.0} / {:.0}", latency.p50, latency.p99, latency.p999)
}

pub(super) fn load_row(row: &Measured<LoadFigures>) -> String {
    let mut text = format!(
        "| {} | {} | {} | {} |",
        row.title,
        row.costs(2, |it| it.cpu_micros_per_message),
        row.both(|it| format!("{:.0}", it.messages_per_second)),
        row.both(|it| quantiles(&it.latency_micros)),
    );
    for (name, figures) in [("Dunlin", Some(&row.dunlin)), ("Mosquitto", row.mosquitto.as_ref())] {
        if let Some(lost) = figures.map(|figures| figures.lost).filter(|lost| *lost > 0) {
            let _ = write!(text, " **{name} lost {lost}**");
        }
    }
    text
}

pub(super) fn idle_row(row: &Measured<IdleFigures>) -> String {
    format!(
        "| {} | {} | {} | {} |",
        row.title,
        row.both(|it| format!("{:.2}", it.bytes_per_connection / 1000.0)),
        row.costs(1, |it| it.cpu_micros_per_connection),
        row.both(|it| format!("{:.0}", it.opened_per_second)),
    )
}

pub(super) fn subscribe_row(row: &Measured<SubscribeFigures>) -> String {
    let messages = |f: &SubscribeFigures| {
        let [without, with] = f.cpu_micros_per_message;
        format!("{without:.2} -> {with:.2}")
    };
    format!(
        "| {} | {} | {} | {} | {} |",
        row.title,
        row.costs(2, |it| it.cpu_micros_per_subscription),
        row.both(|it| format!("{:.0}", it.bytes_per_subscription)),
        row.both(|it| format!("{:.0}", it.subscriptions_per_second)),
        row.both(messages),
    )
}

pub(super) fn returning_row(row: &Measured<reconnect::Report>) -> String {
    format!(
        "| {} | {} | {} | {:.1} |",
        row.title,
        row.costs(1, |it| it.cpu_micros_per_device.unwrap_or_default()),
        row.both(|it| format!("{:.0}", it.devices_per_second)),
        row.dunlin.generator_cpu_micros_per_device,
    )
}

pub(super) fn at_rest_row(row: &Measured<IdleUsage>) -> String {
    let megabytes = |rest: &IdleUsage| {
        let [all, in_no_file] =
            [rest.private_bytes, rest.anonymous_bytes].map(|bytes| bytes as f64 / 1e6);
        format!("{all:.1} ({in_no_file:.1})")
    };
    format!(
        "| {} | {} | {} | {} | {} |",
        row.title,
        row.both(megabytes),
        row.both(|it| format!("{:.3}", it.cpu_percent)),
        row.both(|it| it.threads.to_string()),
        row.both(|it| format!("{:.1}", it.wakes_per_second)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(cost: f64, lost: u64) -> LoadFigures {
        let latency_micros = Latency { samples: 9, p50: 40.2, p99: 99.9, p999: 812.0, max: 1e4 };
        LoadFigures {
            cpu_micros_per_message: cost,
            messages_per_second: 1234.5,
            latency_micros,
            lost,
        }
    }

    #[test]
    fn a_row_has_a_cell_for_each_heading_and_the_ratio_to_mosquitto() {
        let mut row = Measured {
            name: "pairs-qos0-64".into(),
            title: "10:10, QoS 0, 64 B".into(),
            dunlin: figures(0.6, 0),
            mosquitto: Some(figures(8.4, 2)),
        };
        assert_eq!(
            load_row(&row),
            "| 10:10, QoS 0, 64 B | 0.60 | 8.40 | 1/14.0 | 1234 | 1234 | 40 / 100 / 812 | 40 / 100 / 812 | \
             **Mosquitto lost 2**"
        );
        row.mosquitto = None;
        let text = load_row(&row);
        assert!(text.contains("| 0.60 | - | - | 1234 |"), "{text}");
        assert_eq!(
            text.matches('|').count(),
            LOAD_HEAD.lines().nth(1).unwrap().matches('|').count()
        );
    }

    #[test]
    fn a_cost_above_mosquittos_is_not_shown_as_a_fraction() {
        assert_eq!(ratio(2.0, Some(25.0)), "1/12.5");
        assert_eq!(ratio(25.0, Some(10.0)), "2.5");
        assert_eq!(ratio(25.0, Some(0.0)), "-");
        assert_eq!(ratio(25.0, None), "-");
    }

    #[test]
    fn the_rows_of_connections_and_subscriptions_have_a_cell_for_each_heading() {
        let idle = IdleFigures {
            bytes_per_connection: 1500.0,
            cpu_micros_per_connection: 30.0,
            opened_per_second: 9000.0,
        };
        let row = Measured {
            name: String::new(),
            title: "t".into(),
            dunlin: idle.clone(),
            mosquitto: Some(idle),
        };
        assert_eq!(idle_row(&row), "| t | 1.50 | 1.50 | 30.0 | 30.0 | 1/1.0 | 9000 | 9000 |");
        let cells = |text: &str| text.matches('|').count();
        assert_eq!(cells(&idle_row(&row)), cells(IDLE_HEAD.lines().nth(1).unwrap()));
        let subscribe = SubscribeFigures {
            bytes_per_subscription: 200.0,
            cpu_micros_per_subscription: 2.0,
            subscriptions_per_second: 1e5,
            cpu_micros_per_message: [0.6, 0.7],
        };
        let row =
            Measured { name: String::new(), title: "t".into(), dunlin: subscribe, mosquitto: None };
        let text = subscribe_row(&row);
        assert!(text.contains("| 0.60 -> 0.70 | - |"), "{text}");
        assert_eq!(cells(&text), cells(SUBSCRIBE_HEAD.lines().nth(1).unwrap()));
    }

    fn row<F>(title: &str, dunlin: F, mosquitto: Option<F>) -> Measured<F> {
        Measured { name: String::new(), title: title.into(), dunlin, mosquitto }
    }

    #[test]
    fn the_rows_of_returning_devices_and_of_an_idle_broker_have_a_cell_for_each_heading() {
        let cells = |text: &str| text.matches('|').count();
        let report = |micros, devices_per_second| reconnect::Report {
            devices: 10,
            devices_per_second,
            cpu_micros_per_device: Some(micros),
            generator_cpu_micros_per_device: 40.0,
        };
        let text = returning_row(&row("t", report(211.0, 1e3), Some(report(77.0, 9e3))));
        assert_eq!(text, "| t | 211.0 | 77.0 | 2.7 | 1000 | 9000 | 40.0 |");
        assert_eq!(cells(&text), cells(RETURNING_HEAD.lines().nth(1).unwrap()));
        let rest = IdleUsage {
            private_bytes: 5_600_000,
            anonymous_bytes: 2_000_000,
            cpu_percent: 0.0421,
            threads: 4,
            wakes_per_second: 3.0,
        };
        let text = at_rest_row(&row("t", rest, None));
        assert_eq!(text, "| t | 5.6 (2.0) | - | 0.042 | - | 4 | - | 3.0 | - |");
        assert_eq!(cells(&text), cells(AT_REST_HEAD.lines().nth(1).unwrap()));
    }
}
