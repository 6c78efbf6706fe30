//! Scenarios for rolling updates triggered by editing `spec.version`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::balance;
use super::cluster::{Cluster, NAME, OPERATOR_NAMESPACE};
use super::install::warnings;
use super::rollout_timeline::Before;
use super::traffic::Traffic;
use crate::subprocess::{eventually, run};

/// Broker versions whose images are loaded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Versions<'a> {
    /// The installed version.
    pub(super) from: &'a str,
    /// A working upgrade target.
    pub(super) to: &'a str,
    /// A version whose containers exit immediately.
    pub(super) broken: &'a str,
}

/// The version that each broker reports.
fn running(cluster: &Cluster) -> Result<Vec<String>> {
    let brokers = cluster.broker_statuses()?;
    Ok(brokers.iter().map(|b| b["version"].as_str().unwrap_or("?").to_owned()).collect())
}

async fn all_run(cluster: &Cluster, version: &str, within: Duration) -> Result<()> {
    eventually(&format!("every broker runs {version}"), within, async || {
        let seen = running(cluster)?;
        ensure!(seen.len() == 3 && seen.iter().all(|v| v == version), "they run {seen:?}");
        let object = cluster.get("mqttcluster", NAME)?;
        ensure!(
            object["status"]["version"] == version,
            "status.version is {}",
            object["status"]["version"]
        );
        Ok(())
    })
    .await?;
    cluster.wait("mqttcluster", NAME, "Ready", Duration::from_secs(60)).await
}

/// The listener's address on a node, without kubectl in between.
pub(super) async fn listener(cluster: &Cluster) -> Result<std::net::SocketAddr> {
    let tls = json!([{"name": "tls", "protocol": "mqtts", "port": 8883, "service": {"type": "NodePort"}}]);
    cluster.patch("mqttcluster", NAME, &json!({"spec": {"listeners": tls}}))?;
    eventually("a NodePort", Duration::from_secs(30), async || {
        let address = cluster.node_port("dunlin-control-plane")?;
        // The Service names the port before kube-proxy has opened it.
        std::net::TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
        Ok(address)
    })
    .await
}

/// Upgrades and downgrades under traffic. Restarts the operator after the first broker is replaced.
pub(super) async fn roll(cluster: &Cluster, versions: Versions<'_>) -> Result<()> {
    let address = listener(cluster).await?;
    cluster.wait("mqttcluster", NAME, "Ready", Duration::from_secs(60)).await?;
    let traffic = Traffic::start(cluster, address).await?;
    let warned = warnings(cluster)?;
    let crowd = balance::crowd(cluster, address).await?;
    let seconds = roll_to(cluster, versions.to, true).await?;
    balance::evens_out(cluster, crowd, "the upgrade").await?;
    println!(
        "     figure: a whole upgrade of three brokers, with an operator restart: {seconds:.1} s"
    );
    traffic.flowing(Duration::from_secs(30)).await?;
    let seconds = roll_to(cluster, versions.from, false).await?;
    println!("     figure: and back again: {seconds:.1} s");
    let all = warnings(cluster)?;
    let new = Vec::from_iter(all.lines().filter(|line| !warned.contains(line)));
    ensure!(new.is_empty(), "healthy rollouts caused Warning Events: {new:#?}");
    traffic.flowing(Duration::from_secs(30)).await?;
    traffic.stop().await?;
    cluster.wait_all_ready(Duration::from_secs(60)).await
}

/// Runs and verifies one rolling update. Returns its duration in seconds.
async fn roll_to(cluster: &Cluster, version: &str, restarts_operator: bool) -> Result<f64> {
    let before = Before::the_roll(cluster)?;
    let started = Instant::now();
    cluster.patch("mqttcluster", NAME, &json!({"spec": {"version": version}}))?;
    let planned = before.is_planned(cluster).await?;
    if restarts_operator {
        eventually("the first broker replaced", Duration::from_secs(180), async || {
            let seen = running(cluster)?;
            ensure!(seen.iter().any(|v| v == version), "they run {seen:?}");
            Ok(())
        })
        .await?;
        let operator =
            ["delete", "pod", "-l", "app.kubernetes.io/name=mqtt-operator", "--wait=false"];
        run("kubectl", &[&["--namespace", OPERATOR_NAMESPACE], &operator[..]].concat())?;
    }
    watch_roll(cluster, version).await?;
    let seconds = started.elapsed().as_secs_f64();
    before.were_replaced_one_at_a_time(cluster, &planned)?;
    Ok(seconds)
}

