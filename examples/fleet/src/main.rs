//! The simulated devices of `make example-fleet`. `members` defines them, `readings` generates
//! their data, and `client` connects them.

mod client;
mod members;
mod readings;

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["users"] => Ok(std::io::stdout().write_all(members::manifests().as_bytes())?),
        ["run", cluster, secrets] => run(Path::new(cluster), Path::new(secrets)).await,
        _ => {
            bail!("usage: example-fleet users | example-fleet run CLUSTER.json SECRETS-DIR")
        }
    }
}

/// Runs every client until the process is stopped.
async fn run(cluster: &Path, secrets: &Path) -> Result<()> {
    let brokers: Arc<[String]> = addresses(cluster)?.into();
    let mut clients = JoinSet::new();
    for (number, member) in members::members().into_iter().enumerate() {
        let client = client::Client::new(member, number, secrets, Arc::clone(&brokers))?;
        clients.spawn(client.run());
    }
    clients.join_all().await;
    Ok(())
}

/// The brokers' addresses in the status of an MqttCluster.
fn addresses(file: &Path) -> Result<Vec<String>> {
    let cluster: Value = serde_json::from_slice(&read(file)?).context("cannot read the cluster")?;
    let endpoints = cluster["status"]["endpoints"].as_array().into_iter().flatten();
    let tls = endpoints.filter(|endpoint| endpoint["listener"] == "tls");
    let all: Vec<String> = tls.filter_map(|it| Some(it["address"].as_str()?.to_owned())).collect();
    ensure!(!all.is_empty(), "{} has no address: wait until it is Ready", file.display());
    Ok(all)
}

fn read(file: &Path) -> Result<Vec<u8>> {
    std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))
}
