//! `spec.rollout`: rolling update settings. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// Rolling update settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Rollout {
    /// Pauses all disruptive operations. The status is still updated.
    pub paused: bool,
    /// The rate at which clients are rebalanced, or drained before a broker is restarted or
    /// removed. A draining broker accepts no new clients and restarts only when empty. No effect
    /// without another broker. 0: enough to move all clients in ten minutes, and at least 200.
    #[schemars(range(min = 0, max = 100_000))]
    pub clients_moved_per_second: u32,
    /// Whether to rebalance clients after a rollout, drain or scaling, until each broker is within
    /// 20 % of its share. Respects `paused` and maintenance windows.
    pub rebalance: bool,
    /// How long an updated broker must be healthy before the rollout continues.
    #[schemars(schema_with = "schema::duration")]
    pub minimum_stable: String,
    /// How long an updated broker may take to become ready, including the image pull. A broker that
    /// crashes, lacks its image or rejects clients fails after at most 30 seconds.
    #[schemars(schema_with = "schema::duration")]
    pub progress_deadline: String,
    /// The action when an updated broker fails. Revert rolls back version, image, resources,
    /// podTemplate and brokerConfig without changing the spec. Stop leaves the failed broker for
    /// inspection.
    pub on_failure: OnFailure,
    /// Increment to retry a version that was rolled back or rejected.
    #[schemars(range(max = 1_000_000))]
    pub attempt: u32,
    /// Pins the current feature level, so that an upgrade can be rolled back. Changing this field
    /// triggers a rolling update.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hold_feature_level: bool,
    /// When brokers may be restarted; default: any time. Repairs and rollbacks do not wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
}

/// A recurring period in which brokers may be restarted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When the window opens, as a cron schedule: `0 2 * * SAT` is each Saturday at 02:00.
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// The window's length, from `1m` to `31d`.
    #[schemars(schema_with = "schema::duration")]
    pub duration: String,
    /// The schedule's time zone, such as Europe/Berlin; default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            paused: false,
            clients_moved_per_second: 0,
            rebalance: true,
            minimum_stable: "10s".into(),
            progress_deadline: "5m".into(),
            on_failure: OnFailure::Revert,
            attempt: 0,
            hold_feature_level: false,
            maintenance_windows: Vec::new(),
        }
    }
}

/// The action when a rollout fails.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// Rolls back to the previous version.
    Revert,
    /// The rollout stops.
    Stop,
}
