//! The restore drill: a cluster is backed up under traffic, deleted with its Secrets and volumes,
//! and restored from a bucket and from a volume.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::{Value, json};

use super::cluster::{Cluster, Connected, NAME};
use super::diagnostics;
use crate::backup_manifests::{backup_manifest, cluster_manifest};
use crate::device::ANSWER_WITHIN;
use crate::subprocess::eventually;

const NAMESPACE: &str = "drill";
const TOPIC: &str = "fleet/pump-17/telemetry/count";
const WITHIN: Duration = Duration::from_secs(120);
/// The queue's limit of 10,000 messages lasts for more than eight minutes.
const PUBLISH_EVERY: Duration = Duration::from_millis(50);
/// The MqttBackups, each with the number of brokers that it is restored into.
const BACKUPS: [(&str, u8); 2] = [("bucket", 3), ("volume", 1)];

/// Only the messages after the backup are lost, and devices keep their credentials.
pub(super) async fn drill(version: &str) -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome =
        lose_and_restore(&cluster, version).await.inspect_err(|_| diagnostics::print(&cluster));
    let ended = destroy(&cluster).await;
    outcome.and(ended).and(cluster.kubectl(&["delete", "namespace", NAMESPACE]).map(drop))
}

async fn lose_and_restore(cluster: &Cluster, version: &str) -> Result<()> {
    cluster.apply(&destinations(version).to_string())?;
    found(cluster, version, 3, json!("New")).await?;
    cluster.kubectl(&["wait", "--for=condition=Ready", "pod/s3", "--timeout=60s"])?;
    let issued = credentials(cluster)?;
    let mut away = night_shift(cluster).await?;
    away.device.subscribe(TOPIC).await?;
    away.device.leave().await;
    let (during, total) = back_up_under_traffic(cluster).await?;
    for (name, replicas) in BACKUPS {
        destroy(cluster).await?;
        let started = Instant::now();
        cluster.apply(&backup(name).to_string())?;
        found(cluster, version, replicas, json!({"backup": {"name": name, "at": "latest"}}))
            .await?;
        let seconds = started.elapsed().as_secs_f64();
        ensure!(credentials(cluster)? == issued, "the CA, a password or a certificate has changed");
        let restored = queued(cluster).await?;
        println!(
            "     figure: restored from the {name} in {seconds:.1} s: messages 1 to {restored} of \
             {total}, without a gap; lost: the {} after the backup, which ran during {during:?}",
            total.saturating_sub(restored)
        );
        ensure!(during.contains(&restored), "the restored state is not that of the backup");
    }
    Ok(())
}

