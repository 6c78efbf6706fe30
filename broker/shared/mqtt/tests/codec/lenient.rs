//! Tests for protocol violations that the lenient decoder accepts and the strict one rejects.

use mqtt_protocol::codec::{DecodeLimits, Decoded, Packet, PropertyId, decode, encode};
use mqtt_protocol::types::ProtocolVersion::{self, V5, V31, V311};

const LENIENT: DecodeLimits = DecodeLimits {
    packet_bytes_max: 1024,
    topic_levels_max: 8,
    payload_format_checked: false,
    as_mosquitto: true,
    sender: mqtt_protocol::codec::Sender::Client,
};

/// Decodes a packet, and asserts that it consumes all of `wire`.
#[track_caller]
fn whole<'a>(
    wire: &'a [u8],
    version: Option<ProtocolVersion>,
    limits: &DecodeLimits,
) -> Packet<'a> {
    match decode(wire, version, limits).unwrap() {
        Decoded::Packet { packet, consumed } if consumed == wire.len() => packet,
        other => panic!("{wire:02x?}: {other:?}"),
    }
}

#[track_caller]
fn assert_slip(version: Option<ProtocolVersion>, slip: &[u8], meant: &[u8]) {
    let strict = DecodeLimits { as_mosquitto: false, ..LENIENT };
    let error = decode(slip, version, &strict);
    assert!(error.is_err(), "{slip:02x?} is no slip: {error:?}");
    assert_eq!(whole(slip, version, &LENIENT), whole(meant, version, &strict), "{slip:02x?}");
}

/// CONNECT of MQTT 3.1 by client `x`, with what follows the identifier.
fn old_connect(first: u8, flags: u8, rest: &[u8]) -> Vec<u8> {
    let body = [&b"\0\x06MQIsdp\x03"[..], &[flags, 0, 30], b"\0\x01x", rest].concat();
    [&[first, u8::try_from(body.len()).unwrap()], &body[..]].concat()
}

#[test]
fn dup_with_qos_0_is_ignored() {
    for version in [V31, V311] {
        assert_slip(Some(version), b"\x38\x04\0\x01tx", b"\x30\x04\0\x01tx");
        assert_slip(Some(version), b"\x39\x04\0\x01tx", b"\x31\x04\0\x01tx");
    }
    assert_slip(Some(V5), b"\x38\x05\0\x01t\0x", b"\x30\x05\0\x01t\0x");
}

#[test]
fn a_remaining_length_need_not_be_minimally_encoded() {
    for slip in [&b"\xc0\x80\0"[..], b"\xc0\x80\x80\0", b"\xc0\x80\x80\x80\0"] {
        assert_slip(Some(V311), slip, b"\xc0\0");
    }
    assert_slip(Some(V5), b"\x30\x85\x80\0\0\x01t\0x", b"\x30\x05\0\x01t\0x");
    assert_slip(
        None,
        b"\x10\x8d\0\0\x04MQTT\x04\x02\0\0\0\x01x",
        b"\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01x",
    );
    for endless in [&b"\xc0\x80\x80\x80\x80"[..], b"\xc0\xff\xff\xff\xff\0"] {
        assert!(decode(endless, Some(V311), &LENIENT).is_err(), "{endless:02x?}");
    }
    for partial in [&b"\xc0\x80"[..], b"\xc0\x80\x80", b"\xc0\x80\x80\x80"] {
        let decoded = decode(partial, Some(V311), &LENIENT);
        assert!(matches!(decoded, Ok(Decoded::Incomplete { .. })), "{partial:02x?}: {decoded:?}");
    }
}

#[test]
fn a_subscription_identifier_from_a_publisher_is_dropped() {
    let id = PropertyId::SubscriptionIdentifier as u8;
    let slip = [&b"\x30\x07\0\x01t\x02"[..], &[id, 9], b"x"].concat();
    assert_slip(Some(V5), &slip, b"\x30\x05\0\x01t\0x");
    let Packet::Publish(publish) = whole(&slip, Some(V5), &LENIENT) else { panic!() };
    assert!(publish.properties.subscription_ids.is_empty());
}

