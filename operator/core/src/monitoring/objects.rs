//! The monitoring objects of one cluster. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    LabelSelector, LabelSelectorRequirement, ObjectMeta,
};
use operator_api::MqttCluster;
use operator_api::cluster::{Monitoring, Presence};
use serde_json::{Value, json};

use super::{RUNBOOK_URL, Settings, alerts, dashboards};
use crate::cluster::ValidatedCluster;
use crate::cluster::build::metadata;
use crate::cluster::build::network_policy::{NAMESPACE_NAME_LABEL, port, selector};
use crate::cluster::names::{ADMIN_PORT, NAME_LABEL};

/// The label by which Grafana's sidecar finds dashboards.
const SIDECAR_LABEL: &str = "grafana_dashboard";
/// The values of [`NAME_LABEL`] on the pods that the Prometheus operator runs.
const SCRAPERS: [&str; 2] = ["prometheus", "prometheus-agent"];

/// The Prometheus operator CRDs that are installed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    /// PodMonitor.
    pub pod_monitors: bool,
    /// PrometheusRule.
    pub rules: bool,
}

/// The inputs for a cluster's monitoring objects, other than its validated spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoringInput {
    /// `spec.monitoring`.
    pub spec: Monitoring,
    /// The installed CRDs.
    pub installed: Installed,
    /// Whether the cluster has ever had a quorum.
    pub is_bootstrapped: bool,
    /// Whether it is the [`dashboard_owner`].
    pub owns_dashboards: bool,
    /// Whether the operator watches this namespace on its own. It then has its own dashboards.
    pub is_namespaced: bool,
}

/// The names of a cluster's monitoring objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// Of the PodMonitor and the PrometheusRule.
    pub prometheus: String,
    /// Of the NetworkPolicy.
    pub network_policy: String,
    /// Of the ConfigMap.
    pub dashboards: String,
}

impl Names {
    /// The names for the cluster called `cluster`.
    #[must_use]
    pub fn of(cluster: &str) -> Self {
        Self {
            prometheus: cluster.to_owned(),
            // With a hyphen, it could be the policy of a cluster called `<cluster>-metrics`.
            network_policy: format!("{cluster}.metrics"),
            dashboards: format!("{cluster}-dashboards"),
        }
    }
}

/// An object of one of the Prometheus operator's kinds.
#[derive(Clone, Debug, PartialEq)]
pub struct CustomObject {
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Its spec.
    pub spec: Value,
}

/// The monitoring objects of a cluster; `None` for one that must not exist.
#[derive(Clone, Debug, PartialEq)]
pub struct Objects {
    /// Admits Prometheus to the brokers.
    pub network_policy: Option<NetworkPolicy>,
    /// Configures Prometheus to scrape the brokers.
    pub pod_monitor: Option<CustomObject>,
    /// The alerts.
    pub rule: Option<CustomObject>,
    /// The dashboards of all clusters.
    pub dashboards: Option<ConfigMap>,
}

/// The owner of the shared dashboards: the oldest cluster that enables dashboards.
pub fn dashboard_owner<'a>(
    clusters: impl IntoIterator<Item = &'a MqttCluster>,
) -> Option<&'a MqttCluster> {
    let candidates = clusters.into_iter().filter(|cluster| {
        // A cluster whose spec was never accepted has no objects at all.
        let is_accepted = cluster.status.as_ref().is_some_and(|status| status.selector.is_some());
        is_accepted
            && cluster.spec.monitoring.dashboards == Presence::Auto
            && cluster.metadata.deletion_timestamp.is_none()
    });
    candidates.min_by_key(|cluster| {
        let ObjectMeta { creation_timestamp, namespace, name, .. } = &cluster.metadata;
        (creation_timestamp, namespace, name)
    })
}

/// Builds the monitoring objects of a cluster.
#[must_use]
pub fn build(
    cluster: &ValidatedCluster,
    situation: &MonitoringInput,
    settings: &Settings,
) -> Objects {
    let MonitoringInput { spec, installed, .. } = situation;
    let names = Names::of(&cluster.name);
    let labelled = |name: &str| {
        let mut labels = settings.labels.clone();
        labels.extend(spec.labels.clone());
        // The operator's own labels win, because its caches select by them.
        labels.extend(cluster.names.labels());
        ObjectMeta { labels: Some(labels), ..metadata(cluster, name.to_owned()) }
    };
    let custom = |spec| CustomObject { metadata: labelled(&names.prometheus), spec };
    let subject = alerts::Subject {
        namespace: &cluster.namespace,
        name: &cluster.name,
        is_bootstrapped: situation.is_bootstrapped,
        leaf_lifetime: cluster.leaf_lifetime,
        volume_bytes: cluster.storage.size_bytes,
    };
    let runbook = settings.runbook_url.as_deref().unwrap_or(RUNBOOK_URL);
    let is_scraped = installed.pod_monitors && spec.pod_monitor == Presence::Auto;
    Objects {
        network_policy: is_scraped.then(|| network_policy(cluster, &names, settings)),
        pod_monitor: is_scraped.then(|| custom(pod_monitor(cluster))),
        rule: (installed.rules && spec.alerts == Presence::Auto)
            .then(|| custom(alerts::cluster_rules(&subject, runbook))),
        dashboards: (installed.pod_monitors && situation.owns_dashboards)
            .then(|| config_map(cluster, labelled(&names.dashboards), situation.is_namespaced)),
    }
}

