//! A cluster's StatefulSet. Its name is fixed, and only the rollout planner replaces pods. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    Affinity, ConfigMapProjection, KeyToPath, LocalObjectReference, PersistentVolumeClaim,
    PersistentVolumeClaimSpec, PodAffinityTerm, PodAntiAffinity, PodSpec, PodTemplateSpec,
    ProjectedVolumeSource, SecretProjection, TopologySpreadConstraint, Volume, VolumeProjection,
    VolumeResourceRequirements, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use operator_api::cluster::WhenDeleted;

use super::container::{DATA_VOLUME, SETTINGS_VOLUME};
use super::{
    BuildFacts, config_map, container, metadata, peer_discovery, pod_security, pod_template,
    requests, workers,
};
use crate::cluster::names::{CONFIG_DIGEST_ANNOTATION, REPLICAS_MAX, VERSION_ANNOTATION};
use crate::cluster::{SecretFiles, ValidatedCluster};

/// The time for a broker to drain its clients and transfer leadership.
const TERMINATION_GRACE_SECONDS: i64 = 60;
/// Only the broker's group can read the files.
const FILE_MODE: i32 = 0o440;
/// After a rollback, these make the 0.4.0 operator keep the default requests and workers.
const DEFAULTS_ANNOTATIONS: [&str; 2] =
    ["mqtt.dunlin.io/default-requests", "mqtt.dunlin.io/derived-workers"];
/// The topology key for nodes.
const NODE_LABEL: &str = "kubernetes.io/hostname";

pub(super) fn build(cluster: &ValidatedCluster, facts: &BuildFacts) -> StatefulSet {
    let when_deleted = match cluster.storage.when_deleted {
        WhenDeleted::Retain => "Retain",
        WhenDeleted::Delete => "Delete",
    };
    let mut metadata = metadata(cluster, cluster.names.stateful_set());
    let mut template = pod_template::merge_overlay(template(cluster, facts), &cluster.pod_template);
    let marks = DEFAULTS_ANNOTATIONS.map(|name| (name.into(), "true".into()));
    metadata.annotations.get_or_insert_default().extend(marks);
    template.spec.iter_mut().for_each(requests::add_default_requests);
    if !cluster.broker_config.contains_key("workers") {
        template.spec.iter_mut().for_each(workers::set_worker_count);
    }
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(facts.replicas.into()),
            service_name: Some(cluster.names.headless_service()),
            // Brokers need each other to become ready, so none may wait for another.
            pod_management_policy: Some("Parallel".into()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".into()),
                rolling_update: None,
            }),
            selector: selector(cluster),
            template,
            volume_claim_templates: Some(vec![volume_claim(cluster, facts)]),
            persistent_volume_claim_retention_policy: Some(
                StatefulSetPersistentVolumeClaimRetentionPolicy {
                    when_deleted: Some(when_deleted.into()),
                    when_scaled: Some("Retain".into()),
                },
            ),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

fn selector(cluster: &ValidatedCluster) -> LabelSelector {
    LabelSelector {
        match_labels: Some(cluster.names.selector_labels()),
        ..LabelSelector::default()
    }
}

fn template(cluster: &ValidatedCluster, facts: &BuildFacts) -> PodTemplateSpec {
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(cluster.names.labels()),
            annotations: Some(BTreeMap::from([
                (CONFIG_DIGEST_ANNOTATION.to_owned(), facts.configuration.digest.clone()),
                (VERSION_ANNOTATION.to_owned(), cluster.version.clone()),
            ])),
            ..ObjectMeta::default()
        }),
        spec: Some(pod(cluster)),
    }
}

