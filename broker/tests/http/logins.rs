//! Tests that HTTP publishing uses MQTT's authentication and ACLs.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{BanChanged, path};
use broker_config::{JwtSource, RawConfig, RawProvider};
use broker_policy::{Acl, AclType, ClientIdPattern, Policy, Record};
use broker_revocation::{Reason, Revocation, RevokeRequest, Revoked};
use operator_pki::LeafRequest;
use serde_json::json;
use test_kit::certificates::der;
use test_servers::hs256;

use super::{Curl, Raw, brokers, check, http_cluster};
use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::client::DISCONNECT;
use crate::support::node::policy;
use crate::support::policy::edited;

/// Each user has the topics below its name and its client identifier, which must be its name.
/// All but `pinned` may also use HTTP.
fn own_topics(users: &[&str]) -> Policy {
    let acls = ["%u/#", "by-id/%c"]
        .map(|topic| AclType::ALL.map(|acl_type| Acl::new(acl_type, topic, true)));
    edited(&policy(users), |record| match record {
        Record::Client(client) => {
            client.client_ids = vec![ClientIdPattern::parse(&client.username)];
            if client.username != "pinned" {
                client.client_ids.insert(0, ClientIdPattern::parse("#http"));
            }
        }
        Record::Role(role) => role.acls = acls.concat(),
        _ => {}
    })
}

fn basic(login: &str) -> String {
    format!("authorization: Basic {}\r\n", STANDARD.encode(login))
}

const USERS: [&str; 3] = ["pump", "fan", "pinned"];

/// A broker that enforces [`own_topics`] for the [`USERS`].
fn with_users() -> Broker {
    let (broker, wanted) = (http_cluster(1, |_| {}).remove(0), own_topics(&USERS));
    broker.change_policy(&policy(&["pump"]), &wanted);
    broker.until_enforced(&wanted.revision().to_string());
    broker
}

