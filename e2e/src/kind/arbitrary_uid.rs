//! Scenario: a broker runs under an arbitrary UID, as on OpenShift, in its own namespace.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use test_servers::manifest;

use super::cluster::{Cluster, NAME};
use super::diagnostics;
use crate::device::ANSWER_WITHIN;
use crate::subprocess::{eventually, run};

const NAMESPACE: &str = "any-user";
const WITHIN: Duration = Duration::from_secs(120);
/// From a range that OpenShift gives a namespace.
const USER: i64 = 1_000_680_000;
const TOPIC: &str = "kept/for/later";

/// Checks Secret and volume access: a message for an offline session survives a pod restart.
pub(super) async fn keeps_a_message(version: &str) -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome = check(&cluster, version).await.inspect_err(|_| diagnostics::print(&cluster));
    outcome.and(cluster.remove(NAME))
}

async fn check(cluster: &Cluster, version: &str) -> Result<()> {
    run("kubectl", &["create", "namespace", NAMESPACE])?;
    cluster.apply(&manifests(version).to_string())?;
    for (kind, name) in [("mqttcluster", NAME), ("mqttuser", "meter"), ("mqttacl", "meter")] {
        cluster.wait(kind, name, "Ready", WITHIN).await?;
    }
    let broker = &cluster.brokers()[0];
    let context = &cluster.get("pod", broker)?["spec"]["securityContext"];
    ensure!(context["runAsUser"] == USER, "{broker} runs with {context}");

    let reader = async || cluster.device_for("meter", "reader", broker, 3600).await;
    let mut absent = reader().await?;
    absent.device.subscribe(TOPIC).await?;
    absent.device.leave().await;
    let mut writer = cluster.device("meter", "writer", broker).await?;
    writer.device.publish(TOPIC, b"42", false).await?;
    writer.device.leave().await;

    cluster.kubectl(&["delete", "pod", broker])?;
    let mut back =
        eventually("the new pod takes the reader", WITHIN, async || reader().await).await?;
    let message = back.device.receive(ANSWER_WITHIN).await?;
    ensure!(message.payload == b"42", "the reader got {message:?}");
    Ok(())
}

/// kind assigns no UID, so the pod template sets one as OpenShift would.
fn manifests(version: &str) -> Value {
    let context = json!({"runAsUser": USER, "runAsGroup": 0, "fsGroup": USER});
    let cluster = json!({"version": version, "replicas": 1,
        "storage": {"size": "1Gi", "whenDeleted": "Delete"},
        "podTemplate": {"spec": {"securityContext": context}}});
    let acl = json!({"clusterRef": {"name": NAME}, "subjects": [{"user": "meter"}],
        "rules": [{"effect": "Allow", "actions": ["Publish", "Subscribe", "Receive"], "topics": [TOPIC]}]});
    json!({"apiVersion": "v1", "kind": "List", "items": [
        manifest("MqttCluster", NAME, cluster),
        manifest("MqttUser", "meter", json!({"clusterRef": {"name": NAME}})),
        manifest("MqttAcl", "meter", acl),
    ]})
}
