//! The oldest brokers that this operator manages. Pure.

use operator_api::MqttCluster;

use super::{Problem, ProblemReason};
use crate::rollout::is_at_least;

/// The previous release.
const OLDEST_VERSION: &str = "0.4.0";
/// Its feature level.
const OLDEST_LEVEL: i64 = 10;
/// The level of a new cluster, until its first leader raises it.
const INITIAL_LEVEL: i64 = 1;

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
/// The brokers are too old, or their feature level is kept too low.
pub fn check_running(cluster: &MqttCluster) -> Result<(), Problem> {
    let Some(status) = cluster.status.as_ref().filter(|it| it.founded) else { return Ok(()) };
    let version = status.version.as_ref().unwrap_or(&cluster.spec.version);
    let cap = cluster.spec.broker_config.get("cluster");
    let cap = cap.and_then(|it| it["feature_level_max"].as_i64());
    let is_held =
        cluster.spec.rollout.hold_feature_level || cap.is_some_and(|it| it < OLDEST_LEVEL);
    let step = match status.feature_level {
        _ if !is_at_least(version, OLDEST_VERSION) => format!(
            "the brokers run {version}: return to the {OLDEST_VERSION} operator, upgrade them to \
             {OLDEST_VERSION}, and release the feature level"
        ),
        Some(level) if is_held && level > INITIAL_LEVEL && level < OLDEST_LEVEL => format!(
            "the feature level is held at {level}, and this operator needs {OLDEST_LEVEL}: remove \
             rollout.holdFeatureLevel and brokerConfig.cluster.feature_level_max"
        ),
        _ => return Ok(()),
    };
    let message = format!(
        "{step}. Until then the brokers keep serving, but get no changes to users or ACLs, no \
         renewed certificates and no backups"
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
        const HOLD: &str = "rollout: {holdFeatureLevel: true}";
        const CAP: &str = "brokerConfig: {cluster: {feature_level_max: 9}}";
        for (running, level, fields, step) in [
            ("0.3.0", 9, "replicas: 3", Some("return to the 0.4.0 operator")),
            ("0.4.0", 9, HOLD, Some("remove rollout.holdFeatureLevel")),
            ("0.4.0", 9, CAP, Some("held at 9")),
            ("0.4.0", 9, "replicas: 3", None),
            ("0.4.0", 10, CAP, None),
            ("0.5.0-rc.1", 1, HOLD, None),
        ] {
            let mut object = cluster(&format!("{{version: 0.5.0, {fields}}}"));
            let (version, feature_level) = (Some(running.into()), Some(level));
            let status = MqttClusterStatus { version, feature_level, ..Default::default() };
            object.status = Some(MqttClusterStatus { founded: true, ..status });
            match (check_running(&object), step) {
                (Ok(()), None) => {}
                (Err(problem), Some(step)) if problem.message.contains(step) => {}
                (found, _) => panic!("{running} at {level} with {fields}: {found:?}"),
            }
        }
    }
}
