//! Scenario: monitoring resources are created when their CRDs exist. A Prometheus in the namespace
//! `monitoring`, if present, scrapes the brokers and the operator and loads the alerts.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::cluster::{Cluster, NAME, OPERATOR_NAMESPACE};
use crate::subprocess::eventually;

const WITHIN: Duration = Duration::from_secs(45);
/// The kubelet renews Prometheus' configuration files about once a minute.
const LOADED_WITHIN: Duration = Duration::from_secs(150);
const OBJECTS: [&str; 4] = [
    "podmonitor/fleet",
    "prometheusrule/fleet",
    "networkpolicy/fleet.metrics",
    "configmap/fleet-dashboards",
];

/// Needs the CRDs to be installed before the chart.
pub(super) async fn run(cluster: &Cluster) -> Result<()> {
    if cluster.get("crd", "podmonitors.monitoring.coreos.com").is_err() {
        test_kit::left_out("the CRDs of the Prometheus operator, by E2E_ADDONS");
        return Ok(());
    }
    let operator = Cluster::new(OPERATOR_NAMESPACE);
    operator.get("podmonitor", "mqtt-operator")?;
    operator.get("prometheusrule", "mqtt-operator")?;
    operator.get("configmap", "mqtt-operator-dashboard")?;
    until_there_are(cluster, OBJECTS.len()).await?;
    if Cluster::new("monitoring").get("service", "prometheus-operated").is_ok() {
        eventually("Prometheus follows", LOADED_WITHIN, async || is_followed(cluster)).await?;
        println!("     Prometheus scrapes three brokers and the operator, and has the alerts");
    } else {
        println!("     no Prometheus runs in the namespace monitoring: the scrape is not checked");
    }
    cluster.kubectl(&[&["delete", "--wait=false"], &OBJECTS[..]].concat())?;
    until_there_are(cluster, OBJECTS.len()).await?;
    for (presence, count) in [("Never", 0), ("Auto", OBJECTS.len())] {
        let all = json!({"podMonitor": presence, "alerts": presence, "dashboards": presence});
        cluster.patch("mqttcluster", NAME, &json!({"spec": {"monitoring": all}}))?;
        until_there_are(cluster, count).await?;
    }
    cluster.wait_all_ready(WITHIN).await
}

async fn until_there_are(cluster: &Cluster, count: usize) -> Result<()> {
    let get = [&["get", "--ignore-not-found", "-o", "name"], &OBJECTS[..]].concat();
    eventually(&format!("{count} monitoring objects"), WITHIN, async || {
        let found = cluster.kubectl(&get)?;
        ensure!(found.lines().count() == count, "found {found:?}");
        Ok(())
    })
    .await
}

/// Queries Prometheus through the API server.
fn ask(cluster: &Cluster, path: &str) -> Result<Value> {
    let proxy = "/api/v1/namespaces/monitoring/services/prometheus-operated:9090/proxy";
    let answer = cluster.kubectl(&["get", "--raw", &format!("{proxy}/api/v1/{path}")])?;
    Ok(serde_json::from_str::<Value>(&answer)?["data"].take())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_followed(cluster: &Cluster) -> Result<()> {
    let namespace = &cluster.namespace;
    let targets = ask(cluster, "targets?state=active")?;
    let targets: Vec<String> = items(&targets["activeTargets"])
        .map(|target| format!("{} {}", target["labels"]["pod"], target["lastError"]))
        .collect();
    for query in [
        format!(r#"sum(up{{namespace="{namespace}",pod=~"{NAME}-[0-9]+"}}) == 3"#),
        format!(r#"sum(mqtt_operator_leader{{namespace="{OPERATOR_NAMESPACE}"}}) == 1"#),
        format!(r#"mqtt_operator_cluster_condition{{mqtt_namespace="{namespace}"}}"#),
    ] {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let found = ask(cluster, &format!("query?query={encoded}"))?;
        ensure!(items(&found["result"]).count() > 0, "{query} returns nothing: {targets:#?}");
    }
    let loaded = ask(cluster, "rules")?;
    let rules = || items(&loaded["groups"]).flat_map(|group| items(&group["rules"]));
    for name in ["MqttNoQuorum", "MqttVoterMissing", "MqttOperatorDown"] {
        let is_quiet = |rule: &Value| rule["name"] == name && rule["state"] == "inactive";
        ensure!(rules().any(is_quiet), "{name} is not loaded, or not quiet");
    }
    let failing = rules().find(|rule| rule["health"] != "ok");
    ensure!(failing.is_none(), "a rule was not evaluated: {failing:?}");
    Ok(())
}
