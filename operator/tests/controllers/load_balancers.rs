//! The address of a LoadBalancer Service.

use operator_pki::CertificateFacts;
use serde_json::json;

use super::world::World;

fn entry(world: &World, secret: &str, key: &str) -> Option<String> {
    String::from_utf8(test_servers::secret_value(&world.secret(secret), key)?).ok()
}

#[tokio::test]
async fn a_load_balancers_address_reaches_the_status_the_certificate_and_the_users_secrets() {
    let (world, running) = World::ready().await;
    let password = entry(&world, "pump-1-mqtt", "password");
    let expose = |type_: &str| {
        let listeners =
            json!([{"name": "tls", "port": 8883, "service": {"type": type_, "port": 443}}]);
        world.set_spec("listeners", listeners);
    };
    expose("LoadBalancer");
    world.until_cluster_reason("LoadBalancerReady", "AddressPending").await;
    world.until("a pending address leaves it ready", World::is_all_ready).await;

    for (ingress, host, address) in
        [("hostname", "lb.example", "lb.example:443"), ("ip", "2001:db8::7", "[2001:db8::7]:443")]
    {
        world.server.put("/api/v1/namespaces/iot/services/fleet-tls", |service| {
            service["status"] = json!({"loadBalancer": {"ingress": [{ingress: host}]}});
        });
        let has_address = |it: &World| {
            let uri = |user| entry(it, user, "externalUri") == Some(format!("mqtts://{address}"));
            let endpoint = &it.cluster()["status"]["endpoints"][1];
            endpoint["address"] == address && uri("pump-1-mqtt") && uri("pump-2-mqtt")
        };
        world.until("the address is published", has_address).await;
        assert_eq!(entry(&world, "pump-1-mqtt", "externalHost").unwrap(), host);
        assert_eq!(World::reason(&world.cluster(), "LoadBalancerReady"), "AddressAssigned");
        let served = entry(&world, "fleet-server", "tls.crt").unwrap();
        let names = CertificateFacts::from_pem(served.as_bytes()).unwrap().names;
        assert!(names.iter().any(|name| name == host), "{names:?}");
    }
    assert_eq!(entry(&world, "pump-1-mqtt", "uri").unwrap(), "mqtts://fleet-tls.iot.svc:443");

    expose("ClusterIP");
    world.until_cluster_reason("LoadBalancerReady", "").await;
    world
        .until("the address is gone", |it| entry(it, "pump-1-mqtt", "externalUri").is_none())
        .await;
    assert_eq!(entry(&world, "pump-1-mqtt", "password"), password);
    running.stop().await;
}
