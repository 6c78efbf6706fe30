//! Rolling updates in local mode. There is one broker binary, so only settings can be rolled back.
//! IO: saves the record.

use operator_api::MqttCluster;
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::{
    Decision, HaltReason, History, NextStep, Observed, OtherClusters, RolloutInput, RolloutTarget,
    is_at_least,
};

use super::{ClusterTask, now};

impl ClusterTask {
    /// The cluster's manifest, with an older version replaced by the broker binary's.
    pub(super) fn manifest(&self) -> MqttCluster {
        let mut manifest = MqttCluster::clone(&self.desired.cluster);
        if is_at_least(&self.platform.version, &manifest.spec.version) {
            manifest.spec.version.clone_from(&self.platform.version);
        }
        manifest
    }

    pub(super) fn rollout_history(&self) -> History {
        let kept = self.record.as_ref().map(|record| &record.history);
        let is_of_program = |kept: &&History| {
            kept.last_good_version().is_none_or(|version| version == self.platform.version)
        };
        kept.filter(is_of_program).cloned().unwrap_or_default()
    }

    /// Accepts a valid manifest. After a rollback, returns it with the previous settings.
    pub(super) fn accept_or_roll_back(&mut self, manifest: &MqttCluster) -> Option<MqttCluster> {
        let mut history = self.rollout_history();
        history.accept_spec(&manifest.spec);
        self.save_history(&history);
        history.is_rolled_back().then(|| history.with_last_good_release(manifest))
    }

    /// Decides the rollout's next step.
    pub(super) fn decide_rollout(
        &self,
        cluster: &ValidatedCluster,
        wanted: &RolloutTarget,
        observed: &[Observed],
    ) -> Decision {
        let before = &self.statuses.cluster.clone().unwrap_or_default();
        let (others, now) = (&OtherClusters::NONE, now());
        let situation =
            RolloutInput { cluster, before, wanted, observed, others, is_blocked: false, now };
        let available = &self.platform.version;
        if cluster.version == *available {
            return situation.decide(self.rollout_history());
        }
        let message = format!(
            "spec.version is newer than the broker binary, which is {available}: set spec.version \
             to that, or start `local up` with --broker-binary"
        );
        let reason = HaltReason::VersionNotAvailable;
        situation.suspend(
            self.rollout_history(),
            NextStep::Halt { broker: String::new(), reason, message },
        )
    }

    /// Stores a decision's history. Returns whether a rollback changes the active settings.
    pub(super) fn record_decision(&mut self, decision: &Decision) -> bool {
        let is_changed =
            self.rollout_history().is_rolled_back() != decision.history.is_rolled_back();
        self.save_history(&decision.history);
        if is_changed {
            self.is_desired_new = true;
            self.edits.retain(|edit| edit.kind != "MqttCluster");
            self.print("the new settings failed: rolling back");
        }
        is_changed
    }

    fn save_history(&mut self, history: &History) {
        let Some(record) = self.record.as_mut().filter(|record| record.history != *history) else {
            return;
        };
        record.history.clone_from(history);
        if let Err(error) = record.save(&self.platform.state, &self.scoped_name) {
            tracing::error!(%error, "cannot record the rollout state");
        }
    }
}
