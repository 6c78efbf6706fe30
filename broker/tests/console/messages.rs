//! Retained and delayed messages, subscriptions and groups; publishing and explaining.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::path;
use serde_json::{Value, json};

use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::client::{self, Client};
use crate::support::eventually;

#[track_caller]
fn post(broker: &Broker, path: &str, body: Value) -> Value {
    super::ask(broker, path, &body)
}

/// These fields of each entry.
fn columns(entries: &Value, fields: &[&str]) -> Value {
    let row = |entry: &Value| fields.iter().map(|field| entry[field].clone()).collect::<Value>();
    entries.as_array().unwrap().iter().map(row).collect()
}

/// All entries of a list, from pages of one.
fn pages(broker: &Broker, path: &str, mut query: Value, after: fn(&Value) -> Value) -> Value {
    let mut all = Vec::new();
    query["limit"] = json!(1);
    loop {
        let page = post(broker, path, query.clone());
        all.extend(page["items"].as_array().unwrap().clone());
        if page["more"] == false {
            return all.into();
        }
        query["after"] = after(&page["items"][0]);
    }
}

fn leave(broker: &Broker, client_id: &str, client: Client) {
    drop(client);
    eventually("the client is away", || {
        let page = post(broker, path::SUBSCRIPTIONS_LIST, json!({"search": client_id}));
        page["items"][0]["connected"] == false
    });
}

fn publish(broker: &Broker, topic: &str, payload: &[u8], qos: u8, retain: bool) {
    let message = json!({
        "topic": topic, "payload_base64": STANDARD.encode(payload), "qos": qos, "retain": retain,
    });
    assert_eq!(post(broker, path::MESSAGES_PUBLISH, message), json!({"warning": null}));
}

#[test]
fn messages_and_subscriptions_of_one_broker_are_seen_and_deleted_from_another() {
    let brokers = Broker::cluster(2);
    let [here, there] = [&brokers[0], &brokers[1]];
    retained_messages(here, there);
    delayed_messages(here, there);
    subscriptions_and_the_way(here, there);
    refusals(here);
    for detail in [
        "published a retained message to r/b",
        "read the retained message of r/a",
        "deleted the retained message of r/a",
        "read a delayed message to d/memory",
        "deleted a delayed message to d/memory",
        "deleted a delayed message to d/kept",
        "deleted the subscription of live to s/+",
        "deleted the subscription of away to s/a",
    ] {
        eventually(detail, || here.call("GET", path::AUDIT, "").1.contains(detail));
    }
}

fn retained_messages(here: &Broker, there: &Broker) {
    let mut subscriber = there.plain("reader");
    subscriber.subscribe("r/#", 0);
    for topic in ["r/b", "r/a", "other"] {
        publish(here, topic, b"\xff<b>", 1, true);
    }
    // A new subscriber may get a retained value twice.
    let mut receive_until = |last: &str| loop {
        let (topic, payload) = subscriber.message();
        assert!(!payload.is_empty(), "a deletion sends nothing, also not to {topic}");
        if topic == last {
            break;
        }
    };
    receive_until("r/a");
    let listed = |query| pages(here, path::RETAINED_LIST, query, |last| last["topic"].clone());
    let expected = json!([["r/a", 4], ["r/b", 4]]);
    eventually("the last message is applied here", || {
        columns(&listed(json!({"search": "the"})), &["topic"]) == json!([["other"]])
    });
    assert_eq!(columns(&listed(json!({"filter": "r/+"})), &["topic", "payload_bytes"]), expected);
    let named = json!({"topic": "r/a"});
    assert_eq!(post(here, path::RETAINED_READ, named.clone())["payload"]["base64"], "/zxiPg==");
    for deleted in [true, false] {
        assert_eq!(post(here, path::RETAINED_DELETE, named.clone())["deleted"], deleted);
    }
    assert_eq!(post(here, path::RETAINED_READ, named), Value::Null);
    publish(here, "r/end", b"end", 0, false);
    receive_until("r/end");
}

