//! The timeline, flapping, bans and the list of certificates.

use std::time::Duration;

use broker_admin_api::ClientEventKind::{Connected, Disconnected, Refused, TakenOver};
use broker_admin_api::{
    AuditPage, BanChanged, BanList, CertificateList, CertificateRole, ClientEvent, ClientEventPage,
    FlappingList, Person, RevocationPage, path,
};
use broker_revocation::Revoked;
use operator_pki::LeafRequest;
use serde_json::{Value, json};

use super::ask;
use crate::support::broker::Broker;
use crate::support::client::{Client, DISCONNECT, connect};
use crate::support::eventually;

const BANNED: u8 = 0x8A;

fn events(broker: &Broker, query: &Value) -> Vec<ClientEvent> {
    ask::<ClientEventPage>(broker, path::CLIENTS_EVENTS, query).events
}

/// The rows of all pages, two at a time.
fn paged(broker: &Broker, path: &str, cursor: &str, rows: &str) -> Vec<Value> {
    let (mut all, mut next) = (Vec::new(), Value::Null);
    loop {
        let page: Value = ask(broker, path, &json!({"limit": 2, cursor: next}));
        all.extend(page[rows].as_array().unwrap().clone());
        next = page["next"].clone();
        if page["more"] == false {
            return all;
        }
    }
}

/// Connects until the broker is available, and returns the reason code and the client.
fn knock(open: impl Fn() -> Client, client_id: &str, user: &str, password: &str) -> (u8, Client) {
    eventually("the broker answers", || {
        let mut client = open();
        client.send(&crate::support::client::connect(
            client_id,
            Some(user),
            password.as_bytes(),
            true,
        ));
        let answer = client.receive()?.body[1];
        // Server unavailable, Server busy.
        (![0x88, 0x89].contains(&answer)).then_some((answer, client))
    })
}

fn plain(broker: &Broker) -> impl Fn() -> Client {
    || Client::plain(broker.process.listener("plain"))
}

fn enter(broker: &Broker, client_id: &str) -> Client {
    let (answer, client) = knock(plain(broker), client_id, "pump", "secret");
    assert_eq!(answer, 0);
    client
}

#[test]
fn any_broker_reports_takeovers_refusals_and_flapping_clients() {
    let brokers = Broker::cluster(3);
    let mut first = enter(&brokers[0], "twin");
    let _second = enter(&brokers[1], "twin");
    first.until_closed();
    let twin = events(&brokers[2], &json!({"client_id": "twin"}));
    let of = |kind, broker| twin.iter().find(|it| it.kind == kind && it.broker == broker).unwrap();
    let (lost, won) = (of(TakenOver, "fleet-0"), of(Connected, "fleet-1"));
    let address = won.address.as_deref().unwrap();
    assert_eq!(lost.reason, format!("taken over by {address} on fleet-1"));
    assert_eq!(lost.address, of(Connected, "fleet-0").address);
    assert_eq!(won.username.as_deref(), Some("pump"));

    for broker in brokers.iter().cycle().take(6) {
        knock(plain(broker), "restless", "pump", "wrong");
    }
    knock(plain(&brokers[0]), "stranger", "nobody", "secret");
    knock(plain(&brokers[0]), "careless", "eyJhbGc.eyJzdWI.c2ln", "secret");
    let mut no_tls = Client::plain(brokers[1].process.listener("secure"));
    no_tls.send(&connect("no-tls", None, b"", true));
    let refusal = |search: &str| {
        let query = json!({"search": search, "only_refused": true});
        eventually(search, || events(&brokers[2], &query).into_iter().next())
    };
    assert_eq!(refusal("wrong password").client_id.as_deref(), Some("restless"));
    assert_eq!(refusal("no such user").username.as_deref(), Some("(token)"));
    assert!(refusal("the handshake failed: the client did not use TLS").address.is_some());
    assert!(events(&brokers[2], &json!({"search": "eyJ"})).is_empty());

    let flapping: FlappingList = ask(&brokers[0], path::CLIENTS_FLAPPING, &Value::Null);
    let restless = flapping.clients.iter().find(|it| it.client_id == "restless").unwrap();
    assert!(restless.refusals >= 6 && restless.last_reason == "wrong password", "{restless:?}");
    let all = paged(&brokers[1], path::CLIENTS_EVENTS, "before", "events");
    assert!(all.is_sorted_by_key(|it| std::cmp::Reverse(it["at_ms"].as_u64())));
    assert_eq!(json!(all), json!(events(&brokers[0], &json!({"limit": 1000}))));
    for bad in [r#"{"limit": 0}"#, r#"{"before": "x"}"#] {
        let (status, answer) = brokers[0].call("POST", path::CLIENTS_EVENTS, bad);
        assert!((400..500).contains(&status) && answer.contains(": must be "), "{answer}");
    }

    let nobody = json!({"username": "nobody"});
    let person: Person = ask(&brokers[0], path::PERSON_DESCRIBE, &nobody);
    assert_eq!(person.events[0].client_id.as_deref(), Some("stranger"));
    for broker in &brokers {
        ask::<Value>(broker, path::PERSON_FORGET, &nobody);
    }
    assert_eq!(events(&brokers[1], &nobody), []);
}

