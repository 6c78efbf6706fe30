//! Sends the operator's diagnosis to the brokers for their console. IO; makes no decisions.

use std::time::Duration;

use broker_admin_api::DiagnosisReport;
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use operator_api::MqttClusterStatus;
use operator_core::condition::is_true;
use operator_core::diagnosis::Findings;
use operator_core::dormant::ReportedDormant;
use operator_core::orphans::ReportedOrphans;

use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};

/// The minimum interval between scans of all objects.
const LOOK_EVERY: SignedDuration = SignedDuration::from_secs(3);
/// Brokers keep the report in memory, so it is repeated for one that has restarted unnoticed.
const REPEAT_EVERY: SignedDuration = SignedDuration::from_secs(60);
/// How long a reconcile waits for a broker.
const SEND_WITHIN: Duration = Duration::from_secs(1);

/// The diagnosis last sent to a cluster's brokers.
#[derive(Debug, Default)]
pub(crate) struct DiagnosisState {
    diagnosed_at: Timestamp,
    /// Whether the cluster was not Ready then.
    was_not_ready: bool,
    report: DiagnosisReport,
    /// The brokers that received it, and when the first one did.
    sent_to: Vec<String>,
    sent_at: Timestamp,
    pub(crate) orphans: ReportedOrphans,
    pub(crate) dormant: ReportedDormant,
}

impl DiagnosisState {
    /// Whether it is time for [`Self::push_findings`]. A cluster that has recovered doesn't wait.
    pub(crate) fn is_due(&self, status: &MqttClusterStatus, now: Timestamp) -> bool {
        let has_recovered =
            self.was_not_ready && is_true(&status.conditions, "Ready", status.observed_generation);
        has_recovered || now.duration_since(self.diagnosed_at).abs() >= LOOK_EVERY
    }

    /// Sends the findings to those of the `answering` brokers that lack them.
    pub(crate) async fn push_findings(
        &mut self,
        admin: &dyn BrokerAdmin,
        answering: &[BrokerEndpoint],
        findings: Findings,
        now: Timestamp,
    ) {
        let (blames_cluster, report) = (!findings.is_cluster_ready(), findings.report());
        if report != self.report || now.duration_since(self.sent_at).abs() >= REPEAT_EVERY {
            (self.report, self.sent_to, self.sent_at) = (report, Vec::new(), now);
        }
        (self.diagnosed_at, self.was_not_ready) = (now, blames_cluster);
        self.sent_to.retain(|name| answering.iter().any(|broker| broker.name == *name));
        let (report, lacking) =
            (&self.report, answering.iter().filter(|it| !self.sent_to.contains(&it.name)));
        let sent = lacking.map(|broker| async move {
            let answer = tokio::time::timeout(SEND_WITHIN, admin.diagnosis(broker, report)).await;
            // A report that the broker has rejected would fail again.
            let is_told = answer.ok()?.err().is_none_or(|error| error.error_body().is_some());
            is_told.then(|| broker.name.clone())
        });
        let results = join_all(sent).await;
        self.sent_to.extend(results.into_iter().flatten());
    }
}

#[cfg(test)]
mod tests {
    use operator_api::MqttCluster;
    use operator_core::condition::{Finding, set_conditions};
    use operator_core::diagnosis::Evidence;

    use super::*;
    use crate::test_support::FakeBrokers;

    #[tokio::test]
    async fn a_report_is_sent_when_it_changes_or_ages_and_to_a_broker_that_returns() {
        let (fake, mut diagnosed) =
            (FakeBrokers::formed("", &["a", "b"]), DiagnosisState::default());
        let spec = serde_json::from_value(serde_json::json!({"version": "0.2.0"})).unwrap();
        let cluster = MqttCluster::new("fleet", spec);
        let (unready, mut ready) = (MqttClusterStatus::default(), MqttClusterStatus::default());
        let finding = Finding::new("Ready", true, "Ready", "");
        set_conditions(&mut ready.conditions, &[finding], None, Timestamp::UNIX_EPOCH);
        // The second, the brokers that answer, the findings, and the calls so far.
        for (second, brokers, findings, calls) in [
            (100, 2, 0, 2),
            (110, 2, 0, 2),
            (120, 1, 1, 3),
            (130, 2, 1, 4),
            (140, 1, 1, 4),
            (150, 2, 1, 5),
            (180, 2, 1, 7),
        ] {
            let now = Timestamp::from_second(second).unwrap();
            let mut evidence = Evidence::new(cluster.clone(), String::new(), now);
            evidence.manifest_errors = vec!["a.yaml is no YAML".to_owned(); findings];
            assert!(diagnosed.is_due(&unready, now));
            diagnosed
                .push_findings(&fake, &fake.endpoints()[..brokers], Findings::of(&evidence), now)
                .await;
            assert!(!diagnosed.is_due(&unready, now) && diagnosed.is_due(&ready, now));
            assert_eq!(fake.diagnoses().len(), calls, "at {second}");
        }
    }
}
