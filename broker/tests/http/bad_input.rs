//! Malformed, oversized, slow and browser-originated requests.

use super::{Raw, check, single, standalone};
use crate::support::client::Client;

#[test]
fn an_invalid_request_is_refused_with_a_remedy_and_publishes_nothing() {
    let keys = "mqtt.retain_available = false\nmqtt.payload_bytes_max = 4";
    let Some((broker, curl, _)) = single(keys) else { return };
    let mut device = broker.subscriber("#");
    for (path, status, text) in [
        ("/topics/a+b", 400, "write a space as %20"),
        ("/topics/a/%23", 400, "wildcards"),
        ("/topics/", 400, "is empty"),
        ("/topics/a%00", 400, "null"),
        ("/topics/caf%E9", 400, "not UTF-8"),
        ("/topics/100%", 400, "%25"),
        ("/topics/a?qos=2", 400, "0 or 1"),
        ("/topics/a?QoS=1", 400, "no parameter"),
        ("/topics/a?retain=true", 400, "retained messages are disabled"),
        ("/topics/a?messageExpiry=-1", 400, "seconds"),
        ("/topics/a?responseTopic=%23", 400, "wildcard"),
        ("/topics/a?reply=2m", 400, "at most 60s"),
        ("/topics/a?reply=1s&responseTopic=a", 400, "its own reply"),
        ("/topics/a?reply=1s&responseTopic=$share/g/b", 400, "plain topic"),
        ("/topics/$SYS/a", 403, "not allowed to publish"),
        ("/topics?reply=1s", 400, "a batch accepts only"),
        ("/retained/a", 405, "allow: GET"),
        ("/", 404, "POST /topics/TOPIC"),
    ] {
        check(&curl.post(path, "x"), status, text);
    }
    for (header, status, text) in [
        ("Origin: https://page.example", 403, "web pages"),
        ("Sec-Fetch-Site: cross-site", 403, "web pages"),
        ("Authorization: AWS4-HMAC-SHA256 x", 401, "Basic"),
        ("Content-Encoding: gzip", 415, "omit Content-Encoding"),
        ("Idempotency-Key;", 400, "1 to 255"),
        ("x-amz-mqtt5-user-properties: e30=", 400, "NAME"),
    ] {
        check(&curl.with("-H", header).post("/topics/a", "x"), status, text);
    }
    check(&curl.post("/topics/a", "large"), 413, "at most 4 bytes");
    check(&curl.post("/topics", ""), 400, "send lines");
    check(&curl.post("/topics", &"{}\n".repeat(1_001)), 413, "1000 lines");
    check(&curl.key("k").post("/topics/$CONTROL/a", "x"), 400, "not support Idempotency-Key");
    check(&curl.get("/retained/+"), 400, "wildcards");
    check(&curl.post("/topics/a", "good"), 200, "");
    assert_eq!(device.message().1, b"good");
}

#[test]
fn a_huge_request_is_refused_before_its_end() {
    let (broker, address) = standalone("");
    let (mut device, large) = (broker.subscriber("a"), "x".repeat(300_000));
    for (rest, status) in [
        ("content-length: 99999999999\r\nexpect: 100-continue\r\n\r\n".to_owned(), 413),
        (format!("transfer-encoding: chunked\r\n\r\nfffffff\r\n{}", large.repeat(4)), 413),
        (format!("long: {large}"), 431),
        (format!("connection: close\r\ncontent-length: 300000\r\n\r\n{large}"), 200),
    ] {
        let mut raw = Raw::to(address);
        check(&raw.send(&format!("POST /topics/a HTTP/1.1\r\n{rest}")), status, "");
        raw.until_closed();
    }
    assert!(device.message().1 == large.as_bytes());
}

#[test]
fn a_slow_head_or_body_is_refused() {
    let (_broker, address) = standalone("[mqtt]\nconnect_timeout_seconds = 3");
    std::thread::scope(|scope| {
        for text in ["POST /topi", "POST /topics/a HTTP/1.1\r\ncontent-length: 9\r\n\r\nx"] {
            scope.spawn(move || {
                let mut raw = Raw::to(address);
                check(&raw.send(text), 408, "connection: close");
                raw.until_closed();
            });
        }
    });
}

#[test]
fn a_client_that_disconnects_immediately_publishes_only_if_its_request_was_complete() {
    let (broker, address) = standalone("");
    let mut device = broker.subscriber("a");
    for body in ["cut", "whole"] {
        let request = format!("POST /topics/a HTTP/1.1\r\ncontent-length: 5\r\n\r\n{body}");
        Client::plain(address).send(request.as_bytes());
    }
    assert_eq!((device.message().1, device.message_before_ping()), (b"whole".to_vec(), None));
}
