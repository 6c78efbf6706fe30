//! Tests that the fields, pointers and return codes from a guest are validated.

use broker_extension::Hook::{
    Authenticate, Authorise, Connect, Deliver, Publish, Start, Subscribe, Timer, Unsubscribe,
};
use broker_extension::{Field, HookOutput, Number};
use mqtt_protocol::codec::ReasonCode;
use test_kit::guest::cases;

use super::{Bench, answer, assert_has, event, repeated, served, zeros};

#[test]
fn a_read_returns_the_full_length_and_truncates_the_copy_to_the_buffer() {
    let body = "(call $write PAYLOAD '{ADDRESS} {BROKER} {LEADER} {TIME} {QOS} {EXPIRY} ')
        (local.set $i (call $read TOPIC 0 2))
        (call $write PAYLOAD (call $join '{PAYLOAD}' 0 (local.get $i))) PASS";
    let (mut bench, mut message) = (Bench::with(Publish, body, ""), event(Publish));
    message.address = "[::1]:7".parse().ok();
    bench.pass_time(1_500);
    assert_eq!(bench.call(&mut message).result, Ok(HookOutput::Pass));
    assert_eq!(message.text(Field::Payload), Some("[::1]:7 fleet-0 1 1500 1 -1 a/\0"));
    assert_eq!(message.editor.as_deref(), Some("x"));
    assert_eq!(served("(call $read USERNAME 0 9)", ""), "-1");
    assert_eq!(served("(call $remove PAYLOAD) (call $read PAYLOAD 0 9)", ""), "-1");
    assert_eq!(served("(call $write PAYLOAD 65536 0) (call $read PAYLOAD 65536 9)", ""), "0");
}

#[test]
fn each_pointer_outside_the_memory_ends_the_call() {
    // `#` is a pointer with its length, and `@` is a pointer alone.
    let calls = [
        "read TOPIC #",
        "write PAYLOAD #",
        "append PROPERTIES #",
        "log 1 #",
        "count # 1L",
        "gauge # 1L",
        "setting #",
        "secret #",
        "attribute #",
        "set_attribute # #",
        "store_get #",
        "store_set # # 0",
        "store_add # 1L 0",
        "store_delete #",
        "retained #",
        "publish # # # # # 0 0",
        "disconnect #",
        "http # # # #",
        "random #",
        "random_get #",
        "clock_time_get 0 0L @",
        "fd_write 1 @ 1 @",
        "args_sizes_get @ @",
        "environ_sizes_get @ @",
        "poll_oneoff 0 0 0 @",
    ];
    for call in calls {
        for (at, kind) in call.match_indices(['#', '@']) {
            let wrong = if kind == "#" { ["65535 2", "-1 2"] } else { ["65533", "-1"] };
            for wrong in wrong {
                let call = format!("{}{wrong}{}", &call[..at], &call[at + 1..]);
                let body = format!("(call ${}) PASS", call.replace('#', "0 1").replace('@', "0"));
                assert_has(
                    &answer(Publish, &body, "").expect_err(&body),
                    "outside its memory of 65536 bytes",
                );
            }
        }
    }
    for body in
        ["(call $write PAYLOAD 1 -1)", "(i64.store 0 0x2_0000_ffffL) (call $fd_write 1 0 1 8)"]
    {
        assert_has(
            &answer(Publish, &format!("{body} PASS"), "").unwrap_err(),
            "outside its memory",
        );
    }
}

#[test]
fn a_hook_can_change_only_its_own_fields() {
    for (hook, call, said) in [
        (Publish, "read 20 0 0", "the unknown field 20"),
        (Publish, "remove -1", "the unknown field -1"),
        (Publish, "number 12", "the unknown numeric field 12"),
        (Publish, "set_number 12 0L", "the unknown numeric field 12"),
        (Publish, "write CLIENT_ID 'x'", "this hook cannot change the client_id"),
        (Publish, "write USERNAME 'root'", "this hook cannot change the username"),
        (Publish, "set_number QOS 2L", "this hook cannot change the qos"),
        (Deliver, "set_number RETAIN 1L", "this hook cannot change the retain"),
        (Subscribe, "write PAYLOAD 'x'", "this hook cannot change the payload"),
        (Unsubscribe, "set_number QOS 0L", "this hook cannot change the qos"),
        (Connect, "append GROUPS 'admins'", "this hook cannot change the groups"),
        (Authorise, "remove TOPIC", "this hook cannot change the topic"),
        (Timer, "set_number TIME 0L", "this hook cannot change the time"),
    ] {
        assert_has(&answer(hook, &format!("(call ${call}) PASS"), "").expect_err(call), said);
    }
    let hoard = zeros(60_000)
        + "(drop) (local.set $j)"
        + &repeated(100, "(call $write PAYLOAD (local.get $j) 60000)");
    assert_has(
        &answer(Publish, &(hoard + "PASS"), "").unwrap_err(),
        "more than 4194304 bytes in one call",
    );
}

