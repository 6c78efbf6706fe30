//! The last accepted spec, stored in the brokers' ConfigMap. The cluster keeps running with it
//! while an edit is invalid, even across operator restarts. Pure.

use k8s_openapi::api::core::v1::ConfigMap;
use operator_api::{MqttCluster, MqttClusterSpec};
use serde::{Deserialize, Serialize};

use super::build::ACCEPTED;
use crate::rollout::History;

#[derive(Serialize, Deserialize)]
struct Accepted {
    generation: Option<i64>,
    spec: MqttClusterSpec,
    #[serde(default)]
    history: History,
}

/// Serialises a validated spec and its rollout history as JSON.
#[must_use]
pub fn serialize(cluster: &MqttCluster, history: &History) -> String {
    let (spec, history) = (cluster.spec.clone(), history.clone());
    let accepted = Accepted { generation: cluster.metadata.generation, spec, history };
    serde_json::to_string(&accepted).unwrap_or_default()
}

/// The cluster with the spec, and its generation, that was last accepted; `None` when the ConfigMap
/// is another cluster's or holds none.
#[must_use]
pub fn last_accepted(cluster: &MqttCluster, config_map: &ConfigMap) -> Option<MqttCluster> {
    let accepted = read(cluster, config_map)?;
    let mut cluster = cluster.clone();
    cluster.metadata.generation = accepted.generation;
    cluster.spec = accepted.spec;
    crate::lenient_decode::mark_readable(&mut cluster.metadata);
    Some(cluster)
}

/// An unreadable cluster with the last accepted spec in place of its incomplete one. Certificates
/// that either spec revokes are revoked, and readable `allowedNamespaces` apply. `None` as for [`last_accepted`].
#[must_use]
pub fn with_accepted_spec(cluster: &MqttCluster, config_map: &ConfigMap) -> Option<MqttCluster> {
    let mut spec = read(cluster, config_map)?.spec;
    for revoked in cluster.spec.tls.revocation.iter().flat_map(|it| &it.certificates) {
        let all = &mut spec.tls.revocation.get_or_insert_default().certificates;
        if all.iter().all(|it| it.serial_number != revoked.serial_number) {
            all.push(revoked.clone());
        }
    }
    if !crate::lenient_decode::is_dropped(&cluster.metadata, "spec.allowedNamespaces") {
        spec.allowed_namespaces.clone_from(&cluster.spec.allowed_namespaces);
    }
    let mut cluster = cluster.clone();
    cluster.spec = spec;
    Some(cluster)
}

/// The history of the cluster's rollouts; `None` as for [`last_accepted`].
#[must_use]
pub fn history(cluster: &MqttCluster, config_map: &ConfigMap) -> Option<History> {
    Some(read(cluster, config_map)?.history)
}

fn read(cluster: &MqttCluster, config_map: &ConfigMap) -> Option<Accepted> {
    let uid = cluster.metadata.uid.as_ref()?;
    let owners = config_map.metadata.owner_references.as_ref()?;
    if !owners.iter().any(|owner| owner.uid == *uid) {
        return None;
    }
    serde_json::from_str(config_map.data.as_ref()?.get(ACCEPTED)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::{self, BuildFacts};
    use crate::cluster::configuration::{Placement, render};
    use crate::cluster::fixture::{cluster, validated};

    fn config_map(spec: &str) -> ConfigMap {
        let valid = validated(spec);
        let facts = BuildFacts {
            replicas: valid.replicas,
            configuration: render(&valid, &Placement::kubernetes(&valid)).unwrap(),
            trust: build::TrustAnchors::default(),
            accepted: serialize(&cluster(spec), &History::default()),
            existing_volume_size: None,
        };
        build::build(&valid, &facts).config_map
    }

    #[test]
    fn the_accepted_spec_is_read_back_with_its_generation() {
        let spec = "{version: 0.1.0, replicas: 5, podTemplate: {spec: {nodeName: a}}}";
        let mut edited = cluster("{version: 0.2.0}");
        edited.metadata.generation = Some(7);
        let recalled = last_accepted(&edited, &config_map(spec)).unwrap();
        assert_eq!(recalled.metadata.generation, Some(1));
        assert_eq!(recalled.spec, cluster(spec).spec);
        let history = History::default();
        assert_eq!(serialize(&recalled, &history), serialize(&cluster(spec), &history));
    }

    #[test]
    fn the_record_of_an_earlier_operator_has_an_empty_history() {
        let mut kept = config_map("{version: 0.1.0}");
        let earlier = r#"{"generation": 1, "spec": {"version": "0.1.0"}}"#;
        kept.data.as_mut().unwrap().insert(ACCEPTED.into(), earlier.into());
        assert_eq!(history(&cluster("{version: 0.1.0}"), &kept), Some(History::default()));
    }

    #[test]
    fn the_accepted_spec_of_an_earlier_cluster_of_the_same_name_is_ignored() {
        let mut recreated = cluster("{version: 0.1.0}");
        recreated.metadata.uid = Some("another".into());
        assert_eq!(last_accepted(&recreated, &config_map("{version: 0.1.0}")), None);
    }
}
