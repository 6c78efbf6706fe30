//! Backups and restores on a real API server. The test plays the kubelet: it runs each Job's
//! command with that Job's mounts and account, against a real broker.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;

use age::secrecy::ExposeSecret as _;
use broker_policy::Record;
use k8s_openapi::ByteString;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Namespace, Pod, Secret};
use k8s_openapi::api::rbac::v1::RoleBinding;
use kube::api::{DynamicObject, ListParams, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, ResourceExt as _};
use operator::backup::keys::PrivateKeys;
use operator::backup::manual::{Platform, prepare_restore, run_now};
use operator_api::MqttCluster;
use operator_pki::SecretData;
use serde_json::{Value, json};
use test_servers::manifest;
use tokio::process::{Child, Command};

use super::api_server::{World, clients, wait};

const OPERATOR: &str = env!("CARGO_BIN_EXE_mqtt-operator");

/// The key of the archives.
static KEY: LazyLock<age::pq::Identity> = LazyLock::new(age::pq::Identity::generate);

async fn until<T>(probe: impl AsyncFn() -> Result<T, String>) -> T {
    let probe = async || probe().await.map_err(anyhow::Error::msg);
    wait().until_async("what the test expects", probe).await.expect("in time")
}

fn write(path: PathBuf, content: impl AsRef<[u8]>) {
    std::fs::create_dir_all(path.parent().expect("a folder")).expect("made");
    std::fs::write(path, content).expect("written");
}

fn api(world: &World, kind: &str) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk(operator_api::GROUP, operator_api::VERSION, kind);
    Api::namespaced_with(world.client.clone(), &world.namespace, &ApiResource::from_gvk(&kind))
}

async fn put(world: &World, kind: &str, name: &str, mut spec: Value) {
    match kind {
        "MqttCluster" => spec["version"] = json!("0.4.0"),
        _ => spec["clusterRef"] = json!({"name": "fleet"}),
    }
    let patch = Patch::Apply(manifest(kind, name, spec));
    api(world, kind).patch(name, &PatchParams::apply("test"), &patch).await.expect("applied");
}

/// Waits until the status contains `words`, and returns it.
async fn says(world: &World, kind: &str, name: &str, words: &str) -> Value {
    until(async || {
        let object = json!(api(world, kind).get(name).await.expect("read"));
        let status = Some(&object["status"]).filter(|status| status.to_string().contains(words));
        status.cloned().ok_or_else(|| format!("{words} in {}", test_servers::summary(&object)))
    })
    .await
}

async fn secret(world: &World, name: &str) -> SecretData {
    let found = world.api::<Secret>().get_opt(name).await.expect("read");
    let entries = found.and_then(|secret| secret.data).into_iter().flatten();
    entries.map(|(key, value)| (key, value.0)).collect()
}

/// The credentials that devices hold.
async fn credentials(world: &World) -> [Vec<u8>; 3] {
    let entry = async |name, key: &str| secret(world, name).await.remove(key).expect("an entry");
    let (password, ca) = (entry("pump-mqtt", "password"), entry("fleet-ca-bundle", "ca.crt"));
    [password.await, ca.await, entry("valve-mqtt", "tls.crt").await]
}

/// A namespace for restricted pods, with a cluster, a user and an MqttBackup.
async fn site(test: &str, founded_from: Value) -> Option<World> {
    let world = World::new(clients().await?, test).await;
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let patch = Patch::Merge(json!({"metadata": {"labels": labels}}));
    let namespaces = Api::<Namespace>::all(world.client.clone());
    namespaces.patch(&world.namespace, &PatchParams::default(), &patch).await.expect("labelled");
    put(&world, "MqttCluster", "fleet", json!({"foundedFrom": founded_from})).await;
    put(&world, "MqttUser", "valve", json!({"authentication": {"x509": {}}})).await;
    let keys = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"},
        "stringData": {"key.txt": KEY.to_string().expose_secret()}});
    let (secrets, params) = (world.api::<Secret>(), PatchParams::apply("test"));
    secrets.patch("keys", &params, &Patch::Apply(keys)).await.expect("applied");
    let backup = json!({"destination": {"volumeClaim": {"name": "b"}}, "keep": 1, "suspended": true,
        "encryption": {"recipients": [KEY.to_public().to_string()], "privateKeysSecretRef": {"name": "keys"}}});
    put(&world, "MqttBackup", "nightly", backup).await;
    Some(world)
}

