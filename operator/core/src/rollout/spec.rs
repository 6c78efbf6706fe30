//! Validates `spec.rollout`. Pure.

use std::time::Duration;

use operator_api::MqttClusterSpec;
use operator_api::cluster::OnFailure;

use super::persisted_state::Release;
use super::window::Windows;
use crate::cluster::validate::Reader;

/// The validated rolling update settings.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidatedRollout {
    /// Whether disruptive actions are suspended.
    pub paused: bool,
    /// Clients asked to reconnect each second; 0: the default [rate](super::drain_rate).
    pub clients_moved_per_second: u32,
    /// Whether clients are rebalanced.
    pub rebalance: bool,
    /// How long a replaced broker must stay healthy.
    pub minimum_stable: Duration,
    /// How long it may take to become ready; more than zero.
    pub progress_deadline: Duration,
    /// The action to take if it does not become healthy.
    pub on_failure: OnFailure,
    /// The user's count of attempts.
    pub attempt: u32,
    /// Whether the feature level is held where it is.
    pub holds_level: bool,
    /// When brokers may be restarted.
    pub windows: Windows,
    /// The fields that a rollback would restore.
    pub release: Release,
}

impl ValidatedRollout {
    pub(crate) fn read(
        spec: &MqttClusterSpec,
        is_bootstrapped: bool,
        read: &mut Reader<'_>,
    ) -> Self {
        let rollout = &spec.rollout;
        let deadline = read.duration("rollout.progressDeadline", &rollout.progress_deadline);
        if deadline.is_zero() {
            read.add_problem(
                "rollout.progressDeadline must be long enough for a broker to start, such as 5m"
                    .into(),
            );
        }
        Self {
            paused: rollout.paused,
            clients_moved_per_second: rollout.clients_moved_per_second,
            rebalance: rollout.rebalance,
            minimum_stable: read.duration("rollout.minimumStable", &rollout.minimum_stable),
            progress_deadline: deadline,
            on_failure: rollout.on_failure,
            attempt: rollout.attempt,
            holds_level: rollout.hold_feature_level && is_bootstrapped,
            windows: Windows::read(&rollout.maintenance_windows, read.problems),
            release: Release::of(spec),
        }
    }
}
