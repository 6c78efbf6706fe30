//! Monitoring objects follow the CRDs and the spec, and never harm a cluster.

use std::time::Duration;

use mock_api::MockApi;
use serde_json::{Value, json};

use super::world::{Running, World};

const GROUP: &str = "/apis/monitoring.coreos.com/v1";
const MONITOR: &str = "/apis/monitoring.coreos.com/v1/namespaces/iot/podmonitors/fleet";
const RULE: &str = "/apis/monitoring.coreos.com/v1/namespaces/iot/prometheusrules/fleet";
const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/iot/networkpolicies/fleet.metrics";
const DASHBOARDS: &str = "/api/v1/namespaces/iot/configmaps/fleet-dashboards";
const ALL: [&str; 4] = [MONITOR, RULE, POLICY, DASHBOARDS];

pub(crate) fn install_crds(server: &MockApi) {
    let resources = json!([{"kind": "PodMonitor"}, {"kind": "PrometheusRule"}]);
    server.put(GROUP, |list| list["resources"] = resources);
}

fn object(world: &World, path: &str) -> Value {
    world.server.object(path).unwrap_or_default()
}

fn existing(world: &World) -> Vec<&'static str> {
    ALL.into_iter().filter(|path| world.server.object(path).is_some()).collect()
}

fn is_monitored(world: &World) -> bool {
    existing(world) == ALL && object(world, RULE).to_string().contains("MqttNoQuorum")
}

fn set_never(world: &World, field: &str) {
    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["monitoring"][field] = json!("Never");
    });
}

/// Moves the operator's clock forward.
async fn skip_seconds(seconds: u32) {
    tokio::time::pause();
    for _ in 0..seconds * 4 {
        tokio::time::advance(Duration::from_millis(250)).await;
    }
    tokio::time::resume();
}

async fn ready(prepare: impl FnOnce(&World)) -> (World, Running) {
    let world = World::quickstart();
    prepare(&world);
    let running = world.start_until_ready().await;
    (world, running)
}

async fn monitored() -> (World, Running) {
    let (world, running) = ready(|world| install_crds(&world.server)).await;
    world.until("it is monitored", is_monitored).await;
    (world, running)
}

#[tokio::test]
async fn nothing_is_made_without_the_crds_and_everything_once_they_are_installed() {
    let (world, running) = ready(|_| {}).await;
    world.until("it has had a pass", |_| running.passes("monitoring") > 0).await;
    assert!(existing(&world).is_empty());
    install_crds(&world.server);
    skip_seconds(30).await;
    world.until("it is monitored", is_monitored).await;
    assert_eq!(object(&world, DASHBOARDS)["metadata"]["labels"]["grafana_dashboard"], "1");
    world.delete(&world.cluster_path());
    world.until("all go with the cluster", |world| existing(world).is_empty()).await;
    running.stop().await;
}

#[tokio::test]
async fn the_setting_never_removes_its_monitoring_objects_and_restarts_no_broker() {
    let (world, running) = monitored().await;
    let steps: [(_, &[&str]); 3] =
        [("podMonitor", &[RULE, DASHBOARDS]), ("alerts", &[DASHBOARDS]), ("dashboards", &[])];
    for (field, left) in steps {
        set_never(&world, field);
        world.until(field, |world| existing(world) == left && world.is_all_ready()).await;
    }
    assert!(world.deleted_pods().is_empty());
    running.stop().await;
}

#[tokio::test]
async fn deleted_and_edited_objects_are_restored() {
    let (world, running) = monitored().await;
    ALL.iter().for_each(|path| world.delete(path));
    world.until("they are back", is_monitored).await;
    skip_seconds(10).await;
    world.server.put(RULE, |rule| rule["spec"]["groups"] = json!([]));
    world.until("the rules are back", is_monitored).await;
    running.stop().await;
}

#[tokio::test]
async fn a_restart_writes_nothing_and_an_idle_cluster_causes_no_call() {
    let (world, running) = monitored().await;
    running.stop().await;
    for path in ALL {
        for method in ["GET", "PATCH", "DELETE"] {
            world.server.refuse(&format!("{method} {path}"));
        }
    }
    let running = world.start();
    world.until("it has had a pass", |_| running.passes("monitoring") > 0).await;
    skip_seconds(60).await;
    assert_eq!(world.server.refusals(), Vec::<String>::new());
    running.stop().await;
}

