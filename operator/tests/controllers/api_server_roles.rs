//! `kubectl mqtt` gets its certificate from the operator, with the chart's roles and real RBAC.

use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::api::rbac::v1::{ClusterRoleBinding, RoleBinding};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::config::Kubeconfig;
use kube::runtime::wait::await_condition;
use kube::{Api, Client, Config, ResourceExt as _};
use operator_core::admin_login;
use operator_pki::SigningRequest;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::api_server::{DEADLINE, World, clients};

type Requests = Api<CertificateSigningRequest>;

fn binding<K: DeserializeOwned>(name: &str, role: &str, groups: &[&str]) -> K {
    let subjects: Vec<_> =
        groups.iter().map(|name| json!({"kind": "Group", "name": name})).collect();
    let role =
        json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role});
    let binding = json!({"metadata": {"name": name}, "roleRef": role, "subjects": subjects});
    serde_json::from_value(binding).expect("binding")
}

/// The user `a-GROUP`, who has only that group's permissions.
fn kubeconfig(group: &str) -> Kubeconfig {
    let path = std::env::var("DUNLIN_TEST_APISERVER").expect("path");
    let mut kubeconfig = Kubeconfig::read_from(path).expect("kubeconfig");
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        user.impersonate = Some(format!("a-{group}"));
        user.impersonate_groups = Some(vec![group.to_owned()]);
    }
    kubeconfig
}

/// The plugin's errors. It always has some, since the pods have no node.
async fn whoami(world: &World, group: &str) -> String {
    let file = tempfile::NamedTempFile::new().expect("file");
    serde_yaml::to_writer(&file, &kubeconfig(group)).expect("written");
    let mut plugin = tokio::process::Command::new(env!("CARGO_BIN_EXE_mqtt-operator"));
    plugin.arg0("kubectl-mqtt");
    plugin.args(["whoami", "-n", &world.namespace, "--kubeconfig"]).arg(file.path());
    String::from_utf8_lossy(&plugin.output().await.expect("ran").stderr).into_owned()
}

/// Sends a request as the plugin does, and returns its name.
async fn send(namespace: &str, cluster: &str, group: &str) -> String {
    let config = Config::from_custom_kubeconfig(kubeconfig(group), &Default::default()).await;
    let api = Requests::all(Client::try_from(config.expect("config")).expect("client"));
    let request =
        admin_login::build_csr(namespace, cluster, &SigningRequest::new().expect("key").pem);
    api.create(&PostParams::default(), &request).await.expect("created").name_any()
}

/// The texts in the certificate, or the refusal.
async fn answer(api: &Requests, name: &str) -> String {
    let is_answered = |request: Option<&_>| request.and_then(admin_login::csr_outcome).is_some();
    let wait = tokio::time::timeout(DEADLINE, await_condition(api.clone(), name, is_answered));
    let request = wait.await.expect("in time").expect("watch").expect("request");
    admin_login::csr_outcome(&request).expect("answered").map_or_else(str::to_owned, |chain| {
        String::from_utf8_lossy(&CertificateDer::from_pem_slice(chain).expect("PEM")).into_owned()
    })
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}

#[tokio::test]
async fn a_user_gets_a_certificate_with_the_role_that_rbac_grants() {
    const CERTIFIED: &str = "cannot connect to the admin API";
    let Some(accounts) = clients().await else { return };
    let world = World::new(accounts, "roles").await;
    let (namespace, params) = (&*world.namespace, PostParams::default());
    let roles = ["viewer", "operator", "administrator"];
    let grants = roles.map(|role| binding(role, &format!("mqtt-operator-api-{role}"), &[role]));
    let others = [
        binding("reader", "mqtt-operator-view", &["reader", "outsider"]),
        binding("keeper", "mqtt-operator", &["keeper"]),
    ];
    for grant in grants.iter().chain(&others) {
        world.api::<RoleBinding>().create(&params, grant).await.expect("bound");
    }
    let logins = Api::<ClusterRoleBinding>::all(world.client.clone());
    let groups = [&roles[..], &["reader", "keeper"]].concat();
    logins
        .create(&params, &binding(namespace, "mqtt-operator-api-login", &groups))
        .await
        .expect("bound");
    let running = world.start_with_defaults().await;

    let api = Requests::all(world.client.clone());
    let ask = async |cluster, group| answer(&api, &send(namespace, cluster, group).await).await;
    has(&whoami(&world, "administrator").await, CERTIFIED);
    has(&whoami(&world, "viewer").await, CERTIFIED);
    has(&whoami(&world, "reader").await, "RBAC grants you no role");
    let refusal = whoami(&world, "outsider").await;
    has(&refusal, "cannot create resource \"certificatesigningrequests\"");
    has(&refusal, "a ClusterRoleBinding to the chart's ClusterRole mqtt-operator-api-login");
    for role in roles {
        let certificate = ask("fleet", role).await;
        has(&certificate, &format!("k8s:a-{role}"));
        has(&certificate, &format!("dunlin:{role}"));
    }
    has(&ask("fleet", "keeper").await, "dunlin:administrator");
    has(&ask("absent", "viewer").await, "no certificate authority");

    // Without the operator the Secret still works, and manual approval grants nothing.
    running.stop().await;
    has(&whoami(&world, "keeper").await, CERTIFIED);
    let name = send(namespace, "fleet", "reader").await;
    let approval = json!({"status": {"conditions": [{"type": "Approved", "status": "True"}]}});
    api.patch_approval(&name, &PatchParams::default(), &Patch::Merge(approval))
        .await
        .expect("approved");
    let running = world.start();
    has(&answer(&api, &name).await, "RBAC grants you no role");
    running.stop().await;

    let own =
        ListParams::default().labels(&format!("{}={namespace}", admin_login::NAMESPACE_LABEL));
    api.delete_collection(&DeleteParams::default(), &own).await.expect("deleted");
    logins.delete(namespace, &DeleteParams::default()).await.expect("deleted");
}