/// A real broker with the clusterID and the CA of a world's cluster.
struct Broker {
    endpoint: Value,
    _up: Child,
    dir: tempfile::TempDir,
}

impl Drop for Broker {
    fn drop(&mut self) {
        let mut down = std::process::Command::new(OPERATOR);
        let _ = down.args(["local", "down", "--state", "s"]).current_dir(&self.dir).output();
    }
}

async fn broker(world: &World, founded_from: &str) -> Broker {
    let dir = tempfile::tempdir().expect("a folder");
    let at = |below: &str| dir.path().join(below);
    let id = says(world, "MqttCluster", "fleet", "clusterID").await["clusterID"].take();
    let record = at("s/clusters/fleet/cluster.json");
    write(record.clone(), json!({"clusterID": id, "founded": false, "replicas": 1}).to_string());
    for (key, content) in secret(world, "fleet-ca").await {
        write(at("s/secrets/fleet-ca").join(key), content);
    }
    let spec = json!({"version": "0.4.0", "replicas": 1, "foundedFrom": founded_from});
    write(at("m/fleet.json"), manifest("MqttCluster", "fleet", spec).to_string());
    let mut up = Command::new(OPERATOR);
    up.args(["local", "up", "-f", "m", "--state", "s"]).current_dir(&dir).stdout(Stdio::null());
    up.arg(format!("--listener-port-base={}", test_kit::free_port()));
    let up = up.kill_on_drop(true).spawn().expect("started");
    let port = until(async || {
        let record: Value =
            serde_json::from_slice(&std::fs::read(&record).expect("read")).expect("JSON");
        record["ports"]["fleet-0"]["admin"].as_u64().ok_or(record.to_string())
    })
    .await;
    let endpoint =
        json!({"name": "fleet-0", "host": "127.0.0.1", "port": port, "server_name": "localhost"});
    Broker { endpoint, _up: up, dir }
}

/// The next pod of a Job that has not run.
async fn next_pod(world: &World) -> Pod {
    let of_jobs = ListParams::default().labels("app.kubernetes.io/name=mqtt-backup");
    let is_new = |pod: &Pod| pod.status.iter().all(|status| status.container_statuses.is_none());
    until(async || {
        let pods = world.api::<Pod>().list(&of_jobs).await.expect("listed");
        pods.into_iter().find(is_new).ok_or("the pod of a Job".to_owned())
    })
    .await
}

async fn mount(world: &World, pod: &Value, root: &Path, claim: &Path) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    for volume in pod["volumes"].as_array().expect("volumes") {
        let dir = root.join(text(&volume["name"]));
        if volume["persistentVolumeClaim"]["claimName"] == "b" {
            std::os::unix::fs::symlink(claim, &dir).expect("linked");
        }
        let sources = volume["projected"]["sources"].as_array().into_iter().flatten();
        for source in sources.filter_map(|source| source.get("secret")) {
            for (key, content) in secret(world, &text(&source["name"])).await {
                write(dir.join(source["items"][0]["path"].as_str().unwrap_or(&key)), content);
            }
        }
    }
    let admin = std::fs::read(std::env::var("DUNLIN_TEST_APISERVER").expect("set")).expect("read");
    let mut config: Value = serde_yaml::from_slice(&admin).expect("a kubeconfig");
    let account =
        format!("system:serviceaccount:{}:{}", world.namespace, text(&pod["serviceAccountName"]));
    config["users"][0]["user"]["as"] = json!(account);
    write(root.join("kubeconfig"), config.to_string());
}

