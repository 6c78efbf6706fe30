//! Tests a schema from a ConfigMap in local mode, with a real broker.

use super::integrations::apply;
use super::support::LocalFixture;

fn passes(env: &LocalFixture, payload: &str) -> bool {
    let line = format!("publish -u pump-17 fleet/pump-17/telemetry/flow {payload}");
    let sent = env.ctl(&line).output().unwrap();
    assert!(
        sent.status.success() || String::from_utf8_lossy(&sent.stderr).contains("0x99"),
        "{sent:?}"
    );
    sent.status.success()
}

#[test]
fn a_schema_follows_its_config_map_and_outlives_an_incompatible_edit_during_a_restart() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: flow}, \
               data: {flow.yaml: '{type: number, maximum: 200}'}}\n";
    env.write("map.yaml", map);
    let versions = "versions: [{version: 1, jsonSchema: {configMapRef: {name: flow}}}]";
    apply(&env, "MqttSchema", "flow", &format!("topics: [fleet/+/telemetry/flow], {versions}"));
    env.up();
    env.until_printed("MqttSchema flow is Ready");
    env.is_ready_within("60s");
    assert!(passes(&env, "42") && !passes(&env, "250"));
    let status = || env.object("mqsc", "flow")["status"].take();
    env.until("both are counted", || status()["failed"] == 1 && status()["passed"] == 1);
    assert!(status()["lastFailure"]["reason"].to_string().contains("200"), "{}", status());

    env.edit("map.yaml", "200", "300");
    env.until("the new maximum holds", || passes(&env, "250"));

    env.stop();
    env.edit("map.yaml", "type: number, maximum: 300", "type: string");
    env.edit("flow.yaml", "version: 1", "version: 2");
    env.up();
    env.until_printed("MqttSchema flow: Incompatible");
    env.until("the first version runs", || env.condition("mqsc", "flow", "Running").0 == "True");
    assert!(passes(&env, "250") && !passes(&env, "350"));
    let why = env.ctl("why schema flow").output().unwrap();
    assert!(String::from_utf8_lossy(&why.stdout).contains("not backward compatible"), "{why:?}");
}
