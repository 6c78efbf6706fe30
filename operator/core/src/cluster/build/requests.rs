//! Default resource requests for brokers. Pure.

use k8s_openapi::api::core::v1::PodSpec;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::container::CONTAINER_NAME;

const DEFAULTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "256Mi")];

/// Adds a request for each resource with no request or limit. Kubernetes defaults a request to its
/// limit.
pub(super) fn add_default_requests(pod: &mut PodSpec) {
    // The containers' requests must not exceed those of the whole pod.
    if pod.resources.is_some() {
        return;
    }
    for broker in pod.containers.iter_mut().filter(|container| container.name == CONTAINER_NAME) {
        let resources = broker.resources.get_or_insert_default();
        for (name, amount) in DEFAULTS {
            if !resources.limits.iter().any(|limits| limits.contains_key(name)) {
                let requests = resources.requests.get_or_insert_default();
                requests.entry(name.to_owned()).or_insert_with(|| Quantity(amount.to_owned()));
            }
        }
    }
}
