//! Controller tests against a real API server (kubeconfig in `DUNLIN_TEST_APISERVER`).
//!
//! They cover behaviour that the mock lacks: defaults, normalisation, server-side apply, ownership.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Client, ResourceExt};
use kube_runtime::WatchStreamExt as _;
use kube_runtime::watcher::{Config, watcher};
use operator::kubernetes::Settings;
use operator::test_support::{
    FakeBrokers, Running, create_namespace, install_crds, read_kubeconfig, settings,
};
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use serde::Deserialize as _;
use serde_json::json;
use test_kit::{Wait, within};
use tokio::task::JoinHandle;

use super::api_server_waits::{until, until_object};

/// The operator's ServiceAccount, with only the permissions that the chart grants.
const OPERATOR: (&str, &str) = ("dunlin-system", "mqtt-operator");
pub(super) const DEADLINE: Duration = Duration::from_secs(120);
/// The kinds whose objects must not change when the operator restarts.
const KINDS: [(&str, &str, &str); 15] = [
    ("", "v1", "Secret"),
    ("", "v1", "ConfigMap"),
    ("", "v1", "Service"),
    ("", "v1", "ServiceAccount"),
    ("", "v1", "PersistentVolumeClaim"),
    ("", "v1", "Pod"),
    ("apps", "v1", "StatefulSet"),
    ("policy", "v1", "PodDisruptionBudget"),
    ("networking.k8s.io", "v1", "NetworkPolicy"),
    ("rbac.authorization.k8s.io", "v1", "Role"),
    ("rbac.authorization.k8s.io", "v1", "RoleBinding"),
    ("mqtt.dunlin.io", "v1alpha1", "MqttCluster"),
    ("mqtt.dunlin.io", "v1alpha1", "MqttUser"),
    ("mqtt.dunlin.io", "v1alpha1", "MqttAcl"),
    ("apps", "v1", "ControllerRevision"),
];

/// A wait that leaves the API server time for other work.
pub(super) fn wait() -> Wait {
    within(DEADLINE).at_most_every(Duration::from_millis(100))
}

pub(super) struct World {
    pub(super) client: Client,
    operator: Client,
    pub(super) namespace: String,
    pub(super) brokers: Arc<FakeBrokers>,
    kubelet: JoinHandle<()>,
}

impl Drop for World {
    fn drop(&mut self) {
        self.kubelet.abort();
    }
}

/// Values that the API server normalises or drops.
fn odd_forms() -> serde_json::Value {
    json!({"spec": {
        "nodeSelector": {},
        "tolerations": [],
        "hostNetwork": false,
        "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "0.5Gi"}}],
        "containers": [
            {
                "name": "broker",
                "env": [
                    {"name": "NOTHING", "value": ""},
                    {"name": "MEMORY", "valueFrom": {"resourceFieldRef":
                        {"resource": "limits.memory", "divisor": "1000k"}}},
                ],
                "startupProbe": {"initialDelaySeconds": 0},
                "volumeMounts": [{"name": "scratch", "mountPath": "/scratch", "readOnly": false}],
            },
            {
                "name": "beside",
                "image": "beside:1",
                "ports": [{"containerPort": 9000}],
                "livenessProbe": {"httpGet": {"port": "web", "path": "/"}},
                "resources": {"limits": {"cpu": 0.25, "memory": "1e8"}, "requests": {}},
                "securityContext": {"capabilities": {"add": []}},
            },
        ],
    }})
}

/// A client for each of the two accounts of a test.
pub(super) struct Accounts {
    pub(super) admin: Client,
    /// Has only the permissions that the chart grants.
    pub(super) operator: Client,
}

/// `None` without a real API server.
pub(super) async fn clients() -> Option<Accounts> {
    let config = read_kubeconfig(test_kit::kubeconfig()?).await;
    let mut operator = config.clone();
    let (namespace, name) = OPERATOR;
    operator.auth_info.impersonate = Some(format!("system:serviceaccount:{namespace}:{name}"));
    let admin = Client::try_from(config).expect("client");
    // The API server compiles the CRDs' rules at each apply, which takes seconds.
    static PREPARED: tokio::sync::OnceCell<()> = tokio::sync::OnceCell::const_new();
    PREPARED.get_or_init(async || futures::join!(grant(&admin), install_crds(&admin)).0).await;
    Some(Accounts { admin, operator: Client::try_from(operator).expect("client") })
}

