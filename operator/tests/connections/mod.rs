//! Tests API server connections that stall without closing, while new connections work.

mod proxy;
mod real;

use std::time::Duration;

use kube::Config;
use mock_api::MockApi;
use operator::health::Readiness;
use operator::kubernetes::{Options, Settings, clients, run};
use operator::metrics::Metrics;
use operator::test_support::settings;
use proxy::{Proxy, serve};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/dunlin-system/leases/mqtt-operator";
const DEADLINE: Duration = Duration::from_mins(10);
/// The time allowed for recovery from hung connections.
const GOAL: Duration = Duration::from_mins(1);

/// An operator that runs until it is dropped.
struct Operator {
    readiness: Readiness,
    _stop: watch::Sender<bool>,
    _task: JoinSet<()>,
}

impl Operator {
    /// Watches all namespaces.
    fn start(config: &Config, identity: &str) -> Self {
        Self::start_for(config, identity, "dunlin-system", Vec::new())
    }

    /// Watches one namespace, which also contains the Lease.
    fn start_in(config: &Config, identity: &str, namespace: &str) -> Self {
        Self::start_for(config, identity, namespace, vec![namespace.to_owned()])
    }

    fn start_for(config: &Config, identity: &str, lease_in: &str, namespaces: Vec<String>) -> Self {
        let readiness = Readiness::default();
        let options = Options {
            settings: Settings {
                operator_namespace: lease_in.into(),
                identity: identity.into(),
                ..settings()
            },
            namespaces,
            lease: Some("mqtt-operator".into()),
        };
        let (stop, stopped) = watch::channel(false);
        let clients = clients(config).expect("clients");
        let running =
            run(clients, options, Metrics::new().expect("metrics"), readiness.clone(), stopped);
        let mut task = JoinSet::new();
        task.spawn(async move { running.await.expect("it goes on") });
        Self { readiness, _stop: stop, _task: task }
    }
}

/// Polls in very short steps, because virtual time auto-advances during socket waits.
async fn until(what: &str, holds: impl Fn() -> bool) {
    let wait = test_kit::within(DEADLINE).every(Duration::from_millis(1));
    wait.until_async(what, async || holds()).await.expect("in time");
}

fn user_path(name: &str) -> String {
    format!("/apis/mqtt.dunlin.io/v1alpha1/namespaces/iot/mqttusers/{name}")
}

fn put_user(api: &MockApi, name: &str) {
    api.put(&user_path(name), |user| {
        user["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
        user["kind"] = json!("MqttUser");
        user["spec"] = json!({"clusterRef": {"name": "nowhere"}});
    });
}

/// Whether a user's status reports the missing cluster, which shows that it was reconciled.
fn is_told(api: &MockApi, name: &str) -> bool {
    let user = api.object(&user_path(name)).unwrap_or_default();
    user["status"]["conditions"][0]["reason"] == "UnknownCluster"
}

fn holder(api: &MockApi) -> Value {
    api.object(LEASE).unwrap_or_default()["spec"]["holderIdentity"].clone()
}

fn through(proxy: &Proxy) -> Config {
    Config::new(format!("http://{}", proxy.address).parse().expect("a URL"))
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_connections_go_silent_resumes_work_within_a_minute() {
    let (api, mut tasks) = (MockApi::new(), JoinSet::new());
    let proxy = Proxy::to(serve(&api, &mut tasks).await).await;
    let _operator = Operator::start(&through(&proxy), "operator-0");
    // Keep the operator busy, so that requests hang as well as watches and idle connections.
    let many: Vec<String> = (0..100).map(|number| format!("pump-{number}")).collect();
    many.iter().for_each(|name| put_user(&api, name));
    until("some are told", || many.iter().any(|name| is_told(&api, name))).await;
    proxy.silence();
    let silent = Instant::now();
    put_user(&api, "late");
    until("all are told", || many.iter().all(|name| is_told(&api, name))).await;
    until("a new one is told", || is_told(&api, "late")).await;
    println!("leader: {:?}", silent.elapsed());
    assert!(silent.elapsed() < GOAL, "{:?}", silent.elapsed());
    assert_eq!(api.object(LEASE).unwrap()["spec"]["leaseTransitions"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_standby_whose_connection_goes_silent_takes_over_when_the_leader_dies() {
    let (api, mut tasks) = (MockApi::new(), JoinSet::new());
    let server = serve(&api, &mut tasks).await;
    let (first, second) = (Proxy::to(server).await, Proxy::to(server).await);
    let leader = Operator::start(&through(&first), "operator-0");
    until("it leads", || holder(&api) == "operator-0").await;
    let standby = Operator::start(&through(&second), "operator-1");
    until("another waits", || standby.readiness.is_ready()).await;
    drop(leader);
    second.silence();
    let dead = Instant::now();
    until("the other one leads", || holder(&api) == "operator-1").await;
    println!("standby: {:?}", dead.elapsed());
    put_user(&api, "late");
    until("it works", || is_told(&api, "late")).await;
    assert!(dead.elapsed() < GOAL / 2, "{:?}", dead.elapsed());
}
