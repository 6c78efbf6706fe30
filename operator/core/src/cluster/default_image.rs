//! Resolves the default image repository to a sibling of the operator's. Pure.

use k8s_openapi::api::apps::v1::StatefulSet;
use operator_api::MqttCluster;
use operator_api::cluster::DEFAULT_IMAGE_REPOSITORY;

use super::build::CONTAINER_NAME;
use crate::rollout::History;

/// The cluster with `mqtt-broker` next to the operator's image in place of the default repository,
/// unless its brokers already run from that default.
#[must_use]
pub fn resolve(
    cluster: &MqttCluster,
    operator_image: &str,
    history: Option<&History>,
    existing: Option<&StatefulSet>,
) -> MqttCluster {
    let running = history.and_then(History::last_good_image).or_else(|| {
        let containers = &existing?.spec.as_ref()?.template.spec.as_ref()?.containers;
        containers.iter().find(|it| it.name == CONTAINER_NAME)?.image.clone()
    });
    let tag = running.as_deref().and_then(|image| image.strip_prefix(DEFAULT_IMAGE_REPOSITORY));
    let mut cluster = cluster.clone();
    let repository = &mut cluster.spec.image.repository;
    if *repository == DEFAULT_IMAGE_REPOSITORY && !tag.is_some_and(|it| it.starts_with([':', '@']))
    {
        let parent = operator_image.rfind('/').map_or("", |at| &operator_image[..=at]);
        *repository = format!("{parent}mqtt-broker");
    }
    cluster
}
