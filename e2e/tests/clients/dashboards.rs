//! A Prometheus scrapes three real brokers and their operator. Every query of the dashboards must
//! return something, and every metric of the alerts must exist.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::external_users::{SIGNING_KEY, secret};
use e2e::local::LocalUp;
use e2e::subprocess::eventually;
use operator_core::monitoring::dashboards::{OF_CLUSTERS, OPERATOR};
use serde_json::{Value, json};
use test_kit::Process;
use test_kit::http::get;

use crate::alerts::{items, rules, text};
use crate::backup::admin_port;
use crate::cluster::{binaries, quickstart, root, wait_until_ready};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::{Options, Version};

const WITHIN: Duration = Duration::from_secs(90);
/// The values that Grafana would fill in.
const VARIABLES: [(&str, &str); 4] = [
    ("namespace", "iot"),
    ("mqtt_cluster", "fleet"),
    ("broker", "fleet-1"),
    ("operator_namespace", "dunlin-system"),
];

struct Prometheus {
    _process: Process,
    address: SocketAddr,
}

impl Prometheus {
    /// Scrapes as the PodMonitors do: with the public root only, and with the labels of a pod.
    fn start(dir: &Path, up: &LocalUp, operator: &str) -> Result<Self> {
        let target = |address: &str, namespace: &str, pod: &str| {
            let labels = json!({"namespace": namespace, "pod": pod});
            json!({"targets": [address], "labels": labels})
        };
        let mut brokers = Vec::new();
        for pod in ["fleet-0", "fleet-1", "fleet-2"] {
            brokers.push(target(&format!("127.0.0.1:{}", admin_port(up, pod)?), "iot", pod));
        }
        std::fs::write(dir.join("ca.crt"), up.secret("fleet-ca-bundle", "ca.crt")?)?;
        let operator = target(operator, "dunlin-system", "operator");
        let configuration = json!({"global": {"scrape_interval": "2s"}, "scrape_configs": [
            {"job_name": "brokers", "scheme": "https", "static_configs": brokers,
                "tls_config": {"ca_file": "ca.crt", "server_name": "localhost"}},
            {"job_name": "operator", "static_configs": [operator]},
        ]});
        std::fs::write(dir.join("prometheus.json"), configuration.to_string())?;
        let address = test_kit::free_address();
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.json",
            "--storage.tsdb.path=tsdb",
            "--log.level=error",
        ]);
        command.arg(format!("--web.listen-address={address}")).current_dir(dir);
        Ok(Self { _process: Process::spawn(&mut command)?, address })
    }

    /// The samples of a query, excluding NaN.
    fn samples(&self, query: &str) -> Result<Vec<Value>> {
        let escaped = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
        let (status, body) = get(self.address, &format!("/api/v1/query?query={escaped}"))?;
        ensure!(status == 200, "{body}");
        let answer: Value = serde_json::from_str(&body)?;
        let mut samples = answer["data"]["result"].as_array().cloned().unwrap_or_default();
        samples.retain(|sample| sample["value"][1] != "NaN");
        Ok(samples)
    }

    /// The first sample, once there is one.
    async fn first(&self, query: &str) -> Result<Value> {
        let first = async || self.samples(query)?.into_iter().next().context("it returns nothing");
        eventually(query, WITHIN, first).await
    }
}

/// The Secret `factory`, with a new CA.
fn factory_ca() -> Value {
    let ca = test_kit::certificates::Ca::root("factory").pem;
    test_servers::watched_secret("factory", json!({"ca.crt": ca}))
}

/// Queues a message for an offline client and edits an ACL, so that no histogram is empty.
async fn use_cluster(up: &LocalUp) -> Result<()> {
    let people = Users::of(up)?;
    let durable = Options { keeps_session: true, ..people.options(Version::V5, "absent") };
    let mut absent = people.control_room_with(0, durable).await?;
    ensure!(absent.subscribe("fleet/#", 1).await?);
    absent.leave().await;
    ensure!(people.pump(Version::V5, 1).await?.publish(&telemetry("flow"), "7", 1, false).await?);
    let acl = up.manifests.join("acl.yaml");
    Ok(std::fs::write(&acl, std::fs::read_to_string(&acl)?.replace("commands", "orders"))?)
}

