//! Scenario: an imported Mosquitto installation, in its own namespace.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::cluster::Cluster;
use super::diagnostics;
use crate::device::{Device, Identity};
use crate::subprocess::{eventually, run};

const NAMESPACE: &str = "imported";
const NAME: &str = "mosquitto";
/// Without TLS, at the port that [`Cluster::forward`] reaches.
const CONF: &str = "listener 8883\npassword_file passwords\nacl_file acl\npersistence true\n";
/// It holds the session `c3` of the user `u`, with a subscription to `a/#`.
const DATABASE: &[u8] =
    include_bytes!("../../../broker/shared/mosquitto/tests/databases/2.0.11.db");

/// A device logs in with its old password, and finds its session and its subscription.
pub(super) async fn from_mosquitto() -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome = imported_and_served(&cluster).await.inspect_err(|_| diagnostics::print(&cluster));
    let ended = cluster
        .kubectl(&["delete", "mqttcluster,mqttuser,mqttacl", "--all", "--timeout=60s"])
        .and_then(|_| run("kubectl", &["delete", "namespace", NAMESPACE, "--timeout=120s"]));
    outcome.and(ended.map(drop))
}

async fn imported_and_served(cluster: &Cluster) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    std::fs::write(path("mosquitto.conf"), CONF)?;
    std::fs::write(path("acl"), "user u\ntopic a/#\n")?;
    std::fs::write(path("mosquitto.db"), DATABASE)?;
    run("mosquitto_passwd", &["-c", "-b", &path("passwords"), "u", "old-secret"])?;
    run(
        "mqtt-operator",
        &["import", &path(""), "-o", &path("out"), "-n", NAMESPACE, "--replicas=1"],
    )?;
    let metadata =
        json!({"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}});
    cluster.apply(
        &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string(),
    )?;
    cluster.kubectl(&["apply", "-f", &path("out")])?;
    let minute = Duration::from_secs(60);
    eventually("the backup is awaited", 2 * minute, async || {
        let object = cluster.get("mqttcluster", NAME)?;
        let status = object["status"].to_string();
        ensure!(status.contains("BackupAwaited"), "{}", test_servers::summary(&object));
        Ok(())
    })
    .await?;
    run("kubectl", &["mqtt", "restore", NAME, "-f", &path("out/state.backup"), "-n", NAMESPACE])?;
    cluster.wait("mqttcluster", NAME, "Ready", minute).await?;
    cluster.wait("mqttuser", "u", "Ready", minute).await?;

    let forward = cluster.forward(&format!("{NAME}-0"))?;
    let who =
        Identity { client_id: "c3", login: Some(("u", "old-secret")), session_expiry_seconds: 60 };
    let mut device = Device::connect(forward.address().port(), who).await?;
    ensure!(device.session_present, "the session of mosquitto.db is gone");
    device.publish("a/b", b"hello", false).await?;
    ensure!(device.receive(minute).await?.payload == b"hello", "another message came");
    device.leave().await;
    Ok(())
}
