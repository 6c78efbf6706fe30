//! Tests that QoS 2 messages arrive exactly once while brokers are added and removed.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::LocalUp;

use crate::cluster::{quickstart, ready_in};
use crate::rumqttc_checks::Users;

const PAUSE: Duration = Duration::from_millis(20);
const FLOWS_WITHIN: Duration = Duration::from_secs(60);

/// Tries one broker after the other.
fn in_turn(brokers: &[SocketAddr]) -> impl Fn(usize) -> SocketAddr + use<> {
    let brokers = brokers.to_vec();
    move |attempt| brokers[attempt % brokers.len()]
}

fn edit(up: &LocalUp, from: &str, to: &str) -> Result<()> {
    let path = up.manifests.join("cluster.yaml");
    let text = std::fs::read_to_string(&path)?;
    ensure!(text.contains(from), "no {from:?} in {text}");
    Ok(std::fs::write(path, text.replace(from, to))?)
}

async fn brokers(up: &LocalUp, count: usize) -> Result<()> {
    up.until(&format!("{count} brokers serve"), Duration::from_secs(90), async || {
        let status = &up.get("mqttcluster", "fleet")?["status"];
        let found = status["brokers"].as_array().map_or(0, Vec::len);
        let ready = &status["readyBrokers"];
        ensure!(found == count && *ready == format!("{count}/{count}"), "{found}, {ready} ready");
        Ok(())
    })
    .await
}

async fn messages_arrive_once(up: &LocalUp) -> Result<()> {
    brokers(up, 9).await?;
    // Prefer the last brokers, so that scaling down disconnects their clients.
    let mut brokers_of_clients = up.endpoints("fleet")?;
    brokers_of_clients.reverse();
    let receiving = in_turn(&brokers_of_clients);
    brokers_of_clients.rotate_left(1);
    let exchange = Users::of(up)?.exchange(in_turn(&brokers_of_clients), receiving, PAUSE).await?;
    exchange.flowing(FLOWS_WITHIN).await?;
    edit(up, "replicas: 9", "replicas: 3")?;
    brokers(up, 3).await?;
    exchange.flowing(FLOWS_WITHIN).await?;
    edit(up, "replicas: 3", "replicas: 4")?;
    brokers(up, 4).await?;
    exchange.flowing(FLOWS_WITHIN).await?;
    exchange.stop().await
}

#[test]
fn brokers_are_removed_and_added_and_each_qos_2_message_arrives_once() {
    let dir = tempfile::tempdir().expect("folder");
    let manifests = quickstart(dir.path()).expect("manifests");
    let cluster = manifests.join("cluster.yaml");
    let text = std::fs::read_to_string(&cluster).expect("manifest");
    std::fs::write(cluster, text.replace("replicas: 3", "replicas: 9")).expect("manifest");
    let up = ready_in(dir.path(), &manifests).expect("ready");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    if let Err(error) = runtime.block_on(messages_arrive_once(&up)) {
        panic!("{error:#}\nlocal up printed:\n{}", up.printed());
    }
}
