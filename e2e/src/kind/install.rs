//! Installs chart and manifests, and compares the objects with the documentation.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use base64::Engine as _;

use super::cluster::{Cluster, NAME, OPERATOR_NAMESPACE};
use super::policy::TELEMETRY;
use crate::subprocess::{self, eventually};

/// Installs everything and waits until all is Ready.
pub(super) async fn run(cluster: &Cluster, chart: &str) -> Result<()> {
    subprocess::run(
        "helm",
        &[
            "upgrade",
            "--install",
            "mqtt-operator",
            chart,
            "--namespace",
            OPERATOR_NAMESPACE,
            "--create-namespace",
            "--wait",
            "--timeout",
            "3m",
        ],
    )?;
    // The namespace enforces the restricted Pod Security Standard.
    let namespace = format!(
        "{{apiVersion: v1, kind: Namespace, metadata: {{name: {}, labels: {{pod-security.kubernetes.io/enforce: restricted}}}}}}",
        cluster.namespace
    );
    cluster.apply(&namespace)?;
    let started = Instant::now();
    cluster.kubectl(&["apply", "-f", "examples/quickstart/"])?;
    cluster.wait_all_ready(Duration::from_secs(300)).await?;
    println!(
        "     figure: kubectl apply to Ready on every object: {:.1} s",
        started.elapsed().as_secs_f64()
    );
    eventually("a first message", Duration::from_secs(60), async || first_message(cluster).await)
        .await?;
    let seconds = started.elapsed().as_secs_f64();
    println!("     figure: kubectl apply to the first message: {seconds:.1} s");
    print!("{}", cluster.kubectl(&["get", "mqttclusters,mqttusers,mqttacls"])?);
    Ok(())
}

/// Sends a message from a pump to the control room.
async fn first_message(cluster: &Cluster) -> Result<()> {
    let [first, second, _] = cluster.brokers();
    let mut control = cluster.device("control-room", "control-room-1", &first).await?;
    control.device.subscribe("fleet/#").await?;
    let mut pump = cluster.device("pump-17", "pump-17", &second).await?;
    pump.device.publish(TELEMETRY, b"first", false).await?;
    control.device.receive(Duration::from_secs(10)).await?;
    pump.device.leave().await;
    control.device.leave().await;
    Ok(())
}

/// Checks the objects that the operator created.
pub(super) async fn objects(cluster: &Cluster) -> Result<()> {
    let set = cluster.get("statefulset", NAME)?;
    ensure!(
        set["spec"]["updateStrategy"]["type"] == "OnDelete",
        "the operator decides who restarts"
    );
    let pod = &set["spec"]["template"]["spec"];
    ensure!(pod["automountServiceAccountToken"] == false, "a broker has no API token");
    let container = &pod["containers"][0]["securityContext"];
    ensure!(container["readOnlyRootFilesystem"] == true, "read-only root");
    ensure!(set["status"]["readyReplicas"] == 3, "three ready brokers");
    for service in ["fleet-brokers", "fleet-tls"] {
        cluster.get("service", service)?;
    }
    ensure!(cluster.get("service", "fleet-brokers")?["spec"]["clusterIP"] == "None", "headless");
    for kind in ["poddisruptionbudget", "networkpolicy", "serviceaccount"] {
        cluster.get(kind, NAME)?;
    }
    for secret in ["fleet-ca", "fleet-ca-bundle", "fleet-server", "fleet-peer-0", "fleet-admin"] {
        cluster.get("secret", secret)?;
    }
    let bundle = cluster.get("secret", "fleet-ca-bundle")?;
    ensure!(
        bundle["data"].as_object().is_some_and(|d| d.len() == 1),
        "the bundle holds ca.crt only"
    );

    let object = cluster.get("mqttcluster", NAME)?;
    let status = &object["status"];
    ensure!(status["clusterID"].as_str().is_some_and(|id| !id.is_empty()), "clusterID issued");
    let brokers = status["brokers"].as_array().cloned().unwrap_or_default();
    ensure!(brokers.len() == 3, "three brokers in status, not {}", brokers.len());
    for broker in &brokers {
        ensure!(
            broker["policyRevision"] == status["policy"]["revision"],
            "{broker} enforces the revision"
        );
    }
    let wide = cluster.kubectl(&["get", "mqttcluster", NAME, "-o", "wide"])?;
    ensure!(wide.contains("CAPACITY") && wide.contains("0%"), "no capacity line in: {wide}");
    cluster.kubectl(&["wait", "mqttcluster", NAME, "--for=condition=QueuesFit"])?;
    let events = cluster.kubectl(&["get", "events", "-o", "name"])?;
    ensure!(!events.trim().is_empty(), "what happened is told by Events");
    ensure!(status["featureLevel"].is_u64(), "no feature level in {status}");
    let warnings = warnings(cluster)?;
    ensure!(warnings.is_empty(), "a healthy new cluster has Warning Events:\n{warnings}");
    steady(cluster).await
}

