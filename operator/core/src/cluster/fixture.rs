//! Test fixtures: validated clusters from YAML.

use operator_api::MqttCluster;

use super::{ClusterFacts, Platform, ValidatedCluster, validate};

/// The object `iot/fleet` with a spec in YAML.
pub(crate) fn cluster(spec: &str) -> MqttCluster {
    let mut cluster = MqttCluster::new("fleet", serde_yaml::from_str(spec).expect("spec"));
    cluster.metadata.namespace = Some("iot".into());
    cluster.metadata.uid = Some("0b1c5f0e-0000-4000-8000-000000000001".into());
    cluster.metadata.generation = Some(1);
    cluster
}

/// Default validation inputs.
pub(crate) fn facts() -> ClusterFacts {
    ClusterFacts {
        cluster_id: "01KABCDEF".into(),
        platform: Platform::Kubernetes {
            operator_namespace: "dunlin-system".into(),
            assigns_users: false,
        },
        cluster_domain: "cluster.local".into(),
        is_bootstrapped: true,
        ..ClusterFacts::default()
    }
}

/// The validated cluster `iot/fleet`.
pub(crate) fn validated(spec: &str) -> ValidatedCluster {
    validate(&cluster(spec), &facts()).expect("valid")
}
