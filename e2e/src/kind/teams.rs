//! Scenario: a team in its own namespace, with an MqttUser and a pod's projected token.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::json;
use test_servers::manifest;

use super::cluster::{Cluster, NAME};
use super::diagnostics;
use crate::device::{Device, Identity, refusal};
use crate::subprocess::{eventually, run};
use crate::tunnel::{Credentials, Tunnel};

const OWNER: &str = "platform";
const TEAM: &str = "paint";
const WITHIN: Duration = Duration::from_secs(120);

pub(super) async fn share_a_cluster(version: &str) -> Result<()> {
    let (owner, team) = (Cluster::new(OWNER), Cluster::new(TEAM));
    for namespace in [OWNER, TEAM] {
        run("kubectl", &["create", "namespace", namespace])?;
    }
    let outcome = check(&owner, &team, version).await.inspect_err(|_| diagnostics::print(&owner));
    let removed = run("kubectl", &["delete", "namespace", TEAM, "--timeout=120s"]);
    outcome.and(removed).and(owner.remove(NAME))
}

async fn check(owner: &Cluster, team: &Cluster, version: &str) -> Result<()> {
    let spec = json!({"version": version, "replicas": 1, "serviceAccounts": {},
        "storage": {"size": "1Gi", "whenDeleted": "Delete"},
        "allowedNamespaces": [{"name": TEAM, "topicPrefixes": ["paint"]}]});
    owner.apply(&manifest("MqttCluster", NAME, spec).to_string())?;
    let cluster = json!({"name": NAME, "namespace": OWNER});
    team.apply(&manifest("MqttUser", "booth", json!({"clusterRef": cluster})).to_string())?;
    let rule = json!({"effect": "Allow", "actions": ["Publish"], "topics": ["paint/#"]});
    let subjects = json!([{"user": "booth"}, {"serviceAccount": "default"}]);
    let acl = json!({"clusterRef": cluster, "subjects": subjects, "rules": [rule]});
    team.apply(&manifest("MqttAcl", "booth", acl).to_string())?;
    owner.wait("mqttcluster", NAME, "Ready", WITHIN).await?;
    team.wait("mqttuser", "booth", "Ready", WITHIN).await?;
    team.wait("mqttacl", "booth", "Ready", WITHIN).await?;

    let audience = format!("mqtt.dunlin.io/{OWNER}/{NAME}");
    let token = projected_token(owner, team, &audience).await?;
    let forward = owner.forward(&owner.brokers()[0])?;
    let credentials = Credentials { ca: team.secret("booth-mqtt", "ca.crt")?, certificate: None };
    let tunnel = Tunnel::open(forward.address(), "localhost", &credentials).await?;
    let connect = async |client_id: &str, username: &str, password: &str| {
        let login = Some((username, password.trim()));
        Device::connect(tunnel.port, Identity { client_id, login, session_expiry_seconds: 0 }).await
    };
    let password = String::from_utf8(team.secret("booth-mqtt", "password")?)?;
    let mut devices = [
        connect("paint.1", "paint.booth", &password).await?,
        connect("paint.2", "pod", &token).await?,
    ];
    for device in &mut devices {
        ensure!(
            device.publish("paint/a", b"x", false).await? == PubAckReason::NoMatchingSubscribers
        );
        ensure!(device.publish("fleet/a", b"x", false).await? == PubAckReason::NotAuthorized);
    }
    let other_audience = team.kubectl(&["create", "token", "default"])?;
    let unnamed = owner.kubectl(&["create", "token", "default", "--audience", &audience])?;
    for (client_id, token) in
        [("paint.3", &other_audience), ("platform.1", &unnamed), ("pump", &token)]
    {
        let outcome = connect(client_id, "pod", token).await;
        ensure!(
            outcome.is_err_and(|error| refusal(&error).is_some()),
            "{client_id} was not refused"
        );
    }

    owner.patch("mqttcluster", NAME, &json!({"spec": {"allowedNamespaces": []}}))?;
    for device in &mut devices {
        device.until_closed(Duration::from_secs(30)).await?;
    }
    crash_is_explained(owner, version).await
}

/// Reads the token from the volume that the kubelet mounts into a pod. The image has no shell.
async fn projected_token(owner: &Cluster, team: &Cluster, audience: &str) -> Result<String> {
    let image = owner.get("pod", &owner.brokers()[0])?["spec"]["containers"][0]["image"].take();
    let source = json!({"serviceAccountToken": {"audience": audience, "path": "token"}});
    let spec = json!({"restartPolicy": "OnFailure", "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "app", "image": image, "args": ["--no-such-flag"],
            "volumeMounts": [{"name": "mqtt", "mountPath": "/mqtt"}]}],
        "volumes": [{"name": "mqtt", "projected": {"sources": [source]}}]});
    team.apply(
        &json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec})
            .to_string(),
    )?;
    eventually("the kubelet projects the token", WITHIN, async || {
        let pod = team.get("pod", "app")?;
        let (node, uid) = pod["spec"]["nodeName"]
            .as_str()
            .zip(pod["metadata"]["uid"].as_str())
            .context("no node")?;
        let file =
            format!("/var/lib/kubelet/pods/{uid}/volumes/kubernetes.io~projected/mqtt/token");
        run("docker", &["exec", node, "cat", &file])
    })
    .await
}

/// `Ready` and `why` repeat the error with which a broker exits.
async fn crash_is_explained(owner: &Cluster, version: &str) -> Result<()> {
    let broker = json!({"name": "broker", "args": ["run", "--config", "/nowhere.toml"]});
    let spec = json!({"version": version, "replicas": 1, "storage": {"size": "1Gi", "whenDeleted": "Delete"},
        "podTemplate": {"spec": {"containers": [broker]}}});
    owner.apply(&manifest("MqttCluster", "broken", spec).to_string())?;
    eventually("the error is reported", WITHIN, async || {
        let status = owner.get("mqttcluster", "broken")?["status"]["conditions"].to_string();
        ensure!(status.contains("exited with code") && status.contains("nowhere"), "{status}");
        let mut why = std::process::Command::new("kubectl");
        let why = why.args(["mqtt", "-n", OWNER, "why", "cluster/broken"]).output()?;
        ensure!(String::from_utf8_lossy(&why.stdout).contains("nowhere"), "{why:?}");
        Ok(())
    })
    .await?;
    owner.kubectl(&["delete", "mqttcluster", "broken", "--timeout=60s"]).map(drop)
}
