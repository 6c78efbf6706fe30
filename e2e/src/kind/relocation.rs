//! Scenario: the procedures of `docs/guides/relocation.md`, with a namespace as the other site.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::cluster::{Cluster, NAME};
use super::diagnostics;
use super::plugin::says;
use super::policy::TELEMETRY;
use crate::backup_manifests::cluster_manifest;
use crate::device::ANSWER_WITHIN;
use crate::subprocess::eventually;

const WITHIN: Duration = Duration::from_secs(240);
const CLASS: &str = "relocated";

/// A session's queue and the devices' credentials survive each procedure.
pub(super) async fn keeps_everything(version: &str) -> Result<()> {
    let (old, new) = (Cluster::new("old-site"), Cluster::new("new-site"));
    let outcome = relocate(&old, &new, version).await;
    let outcome = outcome.inspect_err(|_| [&old, &new].into_iter().for_each(diagnostics::print));
    outcome.and(old.remove(NAME)).and(new.remove(NAME))
}

async fn relocate(old: &Cluster, new: &Cluster, version: &str) -> Result<()> {
    let edit = |spec: Value| old.patch("mqttcluster", NAME, &json!({"spec": spec}));
    let publish = async |site: &Cluster, payload: &str| {
        let mut pump = site.device("pump-17", "pump", "fleet-1").await?;
        pump.device.publish(TELEMETRY, payload.as_bytes(), false).await
    };
    create(old, version, "New")?;
    old.wait_all_ready(WITHIN).await?;
    let mut away = old.device_for("control-room", "away", "fleet-0", 3600).await?;
    away.device.subscribe(TELEMETRY).await?;
    away.device.leave().await;
    publish(old, "before hibernation").await?;
    hibernate(old)?;
    edit(json!({"hibernated": false}))?;
    old.wait_all_ready(WITHIN).await?;

    publish(old, "on the old class").await?;
    let mut class = old.get("storageclass", "standard")?;
    class["metadata"] = json!({"name": CLASS});
    old.apply(&class.to_string())?;
    edit(json!({"storage": {"className": CLASS}}))?;
    old.wait("mqttcluster", NAME, "Ready", 2 * WITHIN).await?;
    let classes = old.kubectl(&["get", "pvc", "-o=jsonpath={.items[*].spec.storageClassName}"])?;
    ensure!(classes == [CLASS; 3].join(" "), "{classes}");

    publish(old, "at the old site").await?;
    ensure!(old.is_reachable(8883)?, "the listener is closed before the fence");
    edit(json!({"fenced": true}))?;
    old.wait("mqttcluster", NAME, "Ready", WITHIN).await?;
    old.kubectl(&["delete", "pod", "fleet-0"])?;
    eventually("fleet-0 is back", WITHIN, async || old.get("pod", "fleet-0")).await?;
    old.kubectl(&["wait", "pod/fleet-0", "--for=condition=Ready", "--timeout=2m"])?;
    ensure!(!old.is_reachable(8883)?, "a restarted broker accepts clients");
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("fleet.backup");
    says(old, &format!("backup fleet -f {}", file.display()), &[])?;
    hibernate(old)?;

    create(new, version, "Backup")?;
    eventually("the new cluster awaits the backup", WITHIN, async || {
        let status = new.get("mqttcluster", NAME)?["status"].to_string();
        ensure!(status.contains("BackupAwaited"), "{status}");
        Ok(())
    })
    .await?;
    says(new, &format!("restore --allow-foreign -f {}", file.display()), &[])?;
    new.wait_all_ready(WITHIN).await?;
    for key in ["password", "ca.crt"] {
        ensure!(
            old.secret("pump-17-mqtt", key)? == new.secret("pump-17-mqtt", key)?,
            "{key} differs"
        );
    }
    publish(new, "at the new site").await?;
    let mut back = new.device_for("control-room", "away", "fleet-2", 3600).await?;
    for expected in ["before hibernation", "on the old class", "at the old site", "at the new site"]
    {
        let message = back.device.receive(ANSWER_WITHIN).await?;
        ensure!(
            message.payload == expected.as_bytes(),
            "{message:?} came in place of {expected:?}"
        );
    }
    Ok(())
}

fn create(site: &Cluster, version: &str, from: &str) -> Result<()> {
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": site.namespace}});
    site.apply(&namespace.to_string())?;
    site.kubectl(&["apply", "-f", "examples/quickstart/users.yaml,examples/quickstart/acl.yaml"])?;
    let spec = json!({"version": version, "foundedFrom": from, "rollout": {"minimumStable": "1s"}});
    site.apply(&cluster_manifest(NAME, spec).to_string()).map(drop)
}

fn hibernate(cluster: &Cluster) -> Result<()> {
    cluster.patch("mqttcluster", NAME, &json!({"spec": {"hibernated": true}}))?;
    cluster.kubectl(&[
        "wait",
        "mqc/fleet",
        "--for=jsonpath={.status.replicas}=0",
        "--timeout=3m",
    ])?;
    ensure!(cluster.kubectl(&["get", "pods", "-o", "name"])?.trim().is_empty(), "a pod is left");
    Ok(())
}