#[test]
fn every_broker_enforces_a_ban_once_it_is_acknowledged_and_after_a_restart() {
    let mut brokers = Broker::cluster(3);
    let until = jiff::Timestamp::now().as_second() + 3_600;
    let ban =
        |kind, value| json!({"kind": kind, "value": value, "until": until, "reason": "noisy"});
    let (mut live, mut spared) = (enter(&brokers[0], "noisy"), enter(&brokers[0], "calm"));
    ask::<BanChanged>(&brokers[1], path::BANS, &ban("client_id", "noisy"));
    let last = events(&brokers[2], &json!({"client_id": "noisy"})).remove(0);
    let end = jiff::Timestamp::from_second(until).unwrap();
    let reason = format!("the client ID is banned until {end}");
    assert_eq!((last.kind, &last.reason), (Disconnected, &reason));
    assert_eq!(live.expect(DISCONNECT).body[0], 0x98);
    spared.ping();
    brokers[2].process.kill();
    brokers[2].restart();
    for broker in &brokers {
        assert_eq!(knock(plain(broker), "noisy", "pump", "secret").0, BANNED);
    }
    let last = events(&brokers[2], &json!({"client_id": "noisy"})).remove(0);
    assert_eq!((last.kind, last.reason), (Refused, reason));

    ask::<BanChanged>(&brokers[0], path::BANS, &ban("address", "127.1.2.3/8"));
    spared.until_closed();
    assert_eq!(knock(plain(&brokers[1]), "calm", "pump", "secret").0, BANNED);
    let listed: BanList = ask(&brokers[0], path::BANS, &Value::Null);
    assert!(listed.bans.iter().any(|ban| ban.value == "127.0.0.0/8" && ban.reason == "noisy"));
    let network = json!({"kind": "address", "value": "127.0.0.0/8"}).to_string();
    eventually("the ban is gone", || {
        brokers[0].call("POST", path::BANS_REMOVE, &network).1.contains("there is no ban")
    });
    eventually("the client is in", || brokers[1].try_log_in("calm", "pump"));
    let audit: AuditPage = ask(&brokers[0], path::AUDIT, &Value::Null);
    assert!(
        audit.entries.iter().any(|line| line.kind == "ban" && line.subject == "client_id:noisy")
    );
}

#[test]
fn certificates_are_listed_by_expiry_and_a_row_is_enough_to_revoke_one() {
    let brokers = Broker::cluster(2);
    let device = |broker: &Broker, hours| {
        let wanted = LeafRequest::client("pump", Duration::from_hours(hours));
        let pair = broker.pki.issue(&wanted).pair;
        let config = broker.pki.showing(&pair.certificate, pair.key.as_bytes());
        let address = broker.process.listener("secure");
        move || Client::secure(address, &config)
    };
    let (late, soon) = (device(&brokers[0], 5), device(&brokers[1], 2));
    let (_late, mut live) = (knock(&late, "late", "pump", ""), knock(&soon, "soon", "pump", "").1);
    let list =
        |query| ask::<CertificateList>(&brokers[0], path::CERTIFICATES_LIST, &query).certificates;
    let all = list(json!({}));
    assert!(all.is_sorted_by_key(|row| row.certificate.not_after));
    for role in [CertificateRole::Broker, CertificateRole::Authority] {
        assert!(
            all.iter().any(|row| row.role == role && row.broker == "fleet-1" && row.file.is_some())
        );
    }
    assert_eq!(
        json!(paged(&brokers[1], path::CERTIFICATES_LIST, "after", "certificates")),
        json!(all)
    );
    let clients = list(json!({"role": "client", "search": "pump"}));
    let names: Vec<_> = clients.iter().filter_map(|row| row.client_id.as_deref()).collect();
    assert_eq!(names, ["soon", "late"]);
    let row = &clients[0].certificate;
    assert_eq!(list(json!({"search": row.serial.to_uppercase()})), clients[..1]);

    let entry = |serial: &str| json!({"serial": serial, "issuer": row.issuer_id, "expires_at": row.not_after});
    let entries = [&row.serial, "a1", "a2", "a3", "a4"].map(entry);
    ask::<Revoked>(&brokers[0], path::REVOCATIONS, &json!({"certificates": entries}));
    live.until_closed();
    assert_ne!(knock(&soon, "soon", "pump", "").0, 0);
    let told =
        events(&brokers[0], &json!({"client_id": "soon", "search": "certificate is revoked"}));
    assert!([Refused, Disconnected].iter().all(|kind| told.iter().any(|it| it.kind == *kind)));
    let found: RevocationPage =
        ask(&brokers[1], path::REVOCATIONS_SEARCH, &json!({"search": row.serial}));
    assert_eq!(found.revocations.iter().map(|it| &it.serial).collect::<Vec<_>>(), [&row.serial]);
    let revoked = paged(&brokers[1], path::REVOCATIONS_SEARCH, "after", "revocations");
    assert_eq!(revoked.iter().filter(|it| it["is_key"] == false).count(), entries.len());
}
