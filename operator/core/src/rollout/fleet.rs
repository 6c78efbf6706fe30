//! The other clusters of an operator, as one cluster's rollout sees them. Pure.

use jiff::Timestamp;
use operator_api::cluster::MqttClusterSpec;

use super::history::{History, Release};
use crate::cluster::{Problem, ProblemReason};

/// The other clusters, and the limit that they share with this one.
#[derive(Clone, Debug)]
pub struct Others<'a> {
    /// Their histories, by `namespace/name`.
    pub clusters: Vec<(&'a str, &'a History)>,
    /// How many clusters may restart brokers at the same time; at least 1.
    pub limit: usize,
    /// Whether the operator has read all its namespaces.
    pub are_all_known: bool,
}

impl Others<'_> {
    /// No other cluster.
    pub const NONE: Self = Self { clusters: Vec::new(), limit: 1, are_all_known: true };

    /// Why this cluster can't have a turn now, in words.
    pub(super) fn occupied(&self, now: Timestamp) -> Option<String> {
        if !self.are_all_known {
            return Some("the operator is still reading its other namespaces".to_owned());
        }
        let has_turn = |history: &History| history.turn.is_some_and(|turn| turn.until > now);
        let rolling = self.clusters.iter().filter(|(_, history)| has_turn(history));
        let names: Vec<&str> = rolling.map(|(name, _)| *name).collect();
        (names.len() >= self.limit).then(|| {
            let (names, limit) = (names.join(", "), self.limit);
            format!("it is the turn of {names} (concurrentRollouts is {limit})")
        })
    }

    /// Why a cluster keeps its old release: the spec's image failed elsewhere, and no broker here has
    /// it yet.
    #[must_use]
    pub fn withhold(&self, own: &History, spec: &MqttClusterSpec) -> Option<Problem> {
        if own.is_mixed || own.is_reverted() || own.outgrown().is_some() {
            return None;
        }
        let message = self.warning(own, &Release::of(spec).image(), spec.rollout.attempt)?;
        Some(Problem::new(ProblemReason::ImageFailedElsewhere, message))
    }

    /// Says where a new image failed, unless the user insists on it. An attempt that is raised in all
    /// clusters at once counts only until it has failed in one.
    pub(super) fn warning(&self, own: &History, image: &str, attempt: u32) -> Option<String> {
        own.proven.as_ref().filter(|proven| proven.release.image() != image)?;
        let failures = self.clusters.iter().filter_map(|(name, history)| {
            Some((history.failed.as_ref().filter(|failed| failed.image == image)?.number, name))
        });
        let (failed, name) = failures.max()?;
        let spent = failed.max(own.asked.as_ref().map_or(attempt, |asked| asked.number));
        (attempt <= spent).then(|| {
            format!(
                "the image {image} failed in {name}, so it is not rolled out here: choose another \
                 version, or set spec.rollout.attempt to {} to try it anyway",
                spent.saturating_add(1)
            )
        })
    }
}