fn delayed_messages(here: &Broker, there: &Broker) {
    let mut publisher = there.plain("delayer");
    publisher.publish("$delayed/3000/d/memory", b"first");
    for topic in ["$delayed/3200/d/kept", "$delayed/3400/d/kept"] {
        assert_eq!(publisher.publish_acknowledged(topic, b"later"), 0);
    }
    let listed = || pages(here, path::DELAYED_LIST, json!({}), |last| last["id"].clone());
    let all = eventually("all are listed", || Some(listed()).filter(|all| all[2].is_object()));
    let expected = json!([["d/memory", "delayer"], ["d/kept", "delayer"], ["d/kept", "delayer"]]);
    assert_eq!(columns(&all, &["topic", "client_id"]), expected);
    for (at, payload) in [(0, "first"), (1, "later")] {
        let named = json!({"id": all[at]["id"]});
        let content = post(here, path::DELAYED_READ, named.clone());
        assert_eq!(content["payload"]["base64"], STANDARD.encode(payload));
        for deleted in [true, false] {
            assert_eq!(post(here, path::DELAYED_DELETE, named.clone())["deleted"], deleted);
        }
    }
    assert_eq!(listed(), json!([all[2]]));
}

fn subscriptions_and_the_way(here: &Broker, there: &Broker) {
    let (mut live, mut kept) = (there.plain("live"), there.durable("kept").0);
    let (mut away, mut member) = (here.durable("away").0, there.plain("member"));
    live.subscribe("s/+", 0);
    kept.subscribe("s/#", 1);
    away.subscribe("s/a", 1);
    away.subscribe("$share/g/s/a", 1);
    member.subscribe("$share/g/s/a", 1);
    leave(here, "away", away);
    let key = |last: &Value| json!({"client_id": last["client_id"], "filter": last["filter"]});
    let listed = || pages(here, path::SUBSCRIPTIONS_LIST, json!({"topic": "s/a"}), key);
    let expected = json!([
        ["away", "$share/g/s/a", null],
        ["away", "s/a", null],
        ["kept", "s/#", "fleet-1"],
        ["live", "s/+", "fleet-1"],
        ["member", "$share/g/s/a", "fleet-1"],
    ]);
    assert_eq!(columns(&listed(), &["client_id", "filter", "broker"]), expected);

    let message = json!({"username": "pump", "client_id": "p", "topic": "s/a", "qos": 1});
    let way = post(here, path::MESSAGES_EXPLAIN, message.clone());
    let expected = json!([
        ["member", "g", "delivered"],
        ["away", null, "queued"],
        ["kept", null, "delivered"],
        ["live", null, "delivered"],
    ]);
    assert_eq!(columns(&way["receivers"], &["client_id", "group", "outcome"]), expected);
    assert_eq!(way["counts"], json!({"delivered": 3, "queued": 1, "dropped": 0, "denied": 0}));
    assert_eq!(here.plain("p").publish_acknowledged("s/a", b"1"), 0);
    assert_eq!([live.message().1, kept.acknowledged_message()], [b"1"; 2]);
    member.expect(client::PUBLISH);
    let groups = post(here, path::GROUPS_LIST, json!({}))["items"].take();
    let fields = ["name", "member_count", "connected_count", "backlog"];
    assert_eq!(columns(&groups, &fields), json!([["g", 2, 1, 1]]));
    assert_eq!(groups[0]["members"][0]["client_id"], "member");

    for entry in listed().as_array().unwrap() {
        for deleted in [true, false] {
            assert_eq!(post(here, path::SUBSCRIPTIONS_DELETE, key(entry))["deleted"], deleted);
        }
    }
    let way = post(here, path::MESSAGES_EXPLAIN, message);
    assert_eq!(way["drop_reason"], "no subscription, rule or bridge matches the topic");
    let mut away = here.durable("away").0;
    assert_eq!(away.acknowledged_message(), b"1");
    let mut clients = [live, kept, away];
    clients.iter_mut().for_each(|client| client.subscribe("end", 1));
    publish(here, "s/a", b"2", 1, false);
    publish(here, "s/a", b"3", 0, false);
    publish(here, "end", b"end", 1, false);
    clients.iter_mut().for_each(|client| assert_eq!(client.acknowledged_message(), b"end"));
}

