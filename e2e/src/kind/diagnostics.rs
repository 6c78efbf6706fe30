//! Prints objects, Events and logs after a failure.

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::cluster::{Cluster, OPERATOR_NAMESPACE};
use crate::subprocess::run;

/// Prints diagnostics. Unavailable parts are reported and skipped.
pub(super) fn print(cluster: &Cluster) {
    let iot = cluster.namespace.as_str();
    let all =
        "mqttclusters,mqttusers,mqttacls,mqttbackups,mqs,mqr,mqb,statefulsets,pods,services,pvc";
    let resources = "mqttclusters,mqttusers,mqttacls,mqttbackups,mqs,mqr,mqb";
    let events = ["get", "events", "--sort-by=.metadata.creationTimestamp"];
    section(&["get", "nodes", "-o", "wide"]);
    section(&["-n", iot, "get", all, "-o", "wide"]);
    match conditions(iot, resources) {
        Ok(conditions) => println!("---- conditions in {iot}\n{conditions}"),
        Err(error) => println!("---- conditions in {iot}\n({error:#})"),
    }
    section(&["-n", iot, "describe", "pods"]);
    section(&["-n", OPERATOR_NAMESPACE, "get", "pods,leases", "-o", "wide"]);
    section(&["-n", OPERATOR_NAMESPACE, "describe", "pods"]);
    for namespace in [iot, OPERATOR_NAMESPACE] {
        section(&[&["-n", namespace], &events[..]].concat());
        logs(namespace);
    }
}

fn conditions(namespace: &str, kinds: &str) -> Result<String> {
    let arguments = ["-n", namespace, "get", kinds, "-o", "json", "--request-timeout=20s"];
    Ok(test_servers::summary(&serde_json::from_str(&run("kubectl", &arguments)?)?))
}

/// Prints the log tail of every container, and of its previous instance after a restart.
fn logs(namespace: &str) {
    let pods = match pods(namespace) {
        Ok(pods) => pods,
        Err(error) => return println!("---- logs in {namespace}\n({error:#})"),
    };
    for pod in &pods {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        section(&["-n", namespace, "logs", name, "--tail=200"]);
        if has_restarted(pod) {
            section(&["-n", namespace, "logs", name, "--tail=200", "--previous"]);
        }
    }
}

fn pods(namespace: &str) -> Result<Vec<Value>> {
    let text = run("kubectl", &["-n", namespace, "get", "pods", "-o", "json"])?;
    let list: Value = serde_json::from_str(&text)?;
    Ok(list["items"].as_array().context("no items")?.clone())
}

fn has_restarted(pod: &Value) -> bool {
    let containers = pod["status"]["containerStatuses"].as_array();
    containers.into_iter().flatten().any(|one| one["restartCount"].as_u64().is_some_and(|n| n > 0))
}

/// Runs kubectl once, without letting an unavailable node block the remaining sections.
fn section(arguments: &[&str]) {
    println!("---- kubectl {}", arguments.join(" "));
    match run("kubectl", &[arguments, &["--request-timeout=20s"]].concat()) {
        Ok(text) => print!("{text}"),
        Err(error) => println!("({error:#})"),
    }
}
