//! Tests a rule, a sink and a bridge in local mode, with a real broker and database.

use test_kit::authorisation::manifest;
use test_servers::{DATABASE, PASSWORD, Postgres, USER};

use super::support::LocalFixture;

const RULE: &str = r#"sql: 'SELECT topic, int(payload) AS number FROM "fleet/+/telemetry/#"',
    actions: [{sink: {name: db, statement: 'INSERT INTO flows VALUES (${topic}, ${number})'}}]"#;

pub(crate) fn apply(env: &LocalFixture, kind: &str, name: &str, fields: &str) {
    env.write(&format!("{name}.yaml"), &manifest(kind, name, fields));
}

fn publish(env: &LocalFixture) {
    let sent = env.ctl("publish -u pump-17 fleet/pump-17/telemetry/flow 42").output().unwrap();
    assert!(sent.status.success(), "{sent:?}");
}

fn bridge_to_itself(env: &LocalFixture) {
    let cluster = env.object("mqc", "fleet");
    let address = cluster["status"]["endpoints"][0]["address"].as_str().unwrap();
    let login = format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: far}}, \
         stringData: {{username: pump-17, password: {:?}, ca.crt: {:?}}}}}",
        env.read("secrets/pump-17-mqtt/password"),
        env.read("secrets/pump-17-mqtt/ca.crt")
    );
    env.write("login.yaml", &login);
    let fields = format!(
        "remote: {{address: 'mqtts://{address}', credentialsSecretRef: {{name: far}}}}, \
         topics: [{{filter: '', localPrefix: fleet/pump-17/telemetry/flow, \
         remotePrefix: fleet/pump-17/telemetry/bridged}}]"
    );
    apply(env, "MqttBridge", "far", &fields);
}

#[test]
fn a_queued_message_outlives_a_broken_edit_a_deleted_sink_and_a_restart() {
    let (Some(mut env), Some(postgres)) = (LocalFixture::with_one_broker(), Postgres::start())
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
    env.write("secret.yaml", &secret);
    apply(&env, "MqttSink", "db", &sink);
    apply(&env, "MqttRule", "hot", RULE);
    env.up();
    env.until_printed("Ready: all 1 broker");
    env.until_printed("MqttSink db: TargetDown");
    env.until("the rule runs", || env.condition("mqr", "hot", "Running").0 == "True");
    publish(&env);
    env.until("the message waits", || env.object("mqr", "hot")["status"]["waiting"] == 1);

    env.remove("db.yaml");
    env.until_printed("MqttRule hot: TargetMissing");
    env.edit("hot.yaml", "FROM", "FORM");
    env.until_printed("MqttRule hot: InvalidSql");
    env.stop();
    apply(&env, "MqttSink", "db", &sink);
    env.up();
    env.until("the sink is back", || env.run("get", &["mqs", "db"]).status.success());
    env.until("its login fails", || env.condition("mqs", "db", "Connected").0 == "False");
    env.edit("secret.yaml", "mistyped", PASSWORD);
    env.until("the row is there", || postgres.sql("SELECT flow FROM flows").contains("42"));

    bridge_to_itself(&env);
    env.edit("hot.yaml", "FORM", "FROM");
    env.until_printed("MqttBridge far is Ready");
    env.is_ready_within("60s");
    publish(&env);
    let bridged = "SELECT flow FROM flows WHERE topic LIKE '%/bridged'";
    env.until("the bridged row is there", || postgres.sql(bridged).contains("42"));
    assert!(!env.printed().contains("mistyped"));
}

#[test]
fn a_stream_is_orphaned_when_its_cluster_returns_first_and_outlives_its_publisher() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let stream = "topics: ['fleet/#'], retention: {bytes: 1Mi}";
    apply(&env, "MqttStream", "plant", stream);
    env.up_until_ready();
    env.until_printed("MqttStream plant is Ready");
    publish(&env);
    let cluster = std::fs::read_to_string(env.manifest("cluster.yaml")).unwrap();
    for name in ["cluster.yaml", "plant.yaml", "users.yaml"] {
        env.write(name, "");
    }
    env.until_printed("deleted: stopping its brokers");
    env.write("cluster.yaml", &cluster);
    env.until_printed("stream/plant is orphaned (messages: 1)");
    apply(&env, "MqttStream", "plant", stream);
    env.until("the message is back", || {
        env.ctl("stream read plant").output().unwrap().stdout.ends_with(b"flow 42\n")
    });
}
