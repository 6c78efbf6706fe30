//! Scenario: editing `spec.replicas` scales the cluster out and in under traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::balance;
use super::cluster::{Cluster, NAME};
use super::faults::delete_operator;
use super::traffic::Traffic;
use super::upgrade::listener;
use crate::subprocess::eventually;

/// Scales from three brokers to five and back. The new brokers are learners, no broker restarts,
/// and no acknowledged message is lost.
pub(super) async fn up_and_down(cluster: &Cluster) -> Result<()> {
    let address = listener(cluster).await?;
    cluster.wait("mqttcluster", NAME, "Ready", Duration::from_secs(60)).await?;
    let traffic = Traffic::start(cluster, address).await?;
    let before = cluster.pods_and_restarts()?;
    let membership = memberships(cluster)?.len();
    let crowd = balance::crowd(cluster, address).await?;
    to(cluster, 5).await?;
    balance::evens_out(cluster, crowd, "the scale-out").await?;
    let roles = roles(cluster)?;
    let count = |role: &str| roles.iter().filter(|found| *found == role).count();
    ensure!(
        (count("Leader"), count("Follower"), count("Learner")) == (1, 2, 2),
        "three of five vote, not {roles:?}"
    );
    traffic.flowing(Duration::from_secs(60)).await?;
    to(cluster, 3).await?;
    traffic.flowing(Duration::from_secs(60)).await?;
    let after = cluster.pods_and_restarts()?;
    ensure!(before == after, "the first three ran on: before {before:?}, after {after:?}");
    steps_are_told(cluster)?;
    is_one_step_at_a_time(&memberships(cluster)?[membership..])?;
    traffic.stop().await?;
    cluster.wait_all_ready(Duration::from_secs(60)).await
}

/// Scales the cluster, and restarts the operator after the first step. The operator must derive the
/// remaining steps from the brokers.
async fn to(cluster: &Cluster, replicas: usize) -> Result<()> {
    let before = memberships(cluster)?.len();
    cluster.kubectl(&["scale", "mqttcluster", NAME, &format!("--replicas={replicas}")])?;
    eventually("a first step", Duration::from_secs(120), async || {
        ensure!(memberships(cluster)?.len() > before, "no broker was added or removed");
        Ok(())
    })
    .await?;
    delete_operator()?;
    serves(cluster, replicas).await
}

/// Waits until exactly `replicas` brokers exist and serve.
async fn serves(cluster: &Cluster, replicas: usize) -> Result<()> {
    let within = Duration::from_secs(240);
    eventually(&format!("{replicas} brokers"), within, async || {
        let object = cluster.get("mqttcluster", NAME)?;
        let status = &object["status"];
        let brokers = status["brokers"].as_array().map_or(0, Vec::len);
        ensure!(
            brokers == replicas && status["readyBrokers"] == format!("{replicas}/{replicas}"),
            "{brokers} brokers, {} ready, {}",
            status["readyBrokers"],
            status["conditions"]
        );
        let set = cluster.get("statefulset", NAME)?;
        ensure!(set["status"]["replicas"] == replicas, "pods: {}", set["status"]);
        Ok(())
    })
    .await?;
    cluster.wait("mqttcluster", NAME, "Ready", Duration::from_secs(60)).await
}

fn roles(cluster: &Cluster) -> Result<Vec<String>> {
    let brokers = cluster.broker_statuses()?;
    Ok(brokers.iter().map(|b| b["role"].as_str().unwrap_or("?").to_owned()).collect())
}

/// Checks that each addition and removal was a separate step with an Event.
fn steps_are_told(cluster: &Cluster) -> Result<()> {
    let events = cluster.kubectl(&["get", "events", "-o", "json"])?;
    let events: Value = serde_json::from_str(&events)?;
    let events = events["items"].as_array().cloned().unwrap_or_default();
    let told = |event: &Value| {
        let text = |key: &str| event[key].as_str().unwrap_or_default().to_owned();
        (text("reason"), text("message"))
    };
    let told: Vec<_> = events.iter().map(told).collect();
    for broker in [3, 4] {
        for reason in ["AddLearner", "Remove"] {
            let name = format!("{NAME}-{broker} ");
            let is_told = |(r, m): &(String, String)| r == reason && m.starts_with(&name);
            ensure!(told.iter().any(is_told), "no Event {reason} of {name}: {}", json!(told));
        }
    }
    Ok(())
}

/// The voters and the learners.
type Membership = (BTreeSet<String>, BTreeSet<String>);

/// All memberships that a broker has logged since it started.
fn memberships(cluster: &Cluster) -> Result<Vec<Membership>> {
    let log = cluster.kubectl(&["logs", &cluster.brokers()[0]])?;
    let told = log.lines().filter(|line| line.contains("membership applied"));
    told.map(|line| {
        let line: Value = serde_json::from_str(line).with_context(|| format!("log: {line}"))?;
        let names = |key: &str| {
            let names = line[key].as_str().unwrap_or_default().split(',');
            names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
        };
        Ok((names("voters"), names("learners")))
    })
    .collect()
}

/// Checks that the membership grew to five and shrank to three one by one, with the same voters.
fn is_one_step_at_a_time(steps: &[Membership]) -> Result<()> {
    let sizes = steps.iter().map(|(voters, learners)| voters.len() + learners.len());
    ensure!(sizes.collect::<Vec<_>>() == [4, 5, 4, 3], "one broker at a time, not {steps:?}");
    let (first, _) = &steps[0];
    ensure!(steps.iter().all(|(voters, _)| voters == first), "the voters stay, not {steps:?}");
    Ok(())
}
