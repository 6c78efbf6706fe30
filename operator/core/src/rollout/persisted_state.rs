//! Rollout state that cannot be derived from the brokers. A platform persists it before acting on
//! it. Pure.

use std::collections::BTreeMap;

use broker_admin_api::Connects;
use jiff::Timestamp;
use operator_api::cluster::{Image, Resources};
use operator_api::{MqttCluster, MqttClusterSpec};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::health_check::{Failure, Suspect};
use super::input::Observed;

/// How many versions' feature levels are kept. The lowest level is evicted first.
const LEVELS_MAX: usize = 16;

/// The spec fields that are rolled back together, as an old version may reject new settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    pub(super) version: String,
    image: Image,
    resources: Resources,
    pod_template: Map<String, Value>,
    broker_config: Map<String, Value>,
}

impl Release {
    /// The release in a spec.
    #[must_use]
    pub fn of(spec: &MqttClusterSpec) -> Self {
        Self {
            version: spec.version.clone(),
            image: spec.image.clone(),
            resources: spec.resources.clone(),
            pod_template: spec.pod_template.clone(),
            broker_config: spec.broker_config.clone(),
        }
    }

    pub(super) fn image(&self) -> String {
        self.image.reference(&self.version)
    }
}

/// The last release that was healthy on all brokers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Proven {
    pub(super) release: Release,
    /// The highest feature level that it reads.
    pub(super) level: u32,
}

/// A release that was rolled back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Reverted {
    pub(super) release: Release,
    pub(super) attempt: u32,
    pub(super) failure: Failure,
}

/// An image, and `rollout.attempt` at the time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) image: String,
    pub(super) number: u32,
}

/// A cluster's permission to restart brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RolloutSlot {
    /// How many brokers were outdated when it was last extended.
    pub(super) outdated: usize,
    pub(super) until: Timestamp,
    /// Until when other namespaces wait for the slot; `None` if an older operator wrote it.
    #[serde(default, rename = "forOthers")]
    pub(super) for_others: Option<Timestamp>,
}

/// One cluster's rollout history. It does not change while the cluster is idle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct History {
    pub(super) proven: Option<Proven>,
    /// Whether a broker got another release since the last rollout ended.
    pub(super) is_mixed: bool,
    /// The old brokers' counters when the first new broker appeared.
    pub(super) baseline: BTreeMap<String, Connects>,
    pub(super) suspect: Option<Suspect>,
    /// Whether the rollout awaits a window or user action, after its new brokers have settled.
    pub(super) is_resting: bool,
    /// An outdated broker that is ready but not settled, and since when.
    pub(super) straggler: Option<(String, Timestamp)>,
    pub(super) reverted: Option<Reverted>,
    /// The latest spec's image, with the attempt at which it was first requested.
    pub(super) asked: Option<Attempt>,
    /// The last image that failed here. It warns other clusters until it works here.
    pub(super) failed: Option<Attempt>,
    pub(super) turn: Option<RolloutSlot>,
    /// The cluster's feature level.
    pub(super) level: u32,
    /// The highest feature level of each version that ran here.
    pub(super) levels: BTreeMap<String, u32>,
    /// Whether `storage.className` was ever edited. Until then, adopted volumes keep their class.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaces_volumes: bool,
    /// After a rollback, this makes the 0.4.0 operator keep the default of `wss` listeners.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    suits_browsers: bool,
}

impl History {
    /// Records the latest valid spec. A new release or attempt clears a rollback.
    pub fn accept_spec(&mut self, spec: &MqttClusterSpec) {
        self.suits_browsers = true;
        self.reverted.take_if(|reverted| {
            reverted.release != Release::of(spec) || reverted.attempt != spec.rollout.attempt
        });
    }

    /// Whether the spec's release was rolled back.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.reverted.is_some()
    }

    /// The last version that was healthy on all brokers.
    #[must_use]
    pub fn last_good_version(&self) -> Option<&str> {
        self.proven.as_ref().map(|proven| proven.release.version.as_str())
    }

    /// The image of that version.
    pub(crate) fn last_good_image(&self) -> Option<String> {
        self.proven.as_ref().map(|proven| proven.release.image())
    }

    /// The cluster's feature level; 0 before a broker has reported it.
    #[must_use]
    pub const fn level(&self) -> u32 {
        self.level
    }

    /// A copy of the cluster with the last known good release, if there is one.
    #[must_use]
    pub fn with_last_good_release(&self, cluster: &MqttCluster) -> MqttCluster {
        let mut cluster = cluster.clone();
        if let Some(proven) = &self.proven {
            let spec = &mut cluster.spec;
            Release {
                version: spec.version,
                image: spec.image,
                resources: spec.resources,
                pod_template: spec.pod_template,
                broker_config: spec.broker_config,
            } = proven.release.clone();
        }
        cluster
    }

    /// The last good release, if it can't read the cluster's data any more.
    pub(super) fn incompatible_last_good(&self) -> Option<&Proven> {
        self.proven.as_ref().filter(|proven| proven.level < self.level)
    }

    /// Records the feature levels that the brokers report.
    pub(super) fn record_levels(&mut self, observed: &[Observed]) {
        for status in observed.iter().filter_map(|broker| broker.status.as_ref().ok()) {
            self.level = self.level.max(status.cluster_feature_level);
            if self.levels.len() >= LEVELS_MAX && !self.levels.contains_key(&status.version) {
                self.evict_unused_level(observed);
            }
            let known = self.levels.entry(status.version.clone()).or_default();
            *known = status.feature_level.max(*known);
        }
    }

    fn evict_unused_level(&mut self, observed: &[Observed]) {
        let runs = |version: &str| {
            observed.iter().any(|broker| broker.status.as_ref().is_ok_and(|s| s.version == version))
        };
        let past = self.levels.iter().filter(|(version, _)| !runs(version));
        if let Some(lowest) = past.min_by_key(|(_, level)| **level).map(|(key, _)| key.clone()) {
            self.levels.remove(&lowest);
        }
    }
}