/// Grants the operator the rendered chart's permissions.
async fn grant(client: &Client) {
    let rendered = include_str!("../../../charts/golden/default.golden.yaml");
    let params = PatchParams::apply("test").force();
    for document in serde_yaml::Deserializer::from_str(rendered) {
        let object = serde_json::Value::deserialize(document).expect("YAML");
        let kind = object["kind"].as_str().unwrap_or_default().to_owned();
        if !["ClusterRole", "ClusterRoleBinding"].contains(&&*kind) {
            continue;
        }
        let gvk = GroupVersionKind::gvk("rbac.authorization.k8s.io", "v1", &kind);
        let api: Api<DynamicObject> = Api::all_with(client.clone(), &ApiResource::from_gvk(&gvk));
        let name = object["metadata"]["name"].as_str().expect("name");
        api.patch(name, &params, &Patch::Apply(&object)).await.expect("granted");
    }
}

impl World {
    /// Its namespace stays until the API server ends. Without its operator, the users' finalizers
    /// would hold up a deletion, and Kubernetes would try again and again with a hundred requests.
    pub(super) async fn new(accounts: Accounts, test: &str) -> Self {
        let Accounts { admin: client, operator } = accounts;
        let namespace = format!("dunlin-{test}-{}", std::process::id());
        create_namespace(&client, &namespace).await;
        let names = ["fleet-0", "fleet-1", "fleet-2"];
        let brokers = Arc::new(FakeBrokers::new("", &names));
        let kubelet =
            tokio::spawn(kubelet(client.clone(), namespace.clone(), Arc::clone(&brokers)));
        Self { client, operator, namespace, brokers, kubelet }
    }

    pub(super) async fn apply(&self, storage: serde_json::Value) {
        let params = PostParams::default();
        let clusters: Api<MqttCluster> = self.api();
        let cluster = serde_json::from_value(json!({"metadata": {"name": "fleet"},
            "spec": {"version": "0.4.0", "storage": storage, "discovery": "kubernetes",
                "resources": {"requests": {"cpu": "1000m"}, "limits": {"memory": "1.5Gi", "cpu": 2}},
                "podTemplate": odd_forms()}}));
        clusters.create(&params, &cluster.expect("cluster")).await.expect("created");
        let users: Api<MqttUser> = self.api();
        for (name, authentication) in
            [("pump-1", json!({"password": {}})), ("pump-2", json!({"x509": {}}))]
        {
            let user = json!({"metadata": {"name": name}, "spec": {"clusterRef":
                {"name": "fleet"}, "authentication": authentication}});
            let user = serde_json::from_value(user).expect("user");
            users.create(&params, &user).await.expect("created");
        }
        let acls: Api<MqttAcl> = self.api();
        let acl = json!({"metadata": {"name": "pumps"}, "spec": {"clusterRef": {"name": "fleet"},
            "subjects": [{"users": {}}],
            "rules": [{"effect": "Allow", "actions": ["Publish"], "topics": ["fleet/%u"]}]}});
        acls.create(&params, &serde_json::from_value(acl).expect("acl")).await.expect("created");
    }

    pub(super) fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn start(&self) -> Running {
        let settings = Settings { signs_personal_certificates: true, ..settings() };
        Running::start(self.operator.clone(), Some(&self.namespace), &self.brokers, settings)
    }

