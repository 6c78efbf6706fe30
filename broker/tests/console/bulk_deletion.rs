//! Deleting all retained messages or offline sessions that match a search.

use broker_admin_api::{BulkDeleted, ClientList, path};
use serde_json::{Value, json};

use super::ask;
use crate::support::broker::Broker;
use crate::support::eventually;

fn delete(broker: &Broker, path: &str, mut query: Value, confirmed: Option<u64>) -> (u64, u64) {
    query["confirmed"] = confirmed.into();
    let BulkDeleted { deleted, remaining } = ask(broker, path, &query);
    (deleted, remaining)
}

#[test]
fn retained_messages_are_counted_first_and_only_the_matches_are_deleted() {
    let broker = Broker::founded();
    let mut client = broker.plain("pump");
    for topic in (0..150).map(|n| format!("old/{n}")).chain(["new/old".to_owned()]) {
        client.publish_retained(&topic, b"1");
    }
    let run = |confirmed| {
        delete(&broker, path::RETAINED_DELETE_MATCHING, json!({"filter": "old/#"}), confirmed)
    };
    eventually("all are counted", || run(None) == (0, 150));
    let (status, text) =
        broker.call("POST", path::RETAINED_DELETE_MATCHING, r#"{"confirmed": 150}"#);
    assert!(status == 422 && text.contains("there are now 151 matches"), "{text}");
    eventually("all are deleted", || run(Some(150)).1 == 0);
    let left: Value = ask(&broker, path::RETAINED_LIST, &json!({}));
    assert_eq!((&left["items"][0]["topic"], &left["items"][1]), (&json!("new/old"), &Value::Null));
}

#[test]
fn offline_sessions_are_deleted_and_connected_ones_are_kept_whether_or_not_they_are_durable() {
    for durability in [broker_config::Durability::default(), broker_config::Durability::Memory] {
        let brokers = Broker::cluster_with(2, |raw| raw.durability = durability);
        let _connected = brokers[1].resume("test-online");
        for client_id in ["test-1", "test-2", "other"] {
            drop(brokers[1].resume(client_id));
        }
        let run = |confirmed| {
            delete(&brokers[0], path::CLIENTS_DELETE_OFFLINE, json!({"search": "TEST"}), confirmed)
        };
        eventually("both are counted", || run(None) == (0, 2));
        eventually("both are deleted", || run(Some(2)).1 == 0);
        eventually("the others remain", || {
            let list: ClientList = ask(&brokers[0], path::ALL_CLIENTS_LIST, &json!({}));
            list.clients.iter().map(|it| &it.client_id).eq(["other", "test-online"])
        });
        assert!(!brokers[1].resume("test-1").1);
    }
}
