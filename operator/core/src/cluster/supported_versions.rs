//! The oldest brokers that this operator manages. Pure.

use operator_api::MqttCluster;

use super::{Problem, ProblemReason};
use crate::rollout::is_at_least;

/// The previous release.
const OLDEST_VERSION: &str = "0.4.0";
/// Its feature level. The status shows no lower one, unless an earlier operator wrote it.
pub(super) const OLDEST_LEVEL: i64 = 10;
/// The first version whose brokers rise to that level whatever their cap.
const FLOOR_VERSION: &str = "0.5.0";

/// Checks that the operator can run the brokers that the spec asks for.
///
/// # Errors
/// The version is too old, or its brokers would stay at too low a feature level.
pub fn check_wanted(cluster: &MqttCluster) -> Result<(), Problem> {
    let version = &cluster.spec.version;
    let cap = cluster.spec.broker_config.get("cluster");
    let cap = cap.and_then(|table| table["feature_level_max"].as_i64());
    let level = cluster.status.as_ref().and_then(|status| status.feature_level);
    let message = if !is_at_least(version, OLDEST_VERSION) {
        format!(
            "this operator manages brokers from {OLDEST_VERSION}, and spec.version is {version}: set \
             a later version"
        )
    } else if !is_at_least(version, FLOOR_VERSION)
        && cap.is_some_and(|cap| cap < OLDEST_LEVEL)
        && level < Some(OLDEST_LEVEL)
    {
        format!(
            "this operator needs feature level {OLDEST_LEVEL}: raise or remove \
             brokerConfig.cluster.feature_level_max"
        )
    } else {
        return Ok(());
    };
    Err(Problem::new(ProblemReason::InvalidValue, message))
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
    fn a_cap_is_refused_if_it_would_keep_the_brokers_below_the_oldest_level() {
        for (version, cap, level, is_refused) in [
            ("0.4.0", 9, None, true),
            ("0.4.0", 10, None, false),
            ("0.4.0", 1, Some(10), false),
            ("0.5.0", 9, None, false),
        ] {
            let config = format!("brokerConfig: {{cluster: {{feature_level_max: {cap}}}}}");
            let mut object = cluster(&format!("{{version: {version}, {config}}}"));
            object.status = Some(MqttClusterStatus { feature_level: level, ..Default::default() });
            assert_eq!(check_wanted(&object).is_err(), is_refused, "{version}, {cap}, {level:?}");
        }
    }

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
