//! Gateway API routes for the ports that name a Gateway, and their condition. Pure.

use operator_api::MqttClusterSpec;
use operator_api::cluster::{ConsoleProtocol, GatewayRef, Listener, Protocol};
use serde_json::{Value, json};

use super::ValidatedCluster;
use super::build::metadata;
use super::console::CONSOLE;
use crate::condition::{Finding, Obstacle};

/// The API group of the Gateway API.
pub const GROUP: &str = "gateway.networking.k8s.io";
/// The condition. It is a warning: `Ready` does not depend on it.
pub const ROUTES_ACCEPTED: &str = "RoutesAccepted";
/// The kinds that the operator creates, each with its plural.
pub const KINDS: [(&str, &str); 4] = [
    ("TLSRoute", "tlsroutes"),
    ("TCPRoute", "tcproutes"),
    ("HTTPRoute", "httproutes"),
    (BACKEND_TLS, "backendtlspolicies"),
];
const BACKEND_TLS: &str = "BackendTLSPolicy";

/// The host names of all routes.
pub(super) fn hostnames(spec: &MqttClusterSpec) -> impl Iterator<Item = &String> {
    let listeners = spec.listeners.iter().flat_map(|it| &it.gateway);
    let console = spec.console.iter().flat_map(|it| &it.gateway);
    let enrolment = spec.enrolment.iter().flat_map(|it| &it.gateway);
    listeners.chain(console).chain(enrolment).flat_map(|gateway| &gateway.hostnames)
}

/// The desired objects, each named after its Service. They lack `apiVersion`, which depends on the
/// installed CRDs.
#[must_use]
pub fn build(cluster: &ValidatedCluster) -> Vec<Value> {
    let mut all = Vec::new();
    for port in cluster.open_ports() {
        let Some(gateway) = &port.gateway else { continue };
        let service = cluster.names.listener_service(&port.name);
        let console = cluster.console.as_ref().filter(|_| port.name == CONSOLE);
        let kind = match port.protocol {
            _ if console.is_some() => "HTTPRoute",
            Protocol::Mqtt => "TCPRoute",
            Protocol::Ws | Protocol::Http => "HTTPRoute",
            // Passthrough, so that brokers see client certificates.
            Protocol::Mqtts | Protocol::Wss | Protocol::Https => "TLSRoute",
        };
        let object = |kind: &str, spec: Value| json!({"kind": kind, "metadata": metadata(cluster, service.clone()), "spec": spec});
        all.push(object(kind, route(kind, gateway, &service, &port)));
        if console.is_some_and(|console| console.protocol == ConsoleProtocol::Https) {
            all.push(object(BACKEND_TLS, backend_tls(cluster, &service)));
        }
    }
    all
}

fn route(kind: &str, gateway: &GatewayRef, service: &str, port: &Listener) -> Value {
    let mut parent = json!({"name": gateway.name});
    for (field, value) in
        [("namespace", &gateway.namespace), ("sectionName", &gateway.section_name)]
    {
        if let Some(value) = value {
            parent[field] = json!(value);
        }
    }
    let mut rule = json!({"backendRefs": [{"name": service, "port": port.service_port()}]});
    // A request may wait 60 seconds for a device's reply, but Envoy's default timeout is 15.
    if port.protocol == Protocol::Http && port.name != CONSOLE {
        rule["timeouts"] = json!({"request": "75s"});
    }
    let mut spec = json!({"parentRefs": [parent], "rules": [rule]});
    if kind != "TCPRoute" && !gateway.hostnames.is_empty() {
        spec["hostnames"] = json!(gateway.hostnames);
    }
    spec
}

/// Makes the Gateway verify the console's certificate with `ca.crt` of the cluster's ConfigMap.
fn backend_tls(cluster: &ValidatedCluster, service: &str) -> Value {
    let ca = json!({"group": "", "kind": "ConfigMap", "name": cluster.names.config_map()});
    let hostname = format!("{service}.{}.svc", cluster.namespace);
    json!({
        "targetRefs": [{"group": "", "kind": "Service", "name": service}],
        "validation": {"caCertificateRefs": [ca], "hostname": hostname},
    })
}

/// Reads the status of a `live` object of this kind; `None` if its Gateway serves it.
#[must_use]
pub fn route_blocker(kind: &str, live: &Value) -> Option<Obstacle> {
    let is_policy = kind == BACKEND_TLS;
    let parents = live["status"][if is_policy { "ancestors" } else { "parents" }].as_array();
    let conditions = parents.into_iter().flatten().filter_map(|it| it["conditions"].as_array());
    // Conditions of an earlier generation may be those of another Gateway.
    let generation = &live["metadata"]["generation"];
    let current: Vec<&Value> = conditions
        .flatten()
        .filter(|it| it["observedGeneration"].is_null() || it["observedGeneration"] == *generation)
        .collect();
    let has = |type_: &str, status: &str| {
        current.iter().find(|it| it["type"] == type_ && it["status"] == status)
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().replace(char::is_control, " ");
    // One accepting listener is enough, but the Service must resolve.
    let refused = has("Accepted", "False").filter(|_| has("Accepted", "True").is_none());
    if let Some(refused) = refused.or_else(|| has("ResolvedRefs", "False")) {
        let message = format!("{}: {:.300}", text(&refused["reason"]), text(&refused["message"]));
        return Some(Obstacle { reason: "RouteRejected", message });
    }
    // Not every implementation reports on policies.
    (has("Accepted", "True").is_none() && !is_policy).then(|| Obstacle {
        reason: "RoutePending",
        message: format!(
            "no controller has accepted it: check that the Gateway {} exists, and that its \
             controller supports this kind",
            text(&live["spec"]["parentRefs"][0]["name"])
        ),
    })
}

/// The condition, from the obstacle of each named object.
#[must_use]
pub fn routes_condition(obstacles: &[(String, Obstacle)]) -> Finding {
    let Some((_, first)) = obstacles.first() else {
        let message = "the Gateways accept every route. If a console with HTTPS is still \
                       unreachable, its Gateway may ignore BackendTLSPolicies: set console.protocol to http";
        return Finding::new(ROUTES_ACCEPTED, true, "Accepted", message);
    };
    let messages = obstacles.iter().map(|(object, it)| format!("{object}: {}", it.message));
    Finding::new(ROUTES_ACCEPTED, false, first.reason, Vec::from_iter(messages).join("; "))
}