/// Checks that at most one broker is unavailable during a rolling update.
async fn watch_roll(cluster: &Cluster, to: &str) -> Result<()> {
    let mut fewest = 3;
    let rolled = eventually("the roll", Duration::from_secs(300), async || {
        let set = cluster.get("statefulset", NAME)?;
        fewest = fewest.min(set["status"]["readyReplicas"].as_u64().unwrap_or(0));
        let seen = running(cluster)?;
        ensure!(seen.len() == 3 && seen.iter().all(|v| v == to), "they run {seen:?}");
        Ok(())
    });
    rolled.await?;
    all_run(cluster, to, Duration::from_secs(60)).await?;
    ensure!(fewest >= 2, "only {fewest} brokers were ready at some moment of the roll");
    Ok(())
}

/// Waits until a condition has a reason. Returns its message.
async fn until_reason(cluster: &Cluster, type_: &str, reason: &str) -> Result<String> {
    eventually(&format!("{type_} says {reason}"), Duration::from_secs(240), async || {
        let object = cluster.get("mqttcluster", NAME)?;
        let found = test_servers::condition(&object, type_);
        ensure!(found["reason"] == reason, "{found}");
        let message = found["message"].as_str().unwrap_or_default();
        println!("     {type_}: {reason}: {message}");
        Ok(message.to_owned())
    })
    .await
}

/// A crashing version is rolled back automatically under traffic, without changing the spec.
pub(super) async fn revert(cluster: &Cluster, from: &str, bad: &str) -> Result<()> {
    let traffic = Traffic::start(cluster, listener(cluster).await?).await?;
    let started = Instant::now();
    cluster.patch("mqttcluster", NAME, &json!({"spec": {"version": bad}}))?;
    let message = until_reason(cluster, "Reverted", "BrokerNotReady").await?;
    ensure!(message.contains(bad) && message.contains("rollout.attempt"), "{message}");
    eventually("all brokers serve again", Duration::from_secs(120), async || {
        let (seen, object) = (running(cluster)?, cluster.get("mqttcluster", NAME)?);
        ensure!(seen == [from; 3] && object["status"]["readyBrokers"] == "3/3", "{seen:?}");
        ensure!(object["spec"]["version"] == bad, "the spec was edited");
        Ok(())
    })
    .await?;
    let seconds = started.elapsed().as_secs_f64();
    println!("     figure: from a bad version to everything serving again: {seconds:.1} s");
    traffic.flowing(Duration::from_secs(30)).await?;
    traffic.stop().await?;
    cluster.patch("mqttcluster", NAME, &json!({"spec": {"version": from}}))?;
    cluster.wait_all_ready(Duration::from_secs(60)).await
}

/// A closed maintenance window defers an upgrade and shows its plan. With `Stop`, the bad version
/// halts the rollout at one broker, and restoring the old version recovers.
pub(super) async fn stop(cluster: &Cluster, from: &str, bad: &str) -> Result<()> {
    let edit = |spec| cluster.patch("mqttcluster", NAME, &json!({"spec": spec}));
    let leap_day = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
    edit(
        json!({"version": bad, "image": {"pullPolicy": "Never"}, "rollout": {"onFailure": "Stop", "maintenanceWindows": leap_day}}),
    )?;
    until_reason(cluster, "Upgrading", "WindowClosed").await?;
    let plan = cluster.get("mqttcluster", NAME)?["status"]["plan"].to_string();
    ensure!(plan.matches("clients: ").count() == 3 && plan.contains(" in total"), "{plan}");
    ensure!(running(cluster)? == [from; 3], "a broker was restarted outside the window");
    edit(json!({"rollout": {"maintenanceWindows": null}}))?;
    let message = until_reason(cluster, "Upgrading", "BrokerNotReady").await?;
    ensure!(message.contains(bad), "the version is named: {message}");
    let ready = cluster.get("statefulset", NAME)?["status"]["readyReplicas"].as_u64();
    ensure!(ready == Some(2), "the other two serve, not {ready:?}");
    let seen = running(cluster)?;
    ensure!(seen.iter().filter(|v| *v == from).count() == 2, "two run {from}: {seen:?}");
    edit(json!({"version": from, "image": null, "rollout": {"onFailure": "Revert"}}))?;
    all_run(cluster, from, Duration::from_secs(240)).await?;
    cluster.wait_all_ready(Duration::from_secs(60)).await
}
