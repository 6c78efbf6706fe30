//! Tests HTTP authentication and authorisation with services that were written for EMQX.

use std::sync::{Arc, Mutex};

use broker_config::{
    Authentication, ClientCertificates, HttpAuthorization, HttpTemplate, RawProvider,
};
use mqtt_client::{Message, Options, QoS, Session};
use rcgen::{DnType, KeyPair};
use serde_json::{Value, json};
use test_kit::certificates::{ALWAYS, Ca, named};
use test_servers::Web;

use super::{broker, code, log_in, may_publish, source};
use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::client::{
    CONNACK, Client, SUBACK, connect_with, delayed_will, packet, subscribe_to,
};

/// Accepts the password `pw`. A topic's last level is its result, and `root` is a superuser.
struct Service {
    web: Web,
    requests: Arc<Mutex<Vec<Value>>>,
    /// Replaces the result for every topic but `a/open` and `b/open`.
    result: Arc<Mutex<Option<&'static str>>>,
}

impl Service {
    fn start() -> Self {
        let (requests, result) =
            (Arc::<Mutex<Vec<_>>>::default(), Arc::<Mutex<Option<_>>>::default());
        let (seen, forced) = (Arc::clone(&requests), Arc::clone(&result));
        let web = Web::start(move |request| {
            let body: Value = serde_json::from_str(&request.body).unwrap();
            seen.lock().unwrap().push(body.clone());
            let result = match body["topic"].as_str() {
                Some("a/open" | "b/open") => "allow",
                Some(topic) => forced.lock().unwrap().or(topic.rsplit('/').next()).unwrap(),
                None if body["password"] == "pw" => "allow",
                None => "deny",
            };
            let response = json!({"result": result, "is_superuser": body["user"] == "root", "client_attrs": {"site": "north"}});
            (if result == "fail" { 500 } else { 200 }, response.to_string())
        });
        Self { web, requests, result }
    }

    fn provider(&self, before_acls: bool) -> RawProvider {
        let template = |body: Value| HttpTemplate {
            url: self.web.url("/"),
            body: Some(body.to_string().as_str().into()),
            ..HttpTemplate::default()
        };
        let request = template(json!({
            "user": "${username}", "action": "${action}", "topic": "${topic}", "qos": "${qos}",
            "retain": "${retain}", "site": "${client_attrs.site}",
        }));
        let login = json!({"user": "${username}", "password": "${password}", "clientId": "${clientid}", "ip": "${peerhost}"});
        RawProvider {
            http_template: Some(template(login)),
            authorization: Some(HttpAuthorization { request, before_acls, cache_seconds: Some(0) }),
            groups: vec!["pumps".into()],
            ..source(3_600)
        }
    }

    fn broker(&self, before_acls: bool) -> Broker {
        broker([self.provider(before_acls)])
    }

    fn take(&self) -> Vec<Value> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

fn may_subscribe(client: &mut Client, filter: &str) -> bool {
    client.send(&subscribe_to(filter, 1));
    client.expect(SUBACK).body.last() != Some(&0x87)
}

fn ann(broker: &Broker, options: Options<'_>) -> Client {
    let connect = connect_with(options.login(Some("ann"), Some(b"pw")));
    Client::accepted(broker.process.listener("plain"), &connect)
}

#[test]
fn the_services_get_the_requests_that_emqx_would_send() {
    let service = Service::start();
    let broker = service.broker(false);
    assert_eq!(code(&broker, "ann", "wrong"), 0x86);
    service.take();
    let mut client = log_in(&broker, "ann", "pw");
    assert!(may_publish(&mut client, "a/allow") && may_subscribe(&mut client, "$queue/b/allow"));
    let asked = |action, topic| json!({"user": "ann", "action": action, "topic": topic, "qos": "1", "retain": "false", "site": "north"});
    let login = json!({"user": "ann", "password": "pw", "clientId": "ann", "ip": "127.0.0.1"});
    assert_eq!(service.take(), [login, asked("publish", "a/allow"), asked("subscribe", "b/allow")]);
}

#[test]
fn a_service_gets_all_common_names_of_a_certificate() {
    let (service, ca, dir) =
        (Service::start(), Ca::root("Directory"), tempfile::tempdir().unwrap());
    std::fs::write(dir.path().join("ca.crt"), &ca.pem).unwrap();
    let mut provider = service.provider(false);
    let body = json!({"password": "${password}", "name": "${cert_common_name}"});
    provider.http_template.as_mut().unwrap().body = Some(body.to_string().as_str().into());
    let brokers = Broker::cluster_with(1, |raw| {
        raw.authentication = vec![provider.clone()];
        raw.tls.as_mut().unwrap().client_ca = Some(dir.path().join("ca.crt"));
        raw.listeners[1].authentication = vec![Authentication::Password];
        raw.listeners[1].client_certificates = Some(ClientCertificates::Required);
    });
    let mut params = named("Users", &[], ALWAYS);
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "ann");
    let leaf = ca.certify(&params, &KeyPair::generate().unwrap());
    let device = brokers[0].pki.showing(leaf.chain, leaf.key);
    let mut client = Client::secure(brokers[0].process.listener("secure"), &device);
    assert_eq!(client.connect("a", Some("ann"), b"pw"), 0);
    assert_eq!(service.take(), [json!({"password": "pw", "name": "Users,ann"})]);
}

