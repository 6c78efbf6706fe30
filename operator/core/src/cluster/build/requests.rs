//! Default resource requests for brokers. Pure.
//!
//! They are not a CRD default, which would apply to every stored cluster. Existing clusters do not
//! get them: new requests would restart the brokers, and a full node or a quota might reject them.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::container::CONTAINER_NAME;

/// Marks a StatefulSet that was created with default requests.
pub(super) const ANNOTATION: &str = "mqtt.dunlin.io/default-requests";
const DEFAULTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "256Mi")];

/// Whether brokers get default requests, according to the existing StatefulSet or, without one, an
/// orphaned broker `pod`.
#[must_use]
pub fn has_default_requests(existing: Option<&StatefulSet>, pod: Option<&Pod>) -> bool {
    if let Some(set) = existing {
        return set.metadata.annotations.iter().any(|all| all.contains_key(ANNOTATION));
    }
    let orphan = pod.filter(|pod| pod.metadata.owner_references.as_ref().is_none_or(Vec::is_empty));
    orphan.and_then(|pod| pod.spec.as_ref()).is_none_or(|spec| {
        let mut filled = spec.clone();
        add_default_requests(&mut filled);
        filled == *spec
    })
}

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

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Container;

    use super::*;

    #[test]
    fn an_orphaned_pod_without_requests_keeps_its_cluster_without_them() {
        let broker = Container { name: CONTAINER_NAME.into(), ..Container::default() };
        let spec = PodSpec { containers: vec![broker], ..PodSpec::default() };
        let mut pod = Pod { spec: Some(spec), ..Pod::default() };
        assert!(!has_default_requests(None, Some(&pod)));
        add_default_requests(pod.spec.as_mut().unwrap());
        assert!(has_default_requests(None, Some(&pod)));
    }
}
