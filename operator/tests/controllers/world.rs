//! Test fixture: an in-memory API server, StatefulSet controller, kubelet and brokers.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use jiff::Timestamp;
use mock_api::MockApi;
use operator::kubernetes::Settings;
pub(crate) use operator::test_support::Running;
use operator::test_support::{FakeBrokers, settings};
use serde_json::{Value, json};
use test_servers::{condition, secret_value};
use tokio::task::JoinHandle;

pub(crate) const GROUP: &str = "/apis/mqtt.dunlin.io/v1alpha1/namespaces/iot";
pub(crate) const CLAIMS: &str = "/api/v1/namespaces/iot/persistentvolumeclaims";
const DEADLINE: Duration = Duration::from_secs(60);
/// A version without an image.
pub(crate) const MISSING_VERSION: &str = "0.4.99";

/// The operator's simulated environment.
pub(crate) struct World {
    pub(crate) server: MockApi,
    pub(crate) brokers: Arc<FakeBrokers>,
    /// The operator's clock offset from system time, in seconds.
    pub(crate) ahead: Arc<AtomicI64>,
    kubelet: JoinHandle<()>,
}

impl Drop for World {
    fn drop(&mut self) {
        self.kubelet.abort();
    }
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with_brokers(3)
    }

    /// A world in which up to `count` brokers can start.
    pub(crate) fn with_brokers(count: usize) -> Self {
        let names: Vec<String> = (0..count).map(|ordinal| format!("fleet-{ordinal}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        Self::of(MockApi::new(), FakeBrokers::new("", &names))
    }

    /// Starts a kubelet for this API server and these brokers.
    pub(crate) fn of(server: MockApi, brokers: FakeBrokers) -> Self {
        let brokers = Arc::new(brokers);
        let kubelet = tokio::spawn(kubelet(server.clone(), Arc::clone(&brokers), "iot"));
        Self { server, brokers, ahead: Arc::default(), kubelet }
    }

    /// A world with the quickstart's objects.
    pub(crate) fn quickstart() -> Self {
        let world = Self::new();
        world.apply_quickstart();
        world
    }

    /// The quickstart with a running operator, once everything is Ready.
    pub(crate) async fn ready() -> (Self, Running) {
        let world = Self::quickstart();
        let running = world.start_until_ready().await;
        (world, running)
    }

    pub(crate) async fn start_until_ready(&self) -> Running {
        let running = self.start();
        self.until("everything is ready", Self::is_all_ready).await;
        running
    }

    pub(crate) async fn until_cluster_reason(&self, type_: &str, reason: &str) {
        self.until(reason, |it| Self::reason(&it.cluster(), type_) == reason).await;
    }

    pub(crate) async fn until_deleted(&self, path: &str) {
        self.until(&format!("{path} is deleted"), |it| it.server.object(path).is_none()).await;
    }

    /// Writes a Secret with the label that the operator watches.
    pub(crate) fn put_secret(&self, name: &str, data: Value) {
        self.server.put(&format!("/api/v1/namespaces/iot/secrets/{name}"), |secret| {
            (secret["apiVersion"], secret["kind"]) = (json!("v1"), json!("Secret"));
            secret["metadata"]["labels"] = json!({"mqtt.dunlin.io/watch": "true"});
            secret["data"] = data;
        });
    }

    pub(crate) fn start(&self) -> Running {
        let settings = Settings { clock: self.clock(), ..settings() };
        Running::start(self.server.client(), None, &self.brokers, settings)
    }

    pub(crate) async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let wait = test_kit::within(DEADLINE);
        if let Err(error) = wait.until_async(what, async || holds(self)).await {
            let objects = [self.cluster(), self.user("pump-1"), self.acl("pumps")];
            let found = objects.iter().filter(|object| !object.is_null());
            let objects = Vec::from_iter(found.map(test_servers::summary)).join("\n");
            let writes = self.writes();
            let writes = writes[writes.len().saturating_sub(20)..].join("\n  ");
            panic!("{error}\n{objects}\nlast writes:\n  {writes}");
        }
    }

    pub(crate) fn apply_quickstart(&self) {
        self.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"}}));
        self.apply_user("pump-1", json!({"clusterRef": {"name": "fleet"}}));
        self.apply_user(
            "pump-2",
            json!({"clusterRef": {"name": "fleet"}, "authentication": {"x509": {}}}),
        );
        let rule = json!({"effect": "Allow", "actions": ["Publish"],
            "topics": ["fleet/%u/telemetry"]});
        let spec = json!({"clusterRef": {"name": "fleet"}, "subjects": [{"users": {}}],
            "rules": [rule]});
        self.apply_acl("pumps", spec);
    }

    pub(crate) fn apply_acl(&self, name: &str, spec: Value) {
        self.server.put(&self.acl_path(name), |acl| fill(acl, "MqttAcl", spec));
    }

    pub(crate) fn apply_cluster(&self, spec: Value) {
        self.server.put(&self.cluster_path(), |cluster| fill(cluster, "MqttCluster", spec));
    }

    pub(crate) fn apply_user(&self, name: &str, spec: Value) {
        self.server.put(&self.user_path(name), |user| fill(user, "MqttUser", spec));
    }

    pub(crate) fn cluster_path(&self) -> String {
        format!("{GROUP}/mqttclusters/fleet")
    }

    pub(crate) fn user_path(&self, name: &str) -> String {
        format!("{GROUP}/mqttusers/{name}")
    }

    pub(crate) fn acl_path(&self, name: &str) -> String {
        format!("{GROUP}/mqttacls/{name}")
    }

    pub(crate) fn cluster(&self) -> Value {
        self.server.object(&self.cluster_path()).unwrap_or_default()
    }

    pub(crate) fn user(&self, name: &str) -> Value {
        self.server.object(&self.user_path(name)).unwrap_or_default()
    }

    pub(crate) fn acl(&self, name: &str) -> Value {
        self.server.object(&self.acl_path(name)).unwrap_or_default()
    }

    pub(crate) fn secret(&self, name: &str) -> Value {
        self.server.object(&format!("/api/v1/namespaces/iot/secrets/{name}")).unwrap_or_default()
    }

    /// The decoded value of a key of a Secret, or an empty string.
    pub(crate) fn secret_text(&self, name: &str, key: &str) -> String {
        String::from_utf8(secret_value(&self.secret(name), key).unwrap_or_default()).expect("text")
    }

    /// The `data` of a ConfigMap, or `null`.
    pub(crate) fn config_map(&self, name: &str) -> Value {
        let map = self.server.object(&format!("/api/v1/namespaces/iot/configmaps/{name}"));
        map.unwrap_or_default()["data"].take()
    }

    /// Edits the rule, so that the policy changes.
    pub(crate) fn edit_rule(&self, topic: &str) {
        self.server.put(&self.acl_path("pumps"), |acl| {
            acl["spec"]["rules"][0]["topics"] = json!([topic]);
        });
    }

    /// Whether the brokers enforce a rule with this topic filter.
    pub(crate) fn is_enforced(&self, topic: &str) -> bool {
        let policy = self.brokers.policy();
        policy.records().any(|record| format!("{record:?}").contains(topic))
    }

    /// Deletes an object as a user would.
    pub(crate) fn delete(&self, path: &str) {
        self.server.put(path, |object| {
            object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        });
    }

    /// Corrupts an entry of a cluster Secret, and returns its previous value.
    pub(crate) fn damage(&self, secret: &str, entry: &str) -> Value {
        let mut before = Value::Null;
        self.server.put(&format!("/api/v1/namespaces/iot/secrets/{secret}"), |secret| {
            before = std::mem::replace(&mut secret["data"][entry], json!("bm9uc2Vuc2U="));
        });
        before
    }

    /// Restores an entry of a cluster Secret.
    pub(crate) fn restore(&self, secret: &str, entry: &str, content: &Value) {
        self.server.put(&format!("/api/v1/namespaces/iot/secrets/{secret}"), |secret| {
            secret["data"][entry] = content.clone();
        });
    }

    /// Triggers a reconcile with an irrelevant edit.
    pub(crate) fn touch(&self) {
        self.touch_in("iot");
    }

    /// The same for the cluster of any namespace.
    pub(crate) fn touch_in(&self, namespace: &str) {
        let path = format!("/api/v1/namespaces/{namespace}/services/fleet-brokers");
        // A Service created by the test would conflict with the operator's.
        if self.server.object(&path).is_some() {
            self.server.put(&path, |service| {
                service["metadata"]["annotations"]["touched"] = json!(Timestamp::now().to_string());
            });
        }
    }

    /// The Events about the cluster, each as "Type Reason: note".
    pub(crate) fn cluster_events(&self) -> Vec<String> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let paths = self.server.paths().into_iter().filter(|path| path.contains("/events/"));
        paths
            .filter_map(|path| self.server.object(&path))
            .filter(|event| event["regarding"]["kind"] == "MqttCluster")
            .map(|e| format!("{} {}: {}", text(&e["type"]), text(&e["reason"]), text(&e["note"])))
            .collect()
    }

    /// Whether a cluster Event's "Type Reason: note" has this prefix.
    pub(crate) fn has_event(&self, start: &str) -> bool {
        self.cluster_events().iter().any(|event| event.starts_with(start))
    }

    /// The message of a condition of the cluster.
    pub(crate) fn cluster_message(&self, type_: &str) -> String {
        Self::message(&self.cluster(), type_)
    }

    /// All writes except Events.
    pub(crate) fn writes(&self) -> Vec<String> {
        self.server.writes().into_iter().filter(|write| !write.contains("/events")).collect()
    }

    /// All Events, formatted like "Warning UsernameTaken MqttUser pump-3".
    pub(crate) fn events(&self) -> Vec<String> {
        let prefix = "/apis/events.k8s.io/v1/namespaces/iot/events/";
        let paths = self.server.paths().into_iter().filter(|path| path.starts_with(prefix));
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let told = paths.filter_map(|path| self.server.object(&path)).map(|event| {
            let about = &event["regarding"];
            [&event["type"], &event["reason"], &about["kind"], &about["name"]].map(text).join(" ")
        });
        told.collect()
    }

    /// The pods that were deleted, in order.
    pub(crate) fn deleted_pods(&self) -> Vec<String> {
        let prefix = "DELETE /api/v1/namespaces/iot/pods/";
        let writes = self.server.writes();
        writes.iter().filter_map(|write| Some(write.strip_prefix(prefix)?.to_owned())).collect()
    }

    pub(crate) fn is_ready(object: &Value) -> bool {
        let generation = &object["metadata"]["generation"];
        let ready = condition(object, "Ready");
        ready["status"] == "True" && ready["observedGeneration"] == *generation
    }

    pub(crate) fn message(object: &Value, type_: &str) -> String {
        condition(object, type_)["message"].as_str().unwrap_or_default().to_owned()
    }

    pub(crate) fn reason(object: &Value, type_: &str) -> String {
        condition(object, type_)["reason"].as_str().unwrap_or_default().to_owned()
    }

    pub(crate) fn is_all_ready(&self) -> bool {
        [self.cluster(), self.user("pump-1"), self.user("pump-2"), self.acl("pumps")]
            .iter()
            .all(Self::is_ready)
    }

    /// Waits until both controllers have reconciled several times since the last change.
    pub(crate) async fn until_at_rest(&self, running: &Running) {
        let changes = || self.writes().iter().filter(|write| !write.starts_with("NOOP")).count();
        let since = Cell::new((changes(), running.passes("cluster")));
        let is_at_rest = |world: &Self| {
            world.touch();
            let (changes, passes) = (changes(), running.passes("cluster"));
            if changes != since.get().0 {
                since.set((changes, passes));
            }
            passes >= since.get().1 + 4 && running.passes("rights") >= 1 && world.is_all_ready()
        };
        self.until("it is at rest", is_at_rest).await;
    }
}

