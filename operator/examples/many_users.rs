//! Figures of the operator with many users against a real API server: `DUNLIN_TEST_APISERVER=kubeconfig many_users [USERS]`.
//!
//! The operator runs in this process with brokers in memory. While the users are made an old one is suspended and let in
//! again. Prints how long that took to be applied, the time until all are Ready, the writes and this process' memory.
//! Then prunes the users, applies them again, and restores their passwords with the plugin of the same build.

#![expect(clippy::print_stdout, reason = "its output is the figures")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use broker_policy::{Record, RecordKey};
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use operator::kubernetes::Settings;
use operator::metrics::Metrics;
use operator::test_support::{
    FakeBrokers, Running, create_namespace, give_finalizers, install_crds, read_kubeconfig,
    settings,
};
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use serde_json::json;

const CREATES_AT_ONCE: usize = 16;
const OLD_USER: &str = "old";
const BROKER: &str = "fleet-0";

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let count = std::env::args().nth(1).map_or(Ok(25_000), |count| count.parse::<usize>())?;
    let path = std::env::var("DUNLIN_TEST_APISERVER").context("DUNLIN_TEST_APISERVER")?;
    let client = Client::try_from(read_kubeconfig(path.clone()).await)?;
    let namespace = format!("many-users-{}", std::process::id());
    set_up_cluster(&client, &namespace).await?;
    let is_given = give_finalizers(&client, &namespace).await?;
    println!("finalizers are given by the {}", if is_given { "API server" } else { "operator" });
    let brokers = Arc::new(FakeBrokers::new("", &[BROKER]));
    tokio::spawn(run_fake_kubelet(client.clone(), namespace.clone(), Arc::clone(&brokers)));
    let settings = Settings { concurrency: 8, ..settings() };
    let operator = Running::start(client.clone(), Some(&namespace), &brokers, settings);

    let users: Api<MqttUser> = Api::namespaced(client, &namespace);
    create_user(&users, OLD_USER.to_owned()).await?;
    while is_suspended(&brokers) != Some(false) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let before = write_counts(&operator.metrics);
    println!("before: {}, {before}", memory_usage());
    let started = Instant::now();
    let making = async {
        for_each_device(count, |name| create_user(&users, name)).await?;
        println!("{:.0} s: all are made", started.elapsed().as_secs_f64());
        anyhow::Ok(())
    };
    let watching = async {
        let mut slowest = Duration::ZERO;
        for round in 1.. {
            let took = time_suspension(&users, &brokers, round % 2 == 1).await?;
            slowest = slowest.max(took);
            let (policy, seconds) = (brokers.policy().len(), started.elapsed().as_secs_f64());
            let took = took.as_secs_f64();
            println!(
                "{seconds:.0} s: {policy} records, suspension in {took:.2} s, {}",
                memory_usage()
            );
            // A list of all users costs the API server seconds, which the operator would wait for.
            let statuses = operator.metrics.writes.with_label_values(&["MqttUser/status"]).get();
            if policy > count && statuses > count as u64 && count_ready_users(&users).await? > count
            {
                break;
            }
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
        anyhow::Ok(slowest)
    };
    let ((), slowest) = futures::future::try_join(making, watching).await?;
    println!(
        "applied and Ready after {:.0} s, {}",
        started.elapsed().as_secs_f64(),
        memory_usage()
    );
    println!(
        "slowest suspension {:.2} s; written: {}",
        slowest.as_secs_f64(),
        write_counts(&operator.metrics)
    );
    prune_and_restore(&users, &brokers, count, ["--kubeconfig", &path, "-n", &namespace]).await
}

async fn for_each_device<F: Future<Output = anyhow::Result<()>>>(
    count: usize,
    request: impl Fn(String) -> F,
) -> anyhow::Result<()> {
    let all = (0..count).map(|number| request(format!("device-{number}")));
    futures::stream::iter(all).buffer_unordered(CREATES_AT_ONCE).try_collect().await
}

async fn prune_and_restore(
    users: &Api<MqttUser>,
    brokers: &FakeBrokers,
    count: usize,
    plugin_args: [&str; 4],
) -> anyhow::Result<()> {
    let records = || {
        let policy = brokers.policy();
        let keys = (0..count).map(|number| RecordKey::client(format!("device-{number}").as_str()));
        Vec::from_iter(keys.filter_map(|key| policy.get(&key).cloned()))
    };
    let (before, started) = (records(), Instant::now());
    let report =
        |what| println!("{:.0} s: {what}, {}", started.elapsed().as_secs_f64(), memory_usage());
    let pause = || tokio::time::sleep(Duration::from_secs(1));
    for_each_device(count, async |name| {
        Ok(users.delete(&name, &DeleteParams::default()).await.map(drop)?)
    })
    .await?;
    report("all are deleted");
    while !records().is_empty() {
        pause().await;
    }
    report("all are revoked");
    while users.list_metadata(&ListParams::default().limit(2)).await?.items.len() > 1 {
        pause().await;
    }
    report("all credentials are orphaned");
    for_each_device(count, |name| create_user(users, name)).await?;
    report("all are applied again");
    let mut plugin = tokio::process::Command::new(
        std::env::current_exe()?.with_file_name("").join("../mqtt-operator"),
    );
    plugin.arg0("kubectl-mqtt").args(plugin_args).args([
        "orphans",
        "restore",
        "--user-namespace",
        plugin_args[3],
    ]);
    let output = plugin.output().await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    anyhow::ensure!(output.status.success(), "{text}");
    report("the restore has ended");
    while records() != before {
        pause().await;
    }
    report("all have their passwords");
    Ok(())
}

