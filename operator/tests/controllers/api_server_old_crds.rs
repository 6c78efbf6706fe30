//! CRDs that are older than the operator, on a real API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use operator::kubernetes::StatusWriter;
use operator_api::MqttCluster;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{edit, until_object};

/// The status of a future operator, for which the current CRD is outdated.
fn newer_status(replicas: Value, weather: &str) -> Value {
    json!({
        "observedGeneration": 1,
        "replicas": replicas,
        "weather": weather,
        "tide": {"high": true},
        "policy": {"users": 1, "rules": 2, "moons": 3},
        "brokers": [{"name": "fleet-0", "wind": 1}, {"name": "fleet-1", "wind": 2}],
        "endpoints": [{"listener": "tls", "address": "a:1", "rain": 1}],
    })
}

#[tokio::test]
async fn on_a_real_api_server_fields_that_the_crd_lacks_are_left_out_and_cause_no_more_writes() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "old-crds").await;
    world.apply(json!({})).await;
    let (api, writer) = (world.api::<MqttCluster>(), StatusWriter::default());
    let live = async || api.get("fleet").await.unwrap();
    let write = async |status: Value| writer.write(&api, &live().await, &status).await;

    assert!(write(newer_status(json!(2), "fair")).await.unwrap());
    let declared = json!({
        "observedGeneration": 1,
        "replicas": 2,
        "policy": {"users": 1, "rules": 2},
        "brokers": [{"name": "fleet-0"}, {"name": "fleet-1"}],
        "endpoints": [{"listener": "tls", "address": "a:1"}],
    });
    assert_eq!(json!(live().await.status), declared);
    assert!(!write(newer_status(json!(2), "foul")).await.unwrap());
    assert!(write(newer_status(json!(3), "foul")).await.unwrap());
    assert_eq!(live().await.status.unwrap().replicas, Some(3));
    let error = write(newer_status(json!("many"), "foul")).await.unwrap_err();
    assert!(error.to_string().contains("replicas"), "{error}");
}

#[tokio::test]
async fn on_a_real_api_server_old_crds_are_reported_until_they_are_upgraded() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "crds-outdated").await;
    world.start_with_defaults().await.stop().await;
    // All tests share the real CRDs.
    let is_old = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_old);
    let running =
        world.start_with_edited("/openapi/v3/apis/mqtt.dunlin.io/v1alpha1", move |document| {
            let cluster =
                &mut document["components"]["schemas"]["io.dunlin.mqtt.v1alpha1.MqttCluster"];
            let rollout = cluster.pointer_mut("/properties/spec/properties/rollout/properties");
            if flag.load(Ordering::Relaxed) {
                rollout.unwrap().as_object_mut().unwrap().remove("holdFeatureLevel");
            }
        });
    let message = world.until_condition("Ready", "CrdsOutdated").await;
    assert!(message.contains("lack MqttCluster spec.rollout.holdFeatureLevel: run"), "{message}");

    is_old.store(false, Ordering::Relaxed);
    edit(world.api::<MqttCluster>(), "fleet", json!({"metadata": {"labels": {"a": "b"}}})).await;
    let is_current = |it: &Value| !it["status"].to_string().contains("CrdsOutdated");
    until_object("the report ends", world.api::<MqttCluster>(), "fleet", is_current).await;
    running.stop().await;
}
