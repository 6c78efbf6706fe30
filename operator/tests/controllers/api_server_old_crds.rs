//! A status with fields that the installed CRD lacks, on a real API server.

use operator::kubernetes::StatusWriter;
use operator_api::latest::MqttCluster;
use serde_json::{Value, json};

use super::api_server::{World, clients};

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
