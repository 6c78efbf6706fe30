//! Leak test: sends canary payloads and secrets through failure paths, and searches every output
//! that must not contain them.

mod failures;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use e2e::console_client::Browser;
use e2e::device::{Device, Identity};
use e2e::local::LocalUp;
use e2e::subprocess::{eventually, run};
use serde_json::{Value, json};

use self::failures::{Failure, Servers};
use super::{Ctl, WITHIN};
use crate::cluster::binaries;

const MARK: &str = "c4n4ry";
const PAYLOAD: &str = r#"{"c4n4ry":1,"v":"c4n4ry","wild":"(c4n4ry#"}"#;

/// The outputs that leaked the marker, each with its context.
#[derive(Default)]
struct Leaks(BTreeSet<String>);

impl Leaks {
    fn search(&mut self, place: &str, text: &str) {
        // The mark as text, in hexadecimal, as a list of bytes, and at each offset of Base64.
        let forms = [MARK, "63346e347279", "99, 52, 110", "YzRuNHJ5", "M0bjRye", "jNG40cn"];
        for form in forms.into_iter().chain([test_servers::PASSWORD]) {
            for (at, _) in text.match_indices(form) {
                let before = &text[text.floor_char_boundary(at.saturating_sub(80))..at];
                self.0.insert(format!("{place}: {before}{form}"));
            }
        }
    }
}

#[test]
fn no_failure_leaks_a_payload_or_a_secret_to_unauthorized_readers() -> Result<()> {
    let Some(servers) = Servers::start() else { return Ok(()) };
    let directory = tempfile::tempdir()?;
    let (manifests, state) = (directory.path().join("manifests"), directory.path().join("state"));
    fs::create_dir(&manifests)?;
    fs::write(manifests.join("cluster.yaml"), servers.cluster().to_string())?;
    for (name, bytes) in failures::files() {
        fs::write(manifests.join(name), bytes)?;
    }
    let up = LocalUp::start(&binaries().join("mqtt-operator"), &manifests, &state)?;
    tokio::runtime::Runtime::new()?.block_on(canary(&Ctl(state), &up, &servers))
}

/// The part of the canary that needs no servers: invalid files and objects.
pub(crate) async fn invalid_manifests() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (manifests, state) = (directory.path().join("manifests"), directory.path().join("state"));
    fs::create_dir(&manifests)?;
    let cluster = json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster",
        "metadata": {"name": "fleet"}, "spec": {"version": env!("CARGO_PKG_VERSION"), "replicas": 1}});
    for (n, object) in failures::invalid()?.iter().chain([&cluster]).enumerate() {
        fs::write(manifests.join(format!("{n}.yaml")), object.to_string())?;
    }
    for (name, bytes) in failures::files() {
        fs::write(manifests.join(name), bytes)?;
    }
    let up = LocalUp::start(&binaries().join("mqtt-operator"), &manifests, &state)?;
    let (ctl, mut leaks) = (Ctl(state), Leaks::default());
    until_status(&up, &cluster, &["all 1 brokers are serving"]).await?;
    ctl.says("report -f report.tgz", 0, &[])?;
    let report = run("tar", &["-xzOf", &ctl.dir().join("report.tgz").to_string_lossy()])?;
    leaks.search("the report", &report);
    leaks.search("the operator's log", &up.printed());
    ensure!(leaks.0.is_empty() && report.contains("typo-1.yaml"), "{:#?}", leaks.0);
    Ok(())
}