    /// Starts an operator whose responses from `path` are changed by `edit`.
    pub(super) fn start_with_edited(
        &self,
        path: &'static str,
        edit: impl Fn(&mut serde_json::Value) + Send + Sync + 'static,
    ) -> Running {
        let (client, edit) = (self.operator.clone(), Arc::new(edit));
        let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let (client, edit) = (client.clone(), Arc::clone(&edit));
            async move {
                if request.uri().path() != path {
                    return client.send(request).await;
                }
                let mut body =
                    client.request(http::Request::get(path).body(Vec::new()).unwrap()).await?;
                edit(&mut body);
                Ok(http::Response::new(body.to_string().into_bytes().into()))
            }
        });
        Running::start(
            Client::new(service, "default"),
            Some(&self.namespace),
            &self.brokers,
            settings(),
        )
    }

    /// Waits until a condition of the cluster has this reason, and returns its message.
    pub(super) async fn until_condition(&self, type_: &str, reason: &str) -> String {
        let has_it = |it: &serde_json::Value| super::World::reason(it, type_) == reason;
        super::World::message(
            &until_object(reason, self.api::<MqttCluster>(), "fleet", has_it).await,
            type_,
        )
    }

    /// Applies the default manifests, starts an operator, and waits until everything is Ready.
    pub(super) async fn start_with_defaults(&self) -> Running {
        self.apply(json!({})).await;
        let running = self.start();
        self.until_ready().await;
        running
    }

    pub(super) async fn until_ready(&self) {
        let is_ready = async || {
            let mut unready = Vec::new();
            for (group, version, kind) in KINDS.iter().filter(|kind| kind.0 == "mqtt.dunlin.io") {
                for object in self.list(group, version, kind).await {
                    if test_servers::condition(&object.data, "Ready")["status"] != "True" {
                        let mut object = json!(object);
                        object["kind"] = json!(kind);
                        unready.push(test_servers::summary(&object));
                    }
                }
            }
            anyhow::ensure!(unready.is_empty(), "{}", unready.join("\n"));
            Ok(())
        };
        wait().until_async("all is ready", is_ready).await.expect("in time");
    }

    /// Triggers a reconcile with an irrelevant edit.
    pub(super) async fn touch(&self, with: &str) {
        let patch = json!({"metadata": {"annotations": {"touched": with}}});
        let (services, params) = (self.api::<Service>(), PatchParams::default());
        services.patch("fleet-tls", &params, &Patch::Merge(&patch)).await.expect("patched");
    }

    /// Waits until both controllers have reconciled several times since the last write.
    pub(super) async fn until_at_rest(&self, running: &Running) {
        let started = tokio::time::Instant::now();
        let (mut writes, mut passes) = (running.writes(), running.passes("cluster"));
        for touch in 0.. {
            if running.writes() != writes {
                (writes, passes) = (running.writes(), running.passes("cluster"));
            }
            if running.passes("cluster") >= passes + 4 && running.passes("rights") >= 1 {
                return;
            }
            assert!(started.elapsed() < DEADLINE, "no passes in time");
            self.touch(&touch.to_string()).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    async fn delete_all(&self) {
        let now = DeleteParams::default();
        self.api::<MqttCluster>().delete("fleet", &now).await.expect("deleted");
        for user in ["pump-1", "pump-2"] {
            self.api::<MqttUser>().delete(user, &now).await.expect("deleted");
        }
        self.api::<MqttAcl>().delete("pumps", &now).await.expect("deleted");
    }

    /// The cluster's ID and CA.
    pub(super) async fn identity(&self) -> (Option<String>, Option<BTreeMap<String, ByteString>>) {
        let cluster = self.api::<MqttCluster>().get("fleet").await.expect("cluster");
        let authority = self.api::<Secret>().get("fleet-ca").await.expect("authority");
        (cluster.status.and_then(|status| status.cluster_id), authority.data)
    }

    async fn volume_claims(&self) -> usize {
        self.list("", "v1", "PersistentVolumeClaim").await.len()
    }

    /// Waits until only PVCs, Kubernetes' own objects and optionally the CA remain.
    pub(super) async fn until_only_volumes_are_left(&self, with_authority: bool) {
        let left = async || {
            let mut left: Vec<String> = self.snapshot().await.into_keys().collect();
            left.retain(|name| {
                !name.starts_with("PersistentVolumeClaim data-fleet-")
                    && name != "ServiceAccount default"
                    && name != "ConfigMap kube-root-ca.crt"
                    && !(with_authority && name == "Secret fleet-ca")
            });
            left
        };
        until("nothing else is left", left, Vec::is_empty).await;
    }

    pub(super) async fn list(&self, group: &str, version: &str, kind: &str) -> Vec<DynamicObject> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &self.namespace, &resource);
        api.list(&ListParams::default()).await.expect("list").items
    }

    /// The content of every object, except the parts that the test and Kubernetes change.
    async fn snapshot(&self) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        for (group, version, kind) in KINDS {
            for mut object in self.list(group, version, kind).await {
                let mut version = object.resource_version().unwrap_or_default();
                // Kubernetes updates their ready pod counts asynchronously.
                let is_counted = ["StatefulSet", "PodDisruptionBudget"].contains(&kind);
                if is_counted {
                    object.data["status"] = serde_json::Value::Null;
                }
                if is_counted || object.name_any() == "fleet-tls" {
                    object.metadata.resource_version = None;
                    object.metadata.managed_fields = None;
                    object.annotations_mut().remove("touched");
                    version = format!("{:?} {}", object.metadata, object.data);
                }
                all.insert(format!("{kind} {}", object.name_any()), version);
            }
        }
        all
    }
}