/// The resources, a namespace, a cluster of one broker and a rule for all.
async fn set_up_cluster(client: &Client, namespace: &str) -> anyhow::Result<()> {
    install_crds(client).await;
    create_namespace(client, namespace).await;
    let params = PostParams::default();
    let cluster: MqttCluster = serde_json::from_value(json!({"metadata": {"name": "fleet"},
        "spec": {"version": "0.5.0", "replicas": 1}}))?;
    Api::namespaced(client.clone(), namespace).create(&params, &cluster).await?;
    let acl: MqttAcl = serde_json::from_value(json!({"metadata": {"name": "all"}, "spec": {
        "clusterRef": {"name": "fleet"}, "subjects": [{"users": {}}],
        "rules": [{"effect": "Allow", "actions": ["Publish"], "topics": ["fleet/%u/#"]}]}}))?;
    Api::namespaced(client.clone(), namespace).create(&params, &acl).await?;
    Ok(())
}

/// Says of each pod that it runs, as there is no kubelet.
async fn run_fake_kubelet(client: Client, namespace: String, brokers: Arc<FakeBrokers>) {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let clusters: Api<MqttCluster> = Api::namespaced(client, &namespace);
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let cluster = clusters.get("fleet").await.ok();
        let cluster_id = cluster.and_then(|cluster| cluster.status?.cluster_id);
        brokers.set_cluster_id(&cluster_id.unwrap_or_default());
        let Ok(pod) = pods.get(BROKER).await else { continue };
        if pod.status.as_ref().is_none_or(|status| status.pod_ip.is_none()) {
            let status = json!({"status": {"phase": "Running", "podIP": "10.0.0.1",
                "podIPs": [{"ip": "10.0.0.1"}], "conditions": [{"type": "Ready", "status": "True"}]}});
            let params = PatchParams::default();
            pods.patch_status(BROKER, &params, &Patch::Merge(&status)).await.ok();
        }
    }
}

async fn create_user(users: &Api<MqttUser>, name: String) -> anyhow::Result<()> {
    let user = json!({"metadata": {"name": name}, "spec": {"clusterRef": {"name": "fleet"}}});
    users.create(&PostParams::default(), &serde_json::from_value(user)?).await?;
    Ok(())
}

/// How long it took until an edit of `suspended` was applied.
async fn time_suspension(
    users: &Api<MqttUser>,
    brokers: &FakeBrokers,
    suspended: bool,
) -> anyhow::Result<Duration> {
    let patch = json!({"spec": {"suspended": suspended}});
    users.patch(OLD_USER, &PatchParams::default(), &Patch::Merge(&patch)).await?;
    let started = Instant::now();
    while is_suspended(brokers) != Some(suspended) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(started.elapsed())
}

fn is_suspended(brokers: &FakeBrokers) -> Option<bool> {
    match &**brokers.policy().get(&RecordKey::client(OLD_USER))? {
        Record::Client(client) => Some(client.disabled),
        _ => None,
    }
}

/// How many users are Ready.
async fn count_ready_users(users: &Api<MqttUser>) -> anyhow::Result<usize> {
    let (mut count, mut params) = (0, ListParams::default().limit(500));
    loop {
        let page = users.list(&params).await?;
        let conditions = |user: &MqttUser| user.status.clone().unwrap_or_default().conditions;
        let is_ready = |user: &&MqttUser| {
            conditions(user).iter().any(|c| c.type_ == "Ready" && c.status == "True")
        };
        count += page.items.iter().filter(is_ready).count();
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(count),
        }
    }
}

fn write_counts(metrics: &Metrics) -> String {
    let count = |kind| format!("{} {kind}", metrics.writes.with_label_values(&[kind]).get());
    ["MqttUser", "Secret", "MqttUser/status"].map(count).join(", ")
}

/// Resident memory of this process, now and at most.
fn memory_usage() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mib = |field: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
        let kib = line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0);
        kib / 1024
    };
    format!("{} MiB resident, {} at most", mib("VmRSS:"), mib("VmHWM:"))
}
