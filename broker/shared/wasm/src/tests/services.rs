//! Tests of the limits of each host service.

use broker_extension::Hook::{self, Deliver, Publish, Start, Timer};
use broker_extension::{Event, Field, HookOutput, Number, SideEffect};
use test_kit::guest::cases;

use super::{Bench, assert_has, event, repeated, served, telling, told, zeros};

const ALL: &str = "settings.unit = 'bar'\n[allow]\nlog = true\nmetrics = true\nattributes = true\n\
    disconnect = true\nstore_bytes = 2000\npublish = ['out/#']\nretained = ['config/+']";
const PUBLISH: &str = "(call $publish 'out' 'x' '' '' '' 0 0)";

#[test]
fn a_service_without_its_grant_fails_and_is_logged_once_a_minute() {
    for (call, said) in [
        ("log 1 'x'", "set allow.log"),
        ("count 'n' 1L", "set allow.metrics"),
        ("gauge 'n' 1L", "set allow.metrics"),
        ("attribute 'a'", "set allow.attributes"),
        ("set_attribute 'a' 'b'", "set allow.attributes"),
        ("store_get 'k'", "has no store"),
        ("store_set 'k' 'v' 0", "has no store"),
        ("store_add 'k' 1L 0", "has no store"),
        ("store_delete 'k'", "has no store"),
        ("retained 'config/a'", "add it to allow.retained"),
        ("publish 'out' '' '' '' '' 0 0", "add it to allow.publish"),
        ("disconnect 'pump'", "set allow.disconnect"),
        ("http 'GET' 'https://login.example' '' ''", "not listed in allow.http"),
    ] {
        let mut bench = Bench::with(Publish, &telling(&format!("(call ${call})")), "");
        for (millis, lines) in [(0, 1), (59_999, 1), (1, 2)] {
            bench.pass_time(millis);
            let answer = told(bench.call(&mut event(Publish)));
            assert_has(&answer, said);
            assert_eq!(bench.lines(), vec![answer.strip_prefix("-2 ").unwrap(); lines]);
        }
    }
}

#[test]
fn each_service_returns_its_result_or_none_or_the_exceeded_limit() {
    let attribute = |bytes| format!("(call $set_attribute 'a' {})", zeros(bytes));
    let metrics =
        repeated(32, "(drop (call $count (call $decimal (i64.extend_i32_u (local.get $i))) 1L))");
    for (text, said) in [
        ("(call $setting 'unit')".to_owned(), "3 bar"),
        ("(call $setting 'key')".into(), "-1"),
        ("(call $secret 'key')".into(), "6 s3cret"),
        (r"(call $secret '\ff')".into(), "-1"),
        ("(call $retained 'config/a')".into(), "4 kept"),
        ("(call $retained 'config/b')".into(), "-1"),
        ("(call $retained 'config/a/b')".into(), "-2 the extension may not read"),
        (r"(call $retained '\ff')".into(), "-2 the topic must be UTF-8"),
        ("(call $random 0 4) (call $same 0 4 '????')".into(), "1"),
        ("(call $random 0 13)".into(), "-2 cannot get random bytes"),
        (attribute(4_031).repeat(2), "0"),
        (attribute(4_032), "-2 a connection's attributes are limited to 4 KiB"),
        (attribute(4_000) + "(call $set_attribute 'b' 'c')", "-2 a connection's attributes"),
        (attribute(1) + "(call $set_attribute 'a' '') (call $attribute 'a')", "-1"),
        ("(call $count '' 1L)".into(), "-2 a metric name must be 1 to 64"),
        ("(call $gauge 'a b' 1L)".into(), "-2 a metric name"),
        (format!("(call $gauge '{}' 1L)", "n".repeat(65)), "-2 a metric name"),
        (metrics.clone() + "(call $count '31' 1L)", "0"),
        (metrics + "(call $count '32' 1L)", "-2 an extension can have at most 32 metrics"),
        (format!("(call $store_set {} '' 0)", zeros(1_025)), "-2 a store key must be at most 1024"),
        (format!("(call $store_set 'k' {} 0)", zeros(1_871)), "0"),
        (format!("(call $store_set 'k' {} 0)", zeros(1_872)), "-2 the store is full"),
        ("(call $store_set 'k' 'v' 0) (call $store_delete 'k') (call $store_get 'k')".into(), "-1"),
        (
            "(call $store_set 'k' 'v' 0) (call $store_add 'k' 1L 0)".into(),
            "-2 the key's value is not an eight-byte integer",
        ),
        ("(call $publish 'out/#' '' '' '' '' 0 0)".into(), "-2 the topic \"out/#\" is invalid"),
        ("(call $publish 'out' '' '' '' '' 3 0)".into(), "-2 the QoS must be 0, 1 or 2"),
        ("(call $publish 'out' '' '' '' '' -1 0)".into(), "-2 the QoS must be 0, 1 or 2"),
        ("(call $publish 'out' '' 'x' '' '' 0 0)".into(), "-2 the properties must be a list"),
        (format!("(call $publish 'out' {} '' '' '' 0 0)", zeros(1 << 20)), "-2 "),
        (
            format!("(call $publish 'out' {} '' '' '' 0 0)", zeros(600_000)).repeat(3),
            "-2 a call can publish",
        ),
        (repeated(63, &format!("(drop {PUBLISH})")) + "(call $disconnect 'a')", "0"),
        (
            repeated(64, &format!("(drop {PUBLISH})")) + "(call $disconnect 'a')",
            "-2 a call can publish",
        ),
        (format!("(call $disconnect {})", zeros(65_536)), "-2 a client ID must be at most"),
        (r"(call $disconnect '\ff')".into(), "-2 the client_id must be UTF-8"),
    ] {
        let answer = served(&text, ALL);
        assert!(answer.starts_with(said), "{text}: {answer}");
    }
}