pub(crate) fn fill(object: &mut Value, kind: &str, spec: Value) {
    object["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
    object["kind"] = json!(kind);
    object["spec"] = spec;
}

/// Creates the StatefulSet's pods and updates its status, as Kubernetes does.
pub(crate) async fn kubelet(server: MockApi, brokers: Arc<FakeBrokers>, namespace: &str) {
    let mut seen = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if seen != server.version() {
            seen = server.version();
            run_pods(&server, &brokers, namespace);
        }
    }
}

/// One iteration of the [`kubelet`].
pub(crate) fn run_pods(server: &MockApi, brokers: &FakeBrokers, namespace: &str) {
    let set_path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/fleet");
    let path = format!("/apis/mqtt.dunlin.io/v1alpha1/namespaces/{namespace}/mqttclusters/fleet");
    if let Some(cluster) = server.object(&path) {
        brokers.set_cluster_id(cluster["status"]["clusterID"].as_str().unwrap_or_default());
    }
    let Some(set) = server.object(&set_path) else { return };
    let template = &set["spec"]["template"];
    let revision = format!("r{}", hash(&template.to_string()));
    let generation = &set["metadata"]["generation"];
    if set["status"]["observedGeneration"] != *generation {
        server.put(&set_path, |set| {
            set["status"] = json!({"observedGeneration": generation,
                    "updateRevision": revision, "replicas": set["spec"]["replicas"]});
        });
    }
    for ordinal in 0..set["spec"]["replicas"].as_i64().unwrap_or(0) {
        let name = format!("fleet-{ordinal}");
        put_volume_claim(server, &set, namespace, &name);
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
        if server.object(&path).is_some() {
            continue;
        }
        let version = &template["metadata"]["annotations"]["mqtt.dunlin.io/version"];
        brokers.set_version(&name, version.as_str().unwrap_or_default());
        server.put(&path, |pod| {
                *pod = json!({
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {
                        "labels": template["metadata"]["labels"],
                        "annotations": template["metadata"]["annotations"],
                        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet",
                            "name": "fleet", "uid": set["metadata"]["uid"], "controller": true}],
                    },
                    "spec": template["spec"],
                    "status": {
                        "podIP": format!("10.0.0.{}", ordinal + 1),
                        "conditions": [{"type": "Ready", "status": "True",
                            "lastTransitionTime": Timestamp::now().to_string()}],
                    },
                });
                pod["metadata"]["labels"]["controller-revision-hash"] = json!(revision);
                if version == MISSING_VERSION {
                    let waiting = json!({"reason": "ImagePullBackOff", "message": "no image"});
                    pod["status"]["conditions"][0]["status"] = json!("False");
                    pod["status"]["containerStatuses"] =
                        json!([{"name": "broker", "ready": false, "restartCount": 0,
                            "image": "", "imageID": "", "state": {"waiting": waiting}}]);
                }
            });
    }
}

/// Creates a broker's PVC if it is missing, as the StatefulSet controller does.
fn put_volume_claim(server: &MockApi, set: &Value, namespace: &str, broker: &str) {
    let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/data-{broker}");
    if server.object(&path).is_some() {
        return;
    }
    let template = &set["spec"]["volumeClaimTemplates"][0];
    let is_deleted = set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete";
    server.put(&path, |claim| {
        claim["apiVersion"] = json!("v1");
        claim["kind"] = json!("PersistentVolumeClaim");
        claim["metadata"]["labels"] = template["metadata"]["labels"].clone();
        if is_deleted {
            claim["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1",
                "kind": "StatefulSet", "name": "fleet", "uid": set["metadata"]["uid"]}]);
        }
        claim["spec"] = template["spec"].clone();
    });
}

fn hash(text: &str) -> u64 {
    use std::hash::{DefaultHasher, Hash, Hasher};
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
