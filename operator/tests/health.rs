//! Tests a running operator's `/healthz`, `/readyz` and `/metrics` endpoints.

use mock_api::MockApi;
use operator::health::{Readiness, serve_on};
use operator::kubernetes::{Clients, Options, Settings, run};
use operator::metrics::Metrics;
use operator::test_support::settings;
use serde_json::json;
use test_kit::{DEADLINE, soon, within};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/dunlin-system/leases/mqtt-operator";

struct Operator {
    address: std::net::SocketAddr,
    _stop: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl Operator {
    async fn start(server: &MockApi) -> Self {
        let (metrics, readiness) = (Metrics::new().expect("metrics"), Readiness::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let options = Options {
            settings: Settings { concurrency: 1, ..settings() },
            namespaces: vec!["a".into(), "b".into()],
            lease: Some("mqtt-operator".into()),
        };
        let (stop, stopped) = watch::channel(false);
        let clients = Clients { work: server.client(), lease: server.client() };
        let mut tasks = JoinSet::new();
        let served = serve_on(listener, metrics.clone(), readiness.clone());
        tasks.spawn(async move { served.await.expect("served") });
        tasks.spawn(async move {
            run(clients, options, metrics, readiness, stopped).await.expect("it ends well");
        });
        Self { address, _stop: stop, _tasks: tasks }
    }

    /// The status and the body.
    async fn get(&self, path: &'static str) -> (u16, String) {
        let address = self.address;
        let answer = tokio::task::spawn_blocking(move || test_kit::http::get(address, path));
        answer.await.expect("no panic").expect("an answer")
    }

    async fn until(&self, path: &'static str, part: &str) {
        let says = async || {
            let (status, body) = self.get(path).await;
            anyhow::ensure!(status == 200 && body.contains(part), "{status}\n{body}");
            Ok(())
        };
        within(DEADLINE).until_async(&format!("{path} says {part}"), says).await.expect("in time");
    }
}

fn put_user(server: &MockApi, namespace: &str) {
    let path = format!("/apis/mqtt.dunlin.io/v1alpha1/namespaces/{namespace}/mqttusers/pump");
    server.put(&path, |user| {
        user["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
        user["kind"] = json!("MqttUser");
        user["spec"] = json!({"clusterRef": {"name": "nowhere"}});
    });
}

#[tokio::test]
async fn a_leader_is_ready_once_everything_was_read_and_alive_before() {
    let server = MockApi::new();
    let lists = "GET /apis/apps/v1/namespaces/b/statefulsets";
    server.refuse(lists);
    put_user(&server, "a");
    let operator = Operator::start(&server).await;
    operator.until("/metrics", "mqtt_operator_leader 1").await;
    soon("the list is asked for", || server.refusals().iter().any(|it| it == lists)).await;
    assert_eq!(operator.get("/readyz").await.0, 503);
    assert_eq!(operator.get("/healthz").await, (200, "ok\n".into()));

    server.allow_all();
    operator.until("/readyz", "").await;
    operator.until("/metrics", "mqtt_operator_objects{kind=\"MqttUser\"} 1").await;
    put_user(&server, "b");
    operator.until("/metrics", "mqtt_operator_objects{kind=\"MqttUser\"} 2").await;
}

#[tokio::test]
async fn a_candidate_is_ready_once_the_api_server_has_answered() {
    let server = MockApi::new();
    server.put(LEASE, |lease| {
        lease["apiVersion"] = json!("coordination.k8s.io/v1");
        lease["kind"] = json!("Lease");
        lease["spec"] = json!({"holderIdentity": "operator-1", "leaseDurationSeconds": 15});
    });
    server.refuse("GET ");
    let operator = Operator::start(&server).await;
    soon("the lease is asked for", || !server.refusals().is_empty()).await;
    assert_eq!(operator.get("/readyz").await.0, 503);
    server.allow_all();
    operator.until("/readyz", "").await;
    operator.until("/metrics", "mqtt_operator_leader 0").await;
}
