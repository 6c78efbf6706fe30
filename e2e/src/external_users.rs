//! A cluster with an identity provider and dynamic security, for Kubernetes and local mode tests.

use anyhow::{Result, ensure};
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::{Value, json};

use crate::device::{ANSWER_WITHIN, Device, Identity};

const CONTROL: &str = "$CONTROL/dynamic-security/v1";
/// The key that signed the token of [`operator`].
pub const SIGNING_KEY: &str = "a shared secret that only this test knows";
/// The user `ada` of the group `Plant Operators`, until the year 2100.
const TOKEN: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.\
    eyJzdWIiOiJhZGEiLCJncm91cHMiOlsiUGxhbnQgT3BlcmF0b3JzIl0sImV4cCI6NDEwMjQ0NDgwMH0.\
    nMgwM_luloJSxAwQrpZoSwdfjbafb825wsbc8x6bMk8";

/// The cluster `fleet` with one broker, and the ACLs of the group `Plant Operators`.
#[must_use]
pub fn manifests(version: &str) -> Value {
    let operators = json!([{"group": "Plant Operators"}]);
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster", "metadata": {"name": "fleet"},
            "spec": {"version": version, "replicas": 1,
                "storage": {"size": "1Gi", "whenDeleted": "Delete"},
                "policy": {"dynamicSecurityAdministrators": operators},
                "authentication": [
                    {"name": "staff", "cache": "0s", "jwt": {"sharedSecretRef": {"name": "signing"}}}]}},
        {"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttAcl", "metadata": {"name": "plant"},
            "spec": {"clusterRef": {"name": "fleet"}, "subjects": operators,
                "rules": [{"effect": "Allow", "actions": ["Publish"], "topics": ["plant/%u"]}]}},
    ]})
}

/// The identity provider's Secret.
#[must_use]
pub fn secret(key: &str) -> Value {
    test_servers::watched_secret("signing", json!({"secret": key}))
}

/// Logs in with a token, and checks the permissions of its group.
///
/// # Errors
/// The broker rejected the token, or granted the wrong permissions.
pub async fn operator(port: u16) -> Result<Device> {
    let who = Identity { client_id: "ada", login: Some(("ada", TOKEN)), session_expiry_seconds: 0 };
    let mut device = Device::connect(port, who).await?;
    for (topic, is_denied) in [("plant/ada", false), ("plant/bob", true)] {
        let reason = device.publish(topic, b"on", false).await?;
        ensure!((reason == PubAckReason::NotAuthorized) == is_denied, "{topic}: {reason:?}");
    }
    device.subscribe(&format!("{CONTROL}/response")).await?;
    Ok(device)
}

/// Sends a dynamic-security command as the [`operator`].
///
/// # Errors
/// No response came, or it has an error.
pub async fn command(device: &mut Device, command: Value) -> Result<()> {
    device.publish(CONTROL, json!({"commands": [command]}).to_string().as_bytes(), false).await?;
    let answer: Value = serde_json::from_slice(&device.receive(ANSWER_WITHIN).await?.payload)?;
    let response = &answer["responses"][0];
    ensure!(response.is_object() && response["error"].is_null(), "{answer}");
    Ok(())
}

/// Checks that the MqttAcl's role refuses a change, and names its object.
///
/// # Errors
/// The broker answered something else.
pub async fn role_names_its_object(device: &mut Device, namespace: &str) -> Result<()> {
    let delete = json!({"command": "deleteRole", "rolename": format!("k8s:{namespace}:plant")});
    let answer = format!("{:?}", command(device, delete).await);
    ensure!(answer.contains(&format!("MqttAcl {namespace}/plant")), "{answer}");
    Ok(())
}
