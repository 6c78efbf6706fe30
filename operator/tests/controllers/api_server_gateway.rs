//! Gateway API routes with the published CRDs, a real API server, Traefik and a real broker.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, ListParams};
use operator_api::MqttCluster;
use serde_json::{Value, json};
use test_kit::certificates::tls_client;
use test_kit::http::connect_tcp;
use test_kit::{DEADLINE, Launcher, Process, free_address};

use super::api_server::{World, clients, wait};
use super::api_server_waits::{create, edit, until, until_object};

const GROUP: &str = "gateway.networking.k8s.io";
const HOST: &str = "mqtt.example";

/// Retries, because a new CRD is not served at once.
async fn apply(world: &World, file: &Path) {
    let attempt = async || {
        let mut kubectl = tokio::process::Command::new(test_kit::program("kubectl").unwrap());
        let cache = tempfile::tempdir()?;
        kubectl
            .env("KUBECONFIG", test_kit::kubeconfig().unwrap())
            .arg("--cache-dir")
            .arg(cache.path());
        kubectl.args(["-n", &world.namespace, "apply", "--server-side", "-f"]).arg(file);
        let output = kubectl.output().await?;
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    wait().until_async("the manifest is applied", attempt).await.unwrap();
}

/// Starts Traefik with a Gateway `edge`. Returns the address of its TLS listener.
async fn gateway(world: &World, traefik: &Path, dir: &Path) -> (Process, SocketAddr) {
    let (tls, web, class) = (free_address(), free_address(), &world.namespace);
    let manifest = format!(
        "{{apiVersion: {GROUP}/v1, kind: GatewayClass, metadata: {{name: {class}}},
          spec: {{controllerName: traefik.io/gateway-controller}}}}\n---
{{apiVersion: {GROUP}/v1, kind: Gateway, metadata: {{name: edge}}, spec: {{gatewayClassName: {class},
          listeners: [{{name: mqtt, port: {}, protocol: TLS, tls: {{mode: Passthrough}}}},
                      {{name: web, port: {}, protocol: HTTP}}]}}}}",
        tls.port(),
        web.port()
    );
    std::fs::write(dir.join("gateway.yaml"), manifest).unwrap();
    apply(world, &dir.join("gateway.yaml")).await;
    let mut command = Command::new(traefik);
    command.env("KUBECONFIG", test_kit::kubeconfig().unwrap()).args([
        "--global.checkNewVersion=false".to_owned(),
        format!("--providers.kubernetesGateway.namespaces={}", world.namespace),
        format!("--entryPoints.mqtt.address={tls}"),
        format!("--entryPoints.web.address={web}"),
    ]);
    (Process::logged(&mut command, &dir.join("traefik.log")).unwrap(), tls)
}

/// Makes a real broker, with the operator's server certificate, the Service's only endpoint.
async fn serve(world: &World, mut broker: Launcher) -> Launcher {
    let secret = world.api::<Secret>().get("fleet-server").await.unwrap();
    for (name, content) in secret.data.unwrap() {
        std::fs::write(broker.path(&name), content.0).unwrap();
    }
    broker.write(
        "broker.toml",
        "data_dir = 'data'\nworkers = 1\n[policy]\n[tls]\nserver_certificate = 'tls.crt'\n\
         server_key = 'tls.key'\n[[listeners]]\nname = 'tls'\nprotocol = 'mqtts'\n\
         address = '127.0.0.1'\nport = PORT\nanonymous = true\nclient_certificates = 'none'\n",
    );
    broker.listen(&["run", "--config", "broker.toml"]).unwrap();
    edit(world.api::<Service>(), "fleet-tls", json!({"spec": {"selector": null}})).await;
    let (slices, label) = (world.api::<EndpointSlice>(), "kubernetes.io/service-name");
    let of_pods = ListParams::default().labels(&format!("{label}=fleet-tls"));
    slices.delete_collection(&DeleteParams::default(), &of_pods).await.unwrap();
    // Only a slice of names may point to loopback.
    let slice = json!({"metadata": {"name": "real", "labels": {label: "fleet-tls"}}, "addressType": "FQDN",
        "ports": [{"name": "tls", "port": broker.address.port()}],
        "endpoints": [{"addresses": ["127.0.0.1"], "conditions": {"ready": true}}]});
    create(slices, slice).await;
    broker
}

/// Subscribes, publishes and receives with MQTT 3.1.1, verifying the route's host name.
fn echo(gateway: SocketAddr, ca: &[u8]) -> anyhow::Result<()> {
    let tls = rustls::ClientConnection::new(tls_client(ca, None)?, HOST.try_into()?)?;
    let mut stream = rustls::StreamOwned::new(tls, connect_tcp(gateway, DEADLINE)?);
    let publish = b"\x30\x05\0\x01thi";
    for (request, expected) in [
        (&b"\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01c"[..], &b"\x20\x02\0\0"[..]),
        (b"\x82\x06\0\x01\0\x01t\0", b"\x90\x03\0\x01\0"),
        (publish, publish),
    ] {
        stream.write_all(request)?;
        let mut response = vec![0; expected.len()];
        stream.read_exact(&mut response)?;
        anyhow::ensure!(response == expected, "{response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn on_a_real_api_server_a_gateway_accepts_the_routes_and_carries_a_message() {
    let programs = test_kit::program("traefik").zip(crate::local_platform::support::broker());
    let Some(((traefik, broker), crds)) = programs.zip(test_kit::tool("gateway")) else { return };
    let Some(clients) = clients().await.filter(|_| test_kit::has(&["kubectl"])) else { return };
    let world = World::new(clients, "gateway").await;
    let route = |listener: Value, console: Value| {
        let listeners = json!([{"name": "tls", "port": 8883, "gateway": listener}]);
        let spec = json!({"listeners": listeners, "console": {"gateway": console}});
        edit(world.api::<MqttCluster>(), "fleet", json!({"spec": spec}))
    };
    let edge = |section| json!({"name": "edge", "sectionName": section, "hostnames": [HOST]});
    world.apply(json!({})).await;
    route(edge("mqtt"), edge("web")).await;
    let running = world.start();
    world.until_condition("RoutesAccepted", "GatewayAPIMissing").await;
    apply(&world, &crds.join("crds.yaml")).await;
    world.until_condition("RoutesAccepted", "RoutePending").await;
    world.until_ready().await;
    running.stop().await;

    let broker = serve(&world, Launcher::new(broker)).await;
    let (_traefik, address) = gateway(&world, &traefik, broker.directory.path()).await;
    let ca = world.api::<Secret>().get("fleet-ca-bundle").await.unwrap().data.unwrap();
    let attempt = async || echo(address, &ca["ca.crt"].0);
    wait().until_async("a message passes the gateway", attempt).await.unwrap();

    let running = world.start();
    world.until_condition("RoutesAccepted", "Accepted").await;
    assert_eq!(world.list(GROUP, "v1", "BackendTLSPolicy").await.len(), 1);
    route(edge("web"), Value::Null).await;
    let message = world.until_condition("RoutesAccepted", "RouteRejected").await;
    assert!(message.starts_with("TLSRoute fleet-tls: "), "{message}");
    route(Value::Null, Value::Null).await;
    let is_gone = |it: &Value| !it["status"].to_string().contains("RoutesAccepted");
    until_object("the condition is removed", world.api::<MqttCluster>(), "fleet", is_gone).await;
    for kind in ["TLSRoute", "HTTPRoute", "BackendTLSPolicy"] {
        until(kind, async || world.list(GROUP, "v1", kind).await, Vec::is_empty).await;
    }
    running.stop().await;
}
