//! `can`, `why`, `export` and `forget` for the users of a real database.

use test_servers::{DATABASE, PASSWORD, Postgres, USER, hash};

use super::support::LocalFixture;

const ACL: &str = "{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttAcl, metadata: {name: staff}, \
    spec: {clusterRef: {name: fleet}, subjects: [{group: staff}], \
    rules: [{effect: Allow, actions: [Publish], topics: ['desk/%u']}]}}";

#[test]
fn the_commands_find_a_users_provider_and_groups() {
    let (Some(mut env), Some(postgres)) = (LocalFixture::with_brokers(), Postgres::start()) else {
        return;
    };
    let (hash, address) = (hash("secret"), postgres.server.address());
    postgres.sql(&format!(
        "CREATE TABLE people (name text, password_hash text, groups text[], disabled bool); \
         INSERT INTO people VALUES ('ann', '{hash}', '{{staff}}', false), ('bob', '{hash}', '{{}}', true); \
         GRANT SELECT ON people TO {USER}"
    ));
    let secret = format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: db, labels: {{mqtt.dunlin.io/watch: 'true'}}}}, \
         stringData: {{username: {USER}, password: {PASSWORD}}}}}"
    );
    let spec = format!(
        "replicas: 1\n  authentication: [{{name: people, postgresql: {{address: '{address}', \
         database: {DATABASE}, credentialsSecretRef: {{name: db}}, tls: {{mode: Disable}}, \
         query: 'SELECT password_hash, groups, disabled FROM people WHERE name = $1'}}}}]"
    );
    env.write("secret.yaml", &secret);
    env.write("staff.yaml", ACL);
    env.edit("cluster.yaml", "replicas: 3", &spec);
    env.up_until_ready();
    for (line, is_yes, part) in [
        // No cache has ann yet.
        ("export ann", true, "\"topics\": [\n    \"desk/ann\""),
        ("forget ann", true, "the account at identity provider people"),
        ("can ann publish desk/ann", true, "MqttAcl staff, spec.rules[0]"),
        ("can ann publish desk/bob", false, "Source:        people\nGroups:        staff"),
        ("can eve publish desk/eve", false, "specify --source and --group"),
        ("can eve publish desk/eve --source people --group staff", true, "MqttAcl staff"),
        ("can eve publish desk/eve --source staff", false, "the providers are [\"people\"]"),
        ("can pump-17 publish desk/a --source people", false, "belongs to a built-in user"),
        ("why user/ann", true, "Source:        people"),
        ("why bob", false, "disabled in the identity provider"),
        ("why user/eve", false, "has no \"user/eve\""),
    ] {
        let output = env.ctl(line).output().unwrap();
        let text = test_kit::printed(&output);
        assert!(output.status.success() == is_yes && text.contains(part), "{line}: {text}");
    }
}
