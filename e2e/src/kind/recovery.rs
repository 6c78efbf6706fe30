//! Scenario: two of three volumes are lost, and the cluster continues from the third.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::cluster::Cluster;
use super::plugin::says;
use super::{diagnostics, streams};
use crate::subprocess::eventually;

const NAMESPACE: &str = "recovery";
const NAME: &str = "remnant";
const WITHIN: Duration = Duration::from_secs(180);

/// The status reports the loss, the survivor is backed up, and `recover` keeps a stream.
pub(super) async fn from_one_volume(version: &str) -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome = lose_and_recover(&cluster, version).await;
    outcome.inspect_err(|_| diagnostics::print(&cluster)).and(cluster.remove(NAME))
}

async fn lose_and_recover(cluster: &Cluster, version: &str) -> Result<()> {
    let manifests = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
        {"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster", "metadata": {"name": NAME},
            "spec": {"version": version, "storage": {"size": "1Gi", "whenDeleted": "Delete"},
                "listeners": [{"name": "tls", "port": 8883},
                    {"name": "web", "port": streams::WEB_PORT, "protocol": "https"}]}},
    ]});
    cluster.apply(&manifests.to_string())?;
    cluster.wait("mqttcluster", NAME, "Ready", WITHIN).await?;
    streams::fill(cluster, NAME).await?;
    let refusal = format!("{:?}", says(cluster, "recover --yes", &[]));
    ensure!(refusal.contains("has a quorum"), "{refusal}");

    cluster.kubectl(&["delete", "pvc", "data-remnant-0", "data-remnant-1", "--wait=false"])?;
    cluster.kubectl(&["delete", "pod", "remnant-0", "remnant-1", "--grace-period=0", "--force"])?;
    eventually("the status reports the loss", WITHIN, async || {
        let conditions = cluster.get("mqttcluster", NAME)?["status"]["conditions"].to_string();
        let parts = ["Stalled", "2 of 3 voters have lost", "kubectl mqtt recover"];
        ensure!(parts.iter().all(|part| conditions.contains(part)), "{conditions}");
        Ok(())
    })
    .await?;
    cluster.kubectl(&["delete", "pod", "remnant-2"])?;
    let plan = async || says(cluster, "recover --dry-run", &["The Raft log of remnant-2 ends"]);
    eventually("the restarted survivor has a plan", WITHIN, plan).await?;
    let directory = tempfile::tempdir()?;
    let backup = format!("backup -o json -f {}/survivor.backup", directory.path().display());
    says(cluster, &backup, &["remnant-2 has no quorum"])?;

    says(cluster, "recover --yes", &["recovered remnant from remnant-2"])?;
    cluster.wait("mqttcluster", NAME, "Ready", WITHIN).await?;
    says(cluster, "audit", &["forced a recovery"])?;
    streams::read_again(cluster, "remnant-0").await
}
