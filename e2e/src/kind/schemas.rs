//! Scenario: a schema loaded from a ConfigMap.

use std::time::Duration;

use anyhow::{Result, ensure};
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::json;
use test_servers::manifest;

use super::cluster::{Cluster, NAME};
use crate::subprocess::eventually;

const WITHIN: Duration = Duration::from_secs(60);
const TOPIC: &str = "fleet/pump-17/telemetry/checked";

/// Every broker refuses a bad message once the schema is Ready, and an edit of its ConfigMap takes effect.
pub(super) async fn refuse_bad_data(cluster: &Cluster) -> Result<()> {
    let data = |maximum: u32| json!({"number.json": json!({"maximum": maximum}).to_string()});
    let version = json!({"version": 1, "jsonSchema": {"configMapRef": {"name": "checked"}}});
    let spec = json!({"clusterRef": {"name": NAME}, "topics": [TOPIC], "versions": [version]});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "checked"},
        "data": data(200)});
    let items = [map, manifest("MqttSchema", "checked", spec)];
    cluster.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    cluster.wait("mqttschema", "checked", "Ready", WITHIN).await?;
    let is_refused = async |broker: &str| {
        let mut pump = cluster.device("pump-17", "pump-17", broker).await?;
        let reason = pump.device.publish(TOPIC, b"250", false).await?;
        anyhow::Ok(reason == PubAckReason::PayloadFormatInvalid)
    };
    let brokers = cluster.brokers();
    for broker in &brokers {
        ensure!(is_refused(broker).await?, "{broker} took a message that doesn't fit");
    }
    cluster.patch("configmap", "checked", &json!({"data": data(300)}))?;
    eventually("the new maximum holds", WITHIN, async || {
        ensure!(!is_refused(&brokers[0]).await?, "it is still refused");
        Ok(())
    })
    .await?;
    cluster.kubectl(&["delete", "mqttschema,configmap", "checked"])?;
    Ok(())
}
