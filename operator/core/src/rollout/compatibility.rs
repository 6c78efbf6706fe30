//! Version compatibility checks for upgrades and downgrades. Pure.

use operator_api::MqttCluster;
use operator_api::cluster::PlannedStep;

use super::persisted_state::{Attempt, History, Release};
use crate::cluster::{Problem, ProblemReason};

/// Major, minor and patch. A suffix does not affect compatibility.
fn parse_version(version: &str) -> Option<(u64, u64, u64)> {
    let version = semver::Version::parse(version.split('-').next()?).ok()?;
    Some((version.major, version.minor, version.patch))
}

/// Whether a broker binary's version is `version` or later.
#[must_use]
pub fn is_at_least(program: &str, version: &str) -> bool {
    program == version
        || parse_version(version).is_some_and(|version| parse_version(program) >= Some(version))
}

/// A minor version between two versions, as `0.2`; `None` if they are neighbours.
fn skipped_minor_version(from: &str, to: &str) -> Option<String> {
    let (from, to) = (parse_version(from)?, parse_version(to)?);
    let (low, high) = (from.min(to), from.max(to));
    match high.0 - low.0 {
        0 if high.1 - low.1 <= 1 => None,
        0 if from < to => Some(format!("{}.{}", low.0, low.1 + 1)),
        0 => Some(format!("{}.{}", high.0, high.1 - 1)),
        1 if high.1 == 0 => None,
        _ => Some(format!("{}.0", low.0 + 1)),
    }
}

impl History {
    /// Records the latest spec's image, and checks its version.
    ///
    /// # Errors
    /// The version can't read the cluster's data, or can't form a cluster with the running one.
    pub fn check_version(&mut self, cluster: &MqttCluster) -> Result<(), Problem> {
        let spec = &cluster.spec;
        let (image, number) = (Release::of(spec).image(), spec.rollout.attempt);
        self.asked.take_if(|asked| asked.image != image || asked.number > number);
        let insists = self.asked.get_or_insert(Attempt { image, number }).number < number;
        let status = cluster.status.as_ref().filter(|status| status.founded);
        let Some(from) = status.and_then(|status| status.version.as_deref()) else { return Ok(()) };
        let to = spec.version.as_str();
        if let Some(level) = self.max_readable_level(to).filter(|level| *level < self.level) {
            let message = format!(
                "version {to} reads feature level {level} at most, and the cluster has written \
                 level {}: set spec.version back to {from}, or restore an older backup into a new \
                 cluster",
                self.level
            );
            return Err(Problem::new(ProblemReason::DowngradeRefused, message));
        }
        let is_alone = spec.replicas == 1 && status.is_some_and(|status| status.brokers.len() <= 1);
        let is_near = self
            .last_good_version()
            .is_some_and(|proven| skipped_minor_version(proven, to).is_none());
        match skipped_minor_version(from, to).filter(|_| !insists && !is_alone && !is_near) {
            None => Ok(()),
            Some(between) => {
                let message = format!(
                    "only consecutive minor versions can form a cluster, and {to} is too far from \
                     {from}: roll out {between} first. If the changelog allows the skip, set \
                     spec.rollout.attempt to {}",
                    number.saturating_add(1)
                );
                Err(Problem::new(ProblemReason::VersionSkipRefused, message))
            }
        }
    }

    /// The highest feature level that a version can read. No version reads more than a later one.
    fn max_readable_level(&self, version: &str) -> Option<u32> {
        self.levels.get(version).copied().or_else(|| {
            let own = parse_version(version)?;
            let later = self.levels.iter().filter(|(other, _)| parse_version(other) > Some(own));
            later.map(|(_, level)| *level).min()
        })
    }

    /// The plan's warning if the feature level will or may rise once all brokers run `version`.
    pub(super) fn level_rise_warning(
        &self,
        version: &str,
        cap: Option<u32>,
    ) -> Option<PlannedStep> {
        let level = self.level;
        let highest = self.max_readable_level(version).into_iter().chain(cap).min();
        if level == 0 || highest.is_some_and(|highest| highest <= level) {
            return None;
        }
        let (reason, what) = match highest.filter(|_| self.levels.contains_key(version)) {
            Some(highest) => {
                ("NoWayBack", format!("the feature level rises from {level} to {highest}"))
            }
            None => ("NewVersion", format!("{version} may raise the feature level above {level}")),
        };
        Some(PlannedStep {
            action: "RaiseFeatureLevel".to_owned(),
            broker: None,
            reason: reason.to_owned(),
            message: format!(
                "{what}, which prevents a rollback to older versions; \
                 spec.rollout.holdFeatureLevel keeps rollback possible"
            ),
        })
    }

    /// The compatibility reason and message that the plan shows for an accepted version change.
    pub(super) fn compatibility(&self, from: &str, to: &str) -> (&'static str, String) {
        if from == to {
            ("Compatible", format!("the version stays {to}"))
        } else if let Some(between) = skipped_minor_version(from, to) {
            ("CompatibilityUnknown", format!("{from} to {to} skips {between}"))
        } else if parse_version(to) < parse_version(from) && !self.levels.contains_key(to) {
            let level = self.level;
            ("CompatibilityUnknown", format!("{to} is older and must read feature level {level}"))
        } else {
            ("Compatible", format!("{to} is compatible with {from}"))
        }
    }
}
