//! `kubectl mqtt` reaches the brokers through the API server. `kubectl-mqtt` must be on the PATH.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rumqttc::v5::mqttbytes::v5::{ConnectReturnCode, DisconnectReasonCode};

use super::cluster::{Cluster, NAME};
use super::upgrade::listener;
use crate::device::{Device, Identity, refusal};
use crate::subprocess::{self, eventually};
use crate::tunnel::Tunnel;

const TOPIC: &str = "fleet/pump-17/telemetry/plugin";

/// Runs a command of the plugin, and expects these parts in its output.
pub(super) fn says(cluster: &Cluster, line: &str, parts: &[&str]) -> Result<()> {
    // kubectl takes no flags before the name of a plugin.
    let mut arguments = vec!["mqtt", "-n", &cluster.namespace];
    arguments.extend(line.split(' '));
    let printed = subprocess::run("kubectl", &arguments)?;
    ensure!(parts.iter().all(|part| printed.contains(part)), "{line}: no {parts:?} in\n{printed}");
    Ok(())
}

/// Every command except `restore` and `revoke`.
pub(super) async fn run(cluster: &Cluster) -> Result<()> {
    let says = |line: &str, parts: &[&str]| says(cluster, line, parts);
    let is_healthy = async || {
        says("status fleet", &["fleet is Healthy", "Feature level: ", "Leader", "Serving"])
    };
    eventually("a healthy cluster", Duration::from_secs(30), is_healthy).await?;
    says("status -A", &["fleet"])?;
    says("why mqu/pump-17", &["is not waiting for anything"])?;
    says(&format!("can pump-17 publish {TOPIC}"), &["MqttAcl pumps, spec.rules[0]"])?;

    says(&format!("publish -u pump-17 -r {TOPIC} hello"), &["published"])?;
    let received =
        says(&format!("subscribe -u control-room -C 1 --timeout 20s {TOPIC}"), &["hello"]);
    says(&format!("publish -u pump-17 -r {TOPIC} -f -"), &["0 bytes"]).and(received)?;

    let _device = cluster.device("pump-17", "plugin/1", "fleet-1").await?;
    says("-c fleet clients -s plugin/", &["plugin/1", "fleet-1"])?;
    says("-c fleet disconnect plugin/1", &["from fleet-1"])?;
    let is_logged = async || says("logs fleet --since 5m", &["an administrator disconnected"]);
    eventually("a line in the log", Duration::from_secs(10), is_logged).await?;
    says("logs --operator --tail 1", &["mqtt-operator"])?;

    forget(cluster)?;

    let dir = tempfile::tempdir()?;
    let dir = dir.path().display();
    says(&format!("backup fleet -f {dir}/backup"), &["wrote and checked"])?;
    says(&format!("report fleet -f {dir}/report -o json"), &["\"gaps\": []", "logs/fleet-2.log"])?;
    let report = subprocess::run("tar", &["-xzOf", &format!("{dir}/report")])?;
    let password = String::from_utf8(cluster.secret("pump-17-mqtt", "password")?)?;
    ensure!(
        !report.contains(&password) && !report.contains("PRIVATE KEY"),
        "the report has a secret"
    );

    let drained = says("drain fleet-2", &["has 0 clients"]);
    says("drain fleet-2 --undo", &[]).and(drained)?;
    eventually("a healthy cluster again", Duration::from_secs(60), is_healthy).await
}

/// Erases a user's object, Secret, message and name.
fn forget(cluster: &Cluster) -> Result<()> {
    let says = |line: &str, parts: &[&str]| says(cluster, &format!("-c fleet {line}"), parts);
    let user = serde_json::json!({
        "apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttUser",
        "metadata": {"name": "leaver", "labels": {"kind": "pump"}},
        "spec": {"clusterRef": {"name": "fleet"}},
    });
    cluster.apply(&user.to_string())?;
    cluster.kubectl(&["wait", "--for=condition=Ready", "--timeout=60s", "mqttuser/leaver"])?;
    says("publish -u leaver -r fleet/leaver/telemetry/a hello", &["published"])?;
    says("audit leaver", &["created client", "via object"])?;
    says("export leaver", &["MqttUser", "hello"])?;
    says("forget leaver --audit-term 0s", &["MqttUser leaver", "retained messages: 1"])?;
    cluster.kubectl(&["wait", "--for=delete", "--timeout=60s", "secret/leaver-mqtt"])?;
    says("forget leaver -t fleet/leaver/# --dry-run", &["no data for"])
}

/// `revoke` closes a user's connection and blocks its certificate. The replacement is accepted.
pub(super) async fn revoke(cluster: &Cluster) -> Result<()> {
    let address = listener(cluster).await?;
    let user = serde_json::json!({
        "apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttUser",
        "metadata": {"name": "robbed", "labels": {"kind": "pump"}},
        "spec": {"clusterRef": {"name": NAME}, "authentication": {"x509": {}}},
    });
    cluster.apply(&user.to_string())?;
    cluster.wait("mqttuser", "robbed", "Ready", Duration::from_secs(60)).await?;
    let (stolen, _) = cluster.credentials("robbed")?;
    let server_name = cluster.server_name();
    let tunnel = Tunnel::open(address, &server_name, &stolen).await?;
    let who = Identity { client_id: "thief", login: None, session_expiry_seconds: 0 };
    let mut thief = Device::connect(tunnel.port, who.clone()).await?;
    // The device must be reading when the broker sends DISCONNECT.
    let closed = tokio::spawn(async move { thief.until_closed(Duration::from_secs(60)).await });

    let done = ["revoked certificate", "Every broker enforces", "robbed-mqtt"];
    says(cluster, "revoke robbed --reason keyCompromise", &done)?;
    let reason = closed.await??;
    ensure!(reason == Some(DisconnectReasonCode::AdministrativeAction), "closed with {reason:?}");
    let error = Device::connect(tunnel.port, who).await.err().context("the thief got in again")?;
    ensure!(refusal(&error) == Some(ConnectReturnCode::NotAuthorized), "{error:#}");
    says(cluster, "-c fleet revoke --list", &["keyCompromise"])?;

    let owner = eventually("a new certificate gets in", Duration::from_secs(60), async || {
        cluster.device_at("robbed", "owner", address, 0).await
    });
    owner.await?.device.leave().await;
    cluster.kubectl(&["delete", "mqttuser", "robbed", "--timeout=60s"]).map(drop)
}
