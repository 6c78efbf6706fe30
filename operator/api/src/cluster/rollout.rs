//! How brokers are replaced. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// How brokers are replaced.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Rollout {
    /// Whether nothing disruptive may be done; the status is still kept.
    pub paused: bool,
    /// How many clients are moved away each second before their broker is restarted or removed: it
    /// takes no new ones meanwhile, and is not restarted before all have gone. No effect where there
    /// is no other broker for them. It is also the pace at which the load is evened out. 0: the pace
    /// that moves all clients in ten minutes, and at least 200.
    #[schemars(range(min = 0, max = 100_000))]
    pub clients_moved_per_second: u32,
    /// Whether clients are moved after a rollout, a drain or a change of replicas, until each broker is
    /// within 20 % of its share. A pause and closed maintenance windows hold that back.
    pub rebalance: bool,
    /// How long a replaced broker must be well before the next one.
    #[schemars(schema_with = "schema::duration")]
    pub minimum_stable: String,
    /// How long a replaced broker may take to become ready, the pull of its image included. A broker
    /// that crashes, has no image or turns clients away fails after 30 seconds, if that is sooner.
    #[schemars(schema_with = "schema::duration")]
    pub progress_deadline: String,
    /// What is done when a replaced broker fails. Revert restores the version, image, resources,
    /// podTemplate and brokerConfig that ran before, and leaves the spec as it is. Stop leaves the
    /// failed broker for you to look at.
    pub on_failure: OnFailure,
    /// Raise this number to try a reverted or refused version again.
    #[schemars(range(max = 1_000_000))]
    pub attempt: u32,
    /// Whether the cluster stays at its present feature level, so that an upgrade can be taken back.
    /// Setting it and taking it away each restart the brokers, one at a time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hold_feature_level: bool,
    /// When brokers may be restarted; default: at any time. Repairs and reverts don't wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
}

/// A recurring time in which brokers may be restarted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When the window opens, as a cron schedule: `0 2 * * SAT` is each Saturday at 02:00.
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// How long it stays open; at least a minute.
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

/// What is done when a rollout fails.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// The brokers go back to the version before.
    Revert,
    /// The rollout stops.
    Stop,
}
