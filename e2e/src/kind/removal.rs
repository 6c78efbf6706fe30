//! Scenario: deleting the manifests leaves only revocations and the objects that `whenDeleted`
//! retains. Reapplying the manifests reuses them.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::cluster::{Cluster, NAME};
use crate::subprocess::eventually;

const MANIFESTS: &str = "examples/quickstart/";
/// The CA Secret, which is retained with the volumes.
const AUTHORITY: &str = "secret/fleet-ca";
/// The copy of the revocations, which is retained until deleted manually.
const REVOCATIONS: &str = "secret/fleet.revoked-0";

/// Deletes and reapplies everything. The devices' existing `ca.crt` stays valid.
pub(super) async fn again(cluster: &Cluster) -> Result<()> {
    let identity = || -> Result<(Value, Value)> {
        let bundle = cluster.get("secret", "fleet-ca-bundle")?;
        let object = cluster.get("mqttcluster", NAME)?;
        Ok((bundle["data"]["ca.crt"].clone(), object["status"]["clusterID"].clone()))
    };
    let before = identity()?;
    cluster.kubectl(&["delete", "-f", MANIFESTS, "--timeout=120s"])?;
    cluster.kubectl(&["apply", "-f", MANIFESTS])?;
    cluster.wait("mqttcluster", NAME, "Ready", Duration::from_secs(300)).await?;
    cluster.wait_all_ready(Duration::from_secs(120)).await?;
    cluster.device("pump-17", "after-the-deletion", "fleet-0").await?;
    let after = identity()?;
    ensure!(after == before, "another identity or authority: {before:?}, then {after:?}");
    Ok(())
}

pub(super) async fn run(cluster: &Cluster) -> Result<()> {
    // It is absent if no earlier scenario has revoked a certificate.
    let copy = cluster.kubectl(&["get", REVOCATIONS, "--ignore-not-found", "-o", "name"])?;
    cluster.kubectl(&["delete", "-f", MANIFESTS, "--timeout=120s"])?;
    eventually("nothing is left", Duration::from_secs(120), async || {
        let left = cluster.kubectl(&[
            "get", "mqttclusters,mqttusers,mqttacls,statefulsets,pods,services,secrets,poddisruptionbudgets,networkpolicies", "-o", "name",
        ])?;
        let accounts = cluster.kubectl(&["get", "serviceaccounts,configmaps", "-o", "name"])?;
        let mine: Vec<_> = accounts.lines().filter(|line| line.contains(NAME)).collect();
        let kept = std::iter::once(AUTHORITY).chain(copy.split_whitespace());
        ensure!(left.split_whitespace().eq(kept) && mine.is_empty(), "left: {left} {mine:?}");
        Ok(())
    })
    .await?;
    let volumes = cluster.kubectl(&["get", "pvc", "-o", "name"])?;
    // Scaled-down brokers have left their PVCs, because whenScaled is also Retain.
    let is_kept =
        |n: usize| volumes.lines().any(|line| line.ends_with(&format!("/data-{NAME}-{n}")));
    ensure!((0..3).all(is_kept), "whenDeleted: Retain keeps the three volumes: {volumes}");
    let disks = cluster.kubectl(&["get", "pvc", "-o", "jsonpath={.items[*].spec.volumeName}"])?;
    cluster.kubectl(&["delete", "pvc", "--all", "--timeout=60s"])?;
    eventually("the authority goes with the last volume", Duration::from_secs(60), async || {
        let left = cluster.kubectl(&["get", "secrets", "-o", "name"])?;
        ensure!(left.trim() == copy.trim(), "left: {left}");
        Ok(())
    })
    .await?;
    // Pods empty the disks. A node that is killed while it starts a pod may hang for ever.
    eventually("the disks are gone", Duration::from_secs(180), async || {
        let left = cluster.kubectl(&["get", "pv", "-o", "name"])?;
        ensure!(!disks.split_whitespace().any(|disk| left.contains(disk)), "left: {left}");
        Ok(())
    })
    .await?;
    cluster.kubectl(&["delete", REVOCATIONS, "--ignore-not-found"]).map(drop)
}