/// Prometheus gets the root certificate and no key. Only the spec's token grants it a role.
fn pod_monitor(cluster: &ValidatedCluster) -> Value {
    let mut spec = json!({
        "selector": {"matchLabels": cluster.names.selector_labels()},
        "podMetricsEndpoints": [{
            "port": "admin",
            "scheme": "https",
            "path": broker_admin_api::path::METRICS,
            "tlsConfig": {
                "ca": {"secret": {"name": cluster.names.ca_bundle_secret(), "key": "ca.crt"}},
                // Prometheus dials addresses. All brokers share a certificate with this name.
                "serverName": cluster.broker_host(0),
            },
        }],
    });
    if let Some(token) = &cluster.metrics_token {
        let key = token.key.as_deref().unwrap_or("token");
        spec["podMetricsEndpoints"][0]["authorization"] =
            json!({"type": "Bearer", "credentials": {"name": token.name, "key": key}});
    }
    spec
}

fn network_policy(cluster: &ValidatedCluster, names: &Names, settings: &Settings) -> NetworkPolicy {
    let named = |name| selector(BTreeMap::from([(NAMESPACE_NAME_LABEL.to_owned(), name)]));
    let is_scraper = LabelSelectorRequirement {
        key: NAME_LABEL.to_owned(),
        operator: "In".to_owned(),
        values: Some(SCRAPERS.map(str::to_owned).into()),
    };
    let prometheus = NetworkPolicyPeer {
        namespace_selector: Some(
            settings.prometheus_namespace.clone().map(named).unwrap_or_default(),
        ),
        pod_selector: Some(LabelSelector {
            match_expressions: Some(vec![is_scraper]),
            match_labels: None,
        }),
        ip_block: None,
    };
    NetworkPolicy {
        metadata: metadata(cluster, names.network_policy.clone()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selector(cluster.names.selector_labels())),
            policy_types: Some(vec!["Ingress".into()]),
            ingress: Some(vec![NetworkPolicyIngressRule {
                from: Some(vec![prometheus]),
                ports: Some(vec![port(ADMIN_PORT.into())]),
            }]),
            egress: None,
        }),
    }
}

fn config_map(
    owner: &ValidatedCluster,
    mut metadata: ObjectMeta,
    is_namespaced: bool,
) -> ConfigMap {
    let labels = metadata.labels.get_or_insert_default();
    labels.entry(SIDECAR_LABEL.to_owned()).or_insert_with(|| "1".to_owned());
    let files = dashboards::OF_CLUSTERS.iter().map(|dashboard| {
        // The sidecar deletes files by name, so the next owner's files need other names.
        let file = format!("dunlin.{}.{}.{}.json", owner.namespace, owner.name, dashboard.name);
        (file, dashboard.text(is_namespaced.then_some(owner.namespace.as_str())))
    });
    ConfigMap { metadata, data: Some(files.collect()), ..ConfigMap::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixture::validated;

    fn objects(spec: &str, settings: &Settings) -> Objects {
        let situation = MonitoringInput {
            spec: serde_yaml::from_str(spec).unwrap(),
            installed: Installed { pod_monitors: true, rules: true },
            is_bootstrapped: true,
            owns_dashboards: true,
            is_namespaced: false,
        };
        build(&validated("version: 0.1.0"), &situation, settings)
    }

    #[test]
    fn labels_of_the_spec_replace_the_defaults_but_not_the_operators_own() {
        let labels = serde_yaml::from_str("{release: stack, team: all}").unwrap();
        let spec = "labels: {team: iot, app.kubernetes.io/managed-by: me, grafana_dashboard: ops}";
        let made = objects(spec, &Settings { labels, ..Settings::default() });
        let (monitor, rule) = (made.pod_monitor.unwrap(), made.rule.unwrap());
        for metadata in [monitor.metadata, rule.metadata, made.dashboards.unwrap().metadata] {
            let labels = metadata.labels.unwrap();
            let keys = ["release", "team", "app.kubernetes.io/managed-by", SIDECAR_LABEL];
            assert_eq!(keys.map(|key| &*labels[key]), ["stack", "iot", "mqtt-operator", "ops"]);
        }
    }

    #[test]
    fn only_prometheus_is_admitted_and_only_from_the_named_namespace() {
        let prometheus_namespace = Some("monitoring".to_owned());
        let made = objects("{}", &Settings { prometheus_namespace, ..Settings::default() });
        let from = json!([{
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}},
            "podSelector": {"matchExpressions":
                [{"key": "app.kubernetes.io/name", "operator": "In", "values": SCRAPERS}]},
        }]);
        assert_eq!(
            json!(made.network_policy)["spec"]["ingress"],
            json!([{"from": from, "ports": [{"port": 8443, "protocol": "TCP"}]}])
        );
    }

    #[test]
    fn prometheus_presents_the_token_from_the_spec() {
        let shown =
            |spec| pod_monitor(&validated(spec))["podMetricsEndpoints"][0]["authorization"].take();
        assert_eq!(shown("{version: 0.1.0}"), Value::Null);
        assert_eq!(
            shown("{version: 0.1.0, monitoring: {tokenSecretRef: {name: viewer}}}"),
            json!({"type": "Bearer", "credentials": {"name": "viewer", "key": "token"}})
        );
    }

    #[test]
    fn alerts_link_to_the_runbook_of_the_settings() {
        let runbook_url = Some("https://wiki.example/mqtt".to_owned());
        let rule = objects("{}", &Settings { runbook_url, ..Settings::default() }).rule.unwrap();
        assert!(rule.spec.to_string().contains("https://wiki.example/mqtt#mqttnoquorum"));
    }
}