async fn canary(ctl: &Ctl, up: &LocalUp, servers: &Servers) -> Result<()> {
    let link = ctl
        .soon_says("console --print --role viewer", 0, &[])
        .await
        .with_context(|| up.printed())?;
    let mut viewer = Browser::with_link(&link)?;
    ensure!(viewer.log_in()?["role"] == "viewer");
    let endpoint = async || up.endpoints("fleet")?.pop().context("no endpoint");
    let port = eventually("an endpoint", WITHIN, endpoint).await?.port();
    let (failures, invalid) = (servers.failures(port)?, failures::invalid()?);
    let objects: Vec<_> = failures.iter().map(|it| &it.manifest).chain(&invalid).collect();
    for (n, object) in objects.iter().enumerate() {
        fs::write(up.manifests.join(format!("{n}.yaml")), object.to_string())?;
    }
    let mut leaks = Leaks::default();
    for Failure { manifest, .. } in &failures {
        let reasons =
            ["\"reason\":\"Running\"", "\"reason\":\"Enforced\"", "TargetDown", "StartFailed"];
        until_status(up, manifest, &reasons).await?;
    }
    provoke(&viewer, servers, port, &mut leaks).await?;
    for Failure { manifest, expected } in &failures {
        leaks.search("a status", &until_status(up, manifest, &[expected, MARK]).await?);
    }
    search_routes(&viewer, &objects, &mut leaks)?;
    let causes = Vec::from_iter(servers.logins().iter().map(|login| login.2));
    let log = ctl.soon_says("logs fleet-0 --tail -1", 0, &causes).await?;
    leaks.search("the broker's log", &log);
    leaks.search("the operator's log", &up.printed());
    ctl.says("report -f report.tgz", 0, &[])?;
    let report = run("tar", &["-xzOf", &ctl.dir().join("report.tgz").to_string_lossy()])?;
    leaks.search("the report", &report);
    ensure!(leaks.0.is_empty(), "{:#?}", leaks.0);
    for part in ["_extension_failures_total", "SQLSTATE 28000", "typo-1.yaml"] {
        ensure!(report.contains(part), "the report lacks {part}");
    }
    for (line, full) in [
        ("dead-letters list rule-0 -o json", r#"for type integer: \"c4n4ry"#),
        ("dead-letters list rule-21 -o json", "c4n4ry is not allowed"),
        ("dead-letters list own -o json", "c4n4ry is not allowed"),
        ("extension log extension-1", PAYLOAD),
    ] {
        ctl.soon_says(line, 0, &[full]).await?;
    }
    Ok(())
}

/// Waits until an object's status contains one of the texts.
async fn until_status(up: &LocalUp, object: &Value, texts: &[&str]) -> Result<String> {
    let [kind, name] =
        [&object["kind"], &object["metadata"]["name"]].map(|it| it.as_str().unwrap_or_default());
    let found = eventually(name, WITHIN, async || {
        let status = up.get(&kind.to_lowercase(), name)?["status"].to_string();
        ensure!(texts.iter().any(|text| status.contains(text)), "{status} lacks {texts:?}");
        Ok(status)
    });
    found.await.with_context(|| up.printed())
}

/// Publishes and logs in, while the viewer traces the device.
async fn provoke(viewer: &Browser, servers: &Servers, port: u16, leaks: &mut Leaks) -> Result<()> {
    let who = Identity { client_id: "device", login: None, session_expiry_seconds: 600 };
    let mut request = json!({"id": "live", "client_id": "device"});
    let mut trace = || -> Result<String> {
        let page = viewer.ask("POST", "v1/traces/poll", &request.to_string())?.text();
        request["cursor"] = serde_json::from_str::<Value>(&page)?["cursor"].take();
        Ok(page)
    };
    let mut traced = trace()?;
    let mut device = Device::connect(port, who.clone()).await?;
    for topic in failures::topics() {
        // The statuses show whether it has arrived.
        let _ = device.publish(&topic, PAYLOAD.as_bytes(), true).await;
        traced += &trace()?;
    }
    for (username, password, _) in servers.logins() {
        let who = Identity { login: Some((username, &password)), ..who };
        ensure!(Device::connect(port, who).await.is_err(), "{username} has logged in");
        traced += &trace()?;
    }
    ensure!(traced.contains("extension extension-0"), "{traced}");
    leaks.search("a trace", &traced);
    Ok(())
}

/// Calls every route that the OpenAPI document gives to viewers, for every object.
fn search_routes(viewer: &Browser, objects: &[&Value], leaks: &mut Leaks) -> Result<()> {
    let values = json!({"client_id": "device", "topic": "extension/2", "payload_base64": "eA==",
        "id": "view", "action": "publish", "range_seconds": 600, "sql": "SELECT * FROM \"in\"",
        "messages": [{"topic": "in", "payload_base64": "e30="}], "payload_bytes_max": 0,
        "definition": {"format": "json_schema", "source": "{}"}});
    let named = objects.iter().map(|it| {
        let kind = it["kind"].as_str().unwrap_or_default().replace("Mqtt", "").to_lowercase();
        json!({"kind": kind, "name": it["metadata"]["name"]})
    });
    let others = [
        json!({"topic": null}),
        json!({"payloads": true, "payload_bytes_max": 99, "name": "kept"}),
    ];
    let variants: Vec<_> = named.chain(others).collect();
    let (document, mut unanswered) = (viewer.read("v1/openapi.json")?, Vec::new());
    let members = |value: &Value| value.as_object().cloned().unwrap_or_default();
    for (path, methods) in members(&document["paths"]) {
        for (method, route) in members(&methods).iter().filter(|it| it.1["x-role"] == "viewer") {
            let keys = members(
                &route["requestBody"]["content"]["application/json"]["schema"]["properties"],
            );
            let body = |variant: &Value| {
                let known = keys
                    .keys()
                    .filter_map(|key| Some((key, variant.get(key).or(values.get(key))?.clone())));
                Value::from_iter(known).to_string()
            };
            let mut answers = BTreeSet::new();
            for body in BTreeSet::from_iter(variants.iter().map(body)) {
                let answer = viewer.ask(
                    &method.to_uppercase(),
                    &path[1..],
                    if method == "get" { "" } else { &body },
                )?;
                leaks.search(&path, &answer.text());
                answers.insert((answer.status(), answer.text()));
            }
            // A session from a link has no password to change.
            let has_failed = |best: &(u16, _)| best.0 != 200 && path != "/v1/password";
            unanswered.extend(answers.pop_first().filter(has_failed).map(|it| (path.clone(), it)));
        }
    }
    ensure!(unanswered.is_empty(), "give these routes a valid request: {unanswered:#?}");
    Ok(())
}