#[test]
fn messages_and_disconnections_are_handed_out_in_order_when_the_call_ends() {
    let body = r"(call $publish 'out/a' 'x' '\01\00\00\00k\01\00\00\00v' 'text/plain' '7' 2 5)
        (call $disconnect 'pump') PASS";
    let mut bench = Bench::with(Timer, body, ALL);
    for _ in 0..2 {
        let ending = bench.call(&mut Event::new(Timer));
        let [SideEffect::Publish(message), SideEffect::Disconnect(client_id)] =
            &ending.side_effects[..]
        else {
            panic!("{ending:?}")
        };
        let texts = [Field::Topic, Field::Payload, Field::ContentType, Field::CorrelationData];
        assert_eq!(
            texts.map(|field| message.text(field).unwrap()),
            ["out/a", "x", "text/plain", "7"]
        );
        assert_eq!([Number::Qos, Number::Retain].map(|it| message.number(it)), [Some(2), Some(1)]);
        assert!(
            message
                .with_message(|it| it.properties.user_properties.iter().eq([("k", "v")]))
                .unwrap()
        );
        assert_eq!(client_id, "pump");
    }
}

#[test]
fn a_hook_cannot_cause_a_publish_loop_and_a_call_without_a_connection_has_no_attributes() {
    let tried = |hook: Hook, text, change: fn(&mut Event)| {
        let mut cause = event(hook);
        change(&mut cause);
        told(Bench::with(hook, &telling(text), ALL).call(&mut cause))
    };
    assert_has(&tried(Deliver, PUBLISH, |_| {}), "the deliver hook cannot publish");
    assert_has(&tried(Start, PUBLISH, |_| {}), "use timer");
    assert_has(&tried(Start, "(call $disconnect 'a')", |_| {}), "use timer");
    assert_has(&tried(Publish, PUBLISH, |it| it.author = Some("y".into())), "could cause a loop");
    assert_has(&tried(Publish, PUBLISH, |it| it.hops = 3), "could cause a loop");
    assert_eq!(tried(Publish, PUBLISH, |it| it.hops = 2), "0");
    assert_has(
        &tried(Timer, "(call $set_attribute 'a' 'b')", |it| it.attributes = None),
        "no connection",
    );
    assert_eq!(tried(Timer, "(call $attribute 'a')", |it| it.attributes = None), "-1");
}

#[test]
fn a_number_in_the_store_counts_in_windows_and_no_number_overflows() {
    let add = "(call $store_add 'n' 2L 10) (call $read RESULT 0 8) (call $gauge 'n' (i64.load 0))
        (call $count 'top' 0x7fff_ffff_ffff_ffffL) PASS";
    let mut bench = Bench::with(Timer, add, ALL);
    for (millis, sum) in [(0, 2), (9_999, 4), (1, 2)] {
        bench.pass_time(millis);
        assert_eq!(bench.call(&mut Event::new(Timer)).result, Ok(HookOutput::Pass));
        let metrics = bench.setup.shared_state.stats(false).metrics;
        assert_eq!((metrics["n"], metrics["top"]), (sum, i64::MAX));
    }
}

#[test]
fn the_result_of_one_call_is_not_there_for_the_next() {
    let body = cases(
        "PAYLOAD",
        &[("21", "(call $secret 'key') PASS")],
        &telling("(call $read RESULT 0 0)"),
    );
    let (mut bench, mut next) = (Bench::with(Publish, &body, ALL), Event::new(Publish));
    assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
    assert_eq!(told(bench.call(&mut next)), "0");
}

#[test]
fn a_flood_of_lines_is_counted_until_the_next_window_and_each_line_is_short_and_plain() {
    let flood = repeated(250, r"(drop (call $log 9 'a\0ab\1b[0m'))") + "PASS";
    let long = format!("(call $log -1 '{}') PASS", "x".repeat(2_000));
    let mut bench = Bench::with(Publish, &cases("PAYLOAD", &[("21", &flood)], &long), ALL);
    assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
    let lines = bench.lines();
    assert_eq!((lines.len(), &*lines[0]), (100, "a b [0m"));
    assert_has(&lines[99], "more than 100 lines in 10 s");
    for (millis, dropped) in [(9_999, 151), (1, 151)] {
        bench.pass_time(millis);
        bench.call(&mut Event::new(Publish));
        assert_eq!(bench.setup.shared_state.stats(false).log_dropped, dropped);
    }
    assert_eq!(bench.lines()[99], "x".repeat(1_024));
}
