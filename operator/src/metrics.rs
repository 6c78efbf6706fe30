//! The operator's Prometheus metrics. Label cardinality is bounded: controllers, kinds, outcomes
//! and clusters, never users.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;
use operator_api::{MqttBackup, MqttCluster};
use operator_core::backup::status::is_failing;
use operator_core::certificate_expiry::Forecast;
use parking_lot::Mutex;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    TextEncoder,
};

/// Histogram buckets for reconciles and policy pushes, in seconds.
const SECONDS: [f64; 12] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0];

/// The operator's process-wide metrics, used by both platforms.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Registry,
    /// `mqtt_operator_reconcile_seconds{controller}`: how long reconciles take.
    pub reconcile_seconds: HistogramVec,
    /// `mqtt_operator_reconcile_errors_total{controller,reason}`: failures by error variant.
    pub reconcile_errors: IntCounterVec,
    /// `mqtt_operator_writes_total{kind}`: objects and statuses written (at rest: none).
    pub writes: IntCounterVec,
    /// `mqtt_operator_policy_push_seconds`: time from compiling a changed policy until every
    /// serving broker enforces it.
    pub policy_push_seconds: Histogram,
    /// `mqtt_operator_policy_records_sent_total{change}`: see [`Metrics::count_records_sent`].
    policy_records_sent: IntCounterVec,
    /// `mqtt_operator_disruptions_total{reason}`: brokers that were restarted, by the rollout planner's reason, or taken out
    /// of the membership (`Remove`).
    pub disruptions: IntCounterVec,
    /// `mqtt_operator_objects{kind}`: custom resources known.
    pub objects: IntGaugeVec,
    /// `mqtt_operator_leader`: 1 while this process leads.
    pub leader: IntGauge,
    counts: Sources<(&'static str, usize)>,
    clusters: Sources<ClusterSample>,
    backups: Sources<Arc<MqttBackup>>,
    /// Each cluster's certificate expiry at its last reconcile, by namespace and name.
    expiry_forecasts: Arc<Mutex<BTreeMap<[String; 2], Forecast>>>,
}

/// One cluster at the time of a scrape.
#[derive(Clone, Debug)]
pub struct ClusterSample {
    /// The object with its status.
    pub cluster: Arc<MqttCluster>,
    /// The earliest expiry of its CA certificates, if known.
    pub authority_not_after: Option<Timestamp>,
}

/// Callbacks invoked on each scrape.
#[derive(Clone)]
struct Sources<T>(Arc<Mutex<Vec<Source<T>>>>);

type Source<T> = Box<dyn Fn() -> Vec<T> + Send>;

impl<T> Sources<T> {
    fn add(&self, source: Source<T>) {
        self.0.lock().push(source);
    }

    fn read(&self) -> Vec<T> {
        let sources = self.0.lock();
        sources.iter().flat_map(|source| source()).collect()
    }
}

impl<T> fmt::Debug for Sources<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").finish_non_exhaustive()
    }
}

