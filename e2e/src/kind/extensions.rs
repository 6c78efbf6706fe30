//! Scenario: an extension loaded from a ConfigMap.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::{Value, json};
use test_servers::manifest;

use super::cluster::{Cluster, NAME};
use crate::subprocess::eventually;

const WITHIN: Duration = Duration::from_secs(60);
const TOPIC: &str = "fleet/pump-17/telemetry/extended";

/// The `binaryData` with a module that gives every message this verdict: 0 passes it, and 1 refuses it.
fn data(verdict: u8) -> Result<Value> {
    let module = wat::parse_str(format!(
        r#"(module (memory (export "memory") 1) (func (export "dunlin_abi_1"))
            (func (export "dunlin_publish") (result i32) (i32.const {verdict})))"#
    ))?;
    Ok(json!({"module.wasm": BASE64_STANDARD.encode(module)}))
}

/// Every broker runs the module once the extension is Ready, and an edit of its ConfigMap swaps it.
pub(super) async fn run_and_swap(cluster: &Cluster) -> Result<()> {
    let spec = json!({"clusterRef": {"name": NAME}, "topics": [TOPIC],
        "module": {"configMapRef": {"name": "extended"}}, "limits": {"timeout": "120s"}});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "extended"},
        "binaryData": data(1)?});
    let items = [map, manifest("MqttExtension", "extended", spec)];
    cluster.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    cluster.wait("mqttextension", "extended", "Ready", WITHIN).await?;
    let is_refused = async |broker: &str| {
        let mut pump = cluster.device("pump-17", "pump-17", broker).await?;
        anyhow::Ok(pump.device.publish(TOPIC, b"1", false).await? == PubAckReason::NotAuthorized)
    };
    let brokers = cluster.brokers();
    for broker in &brokers {
        ensure!(is_refused(broker).await?, "{broker} took a message that the module refuses");
    }
    cluster.patch("configmap", "extended", &json!({"binaryData": data(0)?}))?;
    eventually("the new module runs", WITHIN, async || {
        for broker in &brokers {
            ensure!(!is_refused(broker).await?, "{broker} still refuses the message");
        }
        Ok(())
    })
    .await?;
    cluster.kubectl(&["delete", "mqttextension,configmap", "extended"])?;
    Ok(())
}
