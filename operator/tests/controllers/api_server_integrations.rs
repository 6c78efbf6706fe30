//! Tests sinks, rules, bridges and streams on a real API server, with the chart's RBAC rules.

use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use operator_api::{MqttBridge, MqttCluster, MqttRule, MqttSink, MqttStream};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until_object};
use super::integrations::{BRIDGE, COPIES, RULE, SINK, spec};
use super::streams::{STREAM, report};

#[tokio::test]
async fn on_a_real_api_server_the_first_sink_and_its_next_password_restart_no_broker() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "integrations").await;
    let running = world.start_with_defaults().await;
    let first = json!(world.api::<Pod>().get("fleet-0").await.expect("a pod"));
    assert!(first["spec"]["volumes"].to_string().contains(COPIES));

    let manifest = |name, fields| json!({"metadata": {"name": name}, "spec": spec(fields)});
    create(world.api::<MqttRule>(), manifest("hot", RULE)).await;
    create(world.api::<MqttSink>(), manifest("db", SINK)).await;
    create(world.api::<MqttBridge>(), manifest("far", BRIDGE)).await;
    let metadata = json!({"name": "db", "labels": {"mqtt.dunlin.io/watch": "true"}});
    let data = json!({"username": "dQ==", "password": "b25l"});
    create(world.api::<Secret>(), json!({"metadata": metadata, "data": data})).await;
    let is_ready = super::world::World::is_ready;
    until_object("the rule is ready", world.api::<MqttRule>(), "hot", is_ready).await;
    until_object("the sink is ready", world.api::<MqttSink>(), "db", is_ready).await;
    until_object("the bridge is ready", world.api::<MqttBridge>(), "far", is_ready).await;
    let origin = world.brokers.provenance(&serde_json::from_value(json!("rule/hot")).unwrap());
    assert_eq!(origin.unwrap().origin, format!("MqttRule {}/hot", world.namespace));

    edit(world.api::<Secret>(), "db", json!({"data": {"password": "dHdv"}})).await;
    let is_new = |copies: &Value| copies["data"].to_string().contains("dHdv");
    let copies = until_object("the copy follows", world.api::<Secret>(), COPIES, is_new).await;
    let is_touched = |pod: &Value| {
        pod["metadata"]["annotations"]["mqtt.dunlin.io/integration-copies"]
            == copies["metadata"]["resourceVersion"]
    };
    let pod = until_object("the pod is touched", world.api::<Pod>(), "fleet-0", is_touched).await;
    assert_eq!(pod["metadata"]["uid"], first["metadata"]["uid"]);
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_stream_is_ready_and_shows_its_groups() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "streams").await;
    world.brokers.report_integrations(|one| one.stream = Some(report(false)));
    world.apply(json!({})).await;
    let listeners = json!([{"name": "web", "port": 8444, "protocol": "https"}]);
    edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"listeners": listeners}})).await;
    let running = world.start();
    world.until_ready().await;
    let (api, is_ready) = (world.api::<MqttStream>(), super::world::World::is_ready);
    create(api.clone(), json!({"metadata": {"name": "plant"}, "spec": spec(STREAM)})).await;
    let stream = until_object("the stream is ready", api, "plant", is_ready).await;
    assert_eq!(stream["status"]["groups"][63]["lag"], 99);
    let service = json!(world.api::<Service>().get("fleet-web").await.expect("a Service"));
    assert_eq!(service["spec"]["ports"][0]["appProtocol"], "https");
    running.stop().await;
}
