//! Tests of the commands against an in-memory API server, with unreachable brokers.

use std::io::Read as _;

use clap::{CommandFactory as _, Parser as _};
use mock_api::MockApi;
use operator_core::cluster::names::ClusterNames;
use serde_json::{Value, json};

use super::args::{PluginArgs, TopCommand};
use super::command_context::Session;
use super::object_source::Platform;
use super::output::CommandOutput;
use super::progress::Progress;

const CORE: &str = "/api/v1/namespaces/iot";
const OURS: &str = "/apis/mqtt.dunlin.io/v1alpha1/namespaces";

async fn run(api: &MockApi, line: &str) -> anyhow::Result<CommandOutput> {
    let args = PluginArgs::try_parse_from(format!("kubectl-mqtt {line}").split(' '))?.ctl;
    let TopCommand::Cluster(command) = args.command else { panic!("{line} needs no cluster") };
    let session = Session {
        platform: Platform::Kubernetes(api.client()),
        namespace: "iot".into(),
        cluster_flag: args.global.cluster,
        program: "kubectl mqtt".into(),
        is_json: false,
        progress: Progress::start(),
    };
    session.progress.stop();
    super::dispatch(&session, &command).await
}

fn put(api: &MockApi, path: &str, mut object: Value) {
    object["metadata"]["labels"] = json!(ClusterNames::new("fleet").labels());
    api.put(path, |stored| *stored = object);
}

fn put_cluster(api: &MockApi, namespace: &str, name: &str, ready: &str) {
    let conditions = ["Ready", "Available"].map(|type_| {
        json!({"type": type_, "status": ready, "reason": "R", "message": "m",
            "observedGeneration": 1, "lastTransitionTime": "2026-01-01T00:00:00Z"})
    });
    let status = json!({"conditions": conditions, "capacity": "queues 40%",
        "brokers": [{"name": "fleet-0", "role": "Leader"}],
        "plan": [{"action": "Restart", "reason": "VersionChanged", "message": "m"}]});
    let cluster = json!({"spec": {"version": "0.1.0"}, "status": status});
    put(api, &format!("{OURS}/{namespace}/mqttclusters/{name}"), cluster);
}

#[test]
fn the_flags_of_both_programs_are_consistent() {
    PluginArgs::command().debug_assert();
    crate::args::Args::command().debug_assert();
}

#[tokio::test]
async fn the_why_command_traces_a_cluster_to_its_volumes_and_pods() {
    let api = MockApi::new();
    put_cluster(&api, "iot", "fleet", "False");
    let waiting = json!([{"state": {"waiting": {"reason": "ErrImagePull"}}}]);
    put(&api, &format!("{CORE}/pods/fleet-0"), json!({"status": {"containerStatuses": waiting}}));
    put(&api, &format!("{CORE}/pods/fleet-1"), json!({}));
    put(&api, &format!("{CORE}/persistentvolumeclaims/data-fleet-1"), json!({}));
    let event = json!({"type": "Warning", "reason": "ProvisioningFailed", "message": "no class",
        "involvedObject": {"kind": "PersistentVolumeClaim", "name": "data-fleet-1"}});
    put(&api, &format!("{CORE}/events/a"), event);
    let CommandOutput { text, is_success, .. } = run(&api, "why mqc fleet").await.unwrap();
    for line in [
        "1. broker/fleet-1: its volume is not bound: ProvisioningFailed: no class",
        "Next: kubectl -n iot describe pvc data-fleet-1",
        "2. broker/fleet-0: its pod does not start: ErrImagePull",
        "3. broker/fleet-2: its pod does not exist",
    ] {
        assert!(!is_success && text.contains(line), "{line} in\n{text}");
    }
}

