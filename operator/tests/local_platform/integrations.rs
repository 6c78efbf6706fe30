//! Tests a rule, a sink and a bridge in local mode, with a real broker and database.

use test_servers::{DATABASE, PASSWORD, Postgres, USER};

use super::support::LocalFixture;

const RULE: &str = r#"sql: 'SELECT topic, int(payload) AS number FROM "fleet/+/telemetry/#"',
    actions: [{sink: {name: db, statement: 'INSERT INTO flows VALUES (${topic}, ${number})'}}]"#;

pub(crate) fn apply(desk: &LocalFixture, kind: &str, name: &str, fields: &str) {
    let manifest = format!(
        "{{apiVersion: mqtt.dunlin.io/v1alpha1, kind: {kind}, metadata: {{name: {name}}}, \
         spec: {{clusterRef: {{name: fleet}}, {fields}}}}}\n"
    );
    desk.write(&format!("{name}.yaml"), &manifest);
}

fn publish(desk: &LocalFixture) {
    let sent = desk.ctl("publish -u pump-17 fleet/pump-17/telemetry/flow 42").output().unwrap();
    assert!(sent.status.success(), "{sent:?}");
}

fn bridge_to_itself(desk: &LocalFixture) {
    let cluster = desk.object("mqc", "fleet");
    let address = cluster["status"]["endpoints"][0]["address"].as_str().unwrap();
    let login = format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: far}}, \
         stringData: {{username: pump-17, password: {:?}, ca.crt: {:?}}}}}",
        desk.read("secrets/pump-17-mqtt/password"),
        desk.read("secrets/pump-17-mqtt/ca.crt")
    );
    desk.write("login.yaml", &login);
    let fields = format!(
        "remote: {{address: 'mqtts://{address}', credentialsSecretRef: {{name: far}}}}, \
         topics: [{{filter: '', localPrefix: fleet/pump-17/telemetry/flow, \
         remotePrefix: fleet/pump-17/telemetry/bridged}}]"
    );
    apply(desk, "MqttBridge", "far", &fields);
}

#[test]
fn a_queued_message_outlives_a_broken_edit_a_deleted_sink_and_a_restart() {
    let (Some(mut desk), Some(postgres)) = (LocalFixture::with_one_broker(), Postgres::start())
    else {
        return;
    };
    postgres.sql("CREATE TABLE flows (topic text, flow bigint)");
    let secret = format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: db}}, \
         stringData: {{username: {USER}, password: mistyped}}}}\n"
    );
    let sink = format!(
        "postgresql: {{address: '{}', database: {DATABASE}, credentialsSecretRef: {{name: db}}, \
         tls: {{mode: Disable}}}}",
        postgres.server.address()
    );
    desk.write("secret.yaml", &secret);
    apply(&desk, "MqttSink", "db", &sink);
    apply(&desk, "MqttRule", "hot", RULE);
    desk.up();
    desk.until_printed("Ready: all 1 broker");
    desk.until_printed("MqttSink db: TargetDown");
    desk.until("the rule runs", || desk.condition("mqr", "hot", "Running").0 == "True");
    publish(&desk);
    desk.until("the message waits", || desk.object("mqr", "hot")["status"]["waiting"] == 1);

    desk.remove("db.yaml");
    desk.until_printed("MqttRule hot: TargetMissing");
    desk.edit("hot.yaml", "FROM", "FORM");
    desk.until_printed("MqttRule hot: InvalidSql");
    desk.stop();
    apply(&desk, "MqttSink", "db", &sink);
    desk.up();
    desk.until("the sink is back", || desk.run("get", &["mqs", "db"]).status.success());
    desk.until("its login fails", || desk.condition("mqs", "db", "Connected").0 == "False");
    desk.edit("secret.yaml", "mistyped", PASSWORD);
    desk.until("the row is there", || postgres.sql("SELECT flow FROM flows").contains("42"));

    bridge_to_itself(&desk);
    desk.edit("hot.yaml", "FORM", "FROM");
    desk.until_printed("MqttBridge far is Ready");
    desk.is_ready_within("60s");
    publish(&desk);
    let bridged = "SELECT flow FROM flows WHERE topic LIKE '%/bridged'";
    desk.until("the bridged row is there", || postgres.sql(bridged).contains("42"));
    assert!(!desk.printed().contains("mistyped"));
}