impl Metrics {
    /// Creates and registers the metrics.
    ///
    /// # Errors
    /// A name was registered twice.
    pub fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        let seconds =
            |name: &str, help: &str| HistogramOpts::new(name, help).buckets(SECONDS.to_vec());
        let metrics = Self {
            reconcile_seconds: HistogramVec::new(
                seconds("mqtt_operator_reconcile_seconds", "Duration of reconciles."),
                &["controller"],
            )?,
            reconcile_errors: IntCounterVec::new(
                Opts::new("mqtt_operator_reconcile_errors_total", "Reconciles that failed."),
                &["controller", "reason"],
            )?,
            writes: IntCounterVec::new(
                Opts::new("mqtt_operator_writes_total", "Objects and statuses written."),
                &["kind"],
            )?,
            policy_push_seconds: Histogram::with_opts(seconds(
                "mqtt_operator_policy_push_seconds",
                "Time from a policy change until every serving broker enforces it.",
            ))?,
            policy_records_sent: IntCounterVec::new(
                Opts::new("mqtt_operator_policy_records_sent_total", "Policy records sent."),
                &["change"],
            )?,
            disruptions: IntCounterVec::new(
                Opts::new("mqtt_operator_disruptions_total", "Brokers restarted or removed."),
                &["reason"],
            )?,
            objects: IntGaugeVec::new(
                Opts::new("mqtt_operator_objects", "Custom resources known."),
                &["kind"],
            )?,
            leader: IntGauge::new("mqtt_operator_leader", "1 if this process is the leader.")?,
            counts: Sources(Arc::default()),
            clusters: Sources(Arc::default()),
            backups: Sources(Arc::default()),
            expiry_forecasts: Arc::default(),
            registry,
        };
        metrics.register()?;
        // Prometheus misses the first increase of a counter that it has not seen at zero.
        metrics.reconcile_errors.with_label_values(&["cluster", "KubernetesError"]);
        for reason in ["VersionChanged", "TemplateChanged", "Remove"] {
            metrics.disruptions.with_label_values(&[reason]);
        }
        Ok(metrics)
    }

    /// Counts the policy records that a push upserted and removed.
    pub fn count_records_sent(&self, upserts: usize, removals: usize) {
        for (change, count) in [("upsert", upserts), ("removal", removals)] {
            self.policy_records_sent.with_label_values(&[change]).inc_by(count as u64);
        }
    }

    /// Adds a source of object counts. `mqtt_operator_objects` sums all sources by kind on each
    /// scrape.
    pub fn add_object_source(
        &self,
        count: impl Fn() -> Vec<(&'static str, usize)> + Send + 'static,
    ) {
        self.counts.add(Box::new(count));
    }

    /// Adds a source of clusters, called on each scrape.
    pub fn add_cluster_source(&self, clusters: impl Fn() -> Vec<ClusterSample> + Send + 'static) {
        self.clusters.add(Box::new(clusters));
    }

    /// Adds a source of MqttBackups, called on each scrape.
    pub fn add_backup_source(&self, backups: impl Fn() -> Vec<Arc<MqttBackup>> + Send + 'static) {
        self.backups.add(Box::new(backups));
    }

    /// Records the expiry status of a cluster's certificates.
    pub fn record_certificates(&self, namespace: &str, name: &str, forecast: &Forecast) {
        let mut outlooks = self.expiry_forecasts.lock();
        outlooks.insert([namespace.to_owned(), name.to_owned()], forecast.clone());
    }

    /// Forgets the certificates of a deleted cluster.
    pub fn forget_certificates(&self, namespace: &str, name: &str) {
        let mut outlooks = self.expiry_forecasts.lock();
        outlooks.remove(&[namespace.to_owned(), name.to_owned()]);
    }

    /// The series of the clusters' certificates. A role has one series for each threshold at most,
    /// which names the first Secret.
    fn certificate_series(
        &self,
        clusters: &[ClusterSample],
    ) -> Result<Registry, prometheus::Error> {
        let ends = IntGaugeVec::new(
            Opts::new(
                "mqtt_operator_certificate_not_after_seconds",
                "Certificate expiry, Unix time.",
            ),
            &["mqtt_namespace", "mqtt_cluster", "certificate"],
        )?;
        let expiring = IntGaugeVec::new(
            Opts::new("mqtt_operator_certificates_expiring", "Certificates close to expiry."),
            &["mqtt_namespace", "mqtt_cluster", "certificate", "days", "secret", "entry"],
        )?;
        let budgets = IntGaugeVec::new(
            Opts::new("mqtt_operator_down_budget_end_seconds", "The next expiry, Unix time."),
            &["mqtt_namespace", "mqtt_cluster"],
        )?;
        let outlooks = self.expiry_forecasts.lock();
        for ClusterSample { cluster, authority_not_after } in clusters {
            let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
            let name = cluster.metadata.name.as_deref().unwrap_or_default();
            if let Some(end) = authority_not_after {
                ends.with_label_values(&[namespace, name, "authority"]).set(end.as_second());
            }
            let Some(forecast) = outlooks.get(&[namespace, name].map(str::to_owned)) else {
                continue;
            };
            for (role, end) in &forecast.expiries {
                ends.with_label_values(&[namespace, name, role.label()]).set(end.as_second());
            }
            // One series always exists, so that a query can tell health from a missing metric.
            expiring.with_label_values(&[namespace, name, "server", "0", "", ""]).set(0);
            for alike in forecast.warnings.chunk_by(|a, b| (a.stage, a.role) == (b.stage, b.role)) {
                let [first, ..] = alike else { continue };
                let place = first.location.as_ref();
                let (secret, entry) = place.map_or(("", ""), |at| (&*at.name, &*at.entry));
                let days = first.stage.days_left().to_string();
                let labels = [namespace, name, first.role.label(), &days, secret, entry];
                let count: usize = alike.iter().map(|warning| warning.count).sum();
                expiring.with_label_values(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
            }
            if let Some(until) = forecast.budget.as_ref().and_then(|budget| budget.until.as_ref()) {
                budgets.with_label_values(&[namespace, name]).set(until.0.as_second());
            }
        }
        let registry = Registry::new();
        for family in [ends, expiring, budgets] {
            registry.register(Box::new(family))?;
        }
        Ok(registry)
    }

    /// The series of each cluster. They are built for each scrape, so none outlives its cluster or its reason.
    ///
    /// The labels are not `namespace` and `cluster`, because Prometheus sets those itself.
    fn cluster_series(&self, clusters: &[ClusterSample]) -> Result<Registry, prometheus::Error> {
        let conditions = IntGaugeVec::new(
            Opts::new("mqtt_operator_cluster_condition", "1 for each condition of a cluster."),
            &["mqtt_namespace", "mqtt_cluster", "condition", "status", "reason"],
        )?;
        let failing = IntGaugeVec::new(
            Opts::new("mqtt_operator_failing_backups", "Scheduled MqttBackups that fail."),
            &["mqtt_namespace", "mqtt_cluster"],
        )?;
        let rotations = IntGaugeVec::new(
            Opts::new("mqtt_operator_rotation_waiting", "1 while a CA rotation is waiting."),
            &["mqtt_namespace", "mqtt_cluster"],
        )?;
        for backup in self.backups.read() {
            let namespace = backup.metadata.namespace.as_deref().unwrap_or_default();
            let labels = [namespace, &backup.spec.cluster_ref.name];
            failing.with_label_values(&labels).add(is_failing(&backup).into());
        }
        for ClusterSample { cluster, .. } in clusters {
            let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
            let name = cluster.metadata.name.as_deref().unwrap_or_default();
            // A cluster without backups reports 0.
            failing.with_label_values(&[namespace, name]);
            let authority = cluster.status.as_ref().and_then(|status| status.authority.as_ref());
            let is_waiting = authority.is_some_and(crate::reconcile::ca_rotation::is_waiting);
            rotations.with_label_values(&[namespace, name]).set(is_waiting.into());
            for found in cluster.status.iter().flat_map(|status| &status.conditions) {
                let labels = [namespace, name, &found.type_, &found.status, &found.reason];
                conditions.with_label_values(&labels).set(1);
            }
        }
        let registry = Registry::new();
        registry.register(Box::new(conditions))?;
        registry.register(Box::new(failing))?;
        registry.register(Box::new(rotations))?;
        Ok(registry)
    }

    fn update_objects(&self) {
        let mut sums: BTreeMap<&'static str, usize> = BTreeMap::new();
        for (kind, count) in self.counts.read() {
            *sums.entry(kind).or_default() += count;
        }
        for (kind, sum) in sums {
            self.objects.with_label_values(&[kind]).set(i64::try_from(sum).unwrap_or(i64::MAX));
        }
    }

    fn register(&self) -> Result<(), prometheus::Error> {
        self.registry.register(Box::new(self.reconcile_seconds.clone()))?;
        self.registry.register(Box::new(self.reconcile_errors.clone()))?;
        self.registry.register(Box::new(self.writes.clone()))?;
        self.registry.register(Box::new(self.policy_push_seconds.clone()))?;
        self.registry.register(Box::new(self.policy_records_sent.clone()))?;
        self.registry.register(Box::new(self.disruptions.clone()))?;
        self.registry.register(Box::new(self.objects.clone()))?;
        self.registry.register(Box::new(self.leader.clone()))
    }

    /// Encodes all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// A metric could not be written as text.
    pub fn encode_text(&self) -> Result<String, prometheus::Error> {
        self.update_objects();
        let mut families = self.registry.gather();
        let clusters = self.clusters.read();
        families.extend(self.cluster_series(&clusters)?.gather());
        families.extend(self.certificate_series(&clusters)?.gather());
        TextEncoder::new().encode_to_string(&families)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_text_has_every_name_and_the_recorded_counts() {
        let metrics = Metrics::new().unwrap();
        metrics.count_records_sent(3, 0);
        metrics.count_records_sent(1, 2);
        metrics.disruptions.with_label_values(&["Remove"]).inc();
        metrics.reconcile_errors.with_label_values(&["cluster", "NameTaken"]).inc();
        metrics.reconcile_seconds.with_label_values(&["cluster"]).observe(0.002);
        metrics.writes.with_label_values(&["Secret"]).inc();
        metrics.policy_push_seconds.observe(0.02);
        metrics.leader.set(1);
        let text = metrics.encode_text().unwrap();
        for line in [
            "mqtt_operator_policy_records_sent_total{change=\"upsert\"} 4",
            "mqtt_operator_policy_records_sent_total{change=\"removal\"} 2",
            "mqtt_operator_disruptions_total{reason=\"Remove\"} 1",
            "mqtt_operator_reconcile_errors_total{controller=\"cluster\",reason=\"NameTaken\"} 1",
            "mqtt_operator_reconcile_seconds_bucket{controller=\"cluster\",le=\"0.005\"} 1",
            "mqtt_operator_writes_total{kind=\"Secret\"} 1",
            "mqtt_operator_policy_push_seconds_count 1",
            "mqtt_operator_leader 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn object_counts_are_summed_over_all_reporters_at_each_scrape() {
        let metrics = Metrics::new().unwrap();
        let users = Arc::new(Mutex::new(2));
        let counted = Arc::clone(&users);
        metrics.add_object_source(move || vec![("MqttUser", *counted.lock())]);
        metrics.add_object_source(|| vec![("MqttUser", 5), ("MqttAcl", 1)]);
        let has = |line: &str| metrics.encode_text().unwrap().lines().any(|found| found == line);
        assert!(has("mqtt_operator_objects{kind=\"MqttUser\"} 7"));
        *users.lock() = 0;
        assert!(has("mqtt_operator_objects{kind=\"MqttUser\"} 5"));
        assert!(has("mqtt_operator_objects{kind=\"MqttAcl\"} 1"));
    }
}
