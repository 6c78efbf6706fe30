//! Scenario: the operator rebalances idle clients behind the Service. Needs `kubectl-mqtt` on PATH.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::cluster::{Cluster, NAME};
use crate::idle_clients::IdleClients;
use crate::subprocess::{eventually, run};

const CLIENTS: usize = 300;

/// Starts the clients, and waits until all are connected.
pub(super) async fn crowd(cluster: &Cluster, address: SocketAddr) -> Result<IdleClients> {
    let (credentials, _) = cluster.credentials("control-room")?;
    let crowd = IdleClients::start(CLIENTS, &cluster.server_name(), &credentials, move || address)?;
    let are_in = async || crowd.spread(&rebalance(cluster, &[])?);
    // Chance alone can leave them uneven.
    let clients = eventually("the idle clients connect", Duration::from_secs(60), are_in).await?;
    println!("     figure: clients on each broker at first: {clients:?}");
    Ok(crowd)
}

/// Waits until the operator has rebalanced the clients, and disconnects them.
pub(super) async fn evens_out(cluster: &Cluster, crowd: IdleClients, after: &str) -> Result<()> {
    let started = Instant::now();
    let is_even = async || crowd.spread(&rebalance(cluster, &["--dry-run"])?);
    let clients = eventually("the load is even", Duration::from_secs(240), is_even).await?;
    let seconds = started.elapsed().as_secs_f64();
    println!("     figure: clients on each broker {seconds:.1} s after {after}: {clients:?}");
    Ok(())
}

/// Fails if the load is not even in the end.
fn rebalance(cluster: &Cluster, flags: &[&str]) -> Result<String> {
    let command = ["mqtt", "-n", &cluster.namespace, "rebalance", NAME, "-o", "json"];
    run("kubectl", &[&command[..], flags].concat())
}
