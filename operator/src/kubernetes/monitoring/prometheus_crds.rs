//! The Prometheus operator's kinds, which are watched only while their CRDs are installed. IO.

use futures::FutureExt as _;
use kube::runtime::reflector::Store;
use kube::{Client, CustomResource, Resource as _};
use operator_api::kinds::Namespaced;
use operator_core::cluster::names::{MANAGED_BY_LABEL, MANAGER};
use operator_core::monitoring::{CustomObject, Installed};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::kubernetes::cache::Watches;

/// The spec of a PodMonitor, which is compared but never read.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug)]
#[kube(group = "monitoring.coreos.com", version = "v1", kind = "PodMonitor")]
#[kube(namespaced, schema = "disabled")]
pub(super) struct PodMonitorSpec(Value);

/// The spec of a PrometheusRule, which is compared but never read.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug)]
#[kube(group = "monitoring.coreos.com", version = "v1", kind = "PrometheusRule")]
#[kube(namespaced, schema = "disabled")]
pub(super) struct PrometheusRuleSpec(Value);

impl From<CustomObject> for PodMonitor {
    fn from(built: CustomObject) -> Self {
        Self { metadata: built.metadata, spec: PodMonitorSpec(built.spec) }
    }
}

impl From<CustomObject> for PrometheusRule {
    fn from(built: CustomObject) -> Self {
        Self { metadata: built.metadata, spec: PrometheusRuleSpec(built.spec) }
    }
}

/// Discovers which kinds are installed. Needs one request and no RBAC permission.
///
/// # Errors
/// The API server gave no usable answer.
pub(super) async fn discover(client: &Client) -> Result<Installed, kube::Error> {
    let resources = match client.list_api_group_resources(&PodMonitor::api_version(&())).await {
        Ok(list) => list.resources,
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        Err(error) => return Err(error),
    };
    let has = |kind: &str| resources.iter().any(|resource| resource.kind == kind);
    Ok(Installed {
        pod_monitors: has(&PodMonitor::kind(&())),
        rules: has(&PrometheusRule::kind(&())),
    })
}

/// The caches of the installed kinds. Their watches end when it is dropped.
pub(super) struct MonitoringCaches {
    pub(super) installed: Installed,
    pod_monitors: Option<Store<PodMonitor>>,
    rules: Option<Store<PrometheusRule>>,
    _watching: JoinSet<()>,
}

impl MonitoringCaches {
    pub(super) fn watch(mut watches: Watches, installed: Installed) -> Self {
        let own = format!("{MANAGED_BY_LABEL}={MANAGER}");
        Self {
            installed,
            pod_monitors: installed.pod_monitors.then(|| watches.cache(Some(&own), |_| {})),
            rules: installed.rules.then(|| watches.cache(Some(&own), |_| {})),
            _watching: watches.into_tasks(),
        }
    }

    /// `None` until the first list has arrived.
    pub(super) fn pod_monitors(&self) -> Option<&Store<PodMonitor>> {
        self.pod_monitors.as_ref().filter(|store| is_listed(store))
    }

    /// `None` until the first list has arrived.
    pub(super) fn rules(&self) -> Option<&Store<PrometheusRule>> {
        self.rules.as_ref().filter(|store| is_listed(store))
    }
}

fn is_listed<K: Namespaced>(store: &Store<K>) -> bool {
    matches!(store.wait_until_ready().now_or_never(), Some(Ok(())))
}
