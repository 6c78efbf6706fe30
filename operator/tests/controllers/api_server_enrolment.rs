//! Tests `spec.enrolment` on a real API server: validation rules and CA Secret ownership.

use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use kube::api::{DeleteParams, Patch, PatchParams};
use operator_api::MqttCluster;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_object};

const CA: &str = "fleet-enrolment-ca";

#[tokio::test]
async fn on_a_real_api_server_the_enrolment_ca_stays_with_retained_volumes() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "enrolment").await;
    world.apply(json!({})).await;
    let (clusters, secrets) = (world.api::<MqttCluster>(), world.api::<Secret>());
    let clash = Patch::Merge(json!({"spec": {"enrolment": {"port": 8883}}}));
    let refusal =
        clusters.patch("fleet", &PatchParams::default(), &clash).await.expect_err("a rule");
    assert!(refusal.to_string().contains("change enrolment.port"), "{refusal}");
    edit(clusters.clone(), "fleet", json!({"spec": {"enrolment": {"groups": ["devices"]}}})).await;
    let running = world.start();
    world.until_ready().await;
    world.api::<Service>().get("fleet-enrolment").await.expect("a Service");
    let owners =
        |secret: &Value| secret["metadata"]["ownerReferences"].as_array().map_or(0, Vec::len);
    let made = until_object("it has a keeper", secrets.clone(), CA, |ca| owners(ca) == 2).await;
    let has_volumes = |authority: &Value| owners(authority) == 4;
    until_object("the volumes keep that", secrets.clone(), "fleet-ca", has_volumes).await;

    let spec = clusters.get("fleet").await.expect("the cluster").spec;
    clusters.delete("fleet", &DeleteParams::default()).await.expect("deleted");
    until_object("its cluster is gone", secrets.clone(), CA, |ca| owners(ca) == 1).await;
    let pods = async || {
        let pods = world.api::<Pod>().list(&Default::default()).await;
        pods.expect("a list").items.len()
    };
    until("the brokers are gone", pods, |count| *count == 0).await;
    create(clusters.clone(), json!({"metadata": {"name": "fleet"}, "spec": spec})).await;
    world.until_ready().await;
    let kept = until_object("it is taken up", secrets.clone(), CA, |ca| owners(ca) == 2).await;
    assert_eq!(kept["data"], made["data"]);

    world.until_at_rest(&running).await;
    running.stop().await;
    let restarted = world.start();
    world.until_at_rest(&restarted).await;
    assert_eq!(restarted.writes(), 0, "{}", restarted.metrics.encode_text().unwrap());
    restarted.stop().await;
}
