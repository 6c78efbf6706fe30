//! Streams in the admin API.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{
    AuditPage, ErrorBody, StreamGroupStatus, StreamList, StreamMatches, StreamPage, StreamSeries,
    TokenCreated, path,
};
use serde_json::{Value, json};

use super::ask;
use crate::streams::rig::{ROOMY, Reader, cluster, publish, single, table};
use crate::support::eventually;
use crate::support::process::connection;

#[test]
fn stream_pages_return_each_selected_message_once_and_continue_with_new_ones() {
    let broker = single(&table("plant", ROOMY));
    let read = |mut query: Value| {
        query["name"] = "plant".into();
        broker.call::<StreamPage>("POST", path::STREAMS_READ, &query.to_string())
    };
    let (mut next, mut ids) = (read(json!({})).next, Vec::new());
    publish(&broker, "plant/a", 0..300);
    publish(&broker, "plant/b", 0..300);
    publish(&broker, "plant/a", 300..500);
    for expected in [(200, true), (200, true), (100, false), (0, false)] {
        let page = read(json!({"start": next, "filter": "+/a", "limit": 200}));
        assert_eq!((page.messages.len(), page.more), expected);
        ids.extend(page.messages.iter().map(|message| message.id));
        next = page.next;
    }
    assert!(ids.is_sorted_by(|a, b| a < b));
    let time = jiff::Timestamp::from_microsecond(ids[7].cast_signed()).unwrap().to_string();
    let page = read(json!({"start": time, "end": ids[8].to_string(), "payload_bytes_max": 1}));
    let payloads = page.messages.into_iter().map(|message| message.payload.unwrap().base64);
    assert_eq!(Vec::from_iter(payloads), ["Nw==", "OA=="]);
    assert_eq!(read(json!({"start": "new"})).next, next);
    broker.publish("plant/big", &["x".repeat(900_000).as_str(); 6]);
    let page = read(json!({"start": next}));
    assert_eq!((page.messages.len(), page.more), (5, true));
}

#[test]
fn a_search_returns_each_match_once_newest_first() {
    let broker = single(&table("plant", ROOMY));
    let padding = "x".repeat(1_000);
    let payloads = Vec::from_iter((0..3_000).map(|n| format!("{n} Lot-{} {padding}", n % 7)));
    for part in payloads.chunks(100) {
        broker.publish("plant/a", &Vec::from_iter(part.iter().map(String::as_str)));
    }
    let all = |text: &str, limit: usize| {
        let (mut end, mut numbers) = (None, Vec::<usize>::new());
        loop {
            let query = json!({"name": "plant", "text": text, "limit": limit, "end": end});
            let page: StreamMatches = broker.call("POST", path::STREAMS_SEARCH, &query.to_string());
            assert!(page.messages.len() <= limit);
            numbers.extend(page.messages.into_iter().map(|message| {
                let payload = STANDARD.decode(message.payload.unwrap().base64).unwrap();
                String::from_utf8(payload)
                    .unwrap()
                    .split(' ')
                    .next()
                    .unwrap()
                    .parse::<usize>()
                    .unwrap()
            }));
            end = page.next;
            if end.is_none() {
                return numbers;
            }
        }
    };
    assert_eq!(all("", 700), Vec::from_iter((0..3_000).rev()));
    assert_eq!(all("LOT-3", 100), Vec::from_iter((0..3_000).rev().filter(|n| n % 7 == 3)));
    assert_eq!(all("absent", 100), [0; 0]);
}

