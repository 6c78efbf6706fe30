//! Tests MqttSchemas and their ConfigMaps on a real API server, with the chart's RBAC rules.

use broker_admin_api::{SchemaFailure, SchemaTally, VersionTally};
use broker_policy::Record;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DeleteParams;
use operator_api::MqttSchema;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_object};
use super::integrations::spec;

#[tokio::test]
async fn on_a_real_api_server_a_schema_keeps_its_nulls_and_follows_its_config_map() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "schemas").await;
    let versions = vec![VersionTally { version: 1, passed: 1, last_seen: Some(1) }];
    let last_failures = vec![SchemaFailure::default()];
    let tally = SchemaTally { passed: 1, failed: 1, versions, last_failures };
    world.brokers.report_integrations(|one| one.schema = Some(tally));
    let running = world.start_with_defaults().await;
    let (schemas, maps) = (|| world.api::<MqttSchema>(), || world.api::<ConfigMap>());
    let until_reason = async |reason: &str| {
        let has_it = |object: &Value| super::world::World::reason(object, "Ready") == reason;
        until_object(reason, schemas(), "pumps", has_it).await
    };
    let body = async || {
        let policy = world.brokers.policy();
        let bodies = policy.records().filter_map(|record| match &**record {
            Record::Other(other) if other.name == "pumps" => Some(other.body.clone()),
            _ => None,
        });
        bodies.collect::<String>()
    };

    let fields = "compatibility: None, versions: [{version: 1, jsonSchema: {const: null}},
        {version: 2, protobuf: {configMapRef: {name: protos, key: pump.proto}}}]";
    create(schemas(), json!({"metadata": {"name": "pumps"}, "spec": spec(fields)})).await;
    until_reason("ConfigMapMissing").await;
    let flow = |field: &str| format!("syntax = 'proto3'; message Flow {{ double {field} = 1; }}");
    let pump = "syntax = 'proto3'; import 'units/flow.proto'; message Pump { Flow flow = 1; }";
    let data = json!({"pump.proto": pump, "flow.proto": flow("litres")});
    create(maps(), json!({"metadata": {"name": "protos"}, "data": data})).await;
    let status = until_reason("Running").await["status"].take();
    assert_eq!(status["versions"][0]["passed"], 3, "{status}");
    assert_eq!(status["lastFailure"]["outcome"], "Refused", "{status}");
    assert!(body().await.contains(r#"\"const\": null"#));

    edit(maps(), "protos", json!({"data": {"flow.proto": flow("gallons")}})).await;
    let last = until("the import is new", body, |body| body.contains("gallons")).await;
    maps().delete("protos", &DeleteParams::default()).await.expect("deleted");
    until_reason("ConfigMapMissing").await;
    assert_eq!(body().await, last);
    running.stop().await;
}
