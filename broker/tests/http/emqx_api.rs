//! EMQX's publish API and client topics.

use serde_json::{Value, json};

use super::{Curl, brokers, check, next, single};

const PUBLISH: &str = "/api/v5/publish";
const BULK: &str = "/api/v5/publish/bulk";

#[test]
fn the_emqx_routes_exist_only_when_enabled() {
    let Some((_broker, curl, _)) = single("") else { return };
    check(&curl.post(PUBLISH, r#"{"topic": "a", "payload": "x"}"#), 404, "");
}

#[test]
fn a_backend_publishes_with_its_login_and_its_acls_apply() {
    let Some(brokers) = brokers(1, |raw| raw.mqtt.emqx_compatibility = true) else { return };
    let stranger = Curl::secure(&brokers[0]);
    let curl = stranger.with("-u", "pump:secret");
    let message = json!({
        "topic": "t", "payload": "AP8=", "payload_encoding": "base64", "qos": 2,
        "properties": {"content_type": "a/b", "user_properties": {"k": "v"}},
    });
    check(&stranger.post(PUBLISH, &message.to_string()), 401, "");
    check(&curl.insist(PUBLISH, &message.to_string()), 202, r#""reason_code":16"#);
    let mut device = brokers[0].plain("device");
    device.subscribe("t", 0);
    check(&curl.post(PUBLISH, &message.to_string()), 200, r#""id":""#);
    next(&mut device, |it| {
        assert_eq!((it.payload, it.properties.content_type), (&[0, 255][..], Some("a/b")));
        assert_eq!(Vec::from_iter(it.properties.user_properties.iter()), [("k", "v")]);
    });

    let entry = |topic: &str| json!({"topic": topic, "payload": topic, "qos": 1});
    check(&curl.post(PUBLISH, r#"{"topic": "t"}"#), 400, "payload");
    check(&curl.post(BULK, &json!([entry("t"), {"topic": "t"}]).to_string()), 400, "payload");
    let answer = curl.post(BULK, &json!(["$SYS/a", "unheard", "t"].map(entry)).to_string());
    let results: Value = serde_json::from_str(&answer.text()).unwrap();
    assert_eq!([&results[0]["reason_code"], &results[1]["reason_code"]], [0x87, 0x10]);
    assert!(answer.status() == 403 && results[2]["id"].is_string(), "{results}");
    assert_eq!(device.message().1, b"t");
    assert_eq!(device.message_before_ping(), None, "an invalid bulk request publishes nothing");

    let retained = json!({"topic": "kept", "payload": "x", "qos": 1, "retain": true});
    check(&curl.post(PUBLISH, &retained.to_string()), 202, "");
    device.subscribe("kept", 0);
    next(&mut device, |it| assert!(it.retain && it.payload == b"x"));
}

#[test]
fn nulls_are_omitted_fields_and_scalars_are_converted() {
    let Some(brokers) = brokers(1, |raw| raw.mqtt.emqx_compatibility = true) else { return };
    let curl = Curl::secure(&brokers[0]).with("-u", "pump:secret");
    let nulls = json!({"topic": "t", "payload": "", "payload_encoding": null, "qos": null,
        "retain": null, "properties": {"payload_format_indicator": null, "user_properties": null}});
    check(&curl.insist(PUBLISH, &nulls.to_string()), 202, "");
    let converted = r#"{"topic": "t", "payload": 1.50, "qos": "1", "retain": "true",
        "properties": {"user_properties": {"a": 5, "b": null}}}"#;
    check(&curl.post(PUBLISH, converted), 202, "");
    let mut device = brokers[0].plain("device");
    device.subscribe("t", 0);
    next(&mut device, |it| {
        assert!(it.retain && it.payload == b"1.50");
        assert_eq!(Vec::from_iter(it.properties.user_properties.iter()), [("a", "5")]);
    });
    for payload in ["null", "{}", r#""x", "qos": "high""#] {
        let body = format!(r#"{{"topic": "t", "payload": {payload}}}"#);
        check(&curl.post(PUBLISH, &body), 400, "not a valid message");
    }
}

#[test]
fn a_backend_learns_about_the_clients_of_every_broker() {
    let Some(brokers) = brokers(3, |raw| raw.mqtt.emqx_compatibility = true) else { return };
    let mut backend = brokers[0].plain("backend");
    backend.subscribe("$SYS/brokers/+/clients/device/+", 0);
    for broker in &brokers {
        drop(broker.plain("device"));
        for (event, fields) in [
            ("/connected", &["keepalive", "clean_start", "expiry_interval"][..]),
            ("/disconnected", &["reason", "disconnected_at"]),
        ] {
            let (topic, payload) = backend.message();
            let payload: Value = serde_json::from_slice(&payload).unwrap();
            let expected = json!({
                "clientid": "device", "username": "pump", "ipaddress": "127.0.0.1", "protocol": "mqtt",
                "sockport": broker.process.listener("plain").port(), "proto_name": "MQTT", "proto_ver": 5,
            });
            let is_equal = |(name, value): (&String, &Value)| payload[name] == *value;
            assert!(
                topic.ends_with(event) && expected.as_object().unwrap().iter().all(is_equal),
                "{topic} {payload}"
            );
            assert!(
                fields.iter().chain(&["connected_at", "ts"]).all(|it| !payload[it].is_null()),
                "{payload}"
            );
        }
    }
}