#[test]
fn a_series_aggregates_stream_values_and_a_bad_request_is_refused_with_a_remedy() {
    let broker = single(&table("plant", ROOMY));
    let series = |filter: &str, value: &str, limit: usize| {
        let query = json!({"name": "plant", "filter": filter, "value": value, "limit": limit});
        broker.call::<StreamSeries>("POST", path::STREAMS_SERIES, &query.to_string())
    };
    assert_eq!(series("#", "payload", 10).points, []);
    broker.publish("plant/a", &[r#"{"t": [-2]}"#, r#"{"t": ["5.0"]}"#, r#"{"t": ["E4"]}"#, "{"]);
    broker.publish("plant/b", &["21.5", "22", "nan"]);
    let StreamSeries { points, skipped, sampled, .. } = series("plant/a", "payload.t[1]", 1);
    let points = Vec::from_iter(points.iter().map(|it| (it.count, it.min, it.mean, it.max)));
    assert_eq!((points, skipped, sampled), (vec![(2, -2.0, 1.5, 5.0)], 2, false));
    assert_eq!(series("#", "payload", 3).points.iter().map(|it| it.count).sum::<u64>(), 2);
    for (field, text, advice) in [
        ("name", "none", "there is no stream"),
        ("start", "yesterday", "such as -15m"),
        ("start", "2999-01-01T00:00:00Z", "in the future"),
        ("end", "-1y", "the end is invalid"),
        ("filter", "a/#/b", "the filter is invalid"),
        ("value", "payload.", "such as payload.temp"),
    ] {
        let mut query = json!({"name": "plant", "value": "payload"});
        query[field] = text.into();
        let refusal: ErrorBody = broker.call("POST", path::STREAMS_SERIES, &query.to_string());
        assert!(refusal.message.contains(advice), "{refusal:?}");
    }
}

#[test]
fn a_viewer_gets_no_payload_of_a_stream_and_reads_and_rewinds_are_audited() {
    let groups = format!("{ROOMY}\ngroups = [{{ name = \"billing\" }}]");
    let broker = &cluster(1, &table("plant", &groups))[0];
    let message = json!({"topic": "plant/a", "payload_base64": "aush", "content_type": "aush",
        "user_properties": [{"name": "aush", "value": ""}]});
    ask::<Value>(broker, path::MESSAGES_PUBLISH, &message);
    let TokenCreated { token, .. } =
        ask(broker, path::TOKENS, &json!({"name": "v", "role": "viewer"}));
    let post = |path, body| {
        let viewer = connection(broker.process.admin, &broker.pki.device()).unwrap();
        let viewer = viewer.with_header("authorization", &format!("Bearer {token}"));
        viewer.call("POST", path, body).unwrap()
    };
    let call = |path| post(path, r#"{"name": "plant"}"#);
    let found = call(path::STREAMS_SEARCH).1;
    assert!(found.contains("plant/a") && !found.contains("aush"), "{found}");
    assert_eq!(post(path::STREAMS_SEARCH, r#"{"name": "plant", "text": "a"}"#).0, 403);
    let (plant, seen) = (json!({"name": "plant"}), call(path::STREAMS_READ).1);
    assert!(seen.contains("plant/a") && !seen.contains("aush"), "{seen}");
    assert_eq!([path::STREAMS_SERIES, path::STREAM_GROUPS_REWIND].map(|it| call(it).0), [403; 2]);
    let seen = ask::<Value>(broker, path::STREAMS_READ, &plant).to_string();
    assert_eq!(seen.matches("aush").count(), 3);

    publish(broker, "plant/a", 1..400);
    let lag = || broker.metric(r#"stream_group_lag_messages{group="billing",stream="plant"}"#);
    assert_eq!([lag(), broker.metric(r#"stream_messages{stream="plant"}"#)], [400; 2]);
    let start = ask::<StreamPage>(broker, path::STREAMS_READ, &plant).next;
    for (start, left) in [("new", 0), (&start, 300)] {
        let request = json!({"name": "plant", "group": "billing", "start": start});
        let group: StreamGroupStatus = ask(broker, path::STREAM_GROUPS_REWIND, &request);
        assert_eq!([group.lag, lag()], [left; 2]);
    }
    Reader::of(broker, "clerk", "$share/billing/$stream/plant/#").expect(100..400);
    drop(Reader::of(broker, "guest", "$share/trial/$stream/plant/#"));
    let group = |group| json!({"name": "plant", "group": group});
    let delete = |name| broker.call("POST", path::STREAM_GROUPS_DELETE, &group(name).to_string());
    assert_eq!(delete("billing").0, 409);
    assert_eq!([1, 2].map(|_| delete("trial").1.contains("true")), [true, false]);
    let noted = |words: &str| {
        let AuditPage { entries, .. } = ask(broker, path::AUDIT, &Value::Null);
        entries.iter().filter(|line| line.detail.contains(words)).map(|it| it.count).sum::<u64>()
    };
    eventually("the trail has the deletion", || noted("deleted the group trial") == 1);
    assert_eq!(["read the messages of #", "rewound the group billing"].map(noted), [1, 2]);
}

#[test]
fn a_full_stream_is_a_problem_until_a_reload_enlarges_it_and_only_a_purge_empties_it() {
    let sized =
        |bytes| table("plant", &format!("when_full = \"refuse\"\nretention.bytes = {bytes}"));
    let broker = single(&sized(65_536));
    let messages = || {
        let StreamList { streams } = broker.call("GET", path::STREAMS, "");
        Vec::from_iter(streams.into_iter().map(|it| it.stream.unwrap().messages))
    };
    let payload = "A".repeat(40_000);
    let state = |qos: u8| {
        let request = json!({"client_id": "c", "qos": qos,
            "topic": "plant/a", "payload_base64": payload});
        let way: Value = broker.call("POST", path::MESSAGES_EXPLAIN, &request.to_string());
        let overview = broker.call::<Value>("GET", path::OVERVIEW, "").to_string();
        let outcome = way["integrations"][0]["outcome"].clone();
        (outcome, way["drop_reason"].is_string(), overview.contains("Stream plant is full"))
    };
    broker.publish("plant/a", &[&payload]);
    assert_eq!(broker.client("c").publish_acknowledged("plant/a", payload.as_bytes()), 0x97);
    assert_eq!(state(0).0, "dropped");
    assert_eq!(state(1), ("refused".into(), true, true));
    broker.edit(&sized(1 << 20));
    assert_eq!(state(1), ("stored".into(), false, false));
    broker.reload(&sized(1), "invalid configuration; keeping the previous one");
    assert_eq!(messages(), [1]);
    broker.reload("", "data is orphaned");
    assert_eq!(messages().len(), 0);
    broker.alone.log("policy files applied");
    broker.call::<Value>("POST", path::ORPHANS_PURGE, r#"{"name": "stream/plant"}"#);
    broker.alone.log("deleted an orphan");
    broker.edit(&sized(65_536));
    assert_eq!(messages(), [0]);
}