/// Runs the next Job and returns its result. `blocks` limits the size of its files.
async fn run_job(world: &World, claim: &Path, broker: Option<&Broker>, blocks: &str) -> String {
    let (pod, root) = (next_pod(world).await, tempfile::tempdir().expect("a folder"));
    let spec = json!(pod.spec);
    mount(world, &spec, root.path(), claim).await;
    let (variable, command) = (&spec["containers"][0]["env"][0], &spec["containers"][0]["args"][0]);
    let mut order: Value =
        serde_json::from_str(variable["value"].as_str().expect("set")).expect("JSON");
    let endpoint = broker.map(|broker| &broker.endpoint);
    for (path, real) in
        [("/task/BackUp/brokers", json!([endpoint])), ("/task/Restore/broker", json!(endpoint))]
    {
        if let Some(address) = order.pointer_mut(path) {
            *address = real;
        }
    }
    assert_eq!(spec["automountServiceAccountToken"], broker.is_none());
    let script =
        format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" {command} --mounts . --result r");
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script, OPERATOR])
        .current_dir(&root)
        .env("KUBECONFIG", root.path().join("kubeconfig"));
    shell.env(variable["name"].as_str().expect("named"), order.to_string());
    let code = shell.output().await.expect("run").status.code();
    let message = std::fs::read_to_string(root.path().join("r")).expect("a result");
    let ended = json!({"name": "backup", "image": "i", "imageID": "i", "ready": false,
        "restartCount": 0, "state": {"terminated": {"exitCode": code, "message": message}}});
    let patch = Patch::Merge(json!({"status": {"containerStatuses": [ended]}}));
    // The operator may have removed a Job that has done its work.
    let _ = world.api::<Pod>().patch_status(&pod.name_any(), &PatchParams::default(), &patch).await;
    message
}

/// Backs up the cluster with enough free space, then without. Returns the archive.
async fn back_up(world: &World, claim: &Path) -> PathBuf {
    // Too large for one Secret, so the identities are split into parts.
    let mut ballast = vec![0; 900 << 10];
    ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut ballast).expect("random");
    let patch = Patch::Merge(json!({"data": {"ballast": ByteString(ballast)}}));
    world
        .api::<Secret>()
        .patch("pump-mqtt", &PatchParams::default(), &patch)
        .await
        .expect("patched");
    let (broker, platform) =
        (broker(world, "New").await, Platform::Kubernetes(world.client.clone()));
    let run = async |blocks| {
        let job = run_job(world, claim, Some(&broker), blocks);
        tokio::join!(run_now(&platform, &world.namespace, "nightly"), job).0
    };
    let archive = run("unlimited").await.expect("backed up");
    assert!(std::fs::read(claim.join(&archive.name)).expect("read").starts_with(b"age-encryption"));
    let full = run("8").await.expect_err("no room");
    assert!(full.message.contains("enlarge the volume"), "{full}");
    let status = says(world, "MqttBackup", "nightly", "DestinationFull").await;
    assert_eq!(status["last"]["name"], archive.name);
    let files =
        std::fs::read_dir(claim).expect("listed").flatten().filter(|it| it.path().is_file());
    assert_eq!(files.count(), 1, "the good archive alone");
    until_tidy(world, "nightly.identities-0").await;
    claim.join(archive.name)
}

/// Waits until the Jobs, their RBAC objects and a Secret with key copies are deleted.
async fn until_tidy(world: &World, keys: &str) {
    until(async || {
        let all = ListParams::default();
        let jobs = world.api::<Job>().list(&all).await.expect("listed").items.len();
        let permissions = world.api::<RoleBinding>().list(&all).await.expect("listed").items.len();
        let left = [jobs, permissions, secret(world, keys).await.len()];
        (left == [0; 3]).then_some(()).ok_or(format!("left: {left:?}"))
    })
    .await;
}