fn pod(cluster: &ValidatedCluster) -> PodSpec {
    let pull_secrets: Vec<_> = cluster
        .pull_secrets
        .iter()
        .map(|name| LocalObjectReference { name: name.clone() })
        .collect();
    let token = peer_discovery::token_volume(cluster);
    PodSpec {
        service_account_name: Some(cluster.names.stateful_set()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(TERMINATION_GRACE_SECONDS),
        image_pull_secrets: (!pull_secrets.is_empty()).then_some(pull_secrets),
        security_context: Some(pod_security(cluster)),
        containers: vec![container::build(cluster)],
        volumes: Some([config_volume(cluster)].into_iter().chain(token).collect()),
        topology_spread_constraints: Some(vec![
            spread_constraint(cluster, "topology.kubernetes.io/zone"),
            spread_constraint(cluster, NODE_LABEL),
        ]),
        affinity: Some(anti_affinity(cluster)),
        ..PodSpec::default()
    }
}

/// Preferred anti-affinity between brokers. The spread constraints are not enough, because the
/// scheduler ignores both for nodes without a zone.
fn anti_affinity(cluster: &ValidatedCluster) -> Affinity {
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(selector(cluster)),
        topology_key: NODE_LABEL.into(),
        ..PodAffinityTerm::default()
    };
    let preferred = vec![WeightedPodAffinityTerm { weight: 100, pod_affinity_term }];
    let apart = PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(preferred),
        ..PodAntiAffinity::default()
    };
    Affinity { pod_anti_affinity: Some(apart), ..Affinity::default() }
}

fn spread_constraint(cluster: &ValidatedCluster, topology_key: &str) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: topology_key.into(),
        when_unsatisfiable: "ScheduleAnyway".into(),
        label_selector: Some(selector(cluster)),
        ..TopologySpreadConstraint::default()
    }
}

/// One volume for configuration, certificates and trust anchors, so that they change together.
///
/// It lists the peer Secret of every possible ordinal. Otherwise scaling would change the pod
/// template and restart all brokers.
fn config_volume(cluster: &ValidatedCluster) -> Volume {
    let names = &cluster.names;
    let mut sources = vec![
        from_config_map(
            names.config_map(),
            &[
                (config_map::BROKER_TOML, "broker.toml"),
                (config_map::CLIENT_CA, "tls/trust/client-ca.crt"),
                (config_map::ADMIN_CA, "tls/trust/admin-ca.crt"),
                (config_map::ROOT_CA, "tls/trust/ca.crt"),
            ],
        ),
        from_secret(names.server_secret(), "tls/server", false, &["tls.crt", "tls.key"]),
    ];
    sources.extend((0..REPLICAS_MAX).map(|ordinal| {
        let dir = format!("tls/peer/{ordinal}");
        from_secret(names.peer_secret(ordinal), &dir, true, &["tls.crt", "tls.key", "ca.crt"])
    }));
    let of_sources = (!SecretFiles::of(cluster).is_empty()).then(|| names.copies_secret());
    // The integration Secret is always listed, so that adding the first sink restarts no broker.
    for name in of_sources.into_iter().chain([names.integration_secret()]) {
        let copies = SecretProjection { name, items: None, optional: Some(true) };
        sources.push(VolumeProjection { secret: Some(copies), ..VolumeProjection::default() });
    }
    Volume {
        name: SETTINGS_VOLUME.into(),
        projected: Some(ProjectedVolumeSource {
            default_mode: Some(FILE_MODE),
            sources: Some(sources),
        }),
        ..Volume::default()
    }
}

fn from_config_map(name: String, items: &[(&str, &str)]) -> VolumeProjection {
    VolumeProjection {
        config_map: Some(ConfigMapProjection {
            name,
            items: Some(items.iter().map(|(key, path)| item(key, path)).collect()),
            optional: None,
        }),
        ..VolumeProjection::default()
    }
}

fn from_secret(name: String, dir: &str, optional: bool, keys: &[&str]) -> VolumeProjection {
    VolumeProjection {
        secret: Some(SecretProjection {
            name,
            items: Some(keys.iter().map(|key| item(key, &format!("{dir}/{key}"))).collect()),
            optional: optional.then_some(true),
        }),
        ..VolumeProjection::default()
    }
}

fn item(key: &str, path: &str) -> KeyToPath {
    KeyToPath { key: key.to_owned(), path: path.to_owned(), mode: None }
}

/// The volume claim template, with the StatefulSet's original size. Expansion is applied to the
/// PVCs directly.
fn volume_claim(cluster: &ValidatedCluster, facts: &BuildFacts) -> PersistentVolumeClaim {
    let size = facts.existing_volume_size.as_ref().unwrap_or(&cluster.storage.size);
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(DATA_VOLUME.into()),
            labels: Some(cluster.names.labels()),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".into()]),
            storage_class_name: cluster.storage.class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), Quantity(size.clone()))])),
                limits: None,
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
