//! All calls of a leader and a standby with 200 idle, monitored clusters, in virtual time.
//!
//! With `DUNLIN_IDLE_APISERVER=kubeconfig` the same test measures a real API server in real time. Give
//! it one of its own (`e2e/apiserver.sh`): it watches all namespaces and leaves its objects behind.
//! Install the Prometheus operator's CRDs there to count their watches too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use http_body_util::{BodyStream, StreamBody};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use mock_api::MockApi;
use operator::kubernetes::lease::{Election, LEASE_DURATION};
use operator::test_support::FakeBrokers;
use operator::test_support::{create_namespace, read_kubeconfig, settings};
use operator_api::MqttCluster;
use serde_json::{from_value, json};
use tokio::time::{interval, sleep, timeout};

use super::monitoring::install_crds;
use super::world::{Running, World, run_pods};

const CLUSTERS: u64 = 200;
/// The measurement period in seconds, in which every watch is renewed once.
const PERIOD: u64 = 54;
/// All clusters share this ID, so that one fake broker can serve them.
const CLUSTER_ID: &str = "01KABCDEFGHJKMNPQRSTVWXYZ0";

type Calls = Arc<Mutex<BTreeMap<String, u64>>>;

fn namespaces() -> impl Iterator<Item = String> {
    (0..CLUSTERS).map(|number| format!("idle-{number}"))
}

/// Counts requests. It also ends each watch at its time-out, as a real API server does.
fn counting(client: Client, calls: Calls) -> Client {
    let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
        let mut query = request.uri().query().unwrap_or_default().split('&');
        let lasts = query.find_map(|part| part.strip_prefix("timeoutSeconds=")?.parse().ok());
        let call = match lasts {
            Some(_) => "watch".to_owned(),
            None => format!("{} {}", request.method(), request.uri().path()),
        };
        *calls.lock().expect("lock").entry(call).or_default() += 1;
        let (client, end) = (client.clone(), sleep(Duration::from_secs(lasts.unwrap_or(3_600))));
        async move {
            let cut = |body| StreamBody::new(BodyStream::new(body).take_until(end).boxed());
            client.send(request).await.map(|response| response.map(cut))
        }
    });
    Client::new(service, "default")
}

#[test]
fn two_hundred_idle_clusters_cost_at_most_one_call_a_second() -> Result<()> {
    let real = std::env::var("DUNLIN_IDLE_APISERVER").ok();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(real.is_none()).build()?.block_on(async {
        let brokers = Arc::new(FakeBrokers::formed(CLUSTER_ID, &["fleet-0"]));
        if let Some(kubeconfig) = real {
            let client = prepare_real(&kubeconfig).await?;
            return count(&client, &brokers, async || start_real_pods(&client).await).await;
        }
        let server = MockApi::new();
        install_crds(&server);
        let kubelet = async || {
            namespaces().for_each(|namespace| run_pods(&server, &brokers, &namespace));
            Ok(())
        };
        count(&server.client(), &brokers, kubelet).await?;
        let rules = server.paths().into_iter().filter(|path| path.contains("/prometheusrules/"));
        assert_eq!(rules.count(), namespaces().count(), "every cluster is monitored");
        Ok(())
    })
}

async fn count(
    client: &Client,
    brokers: &Arc<FakeBrokers>,
    kubelet: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    create_clusters(client).await?;
    let calls = Calls::default();
    let counted = counting(client.clone(), Arc::clone(&calls));
    let running = Running::start(counted.clone(), None, brokers, settings());
    timeout(Duration::from_mins(10), until_ready(client, &kubelet)).await??;
    // In this time the monitoring objects follow the last cluster.
    for _ in 0..3 {
        until_ready(client, &kubelet).await?;
    }
    let [mut leader, mut standby] = ["leader", "standby"].map(|name| {
        Election::new(Api::default_namespaced(counted.clone()), "idle", name, LEASE_DURATION)
    });
    leader.acquire(|| ()).await;

    let passes = running.metrics.reconcile_seconds.with_label_values(&["cluster"]);
    let before = passes.get_sample_count();
    calls.lock().expect("lock").clear();
    tokio::select! {
        biased;
        () = sleep(Duration::from_secs(PERIOD)) => {}
        lost = leader.renew_until_lost() => panic!("{lost}"),
        () = standby.acquire(|| ()) => panic!("the standby leads"),
    }
    let calls = calls.lock().expect("lock").clone();
    let (all, passes) = (calls.values().sum::<u64>(), passes.get_sample_count() - before);
    eprintln!("{CLUSTERS} idle clusters, {passes} passes, {all} calls in {PERIOD} s: {calls:#?}");
    assert!(passes >= CLUSTERS && calls.contains_key("watch"), "the operator stands still");
    assert!(all <= PERIOD);
    Ok(())
}

async fn create_clusters(client: &Client) -> Result<()> {
    let spec = json!({"version": "0.4.0", "replicas": 1, "rollout": {"minimumStable": "0s"}});
    let cluster = MqttCluster::new("fleet", from_value(spec)?);
    let status = Patch::Merge(json!({"status": {"clusterID": CLUSTER_ID}}));
    for namespace in namespaces() {
        let api = Api::namespaced(client.clone(), &namespace);
        api.create(&PostParams::default(), &cluster).await?;
        api.patch_status("fleet", &PatchParams::default(), &status).await?;
    }
    Ok(())
}

/// Waits until all clusters are ready and unchanged since the previous poll.
async fn until_ready(client: &Client, kubelet: impl AsyncFn() -> Result<()>) -> Result<()> {
    let (api, mut before) = (Api::<MqttCluster>::all(client.clone()), Vec::new());
    let mut looks = interval(Duration::from_millis(700));
    loop {
        looks.tick().await;
        kubelet().await?;
        let clusters = api.list(&ListParams::default()).await?.items;
        if clusters == before && clusters.iter().all(|cluster| World::is_ready(&json!(cluster))) {
            return Ok(());
        }
        before = clusters;
        looks.reset();
    }
}

async fn prepare_real(kubeconfig: &str) -> Result<Client> {
    let client = Client::try_from(read_kubeconfig(kubeconfig).await)?;
    operator::test_support::install_crds(&client).await;
    for name in namespaces() {
        create_namespace(&client, &name).await;
    }
    Ok(client)
}

/// Marks each new pod as running, since there is no kubelet.
async fn start_real_pods(client: &Client) -> Result<()> {
    let runs = Patch::Merge(json!({"status": {"phase": "Running", "podIP": "10.0.0.1",
        "podIPs": [{"ip": "10.0.0.1"}], "conditions": [{"type": "Ready", "status": "True"}]}}));
    let pending = ListParams::default().fields("status.phase=Pending");
    for pod in Api::<Pod>::all(client.clone()).list(&pending).await? {
        let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        api.patch_status(&pod.name_any(), &PatchParams::default(), &runs).await?;
    }
    Ok(())
}