/// Marks each pod as running and ready, since there is no kubelet.
async fn kubelet(client: Client, namespace: String, brokers: Arc<FakeBrokers>) {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let clusters: Api<MqttCluster> = Api::namespaced(client, &namespace);
    let mut changes = watcher(pods.clone(), Config::default()).default_backoff().boxed();
    loop {
        // Also poll periodically, in case a request has failed.
        let _ = tokio::time::timeout(Duration::from_secs(2), changes.next()).await;
        if let Ok(cluster) = clusters.get("fleet").await {
            let cluster_id = cluster.status.and_then(|status| status.cluster_id);
            brokers.set_cluster_id(&cluster_id.unwrap_or_default());
        }
        let Ok(found) = pods.list(&ListParams::default()).await else { continue };
        for pod in found.items {
            let has_address = pod.status.as_ref().is_some_and(|status| status.pod_ip.is_some());
            if pod.metadata.deletion_timestamp.is_some() {
                let now = DeleteParams::default().grace_period(0);
                pods.delete(&pod.name_any(), &now).await.ok();
            } else if !has_address {
                let now = Timestamp::from_second(Timestamp::now().as_second()).expect("a time");
                let status = json!({"status": {
                    "phase": "Running",
                    "podIP": "10.0.0.1",
                    "podIPs": [{"ip": "10.0.0.1"}],
                    "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": now}],
                }});
                let params = PatchParams::default();
                pods.patch_status(&pod.name_any(), &params, &Patch::Merge(&status)).await.ok();
            }
        }
    }
}

#[tokio::test]
async fn on_a_real_api_server_manifests_become_ready_restarts_write_nothing_and_deletion_cleans_up()
{
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "retain").await;
    let running = world.start_with_defaults().await;
    world.until_at_rest(&running).await;
    running.stop().await;

    let before = world.snapshot().await;
    assert!(before.contains_key("StatefulSet fleet") && before.contains_key("Secret pump-1-mqtt"));
    assert!(before.contains_key("Role fleet-peer-discovery"));
    let restarted = world.start();
    world.until_at_rest(&restarted).await;
    assert_eq!(restarted.writes(), 0, "{}", restarted.metrics.encode_text().unwrap());
    restarted.stop().await;
    let after = world.snapshot().await;
    let changed: Vec<_> =
        after.iter().filter(|(key, version)| before.get(*key) != Some(version)).collect();
    assert!(changed.is_empty(), "{changed:#?}");

    let restarted = world.start();
    let identity = world.identity().await;
    world.delete_all().await;
    world.until_only_volumes_are_left(true).await;
    assert_eq!(world.volume_claims().await, 3, "whenDeleted is Retain");
    world.apply(json!({})).await;
    world.until_ready().await;
    assert_eq!(world.identity().await, identity, "volumes and authority are taken up again");

    world.delete_all().await;
    world.until_only_volumes_are_left(true).await;
    let (now, all) = (DeleteParams::default(), ListParams::default());
    world.api::<PersistentVolumeClaim>().delete_collection(&now, &all).await.expect("deleted");
    // No volume remains for which to retain the CA.
    world.until_only_volumes_are_left(false).await;
    restarted.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_volumes_are_deleted_with_a_cluster_whose_storage_policy_says_so() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "delete").await;
    world.apply(json!({"whenDeleted": "Delete"})).await;
    let running = world.start();
    world.until_ready().await;
    assert_eq!(world.volume_claims().await, 3);
    world.delete_all().await;
    world.until_only_volumes_are_left(false).await;
    until("no volume claim is left", async || world.volume_claims().await, |left| *left == 0).await;
    running.stop().await;
}
