//! Tests stalled TLS connections to a real API server (kubeconfig in `DUNLIN_TEST_APISERVER`).

use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{Api, PostParams};
use kube::{Client, Config};
use operator::test_support::{create_namespace, install_crds, read_kubeconfig};
use operator_api::MqttUser;
use serde_json::json;
use test_kit::within;
use tokio::time::Instant;

use super::proxy::Proxy;
use super::{DEADLINE, Operator};

/// A namespace of a real API server.
struct World {
    config: Config,
    client: Client,
    namespace: String,
}

impl World {
    async fn new(test: &str) -> Option<Self> {
        let config = read_kubeconfig(test_kit::kubeconfig()?).await;
        let client = Client::try_from(config.clone()).expect("client");
        install_crds(&client).await;
        let namespace = format!("dunlin-{test}-{}", std::process::id());
        create_namespace(&client, &namespace).await;
        Some(Self { config, client, namespace })
    }

    async fn proxy(&self) -> (Proxy, Config) {
        let server = self.config.cluster_url.authority().expect("an address").as_str();
        let proxy = Proxy::to(server.parse().expect("an address with a port")).await;
        let mut config = self.config.clone();
        config.cluster_url = format!("https://{}", proxy.address).parse().expect("a URL");
        (proxy, config)
    }

    async fn put_user(&self, name: &str) {
        let user = json!({"metadata": {"name": name}, "spec": {"clusterRef": {"name": "nowhere"}}});
        let users: Api<MqttUser> = Api::namespaced(self.client.clone(), &self.namespace);
        let user = serde_json::from_value(user).expect("JSON");
        users.create(&PostParams::default(), &user).await.expect("created");
    }

    /// Waits until a user's status reports the missing cluster.
    async fn until_told(&self, name: &str) {
        let users: Api<MqttUser> = Api::namespaced(self.client.clone(), &self.namespace);
        let told = async || users.get(name).await.expect("a user").status?.conditions.pop();
        within(DEADLINE).until_async(&format!("{name} is told"), told).await.expect("in time");
    }

    async fn until_leads(&self, identity: &str) {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), &self.namespace);
        let leads = async || {
            let lease = leases.get_opt("mqtt-operator").await.expect("an answer");
            lease?.spec?.holder_identity.filter(|holder| holder == identity)
        };
        within(DEADLINE).until_async(&format!("{identity} leads"), leads).await.expect("in time");
    }
}

#[tokio::test]
async fn on_a_real_api_server_a_leader_whose_connections_go_silent_resumes_work() {
    let Some(world) = World::new("silent-leader").await else { return };
    let (proxy, config) = world.proxy().await;
    let _operator = Operator::start_in(&config, "operator-0", &world.namespace);
    world.put_user("before").await;
    world.until_told("before").await;
    proxy.silence();
    let silent = Instant::now();
    world.put_user("after").await;
    world.until_told("after").await;
    println!("a leader's work after silence: {:?}", silent.elapsed());
    world.until_leads("operator-0").await;
}

#[tokio::test]
async fn on_a_real_api_server_a_standby_whose_connection_goes_silent_takes_over() {
    let Some(world) = World::new("silent-standby").await else { return };
    let ((_first, of_first), (second, of_second)) = (world.proxy().await, world.proxy().await);
    let leader = Operator::start_in(&of_first, "operator-0", &world.namespace);
    world.until_leads("operator-0").await;
    let standby = Operator::start_in(&of_second, "operator-1", &world.namespace);
    super::until("another waits", || standby.readiness.is_ready()).await;
    drop(leader);
    second.silence();
    let dead = Instant::now();
    world.until_leads("operator-1").await;
    println!("a standby leads after: {:?}", dead.elapsed());
    world.put_user("after").await;
    world.until_told("after").await;
}
