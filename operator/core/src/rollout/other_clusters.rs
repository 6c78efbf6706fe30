//! Coordinates rollouts across an operator's clusters. Pure.
//!
//! Each namespace is a tenant. Clusters in one namespace wait for each other unconditionally, but
//! one tenant can delay another only briefly.

use std::collections::BTreeSet;

use jiff::Timestamp;
use operator_api::MqttClusterSpec;

use super::persisted_state::{History, Release};
use crate::cluster::{Problem, ProblemReason};

/// The other clusters, and the limit that they share with this one.
#[derive(Clone, Debug)]
pub struct OtherClusters<'a> {
    /// This cluster's namespace.
    pub namespace: &'a str,
    /// Their histories, by `namespace/name`.
    pub clusters: Vec<(&'a str, &'a History)>,
    /// How many clusters may restart brokers at the same time; at least 1.
    pub limit: usize,
    /// Whether the operator has read all its namespaces.
    pub are_all_known: bool,
}

impl OtherClusters<'_> {
    /// No other cluster.
    pub const NONE: Self =
        Self { namespace: "", clusters: Vec::new(), limit: 1, are_all_known: true };

    /// Why this cluster cannot get a rollout slot now.
    pub(super) fn slot_wait_reason(&self, now: Timestamp) -> Option<String> {
        if !self.are_all_known {
            return Some("the operator is still reading its other namespaces".to_owned());
        }
        let rolling = self.clusters.iter().filter(|(name, history)| {
            history.turn.is_some_and(|turn| {
                let for_others = turn.for_others.filter(|_| namespace(name) != self.namespace);
                for_others.unwrap_or(turn.until) > now
            })
        });
        let names: Vec<&str> = rolling.map(|(name, _)| *name).collect();
        (names.len() >= self.limit).then(|| {
            let (names, limit) = (names.join(", "), self.limit);
            format!("a rollout is in progress in {names} (concurrentRollouts is {limit})")
        })
    }

    /// Why a cluster keeps its old release: the spec's image failed elsewhere, and no broker here has
    /// it yet.
    #[must_use]
    pub fn check_failed_image(&self, own: &History, spec: &MqttClusterSpec) -> Option<Problem> {
        if own.is_mixed || own.is_rolled_back() || own.incompatible_last_good().is_some() {
            return None;
        }
        let message = self.warning(own, &Release::of(spec).image(), spec.rollout.attempt)?;
        Some(Problem::new(ProblemReason::ImageFailedElsewhere, message))
    }

    /// Reports where a new image failed, unless the user forces it. An attempt raised in all
    /// clusters at once forces it only until it fails in one.
    pub(super) fn warning(&self, own: &History, image: &str, attempt: u32) -> Option<String> {
        own.proven.as_ref().filter(|proven| proven.release.image() != image)?;
        let (failed, name) = self.image_failures(image).into_iter().max()?;
        let spent = failed.max(own.asked.as_ref().map_or(attempt, |asked| asked.number));
        (attempt <= spent).then(|| {
            format!(
                "the image {image} failed in {name}, so it is not rolled out here: choose another \
                 version, or set spec.rollout.attempt to {} to try it anyway",
                spent.saturating_add(1)
            )
        })
    }

    /// The relevant failures of an image, as attempt and cluster. Failures in other tenants count
    /// only if several tenants have them and the image is healthy nowhere.
    fn image_failures(&self, image: &str) -> Vec<(u32, &str)> {
        let failures = self.clusters.iter().filter_map(|(name, history)| {
            Some((history.failed.as_ref().filter(|failed| failed.image == image)?.number, *name))
        });
        let mut failures: Vec<_> = failures.collect();
        let tenants: BTreeSet<_> = failures.iter().map(|(_, name)| namespace(name)).collect();
        let mut proven = self.clusters.iter().filter_map(|(_, history)| history.proven.as_ref());
        if tenants.len() < 2 || proven.any(|proven| proven.release.image() == image) {
            failures.retain(|(_, name)| namespace(name) == self.namespace);
        }
        failures
    }
}

fn namespace(cluster: &str) -> &str {
    cluster.split_once('/').map_or(cluster, |(namespace, _)| namespace)
}
