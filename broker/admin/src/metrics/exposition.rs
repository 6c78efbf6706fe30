//! Builds the Prometheus text response for one scrape.

use std::collections::HashMap;

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Bucket, Histogram, Metric, MetricFamily, MetricType};
use prometheus::{CounterVec, GaugeVec, IntCounter, IntGauge, Opts, Registry, TextEncoder};

use broker_process::latency::{BOUNDS_MICROS, LatencyCounts};

const PREFIX: &str = "mqtt_broker_";

/// The result of writing a metric family.
pub(super) type Written = Result<(), prometheus::Error>;

/// The metric type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only grows while the process runs.
    Counter,
    /// Goes up and down.
    Gauge,
}

/// The families of one scrape.
pub(super) struct Page {
    registry: Registry,
}

impl Page {
    /// An empty page.
    pub(super) fn new() -> Self {
        Self { registry: Registry::new() }
    }

    /// Adds a metric without labels.
    pub(super) fn metric(&mut self, kind: Kind, name: &str, help: &str, value: u64) -> Written {
        let name = format!("{PREFIX}{name}");
        match kind {
            Kind::Counter => {
                let counter = IntCounter::new(name, help)?;
                counter.inc_by(value);
                self.add(counter)
            }
            Kind::Gauge => {
                let gauge = IntGauge::new(name, help)?;
                gauge.set(to_i64(value));
                self.add(gauge)
            }
        }
    }

    /// Adds a metric family with one label.
    pub(super) fn family(
        &mut self,
        kind: Kind,
        name: &str,
        help: &str,
        label: &str,
        values: &[(&str, u64)],
    ) -> Written {
        let values = values.iter().map(|&(value, number)| ([value], number));
        self.labelled(kind, name, help, [label], values)
    }

    /// Adds a metric family with several labels.
    pub(super) fn labelled<'a, const N: usize>(
        &mut self,
        kind: Kind,
        name: &str,
        help: &str,
        labels: [&str; N],
        values: impl Iterator<Item = ([&'a str; N], u64)>,
    ) -> Written {
        self.add_float(
            kind,
            name,
            help,
            labels,
            values.map(|(at, number)| (at, to_i64(number) as f64)),
        )
    }

    /// Adds a metric family with fractional or negative values.
    pub(super) fn add_float<'a, const N: usize>(
        &mut self,
        kind: Kind,
        name: &str,
        help: &str,
        labels: [&str; N],
        values: impl Iterator<Item = ([&'a str; N], f64)>,
    ) -> Written {
        let options = Opts::new(format!("{PREFIX}{name}"), help);
        match kind {
            Kind::Counter => {
                let family = CounterVec::new(options, &labels)?;
                for (value, number) in values {
                    family.get_metric_with_label_values(&value)?.inc_by(number);
                }
                self.add(family)
            }
            Kind::Gauge => {
                let family = GaugeVec::new(options, &labels)?;
                for (value, number) in values {
                    family.get_metric_with_label_values(&value)?.set(number);
                }
                self.add(family)
            }
        }
    }

    /// Adds a duration histogram, in seconds.
    pub(super) fn histogram(&mut self, name: &str, help: &str, read: &LatencyCounts) -> Written {
        let name = format!("{PREFIX}{name}");
        let desc = Desc::new(name, help.to_owned(), Vec::new(), HashMap::new())?;
        self.add(Times { desc, read: *read })
    }

    /// The page in Prometheus' text format.
    pub(super) fn render(&self) -> Result<String, prometheus::Error> {
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }

    fn add(&mut self, family: impl Collector + 'static) -> Written {
        self.registry.register(Box::new(family))
    }
}

/// Exposes pre-aggregated durations as a histogram.
struct Times {
    desc: Desc,
    read: LatencyCounts,
}

impl Collector for Times {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let buckets = BOUNDS_MICROS.iter().zip(self.read.cumulative).map(|(bound, count)| {
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound as f64 / 1e6);
            bucket.set_cumulative_count(count);
            bucket
        });
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(self.read.count);
        histogram.set_sample_sum(self.read.sum_micros as f64 / 1e6);
        let mut metric = Metric::default();
        metric.set_histogram(histogram);
        let mut family = MetricFamily::default();
        family.set_name(self.desc.fq_name.clone());
        family.set_help(self.desc.help.clone());
        family.set_field_type(MetricType::HISTOGRAM);
        family.set_metric(vec![metric]);
        vec![family]
    }
}

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use broker_process::latency::Latency;

    #[test]
    fn a_page_has_help_types_and_labels() {
        let mut page = Page::new();
        let workers = &[("0", 3), ("1", 4)];
        page.family(Kind::Gauge, "connections", "Open.", "worker", workers).unwrap();
        page.family(Kind::Counter, "bytes_total", "Bytes.", "direction", &[("sent", 9)]).unwrap();
        page.metric(Kind::Counter, "log_syncs_total", "Fsyncs.", 5).unwrap();
        let latency = Latency::default();
        latency.record(Duration::from_micros(1_500));
        latency.record(Duration::from_secs(9));
        page.histogram("log_sync_seconds", "Time.", &latency.snapshot()).unwrap();
        let text = page.render().unwrap();
        for line in [
            "# TYPE mqtt_broker_log_sync_seconds histogram",
            "mqtt_broker_log_sync_seconds_bucket{le=\"0.001\"} 0",
            "mqtt_broker_log_sync_seconds_bucket{le=\"0.0025\"} 1",
            "mqtt_broker_log_sync_seconds_bucket{le=\"5\"} 1",
            "mqtt_broker_log_sync_seconds_bucket{le=\"+Inf\"} 2",
            "mqtt_broker_log_sync_seconds_sum 9.0015",
            "mqtt_broker_log_sync_seconds_count 2",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert!(text.contains("# TYPE mqtt_broker_connections gauge"), "{text}");
        assert!(text.contains("mqtt_broker_connections{worker=\"1\"} 4"), "{text}");
        assert!(text.contains("mqtt_broker_bytes_total{direction=\"sent\"} 9"), "{text}");
        assert!(text.contains("# TYPE mqtt_broker_log_syncs_total counter"), "{text}");
        assert!(text.contains("mqtt_broker_log_syncs_total 5"), "{text}");
    }
}
