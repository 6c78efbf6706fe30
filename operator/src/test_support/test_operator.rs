//! An in-process operator with fake brokers.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::FakeBrokers;
use crate::health::Readiness;
use crate::kubernetes::{AdminFactory, Clock, Process, Settings, run_scope};
use crate::metrics::Metrics;

const STOPS_WITHIN: Duration = Duration::from_secs(60);

/// The settings of `operator-0`. Tests change what they need.
pub fn settings() -> Settings {
    Settings {
        operator_namespace: "dunlin-system".into(),
        identity: "operator-0".into(),
        image: concat!("ghcr.io/dunlin/mqtt-operator:", env!("CARGO_PKG_VERSION")).into(),
        cluster_domain: "cluster.local".into(),
        signs_personal_certificates: false,
        assigns_users: false,
        monitoring: Default::default(),
        concurrency: 4,
        rollout_limiter: Default::default(),
        clock: Clock::system(),
    }
}

/// A running operator.
pub struct Running {
    /// Its metrics.
    pub metrics: Metrics,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Running {
    /// Starts an operator that watches one namespace, or all.
    pub fn start(
        client: kube::Client,
        namespace: Option<&str>,
        brokers: &Arc<FakeBrokers>,
        settings: Settings,
    ) -> Self {
        let (metrics, brokers) = (Metrics::new().expect("metrics"), Arc::clone(brokers));
        let factory: AdminFactory = Arc::new(move |_| brokers.clone());
        let (stop, stopped) = watch::channel(false);
        let process =
            Process { metrics: metrics.clone(), readiness: Readiness::default(), factory };
        let running = run_scope(client, namespace.map(str::to_owned), settings, process, stopped);
        Self { metrics, stop, task: tokio::spawn(running) }
    }

    /// The sum of the counters with this prefix.
    fn count(&self, start: &str) -> u64 {
        let text = self.metrics.encode_text().expect("metrics");
        let lines = text.lines().filter(|line| line.starts_with(start));
        let counts = lines.filter_map(|line| line.rsplit(' ').next());
        counts.map(|count| count.parse::<u64>().expect("a count")).sum()
    }

    /// Policy records that it sent: `upsert` or `removal`.
    pub fn records_sent(&self, change: &str) -> u64 {
        self.count(&format!("mqtt_operator_policy_records_sent_total{{change=\"{change}\"}} "))
    }

    /// The number of write requests.
    pub fn writes(&self) -> u64 {
        self.count("mqtt_operator_writes_total{")
    }

    /// The number of reconciles that a controller has run.
    pub fn passes(&self, controller: &str) -> u64 {
        self.metrics.reconcile_seconds.with_label_values(&[controller]).get_sample_count()
    }

    /// Aborts the operator, as if it were killed.
    pub async fn kill(self) {
        self.task.abort();
        let _ = self.task.await;
    }

    /// Stops the operator and waits for it to exit.
    pub async fn stop(self) {
        self.stop.send(true).expect("it listens");
        tokio::time::timeout(STOPS_WITHIN, self.task).await.expect("in time").expect("no panic");
    }
}
