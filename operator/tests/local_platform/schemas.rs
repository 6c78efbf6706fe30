//! Tests a schema from a ConfigMap in local mode, with a real broker.

use super::integrations::apply;
use super::support::LocalFixture;

fn passes(desk: &LocalFixture, payload: &str) -> bool {
    let line = format!("publish -u pump-17 fleet/pump-17/telemetry/flow {payload}");
    let sent = desk.ctl(&line).output().unwrap();
    assert!(
        sent.status.success() || String::from_utf8_lossy(&sent.stderr).contains("0x99"),
        "{sent:?}"
    );
    sent.status.success()
}

#[test]
fn a_schema_follows_its_config_map_and_outlives_an_incompatible_edit_during_a_restart() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: flow}, \
               data: {flow.yaml: '{type: number, maximum: 200}'}}\n";
    desk.write("map.yaml", map);
    let versions = "versions: [{version: 1, jsonSchema: {configMapRef: {name: flow}}}]";
    apply(&desk, "MqttSchema", "flow", &format!("topics: [fleet/+/telemetry/flow], {versions}"));
    desk.up();
    desk.until_printed("MqttSchema flow is Ready");
    desk.is_ready_within("60s");
    assert!(passes(&desk, "42") && !passes(&desk, "250"));
    let status = || desk.object("mqsc", "flow")["status"].take();
    desk.until("both are counted", || status()["failed"] == 1 && status()["passed"] == 1);
    assert!(status()["lastFailure"]["reason"].to_string().contains("200"), "{}", status());

    desk.edit("map.yaml", "200", "300");
    desk.until("the new maximum holds", || passes(&desk, "250"));

    desk.stop();
    desk.edit("map.yaml", "type: number, maximum: 300", "type: string");
    desk.edit("flow.yaml", "version: 1", "version: 2");
    desk.up();
    desk.until_printed("MqttSchema flow: Incompatible");
    desk.until("the first version runs", || desk.condition("mqsc", "flow", "Running").0 == "True");
    assert!(passes(&desk, "250") && !passes(&desk, "350"));
    let why = desk.ctl("why schema flow").output().unwrap();
    assert!(String::from_utf8_lossy(&why.stdout).contains("not backward compatible"), "{why:?}");
}
