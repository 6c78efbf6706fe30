//! Derives the number of workers from a broker pod's CPU and memory. Pure.
//!
//! A broker's own default is one worker per visible core, which means the node's cores unless the
//! pod has a CPU limit.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, EnvVar, PodSpec};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use operator_api::measure;

use super::container::CONTAINER_NAME;
use crate::capacity::worker_count;

/// Overrides `workers` in `broker.toml`, in every version of the broker.
const VARIABLE: &str = "DUNLIN_WORKERS";

fn has_worker_count(container: &Container) -> bool {
    container.env.iter().flatten().any(|variable| variable.name == VARIABLE)
}

/// Sets the number of workers, unless `podTemplate` has set it. The CPU limit counts, or else the
/// request. The container's amounts take precedence over those of the whole pod.
pub(super) fn set_worker_count(pod: &mut PodSpec) {
    let broker = pod.containers.iter_mut().find(|container| container.name == CONTAINER_NAME);
    let Some(broker) = broker.filter(|broker| !has_worker_count(broker)) else { return };
    let resources = || broker.resources.iter().chain(&pod.resources);
    let limit = |name: &str| resources().find_map(|it| milli_amount(it.limits.as_ref()?, name));
    let request = resources().find_map(|it| milli_amount(it.requests.as_ref()?, "cpu"));
    let millicores = limit("cpu").or(request).unwrap_or(0);
    let count = worker_count(millicores, limit("memory").map(|amount| amount / 1000));
    let variable =
        EnvVar { name: VARIABLE.into(), value: Some(count.to_string()), value_from: None };
    broker.env.get_or_insert_default().push(variable);
}

/// A resource's amount in thousandths; `None` if it is missing or 0, which Kubernetes treats alike.
fn milli_amount(amounts: &BTreeMap<String, Quantity>, name: &str) -> Option<u64> {
    let billionths = measure::quantity(&amounts.get(name)?.0)?;
    u64::try_from(billionths / 1_000_000).ok().filter(|amount| *amount > 0)
}
