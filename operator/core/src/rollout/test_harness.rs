//! A test harness that drives a simulated rollout with a spec, a history and a status.

use broker_admin_api::{Connects, ServedCertificate};
use operator_api::{MqttCluster, MqttClusterStatus};

use super::simulated::{Roll, seconds};
use super::{History, NextStep, Observed, OtherClusters, RolloutInput};
use crate::cluster::fixture::{cluster, facts};
use crate::cluster::validate;

pub(super) struct RolloutHarness {
    pub(super) roll: Roll,
    pub(super) object: MqttCluster,
    pub(super) history: History,
    pub(super) status: MqttClusterStatus,
    /// The cluster's namespace.
    pub(super) namespace: &'static str,
    /// The history of `iot/other`.
    pub(super) other: History,
    pub(super) connects: [Connects; 3],
    pub(super) certificate: Option<ServedCertificate>,
    pub(super) has_disk_pressure: bool,
}

impl RolloutHarness {
    /// A cluster that has run 0.1.0 well at feature level 1, and is edited to `spec`.
    pub(super) fn after_spec_edit(brokers: usize, spec: &str) -> Self {
        let mut it = Self {
            roll: Roll::settled(brokers),
            object: cluster("{version: 0.1.0}"),
            history: History::default(),
            status: MqttClusterStatus::default(),
            namespace: "iot",
            other: History::default(),
            connects: Default::default(),
            certificate: None,
            has_disk_pressure: false,
        };
        it.roll.cluster.feature_level = 1;
        for broker in &mut it.roll.brokers {
            broker.template = it.object.spec.image.reference("0.1.0");
        }
        assert_eq!(it.step(), NextStep::Done);
        it.object = cluster(spec);
        it
    }

    /// As [`Self::after_spec_edit`], just after the restart of the first broker.
    pub(super) fn is_started(brokers: usize, spec: &str) -> Self {
        let mut it = Self::after_spec_edit(brokers, spec);
        assert_eq!(it.step_after(0), "RollingOut");
        assert_eq!(it.step_after(0), format!("restart b-{}", brokers - 1));
        it.step();
        it
    }

    /// A broker can't start, and the operator sees that at once.
    pub(super) fn crash_broker(&mut self, at: usize, failure: &str) {
        self.roll.crash_broker(at, failure);
        self.step();
    }

    /// A summary of the step after `time` seconds.
    pub(super) fn step_after(&mut self, time: i64) -> String {
        self.roll.advance_time(seconds(time));
        match self.step() {
            NextStep::Wait { reason, .. } => reason.as_str().to_owned(),
            NextStep::Halt { reason, .. } => reason.as_str().to_owned(),
            NextStep::Restart { broker, .. } => format!("restart {broker}"),
            other => other.as_str().to_owned(),
        }
    }

    /// Decides repeatedly until the history is stable, then executes the step.
    pub(super) fn step(&mut self) -> NextStep {
        for _ in 0..5 {
            self.history.check_version(&self.object).unwrap();
            self.history.accept_spec(&self.object.spec);
            let old = self
                .history
                .is_rolled_back()
                .then(|| self.history.with_last_good_release(&self.object));
            let cluster = validate(old.as_ref().unwrap_or(&self.object), &facts()).unwrap();
            self.roll.set_desired_version(&cluster.version);
            self.roll.wanted.template.clone_from(&cluster.image);
            let decision = RolloutInput {
                cluster: &cluster,
                before: &self.status,
                wanted: &self.roll.wanted,
                observed: &self.observe(),
                others: &OtherClusters {
                    namespace: self.namespace,
                    clusters: vec![("iot/other", &self.other)],
                    ..OtherClusters::NONE
                },
                is_blocked: false,
                now: self.roll.now,
            }
            .decide(self.history.clone());
            if decision.history == self.history {
                self.status.observed_generation = cluster.generation;
                decision.report_rollback(&mut self.status, self.roll.now);
                self.status.plan = decision.plan;
                self.roll.execute(&decision.step);
                return decision.step;
            }
            let stored = serde_json::to_string(&decision.history).unwrap();
            self.history = serde_json::from_str(&stored).unwrap();
        }
        panic!("the history changes in every pass: {:?}", self.history);
    }

    fn observe(&self) -> Vec<Observed> {
        let mut observed = self.roll.observe();
        for (at, broker) in observed.iter_mut().enumerate() {
            let Ok(status) = &mut broker.status else { continue };
            status.version.clone_from(&self.roll.brokers[at].version);
            status.feature_level = if status.version == "0.1.0" { 1 } else { 2 };
            status.health.disk_pressure = self.has_disk_pressure;
            status.connects = Some(self.connects[at]);
            status.certificates.server.clone_from(&self.certificate);
        }
        observed
    }

    /// The condition `Reverted`, as "status reason: message".
    pub(super) fn reverted_condition(&self) -> String {
        let found = self.status.conditions.iter().find(|found| found.type_ == "Reverted").unwrap();
        format!("{} {}: {}", found.status, found.reason, found.message)
    }
}

#[track_caller]
pub(super) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}
