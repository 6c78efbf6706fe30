//! Tests for requests, responses and framing.

use mqtt_client::ProtocolVersion::{self, V5, V311};
use mqtt_client::{Accepted, Ack, Error, Frame, Input, Message, Options, QoS, Session, request};

use crate::id;

fn frame(mut bytes: &[u8], version: ProtocolVersion) -> Frame<'_> {
    Frame::take(&mut bytes, version).unwrap().unwrap()
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out).unwrap();
    out
}

#[test]
fn connect_carries_the_login_the_keep_alive_and_the_kind_of_session() {
    let client = Options::new("c");
    let user = client.keep_alive(60).login(Some("u"), Some(b"p"));
    let kept = client.session(Session::Kept { seconds: 9 });
    let resumed = client.session(Session::Resumed { seconds: 9 });
    let cases: [(_, _, &[u8]); 5] = [
        (client, V5, b"\x10\x0e\0\x04MQTT\x05\x02\0\0\0\0\x01c"),
        (user, V311, b"\x10\x13\0\x04MQTT\x04\xc2\0\x3c\0\x01c\0\x01u\0\x01p"),
        (kept, V311, b"\x10\x0d\0\x04MQTT\x04\0\0\0\0\x01c"),
        (kept, V5, b"\x10\x13\0\x04MQTT\x05\x02\0\0\x05\x11\0\0\0\x09\0\x01c"),
        (resumed, V5, b"\x10\x13\0\x04MQTT\x05\0\0\0\x05\x11\0\0\0\x09\0\x01c"),
    ];
    for (options, version, bytes) in cases {
        assert_eq!(encoded(|out| options.encode(version, out)), bytes, "{options:?}");
    }
}

#[test]
fn requests_have_the_bytes_of_the_specification() {
    let plain = Message::new("t", b"x", QoS::AtMostOnce);
    assert_eq!(encoded(|out| request::publish(V311, id(7), plain, out)), b"\x30\x04\0\x01tx");
    let full = Message { qos: QoS::ExactlyOnce, retain: true, dup: true, ..plain };
    assert_eq!(encoded(|out| request::publish(V5, id(7), full, out)), b"\x3d\x07\0\x01t\0\x07\0x");
    assert_eq!(
        encoded(|out| request::subscribe(V5, id(7), &["#", "+"], QoS::AtLeastOnce, out)),
        b"\x82\x0b\0\x07\0\0\x01#\x01\0\x01+\x01"
    );
    assert_eq!(
        encoded(|out| request::unsubscribe(V311, id(7), &["#"], out)),
        b"\xa2\x05\0\x07\0\x01#"
    );
}

#[test]
fn connack_reports_the_session_and_the_receive_maximum() {
    let accepted = frame(&[0x20, 6, 1, 0, 3, 0x21, 0, 20], V5).connack().unwrap();
    assert_eq!(accepted, Accepted { session_present: true, receive_maximum: 20 });
    let accepted = frame(&[0x20, 2, 0, 0], V311).connack().unwrap();
    assert_eq!(accepted, Accepted { session_present: false, receive_maximum: 65_535 });
}

#[test]
fn errors_name_the_code_as_the_broker_sent_it() {
    for (error, end) in [
        (frame(&[0x20, 2, 0, 5], V311).connack().unwrap_err(), "code 0x05"),
        (frame(&[0x20, 3, 0, 0x87, 0], V5).connack().unwrap_err(), "code 0x87"),
        (frame(&[0xE0, 1, 0x8E], V5).ack().unwrap_err(), "reason 0x8e"),
        (frame(&[0xD0, 0], V5).suback().unwrap_err(), "unexpected PINGRESP"),
    ] {
        assert!(error.to_string().ends_with(end), "{error}");
    }
}

#[test]
fn acknowledgements_agree_with_the_codec() {
    let rests: [&[u8]; 3] = [&[2, 1, 2], &[2, 0, 0], &[3, 1, 2, 0x87]];
    for (first, rest) in (0..=u8::MAX).flat_map(|first| rests.map(|rest| (first, rest))) {
        let bytes = [&[first], rest].concat();
        let frame = frame(&bytes, V5);
        let decoded = frame.packet().ok().and_then(|packet| Ack::from_packet(&packet));
        assert_eq!(frame.ack().ok(), decoded, "{bytes:02x?}");
        if let Some(ack) = decoded {
            let mut out = Vec::new();
            ack.encode(&mut out);
            assert_eq!(out, bytes);
        }
    }
}

#[test]
fn packets_are_reassembled_across_any_read_boundaries() {
    let long = [&[0x30, 0x80, 1, 0, 1][..], &[b'x'; 126]].concat();
    let packets = [vec![0xD0, 0], long, vec![0x40, 2, 0, 1]];
    let bytes = packets.concat();
    for size in 1..=bytes.len() {
        let (mut input, mut found) = (Input::new(V311), Vec::new());
        for chunk in bytes.chunks(size) {
            input.extend(chunk);
            while let Some(frame) = input.next_frame().unwrap() {
                found.push(frame.bytes().to_vec());
            }
        }
        assert_eq!(found, packets, "reads of {size} bytes");
    }
}

#[test]
fn a_malformed_length_fails_without_waiting_for_more_bytes() {
    let mut input = Input::new(V5);
    input.extend(&[0x30, 0xFF, 0xFF, 0xFF, 0xFF]);
    assert!(!input.needs_bytes());
    assert!(matches!(input.next_frame(), Err(Error::Decode(_))));
}