#[test]
fn an_invalid_hook_result_fails_with_a_reason() {
    let huge = format!("(call $write PAYLOAD {}) PASS", zeros(1 << 20));
    let long_state = format!("(call $write STATE {}) ALLOW", zeros(60_001));
    for (hook, body, said) in [
        (Publish, "6", "the module returned 6, which is not a known verdict"),
        (Publish, "-1", "the module returned -1, which is not a known verdict"),
        (Publish, "ALLOW", "the module returned allow, which is not valid for this call"),
        (Connect, "DISCARD", "the module returned discard"),
        (Authenticate, "CHALLENGE", "the module returned challenge"),
        (Timer, "REFUSE", "returned refuse, which is not valid for this hook"),
        (Start, "(call $write REASON 'no unit') REFUSE", "start failed: no unit"),
        (Publish, "FAIL", "the module gave no reason"),
        (Publish, "(call $set_number CODE 0L) REFUSE", "0x0 is not a valid PubAck"),
        (
            Publish,
            "(call $set_number CODE 0x187L) REFUSE",
            "0x187 is not a valid PubAck error code",
        ),
        (Subscribe, "(call $set_number CODE 0x86L) REFUSE", "0x86 is not a valid SubAck"),
        (Publish, "(call $write TOPIC 'a/+') PASS", "the topic \"a/+\" is invalid"),
        (Publish, "(call $remove TOPIC) PASS", "the topic \"\" is invalid"),
        (Publish, r"(call $write TOPIC 'a\00') PASS", "is invalid"),
        (Deliver, r"(call $write TOPIC '\ff') PASS", "the topic must be UTF-8"),
        (Publish, "(call $write TOPIC '$SYS/x') PASS", "may not move the message to \"$SYS/x\""),
        (Publish, "(call $write RESPONSE_TOPIC '#') PASS", "the message is invalid"),
        (Publish, r"(call $write CONTENT_TYPE '\00') PASS", "the message is invalid"),
        (Publish, "(call $append PROPERTIES 'name') PASS", "must have a value for each name"),
        (Publish, "(call $write PROPERTIES 'abcde') PASS", "the properties must be a list"),
        (Publish, &huge, "the message is invalid"),
        (Subscribe, "(call $write TOPIC '#/a') PASS", "the topic filter \"#/a\" is invalid"),
        (Unsubscribe, "(call $write TOPIC '') PASS", "the topic filter \"\" is invalid"),
        (Subscribe, "(call $set_number QOS 3L) PASS", "the QoS must be 0, 1 or 2"),
        (Authenticate, r"(call $write USERNAME '\ff') ALLOW", "the username must be UTF-8"),
        (Authenticate, "(call $write GROUPS 'admins') ALLOW", "the groups must be a list"),
        (Authenticate, &long_state, "the state must be at most 60000 bytes"),
    ] {
        assert_has(&answer(hook, body, "").expect_err(body), said);
    }
}

#[test]
fn a_message_moves_only_within_the_topics_and_the_grant() {
    let keys = "topics = ['a/#']\nallow.publish = ['out/+']";
    let moves = |to| answer(Publish, &format!("(call $write TOPIC '{to}') PASS"), keys).is_ok();
    assert_eq!(["a/c", "out/c", "out/c/d", "b"].map(moves), [true, true, false, false]);
}

