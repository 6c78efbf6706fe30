//! Scenario: the root and all intermediate CAs rotate under traffic while the operator restarts. No
//! client is disconnected, and a device that was never updated can connect throughout.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Connected, NAME, OPERATOR_NAMESPACE};
use super::traffic::Traffic;
use super::upgrade::listener;
use crate::device::{Device, Identity};
use crate::subprocess::{self, eventually};
use crate::tunnel::Credentials;

/// The user with a certificate.
const USER: &str = "control-room";
/// Enough for a new operator to get the Lease, and for a kubelet that refreshes files late.
const PHASES_WITHIN: Duration = Duration::from_secs(240);

pub(super) async fn run(cluster: &Cluster) -> Result<()> {
    let address = listener(cluster).await?;
    cluster.wait_all_ready(Duration::from_secs(120)).await?;
    let (old, _) = cluster.credentials(USER)?;
    let traffic = Traffic::start(cluster, address).await?;
    let (end, ended) = watch::channel(false);
    let mut held = JoinSet::new();
    for broker in cluster.brokers() {
        let connected = cluster.device(USER, &format!("held-{broker}"), &broker).await?;
        held.spawn(hold(connected, broker, ended.clone()));
    }
    let (reconnects, pods) = (traffic.reconnects(), cluster.pods_and_restarts()?);
    let object = cluster.get("mqttcluster", NAME)?;
    // A reused cluster may have been rotated before.
    let reached = find(&object["status"]["authority"], "Current").map(|root| &root["rotation"]);
    let counter = reached.and_then(Value::as_i64).unwrap_or(0) + 1;

    let started = Instant::now();
    set_rotation(cluster, &json!({"root": counter}))?;
    eventually("a second root in the bundle", Duration::from_secs(60), async || {
        ensure!(cluster.credentials(USER)?.0.ca != old.ca, "it is as before");
        Ok(())
    })
    .await?;
    let operator = ["delete", "pod", "-l", "app.kubernetes.io/name=mqtt-operator", "--wait=false"];
    subprocess::run("kubectl", &[&["--namespace", OPERATOR_NAMESPACE], &operator[..]].concat())?;
    let mut refusal = None;
    let status = eventually("every broker serves new certificates", PHASES_WITHIN, async || {
        if let Err(error) = connect(cluster, address, &old).await {
            refusal.get_or_insert(error);
        }
        at_rest_in(cluster, "Retiring", counter)
    })
    .await?;
    let seconds = started.elapsed().as_secs_f64();
    println!("     figure: a rotation of the root, with an operator restart: {seconds:.1} s");
    refusal.map_or(Ok(()), Err).context("a device with the old root and certificate")?;
    connect(cluster, address, &old).await.context("the same after the switch")?;

    let old_root = find(&status, "Retiring").context("no old root in the status")?;
    set_rotation(cluster, &json!({"retire": [old_root["id"]]}))?;
    eventually("the old CAs leave", PHASES_WITHIN, async || at_rest_in(cluster, "Stable", counter))
        .await?;
    let new = eventually("the new credentials connect", Duration::from_secs(60), async || {
        let (new, _) = cluster.credentials(USER)?;
        connect(cluster, address, &new).await.map(|()| new)
    })
    .await?;
    let old_certificate = Credentials { ca: new.ca, certificate: old.certificate };
    ensure!(connect(cluster, address, &old_certificate).await.is_err(), "a retired CA is trusted");

    traffic.flowing(Duration::from_secs(30)).await?;
    let lost = traffic.reconnects() - reconnects;
    ensure!(lost == 0, "{lost} connections were lost");
    end.send_replace(true);
    held.join_all().await.into_iter().collect::<Result<()>>()?;
    ensure!(cluster.pods_and_restarts()? == pods, "a broker was restarted");
    traffic.stop().await?;
    // As in the manifests. A lower counter replaces nothing.
    set_rotation(cluster, &Value::Null)?;
    cluster.wait_all_ready(Duration::from_secs(60)).await
}

/// Publishes on one connection, for the last time after the rotation has `ended`.
async fn hold(
    mut connected: Connected,
    broker: String,
    ended: watch::Receiver<bool>,
) -> Result<()> {
    loop {
        let is_last = *ended.borrow();
        let answer = connected.device.publish("fleet/held/commands/wait", b"", false).await;
        answer.with_context(|| format!("the connection to {broker} was lost"))?;
        if is_last {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn set_rotation(cluster: &Cluster, rotation: &Value) -> Result<()> {
    let patch = json!({"spec": {"tls": {"authority": {"rotation": rotation}}}});
    cluster.patch("mqttcluster", NAME, &patch)
}

/// The root that is in this state.
fn find<'a>(status: &'a Value, state: &str) -> Option<&'a Value> {
    let is_root = |ca: &Value| ca["id"].as_str().is_some_and(|id| id.starts_with("root-"));
    status["certificates"].as_array()?.iter().find(|ca| is_root(ca) && ca["state"] == state)
}

/// `status.authority`, once the root of this counter issues and no broker is behind.
fn at_rest_in(cluster: &Cluster, phase: &str, counter: i64) -> Result<Value> {
    let status = cluster.get("mqttcluster", NAME)?["status"]["authority"].clone();
    let is_new = find(&status, "Current").is_some_and(|root| root["rotation"] == counter);
    ensure!(is_new && status["phase"] == phase && status["waitingFor"].is_null(), "it is {status}");
    Ok(status)
}

async fn connect(cluster: &Cluster, address: SocketAddr, with: &Credentials) -> Result<()> {
    let who = Identity { client_id: "rotation", login: None, session_expiry_seconds: 0 };
    Device::secure(address, &cluster.server_name(), with, who).await?.leave().await;
    Ok(())
}
