//! Scenario: an identity provider, dynamic security and the console, in a separate namespace.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::cluster::{Cluster, NAME};
use super::{console, diagnostics};
use crate::external_users;
use crate::subprocess::{eventually, run};
use crate::tunnel::{Credentials, Tunnel};

const NAMESPACE: &str = "sources";
const WITHIN: Duration = Duration::from_secs(90);

/// A token logs in and creates a client. Both survive a deleted Secret and a new pod.
pub(super) async fn outlive_their_secret(version: &str) -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome = check(&cluster, version).await.inspect_err(|_| diagnostics::print(&cluster));
    outcome.and(cluster.remove(NAME))
}

async fn check(cluster: &Cluster, version: &str) -> Result<()> {
    run("kubectl", &["create", "namespace", NAMESPACE])?;
    cluster.apply(&external_users::secret(external_users::SIGNING_KEY).to_string())?;
    let mut manifests = external_users::manifests(version);
    manifests["items"][0]["spec"]["console"] = json!({});
    cluster.apply(&manifests.to_string())?;
    cluster.wait("mqttcluster", NAME, "Ready", WITHIN).await?;
    administer(cluster, "createClient").await?;
    eventually("the exposed console", WITHIN, async || console::is_exposed(cluster).await).await?;
    let proxy = console::Proxy::open(cluster)?;
    cluster.kubectl(&["delete", "secret", "signing"])?;
    cluster.kubectl(&["delete", "pod", &cluster.brokers()[0]])?;
    administer(cluster, "getClient").await?;
    proxy.shows_the_diagnosis().await
}

async fn administer(cluster: &Cluster, command: &str) -> Result<()> {
    let ca = cluster.secret(&format!("{NAME}-ca-bundle"), "ca.crt")?;
    let credentials = Credentials { ca, certificate: None };
    eventually(command, WITHIN, async || {
        let forward = cluster.forward(&cluster.brokers()[0])?;
        let tunnel = Tunnel::open(forward.address(), "localhost", &credentials).await?;
        let mut ada = external_users::operator(tunnel.port).await?;
        external_users::role_names_its_object(&mut ada, NAMESPACE).await?;
        external_users::command(&mut ada, json!({"command": command, "username": "valve"})).await
    })
    .await
}