#[test]
fn a_refusal_has_the_usual_code_of_its_packet_and_a_reason_that_mqtt_can_carry() {
    let refusal = |code, reason: &str| Ok(HookOutput::Refuse(code, reason.into()));
    assert_eq!(
        answer(Authenticate, "REFUSE", ""),
        refusal(ReasonCode::BadUserNameOrPassword, "refused")
    );
    let odd = r"(call $write REASON ' a\00b\0ac\ef\bf\bfd\ff ') REFUSE";
    assert_eq!(answer(Connect, odd, ""), refusal(ReasonCode::NotAuthorized, "a b c d\u{fffd}"));
    let long =
        format!("(call $write REASON 'x{}') (call $set_number CODE 0x97L) REFUSE", "é".repeat(200));
    let cut = format!("x{}", "é".repeat(127));
    assert_eq!(answer(Publish, &long, ""), refusal(ReasonCode::QuotaExceeded, &cut));
}

#[test]
fn a_failed_call_rolls_back_its_own_changes_and_messages_but_not_those_of_an_earlier_call() {
    let first =
        "(call $write PAYLOAD 'first') (call $append PROPERTIES 'a') (call $append PROPERTIES 'b')
        (call $write REASON 'mine') (call $set_number CODE 0x97L) PASS";
    let spoil = "(call $write PAYLOAD 'spoiled') (call $append PROPERTIES 'c') (call $append PROPERTIES 'd')
        (call $set_number RETAIN 1L) (call $publish 'out' '' '' '' '' 0 0)";
    let mut message = event(Publish);
    assert_eq!(Bench::with(Publish, first, "").call(&mut message).result, Ok(HookOutput::Pass));
    let (properties, bytes) =
        (message.get(Field::Properties).map(<[u8]>::to_vec), message.byte_size());
    for (end, is_ready) in
        [("FAIL", true), ("(call $remove TOPIC) PASS", true), ("unreachable", false)]
    {
        let mut bench = Bench::with(Publish, &format!("{spoil} {end}"), "allow.publish = ['out']");
        let ending = bench.call(&mut message);
        assert!(
            ending.side_effects.is_empty() && !ending.result.unwrap_err().reveal().contains("mine")
        );
        assert_eq!(
            (message.text(Field::Topic), message.text(Field::Payload)),
            (Some("a/b"), Some("first"))
        );
        assert_eq!(
            (message.get(Field::Properties), message.byte_size()),
            (properties.as_deref(), bytes)
        );
        assert_eq!((message.number(Number::Retain), bench.guest.is_ready()), (None, is_ready));
    }
    let refused = Bench::with(Publish, "REFUSE", "").call(&mut message).result;
    assert_eq!(refused, Ok(HookOutput::Refuse(ReasonCode::NotAuthorized, "refused".into())));
}

#[test]
fn only_a_granted_or_continuing_login_keeps_its_changes() {
    let verdict = cases("PAYLOAD", &[("allow", "ALLOW"), ("ask", "CHALLENGE")], "PASS");
    let mut bench =
        Bench::with(Authenticate, &format!("(call $write USERNAME 'ann') {verdict}"), "");
    for (case, answer, name) in [
        ("allow", HookOutput::Allow, Some("ann")),
        ("ask", HookOutput::Challenge, Some("ann")),
        ("", HookOutput::Pass, None),
    ] {
        let mut login = event(Authenticate);
        login.set(Field::Payload, Some(case));
        login.set(Field::Method, Some("riddle"));
        assert_eq!(bench.call(&mut login).result, Ok(answer));
        assert_eq!(login.text(Field::Username), name);
    }
}

#[test]
fn a_guests_text_is_redacted_once_its_instance_has_read_a_payload_or_a_secret() {
    let keys = "settings.token = 'hunter2'\nallow.retained = ['#']";
    for (read, shown) in [
        ("(call $get TOPIC)", "at a/b"),
        ("(call $result (call $setting 'token'))", "at [redacted]"),
        ("(call $get PAYLOAD)", "[redacted]"),
        ("(call $result (call $secret 'key'))", "[redacted]"),
        ("(call $result (call $retained 'config/a'))", "[redacted]"),
    ] {
        let body = format!("(call $write REASON (call $join 'at ' {read})) FAIL");
        let mut bench = Bench::with(Publish, &body, keys);
        let mut empty = event(Publish);
        empty.set(Field::Payload, Some(""));
        for mut event in [event(Publish), empty] {
            let why = bench.call(&mut event).result.unwrap_err();
            assert_eq!(why.to_string(), format!("publish failed: {shown}"));
            assert_has(why.reveal(), "publish failed: at");
        }
    }
}