async fn restore_by_jobs(world: &World, claim: &Path, archive: &Path, origin: &str) {
    let mut source = json!({"name": "nightly", "at": archive.file_name().and_then(|n| n.to_str())});
    says(world, "MqttCluster", "fleet", "refers to MqttBackup weekly").await;
    put(world, "MqttCluster", "fleet", json!({"foundedFrom": {"backup": source}})).await;
    run_job(world, claim, None, "unlimited").await;
    says(world, "MqttCluster", "fleet", "ForeignArchive").await;
    assert!(secret(world, "fleet-ca").await.is_empty(), "nothing is issued without the archive");
    source["cluster"] = json!(format!("{origin}/fleet"));
    put(world, "MqttCluster", "fleet", json!({"foundedFrom": {"backup": source}})).await;
    assert_eq!(run_job(world, claim, None, "unlimited").await, r#"{"Ok":null}"#);
    says(world, "MqttCluster", "fleet", "BackupAwaited").await;
    let broker = broker(world, "Backup").await;
    assert_eq!(run_job(world, claim, Some(&broker), "unlimited").await, r#"{"Ok":null}"#);
}

async fn restore_from_file(world: &World, archive: &Path) {
    says(world, "MqttCluster", "fleet", "BackupAwaited").await;
    says(world, "MqttUser", "valve", "serialNumber").await;
    let cluster: MqttCluster = world.api().get("fleet").await.expect("read");
    let platform = Platform::Kubernetes(world.client.clone());
    let file = archive.with_file_name("key.txt");
    write(file.clone(), KEY.to_string().expose_secret());
    let keys = PrivateKeys::from_files(&[file]);
    let foreign =
        prepare_restore(&platform, &cluster, archive, &keys, false).await.expect_err("foreign");
    assert!(foreign.message.contains("--allow-foreign"), "{foreign}");
    prepare_restore(&platform, &cluster, archive, &keys, true).await.expect("prepared");
}

/// The archived user without an MqttUser is reported, and has a record without a password.
async fn has_a_stand_in(world: &World) {
    until(async || {
        let warnings = ListParams::default().fields("reason=RestoredUsersMissing");
        let events = world.api::<Event>().list(&warnings).await.expect("listed");
        let messages =
            Vec::from_iter(events.into_iter().filter_map(|event| event.message)).join("\n");
        messages.contains("users (pump)").then_some(()).ok_or(messages)
    })
    .await;
    let is_stand_in = |record: &Record| matches!(record, Record::Client(user) if user.username == "pump" && user.password.is_none());
    assert!(world.brokers.policy().records().any(|record| is_stand_in(record)));
}

#[tokio::test]
async fn on_a_real_api_server_a_backup_bootstraps_clusters_with_the_same_credentials() {
    let Some(original) = site("backup", json!("New")).await else { return };
    put(&original, "MqttUser", "pump", json!({})).await;
    let (running, claim) = (original.start(), tempfile::tempdir().unwrap());
    original.until_ready().await;
    let archive = back_up(&original, claim.path()).await;
    running.stop().await;
    let restore = async |test, from: Value| {
        let world = site(test, from.clone()).await.unwrap();
        let running = world.start();
        match from.is_object() {
            true => restore_by_jobs(&world, claim.path(), &archive, &original.namespace).await,
            false => restore_from_file(&world, &archive).await,
        }
        running.stop().await;
        world.brokers.restore("fleet-0");
        let restarted = world.start();
        world.until_ready().await;
        has_a_stand_in(&world).await;
        put(&world, "MqttUser", "pump", json!({})).await;
        world.until_ready().await;
        until_tidy(&world, "fleet.restored-1").await;
        assert!(credentials(&world).await == credentials(&original).await, "{test}");
        restarted.stop().await;
    };
    let by_jobs = Box::pin(restore("jobs", json!({"backup": {"name": "weekly"}})));
    tokio::join!(by_jobs, Box::pin(restore("file", json!("Backup"))));
}
