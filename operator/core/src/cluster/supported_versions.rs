//! The oldest brokers that this operator manages. Pure.

use operator_api::MqttCluster;

use super::{Problem, ProblemReason};
use crate::rollout::is_at_least;

/// The previous release.
const OLDEST_VERSION: &str = "0.4.0";
/// Its feature level. The status shows no lower one, unless an earlier operator wrote it.
pub(super) const OLDEST_LEVEL: i64 = 10;

/// Checks that the operator can run the brokers of `spec.version`.
///
/// # Errors
/// The version is too old.
pub fn check_wanted(version: &str) -> Result<(), Problem> {
    let message = format!(
        "this operator manages brokers from {OLDEST_VERSION}, and spec.version is {version}: set a \
         later version"
    );
    let problem = Problem::new(ProblemReason::InvalidValue, message);
    is_at_least(version, OLDEST_VERSION).then_some(()).ok_or(problem)
}

/// Checks that the operator can manage a cluster as it runs now. It must not touch an older one,
/// whose brokers could reject its configuration, or ignore a restriction in its policy.
///
/// # Errors
/// The brokers are too old, or their feature level is too low.
pub fn check_running(cluster: &MqttCluster) -> Result<(), Problem> {
    let Some(status) = cluster.status.as_ref().filter(|it| it.founded) else { return Ok(()) };
    let version = status.version.as_ref().unwrap_or(&cluster.spec.version);
    // Only a value that an older cluster can have counts. Level 1 is that of a new cluster.
    let is_older = is_at_least(OLDEST_VERSION, version) && !is_at_least(version, OLDEST_VERSION);
    let state = match status.feature_level {
        _ if is_older => format!("the brokers run {version}"),
        Some(level @ 2..OLDEST_LEVEL) => format!("the feature level is {level}"),
        _ => return Ok(()),
    };
    let message = format!(
        "{state}: return to the {OLDEST_VERSION} operator, upgrade the cluster to {OLDEST_VERSION}, and let \
         its feature level rise to {OLDEST_LEVEL}. Until then the brokers keep serving, but get no \
         changes to users or ACLs, no renewed certificates and no backups"
    );
    Err(Problem::new(ProblemReason::BrokersTooOld, message))
}

#[cfg(test)]
mod tests {
    use operator_api::MqttClusterStatus;

    use super::*;
    use crate::cluster::fixture::cluster;

    #[test]
    fn a_cluster_is_left_alone_until_it_runs_the_previous_release_at_its_level() {
        for (running, level, state) in [
            ("0.3.0", Some(9), Some("the brokers run 0.3.0: return to the 0.4.0 operator")),
            ("0.1.0", None, Some("the brokers run 0.1.0")),
            ("0.4.0", Some(9), Some("the feature level is 9: return to the 0.4.0 operator")),
            ("0.4.0", Some(10), None),
            ("0.5.0-rc.1", None, None),
            ("not a version", Some(1), None),
        ] {
            let mut object = cluster("{version: 0.5.0}");
            let (version, feature_level) = (Some(running.into()), level);
            let status = MqttClusterStatus { version, feature_level, ..Default::default() };
            object.status = Some(MqttClusterStatus { founded: true, ..status });
            match (check_running(&object), state) {
                (Ok(()), None) => {}
                (Err(problem), Some(state)) if problem.message.starts_with(state) => {}
                (found, _) => panic!("{running} at {level:?}: {found:?}"),
            }
        }
    }
}