#[tokio::test]
async fn a_user_who_may_only_read_our_kinds_gets_the_whole_status() {
    let api = MockApi::new();
    put_cluster(&api, "iot", "fleet", "True");
    let last = json!({"name": "a", "at": "2020-01-01T00:00:00Z", "bytes": 2048, "revision": "r"});
    let spec = json!({"clusterRef": {"name": "fleet"}, "destination": {}});
    put(
        &api,
        &format!("{OURS}/iot/mqttbackups/nightly"),
        json!({"spec": spec, "status": {"last": last}}),
    );
    api.refuse("GET /api/v1");
    let CommandOutput { text, json, is_success } = run(&api, "status").await.unwrap();
    for part in
        ["iot/fleet is Healthy", "Leader", "queues 40%", "VersionChanged", "d ago (2.00 KiB)"]
    {
        assert!(is_success && text.contains(part), "{part} in\n{text}");
    }
    assert!(json["gaps"][0].as_str().unwrap().contains("docs/reference/plugin.md"), "{json}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_not_healthy_while_the_operators_lease_is_not_renewed() {
    let api = MockApi::new();
    put_cluster(&api, "iot", "fleet", "True");
    api.put(&format!("{OURS}/iot/mqttclusters/fleet"), |cluster| {
        cluster["status"]["operatorNamespace"] = json!("ops");
    });
    api.refuse("GET /api/v1");
    let path = "/apis/coordination.k8s.io/v1/namespaces/ops/leases/mqtt-operator";
    let renew = |holder: &str, year: u32| {
        let spec = json!({"holderIdentity": holder, "renewTime": format!("{year}-01-01T00:00:00.000000Z")});
        api.put(path, |lease| lease["spec"] = spec);
    };
    for (holder, year, runs) in [("a", 9000, true), ("a", 2000, false), ("", 9000, false)] {
        renew(holder, year);
        for line in ["status", "status -A"] {
            let CommandOutput { text, is_success, .. } = run(&api, line).await.unwrap();
            assert_eq!(
                (is_success, text.contains("no operator is running")),
                (runs, !runs),
                "{text}"
            );
        }
    }
    // The operator's clock is far behind, and it renews while the command waits.
    renew("a", 2000);
    let renews = async {
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        renew("a", 2001);
    };
    assert!(tokio::join!(run(&api, "status"), renews).0.unwrap().is_success);
    api.refuse("GET /apis/coordination.k8s.io");
    for (line, part) in [
        ("status", "is Healthy (the operator was not checked)"),
        ("status -A", "the operator was not checked"),
    ] {
        let CommandOutput { text, is_success, .. } = run(&api, line).await.unwrap();
        assert!(is_success && text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn of_several_clusters_the_worst_comes_first_and_none_is_guessed() {
    let api = MockApi::new();
    let error = async |line| run(&api, line).await.unwrap_err().to_string();
    assert!(error("status").await.contains("status -A"));
    for (namespace, name, ready) in
        [("iot", "a", "True"), ("iot", "b", "True"), ("z", "c", "False")]
    {
        put_cluster(&api, namespace, name, ready);
    }
    let all = run(&api, "status -A").await.unwrap();
    assert!(!all.is_success && all.json["items"][0]["name"] == "c", "{}", all.text);
    assert!(run(&api, "status").await.unwrap().is_success);
    assert!(error("disconnect x").await.contains("a, b: choose one with -c"));
    assert!(error("drain a-0 -c b").await.contains("--cluster is b"));
    assert!(error("status ../secrets").await.contains("lower-case letters"));
}

#[tokio::test]
async fn a_report_has_no_secret_that_was_put_into_a_pod_or_an_event() {
    let api = MockApi::new();
    put_cluster(&api, "iot", "fleet", "False");
    let containers = json!([{"name": "sidecar", "env": [{"name": "KEY", "value": "swordfish"}]}]);
    put(&api, &format!("{CORE}/pods/fleet-0"), json!({"spec": {"containers": containers}}));
    put(&api, &format!("{CORE}/secrets/a-mqtt"), json!({"data": {"password": "aHVudGVyMg=="}}));
    put(
        &api,
        &format!("{CORE}/events/a"),
        json!({"involvedObject": {"name": "fleet"}, "message": "saw hunter2"}),
    );
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("report.tar.gz");
    run(&api, &format!("report -f {}", file.display())).await.unwrap();
    let mut text = String::new();
    flate2::read::GzDecoder::new(std::fs::File::open(file).unwrap())
        .read_to_string(&mut text)
        .unwrap();
    assert!(text.contains("sidecar") && text.contains("saw [redacted]"), "{text}");
    assert!(["swordfish", "hunter2", "aHVudGVyMg"].iter().all(|secret| !text.contains(secret)));
    assert_eq!(api.writes(), [""; 0]);
}

#[tokio::test]
async fn unreadable_objects_are_listed_with_the_others() {
    let api = MockApi::new();
    put_cluster(&api, "iot", "fleet", "True");
    put_cluster(&api, "other", "broken", "True");
    api.put(&format!("{OURS}/other/mqttclusters/broken"), |cluster| {
        cluster["spec"]["tls"]["authority"]["rotation"]["server"] = json!(202_612_282_050_u64);
        cluster["spec"]["podTemplate"] = (0..200).fold(json!(1), |inner, _| json!({"a": inner}));
    });
    let spec = json!({"clusterRef": {"name": "fleet"}, "quotas": {"connections": -1}, "sql": 7});
    for path in ["mqttusers/ann", "mqttrules/copy"] {
        put(
            &api,
            &format!("{OURS}/iot/{path}"),
            json!({"spec": spec, "status": {"conditions": 7}}),
        );
    }
    api.refuse("GET /api/v1");
    let text = run(&api, "status -A").await.unwrap().text;
    assert!(text.contains("fleet") && text.contains("broken"), "{text}");
    let text = run(&api, "status").await.unwrap().text;
    assert!(text.contains("mqttuser/ann") && text.contains("mqttrule/copy"), "{text}");
    let rule =
        Platform::Kubernetes(api.client()).get::<operator_api::MqttRule>("iot", "copy").await;
    assert!(rule.unwrap_err().to_string().starts_with("MqttRule copy: can't read spec.sql"));
}
