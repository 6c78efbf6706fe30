//! Tests kubectl, GitOps tools, autoscalers and a LimitRange on a real API server.

use std::path::Path;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::LimitRange;
use kube::api::{Patch, PatchParams};
use operator_api::kinds::KINDS;
use operator_api::{MqttCluster, MqttUser};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until_object};

/// With the quickstart, these cover every kind. List items omit defaulted fields.
const MANIFESTS: [&str; 4] = ["-f", "../examples/quickstart", "-f", "tests/controllers/lists.yaml"];

/// Runs kubectl, which must succeed, and returns its output.
async fn kubectl(program: &Path, world: &World, arguments: &[&str]) -> String {
    let cache = tempfile::tempdir().expect("a folder");
    let mut command = tokio::process::Command::new(program);
    command.arg("--kubeconfig").arg(test_kit::kubeconfig().expect("as before"));
    command.arg("--cache-dir").arg(cache.path()).current_dir(env!("CARGO_MANIFEST_DIR"));
    command.args(["--namespace", &world.namespace]).args(arguments).args(MANIFESTS);
    let output = command.output().await.expect("it ran");
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test]
async fn every_kind_moves_to_server_side_apply_without_a_conflict_or_a_change() {
    let Some(program) = test_kit::program("kubectl") else { return };
    let Some(accounts) = clients().await else { return };
    let world = World::new(accounts, "platform-apply").await;
    let kubectl = async |arguments: &[&str]| kubectl(&program, &world, arguments).await;
    kubectl(&["apply"]).await;
    let again = kubectl(&["apply"]).await;
    assert!(again.lines().all(|line| line.ends_with(" unchanged")), "{again}");
    kubectl(&["apply", "--server-side", "--field-manager=another", "--dry-run=server"]).await;
    kubectl(&["apply", "--server-side"]).await;

    let stored: Value = serde_json::from_str(&kubectl(&["get", "-o", "json"]).await).expect("JSON");
    let objects = stored["items"].as_array().expect("a list");
    for kind in KINDS.iter() {
        assert!(
            objects.iter().any(|it| it["kind"] == kind.name()),
            "lists.yaml lacks {}",
            kind.name()
        );
    }
    for object in objects {
        assert_eq!(object["metadata"]["generation"], 1, "{object}");
        // No operator is running, and kstatus must not consider the object ready.
        assert_eq!(object["status"], json!({"observedGeneration": -1}), "{object}");
    }
}

/// The HorizontalPodAutoscaler of the manual.
fn autoscaler() -> Value {
    let page = include_str!("../../../docs/guides/scaling.md");
    let blocks = page.split("```yaml\n").filter_map(|rest| rest.split_once("```"));
    let mut objects = blocks.filter_map(|(yaml, _)| serde_yaml::from_str::<Value>(yaml).ok());
    objects.find(|object| object["kind"] == "HorizontalPodAutoscaler").expect("an example")
}

#[tokio::test]
async fn the_documented_autoscaler_may_set_every_count_in_its_range_and_restarts_no_broker() {
    let Some(accounts) = clients().await else { return };
    let world = World::new(accounts, "platform-scale").await;
    let cluster = json!({"metadata": {"name": "fleet"}, "spec": {"version": "0.4.0"}});
    create(world.api::<MqttCluster>(), cluster).await;
    let running = world.start();
    world.until_ready().await;
    let (clusters, sets) = (world.api::<MqttCluster>(), world.api::<StatefulSet>());
    let before = json!(sets.get("fleet").await.expect("the brokers"));
    let scale = clusters.get_scale("fleet").await.expect("a scale").status.expect("its status");
    assert_eq!(scale.replicas, 3);
    assert!(scale.selector.is_some_and(|selector| selector.contains("instance=fleet")));

    let mut autoscaler = autoscaler();
    let bound = |name: &str| autoscaler["spec"][name].as_i64().expect("a bound");
    let (least, most) = (bound("minReplicas"), bound("maxReplicas"));
    for replicas in least - 1..=most + 1 {
        let patch = Patch::Merge(json!({"spec": {"replicas": replicas}}));
        let answer = clusters.patch_scale("fleet", &PatchParams::default().dry_run(), &patch).await;
        assert_eq!(answer.is_ok(), (least..=most).contains(&replicas), "{replicas}: {answer:?}");
    }

    // There are no metrics here. Without them Kubernetes' autoscaler still keeps to its bounds.
    autoscaler["spec"]["minReplicas"] = json!(4);
    create(world.api::<HorizontalPodAutoscaler>(), autoscaler).await;
    let after = until_object("it grows", sets, "fleet", |set| set["spec"]["replicas"] == 4).await;
    assert_eq!(after["spec"]["template"], before["spec"]["template"]);
    running.stop().await;
}

#[tokio::test]
async fn the_memory_limit_of_a_limit_range_counts_and_a_refused_spec_stalls_until_it_is_repaired() {
    let Some(accounts) = clients().await else { return };
    let world = World::new(accounts, "platform-limits").await;
    let limits = json!([{"type": "Container", "default": {"memory": "256Mi"}}]);
    let range = json!({"metadata": {"name": "small"}, "spec": {"limits": limits}});
    create(world.api::<LimitRange>(), range).await;
    let spec = json!({"version": "0.4.0", "retained": {"bytesMax": "1Gi"}});
    create(world.api::<MqttCluster>(), json!({"metadata": {"name": "fleet"}, "spec": spec})).await;
    let running = world.start();
    let until = async |type_: &str, reason: Option<&str>| {
        let holds =
            |cluster: &Value| test_servers::condition(cluster, type_)["reason"].as_str() == reason;
        until_object(type_, world.api::<MqttCluster>(), "fleet", holds).await;
    };
    until("QueuesFit", Some("MemoryTooSmall")).await;
    for (template, reason) in
        [(json!({"spek": {}}), Some("InvalidPodTemplate")), (json!(null), None)]
    {
        edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"podTemplate": template}})).await;
        until("Stalled", reason).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn a_mistyped_cluster_ref_can_be_corrected_and_an_accepted_one_cannot_change() {
    let Some(accounts) = clients().await else { return };
    let world = World::new(accounts, "platform-typo").await;
    let running = world.start_with_defaults().await;
    let users = || world.api::<MqttUser>();
    let naming =
        |cluster| json!({"metadata": {"name": "u"}, "spec": {"clusterRef": {"name": cluster}}});
    let has = |reason| move |it: &Value| super::World::reason(it, "Ready") == reason;
    create(users(), naming("flet")).await;
    until_object("it is told", users(), "u", has("UnknownCluster")).await;
    edit(users(), "u", naming("fleet")).await;
    until_object("it is enforced", users(), "u", has("Enforced")).await;
    let moved = users().patch("u", &PatchParams::default(), &Patch::Merge(naming("other"))).await;
    assert!(moved.unwrap_err().to_string().contains("clusterRef can't change"));
    running.stop().await;
}