#[test]
fn the_service_decides_before_or_after_the_acls_and_a_failure_never_allows() {
    // An ACL allows `pumps/ann/#`, and the default is to deny.
    let topics = ["a/allow", "a/deny", "a/ignore", "pumps/ann/ignore", "pumps/ann/deny"];
    for before_acls in [false, true] {
        let service = Service::start();
        let broker = service.broker(before_acls);
        let (mut client, expected) =
            (log_in(&broker, "ann", "pw"), [true, false, false, true, !before_acls]);
        assert_eq!(topics.map(|topic| may_publish(&mut client, topic)), expected);
        assert_eq!(topics.map(|filter| may_subscribe(&mut client, filter)), expected);
        let delayed = ["a/deny", "pumps/ann/deny"]
            .map(|it| may_publish(&mut client, &format!("$delayed/9/{it}")));
        assert_eq!(delayed, [false, !before_acls]);
        let mut root = log_in(&broker, "root", "pw");
        service.take();
        assert!(may_publish(&mut root, "b/deny") && service.take().is_empty());
        client.send(&subscribe_to(if before_acls { "pumps/ann/fail" } else { "a/fail" }, 1));
        assert!(
            client.receive().is_none_or(|it| it.kind() != SUBACK || it.body.last() >= Some(&0x80))
        );
    }
}

#[test]
fn a_resumed_session_receives_nothing_that_the_service_has_since_denied() {
    let service = Service::start();
    let broker = service.broker(false);
    let resume = || ann(&broker, Options::new("a").session(Session::Resumed { seconds: 3_600 }));
    let mut client = resume();
    assert!(may_subscribe(&mut client, "a/allow") && may_subscribe(&mut client, "pumps/ann/x"));
    drop(client);
    *service.result.lock().unwrap() = Some("deny");
    let mut root = log_in(&broker, "root", "pw");
    for topic in ["a/allow", "pumps/ann/x"] {
        root.publish_acknowledged(topic, topic.as_bytes());
    }
    assert_eq!(resume().acknowledged_message(), b"pumps/ann/x");
}

#[test]
fn without_an_acl_file_the_service_decides_about_publishes_and_a_resumed_stream() {
    let service = Service::start();
    let mut single = Single::new(&format!(
        "[[stream]]\nname = 's'\ntopics = ['a/#']\nretention.bytes = 1048576\n\
         [[authentication]]\nname = 'any'\naccept_all = true\nauthorization.cache_seconds = 0\n\
         authorization.request = {{ url = '{}', body = '{{\"topic\": \"${{topic}}\"}}' }}",
        service.web.url("/")
    ));
    single.start();
    let connect = |client_id| {
        let options = Options::new(client_id).session(Session::Resumed { seconds: 3_600 });
        let connect = connect_with(options.login(Some("ann"), Some(b"pw")));
        Client::accepted(single.alone.address, &connect)
    };
    let (mut sender, mut reader) = (connect("sender"), connect("reader"));
    assert!(!may_publish(&mut sender, "a/deny") && may_subscribe(&mut reader, "$stream/s/a/#"));
    reader.send(&packet(0xE0, &[]));
    reader.until_closed();
    for topic in ["a/allow", "a/open"] {
        assert!(sender.publish_acknowledged(topic, topic.as_bytes()) < 0x80);
    }
    *service.result.lock().unwrap() = Some("deny");
    let mut reader = connect("reader");
    assert!(may_subscribe(&mut reader, "b/open"));
    assert!(sender.publish_acknowledged("b/open", b"b/open") < 0x80);
    assert_eq!(reader.acknowledged_message(), b"b/open");
}

#[test]
fn a_will_needs_the_services_permission() {
    let service = Service::start();
    let broker = service.broker(true);
    let mut root = log_in(&broker, "root", "pw");
    root.subscribe("#", 0);
    // Each connection takes over from the one before, which publishes that one's will.
    let topics = ["pumps/ann/deny", "a/ignore", "a/allow", "b/allow"];
    let _clients = topics.map(|topic| {
        let will = delayed_will(Message::new(topic, b"x", QoS::AtMostOnce), 0);
        let mut client = Client::plain(broker.process.listener("plain"));
        client.send(&connect_with(Options::new("w").will(will).login(Some("ann"), Some(b"pw"))));
        client.expect(CONNACK);
        client
    });
    assert_eq!(root.message().0, "a/allow");
}

#[test]
fn accept_all_admits_any_name_but_that_of_a_built_in_user() {
    let broker =
        broker([RawProvider { accept_all: true, groups: vec!["pumps".into()], ..source(60) }]);
    let mut client = log_in(&broker, "ann", "");
    assert!(may_publish(&mut client, "pumps/ann/a") && !may_publish(&mut client, "pumps/bob/a"));
    assert_eq!(code(&broker, "pump", "wrong"), 0x86);
    assert_eq!(Client::plain(broker.process.listener("plain")).connect("nameless", None, b""), 0);
}
