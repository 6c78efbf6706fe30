//! Live views: traces, watched filters and the topic tree.

use broker_admin_api::{
    Gathered, Payload, Reason, TokenCreated, TopicTree, TraceEvent, TracePage, WatchPage, path,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;
use crate::support::process::connection;

/// The answer of one poll, once all brokers take part.
fn poll<T: DeserializeOwned>(broker: &Broker, path: &str, request: &Value) -> T {
    eventually("all brokers answer", || {
        let (status, body) = broker.call("POST", path, &request.to_string());
        assert_eq!(status, 200, "{body}");
        let Gathered { answer, silent } = serde_json::from_str::<Gathered<T>>(&body).unwrap();
        silent.is_empty().then_some(answer)
    })
}

/// Reads the next trace events, and advances the request's cursor.
fn events(broker: &Broker, request: &mut Value) -> Vec<TraceEvent> {
    let page: TracePage = poll(broker, path::TRACES_POLL, request);
    assert!(page.dropped == 0 && !page.ended);
    request["cursor"] = page.cursor.into();
    page.events
}

#[test]
fn live_views_show_events_of_another_broker_once_and_are_audited_once() {
    let brokers = Broker::cluster(2);
    let (near, far) = (&brokers[0], &brokers[1]);
    let mut subscriber = near.plain("subscriber");
    subscriber.subscribe("plant/#", 0);
    let mut of_client = json!({"id": "a", "client_id": "device"});
    let mut of_topic = json!({"id": "b", "topic": "plant/+", "payloads": true});
    let mut watch = json!({"id": "c", "filter": "plant/#"});
    let mut tree = json!({"id": "d", "open": ["plant"]});
    assert!(events(near, &mut of_client).is_empty() && events(near, &mut of_topic).is_empty());
    watch["cursor"] = poll::<WatchPage>(near, path::MESSAGES_WATCH, &watch).cursor.into();
    assert!(poll::<TopicTree>(near, path::TOPICS_TREE, &tree).nodes.is_empty());

    let mut stranger = Client::plain(far.process.listener("plain"));
    assert_ne!(stranger.connect("device", Some("pump"), b"hunter2"), 0);
    let mut device = far.plain("device");
    device.publish("plant/1", b"21.5");
    assert_eq!(device.publish_acknowledged("$SYS/x", b"x"), 0x87);
    assert_eq!(subscriber.message().0, "plant/1");

    let seen = events(near, &mut of_client);
    let packets: Vec<_> =
        seen.iter().map(|one| format!("{} {:?}", one.packet, one.verdict)).collect();
    let refused = "CONNECT None, CONNACK Refused, CLOSE None";
    let accepted =
        "CONNECT None, CONNACK Allowed, PUBLISH Allowed, PUBLISH Refused, PUBACK Refused";
    assert_eq!(packets.join(", "), format!("{refused}, {accepted}"));
    assert!(seen[1].why.contains("password") && seen[1].username.as_deref() == Some("pump"));
    let rule = (seen[5].role.as_deref(), seen[5].origin.as_deref());
    assert_eq!(rule, (Some("all"), Some("operator")), "{:?}", seen[5]);
    assert!(
        seen.iter().all(|one| one.broker == "fleet-1" && one.payload.is_none() && one.at_ms > 0)
    );
    assert!(events(far, &mut of_client).is_empty(), "the cursor holds on any broker");

    let payload = Payload::of(b"21.5", 4);
    let mut way = events(far, &mut of_topic);
    way.sort_by(|one, other| one.client_id.cmp(&other.client_id));
    let way: Vec<_> = way.iter().map(|one| (&*one.broker, one.payload.as_ref())).collect();
    assert_eq!(way, [("fleet-1", Some(&payload)), ("fleet-0", Some(&payload))]);
    let watched = poll::<WatchPage>(far, path::MESSAGES_WATCH, &watch).messages;
    assert_eq!(watched.iter().map(|one| &one.payload).collect::<Vec<_>>(), [&payload]);
    let nodes = poll::<TopicTree>(far, path::TOPICS_TREE, &tree).nodes;
    let counts: Vec<_> = nodes.iter().map(|node| (&*node.topic, node.messages)).collect();
    assert_eq!(counts, [("plant", 1), ("plant/1", 1)]);

    tree["payloads"] = true.into();
    poll::<TopicTree>(far, path::TOPICS_TREE, &tree);
    let looks = ["topics plant/+ with payloads", "watched the messages of", "tree of topics"];
    let trail = eventually("each look is audited", || {
        Some(near.call("GET", path::AUDIT, "").1)
            .filter(|all| looks.iter().all(|one| all.contains(one)))
    });
    assert_eq!(looks.map(|look| trail.matches(look).count()), [1; 3], "{trail}");
    assert!(!trail.contains("traced the client"), "it has no payloads");
}

#[test]
fn a_viewer_gets_no_payload_and_an_invalid_request_is_refused_with_a_remedy() {
    let broker = &Broker::cluster(1)[0];
    let token = broker.call("POST", path::TOKENS, r#"{"name": "v", "role": "viewer"}"#).1;
    let token = serde_json::from_str::<TokenCreated>(&token).unwrap().token;
    let viewer = |path: &str, request: Value| {
        let http = connection(broker.process.admin, &broker.pki.device()).unwrap();
        let http = http.with_header("authorization", &format!("Bearer {token}"));
        http.call("POST", path, &request.to_string()).unwrap()
    };
    let with_payloads = json!({"id": "a", "open": ["t"], "payloads": true});
    poll::<TopicTree>(broker, path::TOPICS_TREE, &with_payloads);
    broker.plain("device").publish_acknowledged("t", b"private");
    let last = poll::<TopicTree>(broker, path::TOPICS_TREE, &with_payloads).nodes.remove(0).last;
    assert_eq!(last.unwrap().payload, Some(Payload::of(b"private", 7)));
    let (status, body) = viewer(path::TOPICS_TREE, json!({"id": "a"}));
    assert!(status == 200 && body.contains(r#""bytes":7,"payload":null"#), "{body}");

    let (trace, invalid) = (path::TRACES_POLL, Reason::InvalidField.http_status());
    for (path, request, status, words) in [
        (path::TOPICS_TREE, with_payloads, 403, "role operator"),
        (trace, json!({"id": "a", "topic": "#", "payloads": true}), 403, "role operator"),
        (path::MESSAGES_WATCH, json!({"id": "a", "filter": "#"}), 403, "role operator"),
        (trace, json!({"id": "a"}), invalid, "either client_id or topic"),
        (trace, json!({"id": "a b", "topic": "#"}), invalid, "letters, digits"),
        (trace, json!({"id": "a", "topic": "a/#/b"}), invalid, "last level"),
        (trace, json!({"id": "a", "topic": "$share/g/a"}), invalid, "after the share name"),
        (trace, json!({"id": "a", "topic": "#", "cursor": "x"}), invalid, "the last response"),
        (path::TOPICS_TREE, json!({"id": "a", "open": vec!["t"; 101]}), invalid, "at most 100"),
    ] {
        let answer = viewer(path, request);
        assert!(answer.0 == status && answer.1.contains(words), "{words}: {answer:?}");
    }
}
