//! Messages, batches, retained values and replies, at a stand-alone broker.

use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::types::{ProtocolVersion, QoS};
use serde_json::json;

use super::{Curl, Raw, check, column, listener, next, single};
use crate::rules::fixture::Single;
use crate::rules::{republish, rule};
use crate::support::eventually;
use crate::support::metrics::number;

const NUMBERS: &str = "[[schema]]\nname = 'n'\ntopics = ['n']\n\
                       versions = [{ version = 1, json_schema.source = 'type: number' }]";

#[test]
fn topics_and_properties_arrive_intact() {
    let Some((broker, curl, _)) = single("mqtt.mount_point = 'site/'") else { return };
    check(&curl.post("/topics/a?qos=1", "x"), 202, "no matching subscribers");
    let mut device = broker.client("device");
    device.subscribe("#", 1);
    for (path, topic) in [
        ("a%2Fb/c", "a/b/c"),
        ("caf%C3%A9/thé%20vert", "café/thé vert"),
        ("/a//../b/", "/a//../b/"),
        ("100%252F%3F", "100%2F?"),
    ] {
        check(&curl.post(&format!("/topics/{path}"), "a+b"), 200, r#"{"message":"OK"}"#);
        assert_eq!(device.message(), (format!("site/{topic}"), b"a+b".to_vec()));
    }
    let headers = [
        "x-amz-mqtt5-user-properties: W3siYSI6IjEifV0=",
        "Mqtt-User-Property: b=2%2C3, c=%C3%A9",
        "x-amz-mqtt5-correlation-data: AAE=",
        "x-amz-mqtt5-payload-format-indicator: UTF8_DATA",
        "Mqtt-Response-Topic: back",
    ];
    let curl = headers.iter().fold(curl, |curl, header| curl.with("-H", header));
    check(&curl.post("/topics/a?qos=1&contentType=a/b+json&messageExpiry=900", "x"), 200, "");
    next(&mut device, |Publish { qos, properties: it, .. }| {
        assert_eq!(
            Vec::from_iter(it.user_properties.iter()),
            [("a", "1"), ("b", "2,3"), ("c", "é")]
        );
        assert_eq!((it.content_type, it.response_topic), (Some("a/b+json"), Some("back")));
        assert_eq!((it.correlation_data, it.payload_is_utf8), (Some(&[0, 1][..]), Some(true)));
        assert!(qos == QoS::AtLeastOnce && it.message_expiry_seconds.is_some());
    });
    assert_eq!(number(broker.alone.metrics, r#"http_requests_total{status="200"}"#), 5);
}

#[test]
fn each_batch_line_has_its_result_and_a_retry_publishes_only_the_missing_lines() {
    let Some((broker, curl, _)) = single(NUMBERS) else { return };
    let mut device = broker.subscriber("#");
    check(&curl.post("/topics/n", "true"), 422, "schema n");
    let batch = "\u{FEFF}{\"topic\": \"a\", \"payload\": {\"z\": 1.0, \"a\": 2}}\r\n\r\n\
                 {\"topik\": \"a\", \"payload\": \"é\"}\n{\"topic\": \"n\", \"payload\": true}\n\
                 {\"topic\": \"a\", \"payloadBase64\": \"AP8=\", \"qos\": 0}\n";
    let first = curl.key("k").post("/topics?qos=1", batch);
    check(&first, 207, "unknown field `topik`");
    check(&first, 207, "one object per line");
    assert_eq!(column(&first, "line"), json!([1, 3, 4, 5]));
    assert_eq!(column(&first, "status"), json!([200, 400, 422, 200]));
    let repaired = batch.replace("topik", "topic").replace("true", "7");
    let second = curl.key("k").post("/topics?qos=1", &repaired);
    assert_eq!(
        (second.status(), column(&second, "repeated")),
        (200, json!([true, null, null, true]))
    );
    for payload in [br#"{"z": 1.0, "a": 2}"#, &[0, 255][..], "é".as_bytes(), b"7"] {
        assert_eq!(device.message().1, payload);
    }
    let lines = (0..1_000).map(|n| json!({"topic": "n", "payload": n}).to_string() + "\n");
    check(&curl.post("/topics?retain=true", &String::from_iter(lines)), 200, r#""line":1000"#);
    (0..1_000).for_each(|n| assert_eq!(device.message().1, n.to_string().as_bytes()));
}

#[test]
fn an_acknowledged_message_and_its_idempotency_key_survive_a_kill() {
    let Some((mut broker, curl, address)) = single("") else { return };
    for (id, filter) in [("device", "t"), ("member", "$share/g/t")] {
        broker.alone.resume(id).subscribe(filter, 1);
    }
    check(&curl.post("/topics/t?qos=1", "plain"), 200, "");
    check(&curl.key("k").post("/topics/t?qos=1&retain=true", "keyed"), 200, "");
    broker.alone.kill();
    broker.start();
    eventually("it listens", || std::net::TcpStream::connect(address).is_ok());
    check(&curl.key("k").post("/topics/t?qos=1&retain=true", "keyed"), 200, "repeated");
    check(&curl.key("k").post("/topics/t?qos=1&retain=true", "other"), 422, "another message");
    check(&curl.get("/retained/t"), 200, "keyed");
    check(&curl.post("/topics/t?qos=1", "last"), 200, "");
    for mut client in ["device", "member"].map(|id| broker.alone.resume(id)) {
        for payload in ["plain", "keyed", "last"] {
            assert_eq!(client.acknowledged_message(), payload.as_bytes());
        }
    }
}

#[test]
fn idempotency_keys_work_with_in_memory_sessions() {
    let Some((table, address)) = listener("") else { return };
    let broker = Single::started(&format!("durability = 'memory'\n{table}"));
    let (mut device, curl) = (broker.subscriber("t"), Curl::plain(address));
    for key in ["a", "a", "b"] {
        check(&curl.key(key).post("/topics/t?qos=1", key), 200, "");
    }
    assert_eq!([device.message().1, device.message().1], [b"a", b"b"]);
}

#[test]
fn a_retained_value_can_be_read_repeatedly_and_is_never_served_as_a_web_page() {
    let Some((_broker, curl, address)) = single("") else { return };
    let mut kept = Raw::to(address);
    check(&kept.ask("GET /retained/a/b", ""), 404, "no retained message");
    for (kind, served) in
        [("text/html", "application/octet-stream"), ("application/json", "application/json")]
    {
        let typed = curl.with("-H", format!("Content-Type: {kind}"));
        check(&typed.post("/topics/a/b?retain=true", kind), 202, "");
        for header in [
            &format!("\ncontent-type: {served}"),
            &format!("mqtt-content-type: {kind}"),
            "nosniff",
            "sandbox",
        ] {
            let answer = kept.ask("GET /retained/a%2Fb", "");
            check(&answer, 200, header);
            assert_eq!(answer.text(), kind);
        }
    }
    check(&curl.post("/topics/a/b?retain=true&contentType=a%0D%0Ab", "x"), 202, "");
    check(&kept.ask("GET /retained/a/b", ""), 200, "mqtt-content-type: a%0D%0Ab");
    check(&kept.ask("POST /topics/a/b?retain=true", ""), 202, "");
    check(&kept.ask("GET /retained/a/b", ""), 404, "");
}

#[test]
fn a_reply_on_a_fixed_topic_is_neither_an_old_one_nor_that_to_another_request() {
    let Some((broker, curl, _)) = single("") else { return };
    check(&curl.post("/topics/ask?reply=60s", "x"), 202, "no matching subscribers");
    check(&curl.post("/topics/back?retain=true", "old"), 202, "");
    let mut device = broker.subscriber("ask");
    let asking =
        std::thread::spawn(move || curl.post("/topics/ask?reply=60s&responseTopic=back", "x"));
    let mut foreign = Vec::new();
    next(&mut device, |asked| {
        let properties =
            PublishProperties { correlation_data: Some(b"other"), ..Default::default() };
        let reply = Publish { topic: "back", properties, ..asked };
        reply.encode(ProtocolVersion::V5, &mut foreign).unwrap();
    });
    device.send(&foreign);
    // As with MQTT 3.1.1, it has no properties.
    device.publish("back", b"done");
    check(&asking.join().unwrap(), 200, "done");
}

#[test]
fn a_new_connection_does_not_renew_a_quota() {
    let Some((_broker, curl, _)) = single("limits.client_bytes_per_second = 100") else { return };
    check(&curl.post("/topics/a", &"x".repeat(3_001)), 413, "at most 3000 bytes");
    let batch = format!("{}\n", json!({"topic": "a", "payload": "x".repeat(2_950)})).repeat(2);
    assert_eq!(column(&curl.post("/topics", &batch), "status"), json!([202, 429]));
    check(&curl.post("/topics/a", "x"), 429, "retry-after: ");
}

#[test]
fn a_stream_stores_a_keyed_message_once_and_a_refused_one_is_not_delivered() {
    let table =
        "[[stream]]\nname = 's'\ntopics = ['t']\nretention.bytes = 65536\nwhen_full = 'refuse'";
    let Some((broker, curl, _)) = single(table) else { return };
    let large = "x".repeat(40_000);
    for text in ["OK", "repeated"] {
        check(&curl.key("a").post("/topics/t?qos=1", &large), 200, text);
    }
    check(&curl.post("/topics/t?qos=1", &large), 429, "full");
    let mut device = broker.subscriber("#");
    check(&curl.key("b").post("/topics/t?qos=1&retain=true", &large), 429, "full");
    check(&curl.get("/retained/t"), 404, "");
    check(&curl.key("b").post("/topics/other", "x"), 200, "");
    assert_eq!(device.message().0, "other");
}

#[test]
fn a_refusing_session_queue_answers_429_with_and_without_a_key() {
    let table = "[sessions]\nqueued_messages_max = 1\ninflight_max = 1\nwhen_full = 'refuse'";
    let Some((broker, curl, _)) = single(table) else { return };
    let mut slow = broker.client("slow");
    slow.subscribe("t", 1);
    crate::support::eventually("the queue is full", || {
        curl.post("/topics/t?qos=1", "x").status() == 429
    });
    crate::support::eventually("a key changes nothing", || {
        curl.key("a").post("/topics/t?qos=1", "x").status() == 429
    });
}

#[test]
fn a_trace_context_passes_through_a_republish_to_a_sink_and_a_retry_may_have_another() {
    let (sender, traces) = std::sync::mpsc::sync_channel(8);
    let web = test_servers::Web::start(move |request| {
        let _ = sender.send((request.body.clone(), request.headers.get("traceparent").cloned()));
        (200, String::new())
    });
    let sink = format!("[[sink]]\nname = 'web'\nhttp.url = {:?}\n", web.url("/"));
    let post = r#"{ sink = { name = "web", body = "${payload}" } }"#;
    let first = rule("first", r#"SELECT payload FROM "a""#, &[&republish("b", "${payload}")]);
    let second = rule("second", r#"SELECT payload FROM "b""#, &[post]);
    let tables = format!("{sink}{first}{second}ordered = true\n");
    let Some((_broker, curl, _)) = single(&tables) else { return };
    let parent = |span: u8| format!("00-{:032x}-{span:016x}-01", 7);
    for (key, parent) in [("1", parent(1)), ("1", parent(2)), ("2", "invalid".into())] {
        let curl = curl.key(key).with("-H", format!("traceparent: {parent}"));
        check(&curl.post("/topics/a?qos=1", key), 200, "");
    }
    let received =
        [(); 2].map(|()| eventually("the sink gets a request", || traces.try_recv().ok()));
    assert_eq!(received, [("1".into(), Some(parent(1))), ("2".into(), None)]);
}