#[test]
fn unused_flags_are_ignored_in_mqtt_31() {
    let meant = old_connect(0x10, 0x02, b"");
    for first in 0x11..=0x1f {
        assert_slip(None, &old_connect(first, 0x02, b""), &meant);
    }
    // The reserved flag, and will flags without a will.
    for flags in [0x03, 0x0a, 0x12, 0x22, 0x2b] {
        assert_slip(None, &old_connect(0x10, flags, b""), &meant);
    }
    assert_slip(Some(V31), b"\xc9\0", b"\xc0\0");
    assert_slip(Some(V31), b"\xe4\0", b"\xe0\0");
    assert_slip(Some(V31), b"\x4a\x02\0\x07", b"\x40\x02\0\x07");
    assert_slip(Some(V31), b"\x80\x06\0\x07\0\x01t\x01", b"\x82\x06\0\x07\0\x01t\x01");
    for (version, slip) in [(V311, b"\xc9\0"), (V5, b"\xe4\0")] {
        assert!(decode(slip, Some(version), &LENIENT).is_err(), "{version:?} {slip:02x?}");
    }
    for flags in [0x03, 0x0a, 0x22] {
        let wire = [&b"\x10\x0d\0\x04MQTT\x04"[..], &[flags], b"\0\0\0\x01x"].concat();
        assert!(decode(&wire, None, &LENIENT).is_err(), "{flags:#04x}");
    }
    assert!(decode(b"\x12\x0d\0\x04MQTT\x04\x02\0\0\0\x01x", None, &LENIENT).is_err());
}

#[test]
fn mqtt_31_may_announce_a_user_name_and_a_password_that_are_not_there() {
    assert_slip(None, &old_connect(0x10, 0x82, b""), &old_connect(0x10, 0x02, b""));
    assert_slip(None, &old_connect(0x10, 0xc2, b""), &old_connect(0x10, 0x02, b""));
    assert_slip(None, &old_connect(0x10, 0xc2, b"\0\x01u"), &old_connect(0x10, 0x82, b"\0\x01u"));
    assert!(decode(&old_connect(0x10, 0xc2, b"\0\x05u"), None, &LENIENT).is_err(), "cut short");
}

#[test]
fn the_highest_bit_of_the_protocol_level_marks_a_bridge() {
    let strict = DecodeLimits { as_mosquitto: false, ..LENIENT };
    for (version, wire) in [
        (V311, &b"\x10\x0d\0\x04MQTT\x84\x00\0\x3c\0\x01b"[..]),
        (V31, b"\x10\x0f\0\x06MQIsdp\x83\x00\0\x3c\0\x01b"),
    ] {
        let packet = whole(wire, None, &LENIENT);
        assert_eq!(whole(wire, None, &strict), packet);
        let Packet::Connect(connect) = packet else { panic!("{packet:?}") };
        assert!(connect.is_bridge);
        assert_eq!(connect.version, version);
        let mut again = Vec::new();
        encode(&packet, version, &mut again).unwrap();
        assert_eq!(again, wire);
    }
    // MQTT 5.0 has options that replace this bit.
    for wire in [
        &b"\x10\x0e\0\x04MQTT\x85\x00\0\x3c\0\0\x01b"[..],
        b"\x10\x0d\0\x04MQTT\x83\x00\0\x3c\0\x01b",
        b"\x10\x0f\0\x06MQIsdp\x84\x00\0\x3c\0\x01b",
    ] {
        assert!(decode(wire, None, &LENIENT).is_err(), "{wire:02x?}");
    }
}

#[test]
fn a_topic_with_too_many_levels_makes_the_packet_malformed() {
    use mqtt_protocol::codec::ReasonCode::{MalformedPacket, TopicNameInvalid};
    let strict = DecodeLimits { as_mosquitto: false, ..LENIENT };
    let publish = b"\x30\x0b\0\x08////////\0";
    let code = |wire, limits| decode(wire, Some(V5), limits).map_err(|error| error.reason_code());
    assert_eq!(code(publish, &LENIENT), Err(MalformedPacket));
    assert_eq!(code(publish, &strict), Err(TopicNameInvalid));
    let subscribe = b"\x82\x0e\0\x01\0\0\x08////////\0";
    assert_eq!(code(subscribe, &LENIENT), Err(MalformedPacket));
    assert!(code(subscribe, &strict).is_ok(), "SUBACK refuses it");
    assert!(code(b"\x82\x0d\0\x01\0\0\x07///////\0", &LENIENT).is_ok());
}