#[test]
fn each_request_on_a_shared_connection_has_the_permissions_of_its_own_login() {
    let broker = with_users();
    let mut device = broker.plain("pump");
    device.subscribe("pump/a", 0);
    let address = broker.process.listener("http");
    let (mut proxy, pump, fan) = (Raw::to(address), basic("pump:secret"), basic("fan:secret"));
    let logins = broker.metric(r#"authentications_total{outcome="verified"}"#);
    check(&proxy.ask("POST /topics/pump/a", &pump), 200, "");
    check(&proxy.ask("POST /topics/by-id/pump", &pump), 403, "not allowed to publish");
    check(&proxy.ask("POST /topics/pump/a?reply=1s", &pump), 403, "subscribe to replies/pump/a/");
    assert_eq!(broker.metric(r#"authentications_total{outcome="verified"}"#), logins + 1);
    check(&proxy.ask("POST /topics/pump/a", &fan), 403, "");
    check(&proxy.ask("GET /retained/pump/a", &fan), 403, "not allowed to subscribe");
    check(&proxy.ask("POST /topics/fan/a", ""), 401, "www-authenticate: Basic");
    proxy.until_closed();
    check(&Raw::to(address).ask("POST /topics/fan/a", &basic("fan:guess")), 401, "wrong");
    check(&Raw::to(address).ask("POST /topics/pinned/a", &basic("pinned:secret")), 403, "#http");
    assert_eq!((&*device.message().0, device.message_before_ping()), ("pump/a", None));
}

#[test]
fn users_on_a_shared_connection_do_not_share_idempotency_keys() {
    let broker = with_users();
    let mut device = broker.plain("pump");
    device.subscribe("pump/a", 0);
    let mut proxy = Raw::to(broker.process.listener("http"));
    let [pump, fan] = ["pump:secret", "fan:secret"].map(|it| basic(it) + "idempotency-key: k\r\n");
    check(&proxy.ask("POST /topics/pump/a", &pump), 200, "");
    check(&proxy.ask("POST /topics/pump/a", &fan), 403, "");
    check(&proxy.ask("POST /topics/fan/a", &fan), 202, "");
}

/// A keep-alive connection that has logged in.
fn idle(broker: &Broker, login: &str) -> Raw {
    let mut connection = Raw::to(broker.process.listener("http"));
    check(&connection.ask("POST /topics/other", &basic(login)), 403, "");
    connection
}

#[test]
fn deleting_a_user_closes_only_its_idle_connections() {
    let (broker, all) = (with_users(), own_topics(&USERS));
    let (deleted, mut other) = (idle(&broker, "fan:secret"), idle(&broker, "pump:secret"));
    let fan = Record::Client(all.client("fan").unwrap().clone());
    let removal = json!(all.change(Vec::new(), vec![fan.key()]).unwrap()).to_string();
    assert_eq!(broker.call("POST", path::POLICY_CHANGES, &removal).0, 200);
    deleted.until_closed();
    check(&other.ask("POST /topics/pump/a", &basic("pump:secret")), 202, "");
}

#[test]
fn a_drain_closes_idle_connections() {
    let broker = with_users();
    let drained = idle(&broker, "pump:secret");
    assert_eq!(broker.call("POST", path::DRAIN, r#"{"enabled": true}"#).0, 200);
    drained.until_closed();
}

#[test]
fn certificates_and_tokens_log_in_and_revocations_and_bans_hold() {
    const SECRET: &str = "a shared secret of more than 32 bytes";
    let change = |raw: &mut RawConfig| {
        let jwt = Some(JwtSource { secret: Some(SECRET.into()), ..JwtSource::default() });
        raw.authentication =
            vec![RawProvider { name: "staff".into(), jwt, ..RawProvider::default() }];
        raw.listeners[2].proxy_protocol = true;
    };
    let Some(brokers) = brokers(1, change) else { return };
    let (broker, pki) = (&brokers[0], &brokers[0].pki);
    let leaf = pki.write_leaf("pump", &LeafRequest::client("pump", Duration::from_hours(1)));
    let device = Curl::secure(broker).with("--cert", pki.path("pump.crt").display());
    let device = device.with("--key", pki.path("pump.key").display());
    check(&device.post("/topics/a", "x"), 202, "");
    let until = jiff::Timestamp::now().as_second() + 3_600;
    // The token's user has no permissions and does not inherit the certificate's.
    for (secret, status, text) in [(SECRET, 403, "not allowed to publish"), ("guess", 401, "")] {
        let token = hs256(secret, &json!({"sub": "ann", "exp": until}));
        check(&device.with("--oauth2-bearer", token).post("/topics/a", "x"), status, text);
    }
    let entry = Revocation::of_certificate(&der(&leaf.pair.certificate), Reason::KeyCompromise);
    let revoke = RevokeRequest { certificates: vec![entry.unwrap()], no_wait: false };
    ask::<Revoked>(broker, path::REVOCATIONS, &json!(revoke));
    check(&device.post("/topics/a", "x"), 403, "not allowed to connect");

    let ban = json!({"kind": "address", "value": "127.0.0.9", "until": until, "reason": "noisy"});
    ask::<BanChanged>(broker, path::BANS, &ban);
    for (client, status, text) in [("127.0.0.8", 202, ""), ("127.0.0.9", 403, "banned")] {
        let request = format!("PROXY TCP4 {client} 127.0.0.1 1 2\r\nPOST /topics/a");
        let mut proxy = Raw::to(broker.process.listener("http"));
        check(&proxy.ask(&request, &basic("pump:secret")), status, text);
    }
}

#[test]
fn an_mqtt_client_with_the_callers_identifier_keeps_its_session_beside_them() {
    let brokers = http_cluster(1, |_| {});
    let (broker, login) = (&brokers[0], basic("pump:secret"));
    let mut namesake = broker.plain("#http");
    namesake.subscribe("pump/a", 0);
    for _ in 0..2 {
        let mut caller = Raw::to(broker.process.listener("http"));
        check(&caller.ask("POST /topics/pump/a", &login), 200, "");
        assert_eq!(namesake.message().0, "pump/a");
    }
    let _successor = broker.plain("#http");
    assert_eq!(namesake.expect(DISCONNECT).body[0], 0x8E);
}

#[test]
fn a_request_receives_no_reply_while_its_subscription_is_dormant() {
    let (broker, allowed) = (with_users(), own_topics(&USERS));
    let denied = edited(&allowed, |record| {
        let Record::Role(role) = record else { return };
        role.acls
            .push(Acl { priority: 1, ..Acl::new(AclType::SubscribeLiteral, "pump/back", false) });
    });
    let (mut device, mut caller) = (broker.plain("pump"), Raw::to(broker.process.listener("http")));
    device.subscribe("pump/ask", 0);
    let request = "POST /topics/pump/ask?reply=60s&responseTopic=pump/back";
    let asking = std::thread::spawn(move || caller.ask(request, &basic("pump:secret")));
    super::next(&mut device, |_| ());
    for (from, to, reply) in [(&allowed, &denied, "dormant"), (&denied, &allowed, "resumed")] {
        broker.change_policy(from, to);
        broker.until_enforced(&to.revision().to_string());
        device.publish_acknowledged("pump/back", reply.as_bytes());
    }
    check(&asking.join().unwrap(), 200, "resumed");
}
