//! Cluster-wide client queries through any broker.

use broker_admin_api::{
    AuditPage, ClientCounters, ClientDetail, ClientList, FoundClient, Gathered, path,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::client::{Client, DISCONNECT, PUBLISH, connect, publish_qos1};
use crate::support::eventually;

fn post<T: DeserializeOwned>(broker: &Broker, path: &str, body: &Value) -> Gathered<T> {
    eventually(&format!("{path} answers"), || {
        let (code, answer) = broker.call("POST", path, &body.to_string());
        anyhow::ensure!(code == 200, answer);
        Ok(serde_json::from_str::<Gathered<T>>(&answer)?)
    })
}

/// Waits until all brokers answer, and the query lists these clients, in this order.
fn until_listed(broker: &Broker, query: &Value, wanted: &[&str]) -> Gathered<ClientList> {
    eventually(&format!("{query} lists {wanted:?}"), || {
        let list = post::<ClientList>(broker, path::ALL_CLIENTS_LIST, query);
        let ids: Vec<_> = list.answer.clients.iter().map(|one| &*one.client_id).collect();
        anyhow::ensure!(ids == wanted && list.silent.is_empty(), "{list:?}");
        Ok(list)
    })
}

fn described(broker: &Broker, client_id: &str) -> ClientDetail {
    eventually(&format!("{client_id} is described"), || {
        let body = json!({"client_id": client_id});
        let found = post::<FoundClient>(broker, path::ALL_CLIENTS_DESCRIBE, &body);
        found.answer.client.filter(|_| found.silent.is_empty())
    })
}

fn expect_0x98(client: &mut Client) {
    let last = std::iter::from_fn(|| client.receive()).find(|packet| packet.kind() != PUBLISH);
    assert_eq!(last.map(|packet| (packet.kind(), packet.body[0])), Some((DISCONNECT, 0x98)));
}

#[test]
fn any_broker_lists_describes_disconnects_and_deletes_the_clients_of_all() {
    let mut brokers = Broker::cluster_with(3, |raw| {
        (raw.sessions.queued_messages_max, raw.sessions.inflight_max) = (2, 2);
    });
    let (mut away, _) = brokers[1].resume("away");
    away.subscribe("away", 1);
    drop(away);
    let (mut mute, _) = brokers[2].resume("mute");
    mute.subscribe("mute", 1);
    let mut sender = brokers[1].plain("sender");
    let mut other =
        Client::secure(brokers[0].process.listener("secure"), &brokers[0].pki.device_named("pump"));
    assert_eq!(other.connect("other", None, b""), 0);
    let asked = &brokers[0];
    for broker in &brokers {
        until_listed(broker, &json!({"connected": false}), &["away"]);
    }
    for topic in ["away", "away", "away", "mute", "mute", "mute"] {
        sender.publish_acknowledged(topic, b"x");
    }

    let all = until_listed(asked, &json!({}), &["away", "mute", "other", "sender"]).answer;
    let places: Vec<_> = all.clients.iter().map(|one| one.broker.as_deref()).collect();
    assert_eq!(places, [None, Some("fleet-2"), Some("fleet-0"), Some("fleet-1")]);
    let first = until_listed(asked, &json!({"order": "queue", "limit": 1}), &["mute"]).answer;
    assert_eq!((first.clients[0].queued_messages, first.more), (3, 3));
    let next = json!({"order": "queue", "limit": 2, "after": first.clients[0]});
    assert_eq!(until_listed(asked, &next, &["away", "other"]).answer.more, 1);
    eventually("the drop is counted here", || {
        let dropping = until_listed(asked, &json!({"order": "drops", "limit": 1}), &["away"]);
        dropping.answer.clients[0].dropped_messages == 1
    });
    let late = until_listed(asked, &json!({"order": "delay", "limit": 2}), &["away", "mute"]);
    assert!(late.answer.clients.iter().all(|one| one.waiting_since > Some(1_700_000_000)));
    until_listed(asked, &json!({"search": "ute"}), &["mute"]);
    until_listed(asked, &json!({"search": "127.0.0.1:"}), &["mute", "other", "sender"]);
    check_details(asked);

    let done = |path, client_id| {
        post::<Value>(asked, path, &json!({"client_id": client_id})).answer.to_string()
    };
    assert_eq!(done(path::ALL_CLIENTS_DISCONNECT, "sender"), r#"{"disconnected":true}"#);
    expect_0x98(&mut sender);
    assert_eq!(done(path::ALL_CLIENTS_DISCONNECT, "sender"), r#"{"disconnected":false}"#);
    for client_id in ["away", "mute", "other"] {
        assert_eq!(done(path::CLIENTS_DELETE, client_id), r#"{"deleted":true}"#);
    }
    [&mut mute, &mut other].into_iter().for_each(expect_0x98);
    assert_eq!(done(path::CLIENTS_DELETE, "nobody"), r#"{"deleted":false}"#);
    until_listed(asked, &json!({}), &[]);
    let (_mute, was_present) = brokers[1].resume("mute");
    assert!(!was_present);
    eventually("the deletion is audited", || {
        let trail: AuditPage = serde_json::from_str(&asked.call("GET", path::AUDIT, "").1).ok()?;
        format!("{trail:?}").contains("deleted the session of the client away").then_some(())
    });

    drop(brokers.pop());
    eventually("the others answer, and name the dead broker", || {
        let rest = post::<ClientList>(&brokers[0], path::ALL_CLIENTS_LIST, &json!({}));
        rest.answer.clients.iter().map(|one| &*one.client_id).eq(["mute"])
            && rest.silent.iter().map(|silent| &*silent.broker).eq(["fleet-2"])
    });
}

fn check_details(asked: &Broker) {
    let [away, mute, sender] = ["away", "mute", "sender"].map(|id| described(asked, id));
    assert_eq!((away.drops.queue_full, away.queue.len(), away.summary.connected_at), (1, 2, None));
    assert_eq!((mute.summary.broker.as_deref(), mute.queue.len()), (Some("fleet-2"), 3));
    assert!(sender.summary.connected_at > Some(1_700_000_000));
    let ClientCounters { messages_in, messages_out, bytes_in, bytes_out } =
        sender.connection.unwrap().counters;
    let sent = connect("sender", Some("pump"), b"secret", true).len()
        + 6 * publish_qos1("away", b"x", false).len();
    assert_eq!((messages_in, messages_out, bytes_in), (6, 0, sent as u64));
    assert!(bytes_out > 6 * 4);
    let certificate = described(asked, "other").connection.unwrap().certificate.unwrap();
    assert!(certificate.subject.contains("CN=pump"), "{certificate:?}");
}