/// Returns the messages that were published while the backups ran, and the number of all.
async fn back_up_under_traffic(cluster: &Cluster) -> Result<(RangeInclusive<u64>, u64)> {
    let (count, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let pump = cluster.device("pump-17", "pump", "fleet-1").await?;
    let traffic = tokio::spawn(publish(pump, Arc::clone(&count), Arc::clone(&stop)));
    let acknowledged = || count.load(Ordering::SeqCst);
    let passes = async |mark: u64| {
        let has_passed = async || {
            ensure!(acknowledged() > mark || traffic.is_finished(), "at {}", acknowledged());
            Ok(acknowledged())
        };
        eventually("the traffic goes on", WITHIN, has_passed).await
    };
    let before = passes(20).await?;
    for (name, _) in BACKUPS {
        cluster.apply(&backup(name).to_string())?;
    }
    for (name, _) in BACKUPS {
        cluster.wait("mqttbackup", name, "Ready", WITHIN).await?;
    }
    // One message may be committed and not acknowledged yet.
    let after = acknowledged() + 1;
    passes(after + 20).await?;
    stop.store(true, Ordering::SeqCst);
    traffic.await??;
    print!("{}", cluster.kubectl(&["get", "mqttbackups", "-o", "wide"])?);
    Ok((before..=after, acknowledged()))
}

async fn publish(mut pump: Connected, count: Arc<AtomicU64>, stop: Arc<AtomicBool>) -> Result<()> {
    let mut pace = tokio::time::interval(PUBLISH_EVERY);
    while !stop.load(Ordering::SeqCst) {
        pace.tick().await;
        let number = count.load(Ordering::SeqCst) + 1;
        let answer = pump.device.publish(TOPIC, number.to_string().as_bytes(), true).await?;
        ensure!(answer == PubAckReason::Success, "message {number}: {answer:?}");
        count.store(number, Ordering::SeqCst);
    }
    Ok(())
}

async fn night_shift(cluster: &Cluster) -> Result<Connected> {
    cluster.device_for("control-room", "night-shift", "fleet-0", 3600).await
}

/// The length of the restored queue. It must count up from 1 and end with the retained message.
async fn queued(cluster: &Cluster) -> Result<u64> {
    let mut pump = cluster.device("pump-17", "pump", "fleet-0").await?;
    pump.device.publish(TOPIC, b"end", false).await?;
    let mut back = night_shift(cluster).await?;
    ensure!(back.device.session_present, "the session is lost");
    let mut count = 0_u64;
    loop {
        let payload = String::from_utf8(back.device.receive(ANSWER_WITHIN).await?.payload)?;
        if payload == "end" {
            break;
        }
        count += 1;
        ensure!(payload == count.to_string(), "message {payload} came in place of {count}");
    }
    back.device.subscribe(TOPIC).await?;
    let retained: u64 =
        String::from_utf8(back.device.receive(ANSWER_WITHIN).await?.payload)?.parse()?;
    // The backup may fall between the log entries of one unacknowledged message.
    ensure!(retained.abs_diff(count) <= 1, "message {retained} is retained, {count} are queued");
    Ok(count)
}

fn credentials(cluster: &Cluster) -> Result<[Vec<u8>; 3]> {
    Ok([
        cluster.secret("fleet-ca-bundle", "ca.crt")?,
        cluster.secret("pump-17-mqtt", "password")?,
        cluster.secret("control-room-mqtt", "tls.crt")?,
    ])
}

async fn found(cluster: &Cluster, version: &str, replicas: u8, from: Value) -> Result<()> {
    let spec = json!({"version": version, "replicas": replicas, "foundedFrom": from,
        "storage": {"whenDeleted": "Delete"}});
    cluster.apply(&cluster_manifest(NAME, spec).to_string())?;
    cluster.kubectl(&[
        "apply",
        "-f",
        "examples/quickstart/users.yaml,examples/quickstart/acl.yaml",
    ])?;
    cluster.wait_all_ready(WITHIN).await
}

/// Leaves only the destinations.
async fn destroy(cluster: &Cluster) -> Result<()> {
    let kinds = "mqttbackups,mqttclusters,mqttusers,mqttacls";
    cluster.kubectl(&["delete", kinds, "--all", "--timeout=60s"])?;
    let own = "--selector=app.kubernetes.io/managed-by=mqtt-operator";
    eventually("the cluster is gone", WITHIN, async || {
        cluster.kubectl(&["delete", "pods", own, "--grace-period=1", "--wait=false"])?;
        let kinds = "statefulsets,pods,pvc,secrets,configmaps,services";
        let left = cluster.kubectl(&["get", kinds, own, "-o", "name"])?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
    .await
}

fn backup(name: &str) -> Value {
    let destination = match name {
        "volume" => json!({"volumeClaim": {"name": "backups"}}),
        _ => json!({"s3": {"endpoint": "http://s3:9000", "bucket": "backups", "prefix": "mqtt",
            "credentialsSecretRef": {"name": "s3"}}}),
    };
    backup_manifest(name, json!({"destination": destination}))
}

/// A namespace for restricted pods, with a volume claim and an S3 store.
fn destinations(version: &str) -> Value {
    let container = json!({
        "name": "s3",
        "image": format!("ghcr.io/dunlin/s3s-fs:{version}"),
        "command": ["/usr/local/bin/s3s-fs", "--host", "0.0.0.0", "--port", "9000",
            "--access-key", "dunlin", "--secret-key", "dunlin-secret", "/data"],
        // A bucket is a directory, which the kubelet creates for a subPath.
        "volumeMounts": [{"name": "data", "mountPath": "/data"},
            {"name": "data", "mountPath": "/bucket", "subPath": "backups"}],
        "readinessProbe": {"tcpSocket": {"port": 9000}, "periodSeconds": 1},
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
            "runAsNonRoot": true, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}},
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE,
            "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "s3"}},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"},
            "stringData": {"AWS_ACCESS_KEY_ID": "dunlin", "AWS_SECRET_ACCESS_KEY": "dunlin-secret"}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s3"},
            "spec": {"selector": {"app": "s3"}, "ports": [{"port": 9000}]}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "s3", "labels": {"app": "s3"}},
            "spec": {"containers": [container], "volumes": [{"name": "data", "emptyDir": {}}],
                "serviceAccountName": "s3", "terminationGracePeriodSeconds": 1}},
    ]})
}