async fn check_dashboard(prometheus: &Prometheus, dashboard: &Value) -> Result<()> {
    let variables = items(&dashboard["templating"]["list"]);
    let value = |name: &Value| VARIABLES.iter().find(|known| name == known.0);
    let filled = |query: &str| {
        let declared = variables.iter().filter_map(|variable| value(&variable["name"]));
        declared.fold(query.replace("$__rate_interval", "10m"), |query, (name, value)| {
            query.replace(&format!("${name}"), value)
        })
    };
    for variable in variables.iter().filter(|variable| variable["type"] == "query") {
        let call = text(&variable["query"]).trim_start_matches("label_values(");
        let (series, label) = call.trim_end_matches(')').rsplit_once(", ").context("a label")?;
        let regex = text(&variable["regex"]).trim_matches('/');
        let regex = if regex.is_empty() { "(.*)" } else { regex };
        let query = format!(r#"label_replace({series}, "choice", "$1", "{label}", "{regex}")"#);
        let (name, wanted) = value(&variable["name"]).context("an unknown variable")?;
        let choice = format!(r#"label_replace(vector(1), "choice", "{wanted}", "", "")"#);
        let offered = format!("{} and on (choice) {choice}", filled(&query));
        prometheus.first(&offered).await.context(*name)?;
    }
    for target in items(&dashboard["panels"]).iter().flat_map(|panel| items(&panel["targets"])) {
        let sample = prometheus.first(&filled(text(&target["expr"]))).await?;
        let legend = text(&target["legendFormat"]).split("{{");
        for (label, _) in legend.filter_map(|part| part.split_once("}}")) {
            ensure!(sample["metric"][label].is_string(), "{target} has no label {label}");
        }
    }
    Ok(())
}

async fn check_alert(prometheus: &Prometheus, expression: &str) -> Result<()> {
    for (at, _) in expression.match_indices("mqtt_broker_") {
        prometheus.first(expression[at..].split_inclusive('}').next().context("labels")?).await?;
    }
    // Its selectors name states that a healthy cluster is not in.
    for (at, _) in expression.match_indices("mqtt_operator_") {
        prometheus.first(expression[at..].split('{').next().context("a name")?).await?;
    }
    eventually(expression, WITHIN, async || {
        ensure!(prometheus.samples(expression)?.is_empty(), "it fires for a healthy cluster");
        Ok(())
    })
    .await
}

async fn check(prometheus: &Prometheus, up: &LocalUp) -> Result<()> {
    prometheus.first("sum(up) == 4").await?;
    use_cluster(up).await?;
    for dashboard in OF_CLUSTERS.iter().chain([&OPERATOR]) {
        let json = serde_json::from_str(&dashboard.text(None))?;
        check_dashboard(prometheus, &json).await.context(dashboard.name)?;
    }
    for rule in rules(90) {
        check_alert(prometheus, text(&rule["expr"])).await?;
    }
    prometheus.first(r#"mqtt_broker_durable_queue_age_seconds{client="away"} > 0"#).await.map(drop)
}

/// An extension whose hook `publish` returns 0, and the ConfigMap with its module.
fn extension() -> String {
    let module = "AGFzbQEAAAABBQFgAAF/AwIBAAUDAQABByoDBm1lbW9yeQIADGR1bmxpbl9hYmlfMQAADmR1\
                  bmxpbl9wdWJsaXNoAAAKBgEEAEEACw==";
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "passes"},
        "binaryData": {"module.wasm": module}});
    let spec = json!({"clusterRef": {"name": "fleet"}, "topics": ["extended"],
        "module": {"configMapRef": {"name": "passes", "key": "module.wasm"}}});
    format!("{map}\n---\n{}\n", test_servers::manifest("MqttExtension", "passes", spec))
}

#[test]
fn every_query_of_dashboards_and_alerts_finds_its_series() -> Result<()> {
    if !test_kit::has(&["prometheus"]) {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (quickstart(dir.path())?, dir.path().join("state"));
    // Identity provider metrics exist only with a provider. This one is never queried.
    let file = manifests.join("cluster.yaml");
    let staff = json!({"name": "staff", "jwt": {"sharedSecretRef": {"name": "signing"}}});
    // The same holds for revocation checks. No client has a certificate to ask the responder about.
    let ocsp = json!({"url": format!("http://{}/", test_kit::free_address())});
    let factory = json!({"name": "factory",
        "certificates": {"caSecretRef": {"name": "factory"}, "ocsp": ocsp}});
    let sources = format!("  authentication: {}\n", json!([staff, factory]));
    std::fs::write(&file, std::fs::read_to_string(&file)? + sources.as_str())?;
    std::fs::write(manifests.join("factory.yaml"), factory_ca().to_string())?;
    std::fs::write(manifests.join("secret.yaml"), secret(SIGNING_KEY).to_string())?;
    let rule =
        crate::plugin::RULE.replace("fleet/+/telemetry", "line") + "  stream: {name: plant}\n";
    std::fs::write(manifests.join("rule.yaml"), rule)?;
    let schema = json!({"clusterRef": {"name": "fleet"}, "topics": ["checked"],
        "versions": [{"version": 1, "jsonSchema": {"type": "object"}}]});
    let schema = test_servers::manifest("MqttSchema", "any", schema);
    std::fs::write(manifests.join("schema.yaml"), schema.to_string())?;
    std::fs::write(manifests.join("extension.yaml"), extension())?;
    std::fs::copy(root().join("examples/stream/stream.yaml"), manifests.join("stream.yaml"))?;
    let (operator, address) =
        (binaries().join("mqtt-operator"), test_kit::free_address().to_string());
    let up = LocalUp::start_with(&operator, &manifests, &state, &["--http-listen", &address])?;
    wait_until_ready(&up)?;
    let prometheus = Prometheus::start(dir.path(), &up, &address)?;
    tokio::runtime::Runtime::new()?.block_on(check(&prometheus, &up))
}