/// The NetworkPolicy lets others reach the listener, but neither the peer port nor the admin API.
pub(super) async fn network_policy(cluster: &Cluster) -> Result<()> {
    for (port, is_allowed) in [(8883, true), (7883, false), (8443, false)] {
        ensure!(
            cluster.is_reachable(port)? == is_allowed,
            "port {port} must be open: {is_allowed}"
        );
    }
    Ok(())
}

/// The Warning Events of the namespace's MqttClusters, one per line with its name.
pub(super) fn warnings(cluster: &Cluster) -> Result<String> {
    let selector = "--field-selector=type=Warning,involvedObject.kind=MqttCluster";
    let lines = "-o=jsonpath={range .items[*]}{.metadata.name} {.reason}: {.message}{\"\\n\"}{end}";
    Ok(cluster.kubectl(&["get", "events", selector, lines])?.trim().to_owned())
}

/// Checks that a generated password appears only in its Secret, not in other objects, Events or
/// logs.
pub(super) async fn secrets(cluster: &Cluster) -> Result<()> {
    let password = String::from_utf8(cluster.secret("pump-17-mqtt", "password")?)?;
    ensure!(password.len() > 16, "a generated password is long");
    let encoded = base64::engine::general_purpose::STANDARD.encode(&password);
    let objects = "configmaps,mqttclusters,mqttusers,mqttacls,events,pods,statefulsets";
    let mut places = vec![vec!["get", objects, "--all-namespaces", "-o", "yaml"]];
    let iot = cluster.namespace.as_str();
    let operator = "app.kubernetes.io/name=mqtt-operator";
    places.push(vec!["-n", OPERATOR_NAMESPACE, "logs", "-l", operator, "--tail=-1"]);
    let brokers = cluster.brokers();
    for broker in &brokers {
        places.push(vec!["-n", iot, "logs", broker, "--tail=-1"]);
    }
    for place in places {
        let text = subprocess::run("kubectl", &place)?;
        ensure!(!text.trim().is_empty(), "kubectl {} prints nothing", place.join(" "));
        // Keep the password out of the report.
        let found = text.contains(&password) || text.contains(&encoded);
        ensure!(!found, "pump-17's password is in: kubectl {}", place.join(" "));
    }
    Ok(())
}

/// In a steady state the operator writes nothing, so no resourceVersion changes.
async fn steady(cluster: &Cluster) -> Result<()> {
    let versions = || -> Result<String> {
        cluster.kubectl(&[
            "get",
            "mqttclusters,mqttusers,mqttacls,statefulsets,services,configmaps,secrets",
            "-o",
            "jsonpath={range .items[*]}{.kind}/{.metadata.name}={.metadata.resourceVersion}\n{end}",
        ])
    };
    let mut before = versions()?;
    let mut quiet_since = Instant::now();
    eventually("a quiet operator", Duration::from_secs(60), async || {
        let now = versions()?;
        if now != before {
            before = now;
            quiet_since = Instant::now();
        }
        ensure!(
            quiet_since.elapsed() > Duration::from_secs(10),
            "something was written a moment ago"
        );
        Ok(())
    })
    .await
}
