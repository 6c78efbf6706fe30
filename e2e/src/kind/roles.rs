//! RBAC gives a user without any Secret a role in the admin API. `kubectl-mqtt` must be on the PATH.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::cluster::Cluster;
use crate::subprocess::{self, eventually};

/// A viewer reads, is refused a change, and appears in the audit by name.
pub(super) async fn run(cluster: &Cluster) -> Result<()> {
    for (kind, role) in [("clusterrolebinding", "login"), ("rolebinding", "viewer")] {
        let role = format!("--clusterrole=mqtt-operator-api-{role}");
        cluster.kubectl(&["create", kind, "ada", &role, "--user=ada"])?;
    }
    let outcome = as_viewer(cluster).await;
    cluster.kubectl(&["delete", "clusterrolebinding,rolebinding", "ada"])?;
    outcome
}

async fn as_viewer(cluster: &Cluster) -> Result<()> {
    let config =
        subprocess::run("kubectl", &["config", "view", "--minify", "--flatten", "-o=json"])?;
    let mut config: Value = serde_json::from_str(&config)?;
    config["users"][0]["user"]["as"] = "ada".into();
    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(&file, &config)?;
    let ada = format!("--kubeconfig={}", file.path().display());
    let says = |words: &[&str], part: &str| {
        let arguments = [&["mqtt", "-n", &cluster.namespace, "-c", "fleet"], words].concat();
        let printed =
            subprocess::run("kubectl", &arguments).unwrap_or_else(|error| error.to_string());
        ensure!(printed.contains(part), "{words:?}: no {part:?} in\n{printed}");
        Ok(())
    };
    let within = Duration::from_secs(30);
    eventually("a certificate", within, async || says(&[&ada, "whoami"], "k8s:ada")).await?;
    says(&[&ada, "can", "pump-17", "publish", "fleet/pump-17/telemetry/x"], "MqttAcl pumps")?;
    says(&[&ada, "disconnect", "nobody"], "needs the role operator")?;
    eventually("the refusal in the audit", within, async || says(&["audit"], "k8s:ada")).await
}
