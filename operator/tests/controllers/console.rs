//! `spec.console`, and the diagnosis that the brokers get for the overview.

use serde_json::{Value, json};

use super::world::World;

const SERVICE: &str = "/api/v1/namespaces/iot/services/fleet-console";
const WALLS: &str = "/apis/networking.k8s.io/v1/namespaces/iot/networkpolicies/fleet";

fn expose(world: &World, console: Value) {
    let rollout = json!({"minimumStable": "0s"});
    world.apply_cluster(json!({"version": "0.4.0", "rollout": rollout, "console": console}));
}

fn configuration(world: &World) -> broker_config::Console {
    broker_config::Config::parse(&world.broker_toml()).expect("a configuration").console
}

fn is_closed(world: &World) -> bool {
    configuration(world) == broker_config::Console::default()
        && world.server.object(SERVICE).is_none()
        && !world.server.object(WALLS).expect("a policy").to_string().contains("8445")
        && world.cluster()["status"]["consoleURLs"].is_null()
}

#[tokio::test]
async fn the_console_is_exposed_only_while_the_spec_asks_and_its_secret_is_copied() {
    let (world, running) = World::ready().await;
    assert!(is_closed(&world));
    let oidc = json!({"issuer": "https://login.example", "clientID": "dunlin",
        "clientSecretRef": {"name": "console"}, "roles": {"viewer": ["staff"]}});
    expose(&world, json!({"externalURL": "https://ops.example/mqtt", "oidc": oidc}));
    let is_missed = |world: &World| world.cluster_message("Ready").starts_with("console.oidc: ");
    world.until("the Secret is missed", is_missed).await;
    assert!(is_closed(&world));
    world.put_secret("console", json!({"clientSecret": "c2VjcmV0"}));
    world.until("it is rolled out", |it| it.is_all_ready() && it.deleted_pods().len() == 3).await;

    let table = configuration(&world);
    let Some(broker_config::Secret::File { file }) = table.oidc.unwrap().client_secret else {
        panic!("the configuration must name a file")
    };
    let copy = file.file_name().unwrap().to_str().unwrap();
    assert_eq!(world.secret("fleet-secret-copies")["data"][copy], "c2VjcmV0");
    assert!(table.tls);
    let service = &world.server.object(SERVICE).expect("a Service")["spec"];
    assert_eq!(service["ports"][0]["appProtocol"], "https");
    assert_eq!(service["publishNotReadyAddresses"], true);
    assert_eq!(world.server.object(WALLS).unwrap()["spec"]["ingress"][0]["ports"][1]["port"], 8445);
    let urls = &world.cluster()["status"]["consoleURLs"];
    assert_eq!(*urls, json!(["https://fleet-console.iot.svc:8445"]));

    world.apply_quickstart();
    world.until("it is closed again", is_closed).await;
    running.stop().await;
}

#[tokio::test]
async fn the_brokers_get_the_diagnosis_report() {
    let (world, running) = World::ready().await;
    let password = json!({"password": {"secretRef": {"name": "absent"}}});
    world.apply_user("lost", json!({"clusterRef": {"name": "fleet"}, "authentication": password}));
    world
        .until("the brokers are told", |world| {
            let last = format!("{:?}", world.brokers.diagnoses().last());
            last.contains("mqttuser/lost")
        })
        .await;
    running.stop().await;
}
