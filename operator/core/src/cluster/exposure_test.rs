//! Tests of proxies, Services, routes and ServiceAccount logins, from spec to built objects.

use broker_config::{Config, ForwardedHeader};
use serde_json::{Value, json};

use super::build::{BuildFacts, TrustAnchors, build};
use super::configuration::{Placement, render};
use super::fixture::{cluster, facts, validated};
use super::{ValidatedCluster, routes, validate};

const SPEC: &str = "{version: 0.3.0, serviceAccounts: {},
    listeners: [
      {name: tls, port: 8883, proxy: {protocol: true, trusted: [10.0.0.0/8]},
       gateway: {name: edge, namespace: infra, sectionName: mqtt, hostnames: [mqtt.example]},
       service: {type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerClass: a/b,
                 ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv6, IPv4]}},
      {name: ws, port: 8080, protocol: ws, acknowledgePlaintext: true, gateway: {name: edge},
       proxy: {forwardedHeader: X-Forwarded-For, trusted: ['fd00::1']}},
      {name: tcp, port: 1883, protocol: mqtt, acknowledgePlaintext: true,
       gateway: {name: edge, hostnames: [plain.example]}}],
    enrolment: {proxy: {protocol: true, trusted: [10.0.0.0/8]},
                gateway: {name: edge, hostnames: [est.example]}},
    console: {proxy: {forwardedHeader: Forwarded, trusted: [10.0.0.0/8]},
              gateway: {name: edge, hostnames: [console.example]}}}";

fn config(cluster: &ValidatedCluster) -> Config {
    Config::parse(&render(cluster, &Placement::kubernetes(cluster)).unwrap().text).unwrap()
}

#[test]
fn every_port_trusts_only_its_own_proxies() {
    let config = config(&validated(SPEC));
    let [proxy, stranger] = ["10.1.2.3", "192.0.2.1"].map(|it| it.parse().unwrap());
    for port in [config.listeners[0].proxy(), config.enrolment.as_ref().unwrap().proxy()] {
        assert!(port.expects_protocol(proxy) && !port.expects_protocol(stranger));
    }
    let headers = [proxy, stranger].map(|peer| config.console.proxy().trusted_header(peer));
    assert_eq!(headers, [Some(ForwardedHeader::Forwarded), None]);
    assert_eq!(config.listeners[1].proxy().trusted_header(proxy), None);
    assert!(!config.listeners[2].proxy().expects_protocol(proxy));

    let problems = validate(&cluster(&SPEC.replace("'fd00::1'", "10.0.0.0/33")), &facts());
    let message = problems.unwrap_err().remove(0).message;
    assert!(message.starts_with("proxy.trusted of \"ws\": \"10.0.0.0/33\" is not"), "{message}");
}

/// The Services of the listeners, enrolment and the console.
fn services(cluster: &ValidatedCluster) -> Value {
    let facts = BuildFacts {
        replicas: 3,
        configuration: render(cluster, &Placement::kubernetes(cluster)).unwrap(),
        trust: TrustAnchors::default(),
        accepted: String::new(),
        existing_volume_size: None,
    };
    json!(build(cluster, &facts).listener_services)
}

const SHARED: &str = "{version: 0.4.0, listeners: [
    {name: tls, port: 8883, service: {type: LoadBalancer, nodePort: 30883,
      loadBalancerSourceRanges: [192.0.2.0/24], labels: {team: iot, app.kubernetes.io/instance: x}}},
    {name: web, port: 8084, protocol: wss, service: {port: 443, sharedWith: tls},
     gateway: {name: edge, hostnames: [mqtt.example]}}]}";

#[test]
fn two_listeners_share_a_load_balancer_and_one_has_port_443() {
    let cluster = validated(SHARED);
    let (services, web) = (services(&cluster), &cluster.listeners[1]);
    let ports = |at: usize| {
        let all = services[at]["spec"]["ports"].as_array().unwrap().iter();
        Value::from_iter(all.map(|it| json!([it["port"], it["targetPort"], it["nodePort"]])))
    };
    assert_eq!(ports(0), json!([[8883, 8883, 30883], [443, 8084, null]]));
    assert_eq!(ports(1), json!([[443, 8084, null]]));
    assert_eq!(services[0]["spec"]["loadBalancerSourceRanges"], json!(["192.0.2.0/24"]));
    let labels = &services[0]["metadata"]["labels"];
    assert_eq!([&labels["team"], &labels["app.kubernetes.io/instance"]], ["iot", "fleet"]);
    assert_eq!(cluster.listener_address(web), "fleet-web.iot.svc:443");
    assert_eq!(routes::build(&cluster)[0]["spec"]["rules"][0]["backendRefs"][0]["port"], 443);
}

