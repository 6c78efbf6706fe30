//! Users and ACLs in other namespaces than their cluster, and statuses across a restart.

use broker_policy::RecordKey;
use serde_json::{Value, json};

use super::world::{World, fill};

const SECRET: &str = "/api/v1/namespaces/paint/secrets/pump-1-mqtt";

fn path(plural: &str) -> String {
    format!("/apis/mqtt.dunlin.io/v1alpha1/namespaces/paint/{plural}/pump-1")
}

impl World {
    fn apply_in_team(&self, kind: &str, mut spec: Value) {
        spec["clusterRef"] = json!({"name": "fleet", "namespace": "iot"});
        self.server.put(&path(&format!("{}s", kind.to_lowercase())), |it| fill(it, kind, spec));
    }

    fn allow(&self, namespaces: Value) {
        self.set_spec("allowedNamespaces", namespaces);
    }

    async fn until_team(&self, plural: &str, reason: &str) {
        let object = |world: &Self| world.server.object(&path(plural)).unwrap();
        self.until(reason, |world| Self::reason(&object(world), "Ready") == reason).await;
    }

    fn knows(&self, username: &str) -> bool {
        self.brokers.policy().get(&RecordKey::client(username)).is_some()
    }
}

#[tokio::test]
async fn a_team_has_access_only_while_it_is_admitted_even_if_the_rest_of_that_edit_is_invalid() {
    let world = World::quickstart();
    let running = world.start_until_ready().await;
    world.apply_in_team("MqttUser", json!({}));
    let rule = json!({"effect": "Allow", "actions": ["Publish"], "topics": ["paint/booth/#"]});
    world.apply_in_team("MqttAcl", json!({"subjects": [{"users": {}}], "rules": [rule]}));
    world.until_team("mqttusers", "NamespaceNotAllowed").await;
    world.until_team("mqttacls", "NamespaceNotAllowed").await;
    assert!(world.server.object(SECRET).is_none() && !world.is_enforced("paint/booth"));

    world.allow(json!([{"name": "paint", "topicPrefixes": ["paint"]}]));
    world.until_team("mqttusers", "Enforced").await;
    world.until_team("mqttacls", "Enforced").await;
    assert!(
        world.knows("paint.pump-1") && world.knows("pump-1") && world.is_enforced("paint/booth")
    );
    let origin = world.brokers.provenance(&RecordKey::client("paint.pump-1")).unwrap().origin;
    assert_eq!(origin, "MqttUser paint/pump-1");
    let password = world.server.object(SECRET).unwrap()["data"]["password"].take();
    assert!(password.is_string() && password != world.secret("pump-1-mqtt")["data"]["password"]);

    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["allowedNamespaces"] = json!([]);
        cluster["spec"]["brokerConfig"] = json!({"data_dir": "/"});
    });
    let is_revoked = |it: &World| !it.knows("paint.pump-1") && !it.is_enforced("paint/booth");
    world.until("its access is revoked", is_revoked).await;
    world.until_team("mqttusers", "NamespaceNotAllowed").await;
    world.delete(&path("mqttusers"));
    world.until_deleted(&path("mqttusers")).await;
    running.stop().await;
}

#[tokio::test]
async fn a_team_cannot_keep_a_ca_trusted_for_years_or_revoke_anothers_certificate() {
    let world = World::quickstart();
    world.allow(json!([{"name": "paint"}]));
    world.apply_in_team("MqttUser", json!({"authentication": {"x509": {"lifetime": "87600h"}}}));
    let running = world.start_until_ready().await;
    world.until_team("mqttusers", "Enforced").await;
    let issued = world.server.object(&path("mqttusers")).unwrap()["status"]["certificate"].take();
    let [from, to] = ["notBefore", "notAfter"]
        .map(|field| issued[field].as_str().unwrap().parse::<jiff::Timestamp>().unwrap());
    assert_eq!(to.duration_since(from).as_hours(), 8760, "it would delay a CA's retirement");
    running.stop().await;
    let (certificate, report) = (
        world.secret("pump-2-mqtt")["data"]["tls.crt"].take(),
        world.user("pump-2")["status"]["certificate"].take(),
    );
    world.server.put(SECRET, |secret| secret["data"]["tls.crt"] = certificate);
    world.server.put(&path("mqttusers"), |user| user["status"]["certificate"] = report);
    world.delete(&path("mqttusers"));
    let running = world.start();
    world.until_deleted(&path("mqttusers")).await;
    assert!(world.brokers.revoked().is_empty() && !world.knows("paint.pump-1"));
    running.stop().await;
}

#[tokio::test]
async fn an_operator_that_starts_during_a_rollout_changes_no_status() {
    let (world, running) = World::ready().await;
    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["version"] = json!("0.5.0");
        cluster["spec"]["rollout"]["paused"] = json!(true);
    });
    world.until_cluster_reason("Ready", "Paused").await;
    running.stop().await;
    let (before, status) = (world.writes().len(), world.cluster()["status"].take());
    // The cluster's first reconcile waits for this response, so the worker runs first.
    world.server.hold("GET /openapi/v3/apis/mqtt.dunlin.io/v1alpha1");
    let running = world.start();
    world.until("the worker has run", |_| running.passes("rights") >= 1).await;
    world.server.release_all();
    world
        .until("both have run", |_| running.passes("cluster") >= 1 && running.passes("rights") >= 2)
        .await;
    running.stop().await;
    assert_eq!(world.cluster()["status"], status);
    assert_eq!(world.writes().split_off(before), [""; 0]);
}