fn refusals(broker: &Broker) {
    let large = STANDARD.encode(vec![0; 1 << 20]);
    let reserved = ["$CONTROL/x", "$SYS/broker/connection/a/state", "$events/x", "$delayed/1/a"];
    let reserved = reserved.map(|topic| (json!({"topic": topic}), 422, "reserved"));
    let invalid = [
        (json!({"topic": "a/#"}), 422, "topic is invalid"),
        (json!({"topic": "a", "qos": 3}), 422, "must be 0, 1 or 2"),
        (json!({"topic": "a", "payload_base64": "*"}), 422, "payload_base64"),
        (json!({"topic": "a", "content_type": "\0"}), 422, "NUL"),
        (json!({"topic": "a", "content_type": "x".repeat(70_000)}), 422, "invalid"),
        (json!({"topic": "a", "payload_base64": large}), 413, "send a smaller message"),
    ];
    let published = reserved.into_iter().chain(invalid).map(|case| (path::MESSAGES_PUBLISH, case));
    let stranger = json!({"username": "nobody", "client_id": "c", "topic": "a"});
    let listener = json!({"listener": "x", "client_id": "c", "topic": "a"});
    let until = jiff::Timestamp::now().as_second() + 3_600;
    let ban = json!({"kind": "client_id", "value": "c", "until": until, "reason": "a test"});
    let banned = json!({"username": "pump", "client_id": "c", "topic": "a"});
    let can = json!({"username": "pump", "client_id": "c", "action": "publish", "topic": "a"});
    let others = [
        (path::RETAINED_LIST, (json!({"limit": 0}), 422, "must be 1 to 1000")),
        (path::DELAYED_LIST, (json!({"filter": "#/a"}), 422, "filter is invalid")),
        (path::MESSAGES_EXPLAIN, (listener, 422, "plain")),
        (path::MESSAGES_EXPLAIN, (stranger, 200, "can't connect")),
        (path::BANS, (ban, 200, "")),
        (path::MESSAGES_EXPLAIN, (banned, 200, "the client ID is banned")),
        (path::POLICY_EXPLAIN, (can, 200, r#""refusal":"the client ID is banned"#)),
    ];
    for (path, (body, status, part)) in published.chain(others) {
        let (code, answer) = broker.call("POST", path, &body.to_string());
        assert!(code == status && answer.contains(part), "{path}, {part}: {code} {answer}");
    }
}

#[test]
fn a_standalone_broker_explains_its_rules_and_feeds_them_admin_publishes() {
    let single = Single::started(
        r#"[[rule]]
        name = "hot"
        sql = 'SELECT clientid FROM "t" WHERE payload.degrees > 30'
        actions = [{ republish = { topic = "hot", payload = "${clientid}" } }]
        "#,
    );
    let call = |path, body: Value| single.call::<Value>("POST", path, &body.to_string());
    let (mut subscriber, mut publisher) = (single.subscriber("hot"), single.client("device"));
    let [cold, hot] = [r#"{"degrees": 3}"#, r#"{"degrees": 33}"#];
    for (payload, outcome) in
        [(None, "queued"), (Some(cold), "not_matched"), (Some(hot), "matched")]
    {
        let base64 = payload.map(|payload| STANDARD.encode(payload));
        let message = json!({"client_id": "device", "topic": "t", "payload_base64": base64});
        let way = call(path::MESSAGES_EXPLAIN, message);
        assert_eq!(columns(&way["integrations"], &["name", "outcome"]), json!([["hot", outcome]]));
        assert_eq!(way["drop_reason"].is_string(), outcome == "not_matched");
        if let Some(payload) = payload {
            publisher.publish_acknowledged("t", payload.as_bytes());
        }
    }
    assert_eq!(subscriber.message().1, b"device");
    let properties = json!([{"name": "unit", "value": "°C"}]);
    let message = json!({
        "topic": "t", "payload_base64": STANDARD.encode(hot), "qos": 2, "retain": true,
        "user_properties": properties, "content_type": "application/json",
    });
    assert_eq!(call(path::MESSAGES_PUBLISH, message), json!({"warning": null}));
    assert_eq!(subscriber.message().1, b"$console");
    let content = call(path::RETAINED_READ, json!({"topic": "t"}));
    assert_eq!(content["user_properties"], properties);
    assert_eq!(content["content_type"], "application/json");
}