#[tokio::test]
async fn a_refused_object_is_reported_and_tried_again_while_the_cluster_stays_ready() {
    let (world, running) = ready(|world| {
        install_crds(&world.server);
        world.server.refuse(&format!("PATCH {MONITOR}"));
    })
    .await;
    let event = "Warning MonitoringNotApplied: could not apply PodMonitor iot/fleet";
    world.until("it is reported", |world| world.has_event(event)).await;
    skip_seconds(3).await;
    world.until("the others are made", |world| existing(world) == ALL[1..]).await;
    world.until("the cluster is ready all the same", World::is_all_ready).await;
    world.server.allow_all();
    skip_seconds(30).await;
    world.until("it is monitored", is_monitored).await;
    running.stop().await;
}

#[tokio::test]
async fn a_kind_that_may_not_be_listed_holds_nothing_else_back() {
    let (world, running) = ready(|world| {
        install_crds(&world.server);
        world.server.refuse(&format!("GET {GROUP}/podmonitors"));
    })
    .await;
    world.until("the others are made", |world| existing(world) == ALL[1..]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_pod_monitor_of_the_user_is_neither_changed_nor_deleted() {
    let (world, running) = ready(|world| {
        install_crds(&world.server);
        world.server.put(MONITOR, |monitor| {
            monitor["metadata"]["labels"]["app.kubernetes.io/managed-by"] = json!("mqtt-operator");
            monitor["spec"] = json!({"jobLabel": "mine"});
        });
    })
    .await;
    let event = "Warning MonitoringNotApplied: PodMonitor iot/fleet already exists";
    world.until("it is reported", |world| world.has_event(event)).await;
    set_never(&world, "podMonitor");
    set_never(&world, "alerts");
    world.until("Never holds", |world| existing(world) == [MONITOR, DASHBOARDS]).await;
    assert_eq!(object(&world, MONITOR)["spec"], json!({"jobLabel": "mine"}));
    running.stop().await;
}

#[tokio::test]
async fn clusters_share_one_set_of_dashboards_which_outlives_its_owner() {
    let (world, running) = monitored().await;
    let elsewhere = |path: &str| path.replace("/iot/", "/plant/");
    world.server.put(&elsewhere(&world.cluster_path()), |cluster| {
        cluster["spec"] = json!({"version": "0.4.0"});
    });
    let has = |path: &str| world.server.object(&elsewhere(path)).is_some();
    world.until("the second has alerts", |_| has(RULE)).await;
    skip_seconds(3).await;
    assert!(!has(DASHBOARDS));
    let rules = object(&world, &elsewhere(RULE)).to_string();
    assert!(!rules.contains("MqttNoQuorum"), "it was never founded");

    let first = object(&world, DASHBOARDS)["data"].as_object().cloned().unwrap();
    world.delete(&world.cluster_path());
    world.until("the second owns them", |_| has(DASHBOARDS)).await;
    let second = object(&world, &elsewhere(DASHBOARDS))["data"].as_object().cloned().unwrap();
    assert!(first.len() == 4 && first.values().eq(second.values()), "links keep working");
    assert!(first.keys().all(|file| !second.contains_key(file)));
    running.stop().await;
}

#[tokio::test]
async fn the_operators_metrics_follow_a_cluster_and_end_with_it() {
    let (world, running) = ready(|_| {}).await;
    let text = || running.metrics.encode_text().unwrap();
    let cluster = r#"mqtt_cluster="fleet",mqtt_namespace="iot""#;
    let serving = format!(r#"{{condition="Ready",{cluster},reason="Serving",status="True"}} 1"#);
    world.until("Ready is reported", |_| text().contains(&serving)).await;
    assert_eq!(text().matches(r#"condition="Ready""#).count(), 1);
    let authority = r#"mqtt_operator_certificate_not_after_seconds{certificate="authority""#;
    assert!(text().contains(&format!("{authority},{cluster}}}")));
    world.delete(&world.cluster_path());
    world.until("its series are gone", |_| !text().contains(cluster)).await;
    running.stop().await;
}