#[test]
fn a_shared_service_must_exist_and_have_the_port_free() {
    for (from, to, advice) in [
        ("sharedWith: tls", "sharedWith: tsl", "\"tsl\" must be another listener"),
        ("sharedWith: tls", "sharedWith: web", "\"web\" must be another listener"),
        ("port: 443", "port: 8883", "already has port 8883"),
    ] {
        let problems = validate(&cluster(&SHARED.replace(from, to)), &facts()).unwrap_err();
        assert!(problems[0].message.contains(advice), "{problems:?}");
    }
}

#[test]
fn a_service_gets_its_traffic_policy_class_and_families() {
    let spec = &services(&validated(SPEC))[0]["spec"];
    let fields = ["externalTrafficPolicy", "loadBalancerClass", "ipFamilyPolicy", "ipFamilies"];
    let expected = json!(["Local", "a/b", "RequireDualStack", ["IPv6", "IPv4"]]);
    assert_eq!(json!(fields.map(|field| &spec[field])), expected);
}

#[test]
fn each_protocol_gets_its_kind_of_route_and_its_host_names_in_the_certificate() {
    let cluster = validated(SPEC);
    let routes = routes::build(&cluster);
    let summary = |it: &Value| json!([it["kind"], it["metadata"]["name"], it["spec"]["hostnames"]]);
    let expected = json!([
        ["TLSRoute", "fleet-tls", ["mqtt.example"]],
        ["HTTPRoute", "fleet-ws", null],
        ["TCPRoute", "fleet-tcp", null],
        ["TLSRoute", "fleet-enrolment", ["est.example"]],
        ["HTTPRoute", "fleet-console", ["console.example"]],
        ["BackendTLSPolicy", "fleet-console", null],
    ]);
    assert_eq!(Value::from_iter(routes.iter().map(summary)), expected);
    let parents = json!([{"name": "edge", "namespace": "infra", "sectionName": "mqtt"}]);
    assert_eq!(routes[0]["spec"]["parentRefs"], parents);
    for name in ["mqtt.example", "est.example", "console.example"] {
        assert!(cluster.server_names.contains(&name.to_owned()), "{name}");
    }
}

#[test]
fn the_route_of_an_http_listener_outlasts_the_longest_wait_for_a_reply() {
    let routes = routes::build(&validated(&SPEC.replace("protocol: ws,", "protocol: http,")));
    let timeouts = routes.iter().filter_map(|it| it["spec"]["rules"][0].get("timeouts"));
    assert_eq!(Vec::from_iter(timeouts), [&json!({"request": "75s"})]);
}

#[test]
fn only_the_route_status_of_the_current_generation_counts() {
    let reason = |conditions: &[(&str, &str, i64)]| {
        let condition = |(type_, status, at): &(&str, &str, i64)| json!({"type": type_, "status": status, "observedGeneration": at});
        let parent = json!({"conditions": Value::from_iter(conditions.iter().map(condition))});
        let live = json!({"metadata": {"generation": 2}, "status": {"parents": [parent]}});
        routes::route_blocker("TLSRoute", &live).map(|it| it.reason)
    };
    assert_eq!(reason(&[("Accepted", "True", 2)]), None);
    assert_eq!(reason(&[("Accepted", "True", 1)]), Some("RoutePending"));
    assert_eq!(reason(&[("Accepted", "True", 1), ("Accepted", "False", 2)]), Some("RouteRejected"));
    assert_eq!(
        reason(&[("Accepted", "True", 2), ("ResolvedRefs", "False", 2)]),
        Some("RouteRejected")
    );
}

#[test]
fn tokens_are_checked_first_and_for_an_audience_that_names_the_cluster() {
    let provider = config(&validated(SPEC)).authentication.remove(0);
    let broker_config::ProviderKind::Jwt(jwt) = provider.kind else { panic!() };
    assert_eq!(jwt.audience.as_deref(), Some("mqtt.dunlin.io/iot/fleet"));
    assert_eq!(provider.name, broker_policy::service_account::PROVIDER);
}

#[test]
fn a_wss_listener_requests_certificates_from_browsers_only_if_told_to() {
    for (fields, requested) in [
        ("", "none"),
        (", authentication: [password, x509]", "optional"),
        (", clientCertificates: optional", "optional"),
    ] {
        let cluster = validated(&format!(
            "{{version: 0.5.0, listeners: [{{name: web, port: 8084, protocol: wss{fields}}}]}}"
        ));
        let text = render(&cluster, &Placement::kubernetes(&cluster)).unwrap().text;
        assert!(text.contains(&format!("client_certificates = \"{requested}\"")), "{text}");
    }
}
