//! Tests of rendering MQTT messages and Redis, Kafka and HTTP requests.

use broker_integration_spec::{Request, Rule};
use broker_sql::Context;

use crate::{assert_refused, compile, message, request, spec, with};

fn sent(action: &str, payload: &str) -> Result<String, String> {
    let rows =
        compile(&spec(action)).unwrap().dry_run(&message(payload), &Context::default()).unwrap();
    rows[0].actions[0].clone().map_err(|error| error.to_string())
}

fn topic(template: &str, value: &str) -> Result<String, String> {
    sent(&format!("bridge = {{ name = 'up', topic = '{template}', payload = '' }}"), &with(value))
}

#[test]
fn a_republish_defaults_to_the_row_at_qos_1() {
    let row = r#"{"v":"x","new_topic":"x","qos":2,"topic":"a/b"}"#;
    assert_eq!(
        sent("republish.topic = 'b'", &with("x")).unwrap(),
        format!("topic b, QoS 1\n{row}")
    );
    let action = "bridge = { name = 'up', topic = '$aws/${topic}', qos = '${qos}', retain = '${v}', payload = '${id}', user_properties.n = '${v}' }";
    assert_eq!(
        sent(action, r#"{"v":true}"#).unwrap(),
        "topic $aws/a/b, QoS 2, retained\nn: true\n7"
    );
    assert_refused(sent(action, &with("yes")), "retain: ${v} must be one of");
    assert_refused(sent(action, &with("\0")), "user property n");
}

#[test]
fn only_a_topic_field_may_add_topic_levels() {
    assert_refused(topic("b/${v}", "c/d"), "add levels");
    assert_eq!(topic("b/${new_topic}", "c/d").unwrap(), "topic b/c/d, QoS 1");
    assert_eq!(topic("${v}", "c/d").unwrap(), "topic c/d, QoS 1");
}

#[test]
fn a_value_cannot_inject_a_wildcard_or_a_reserved_topic() {
    for value in ["+", "a#", "", "a\0", "\u{ffff}", &"a".repeat(65_536)] {
        assert_refused(topic("b/${v}", value), "topic");
    }
    for (template, value) in
        [("${v}/a", "$SYS"), ("${v}", "$delayed/1/a"), ("$delayed/1/${v}", "$SYS")]
    {
        assert_refused(topic(template, value), "start the topic with $");
    }
    assert_refused(sent("republish.topic = 'b/${v}'", "{}"), "missing");
}

#[test]
fn a_value_is_one_argument_for_redis_unless_it_stands_for_a_whole_hash() {
    let redis = |words, payload| {
        sent(&format!("sink = {{ name = 'redis', command = [{words}] }}"), payload)
    };
    assert_eq!(redis("'SET', 'k', '${v}'", r#"{"v":"a b"}"#).unwrap(), r#""SET" "k" "a b""#);
    assert_eq!(
        redis("'HSET', 'k', 'f', '${v}'", r#"{"v":[1,2,3]}"#).unwrap(),
        r#""HSET" "k" "f" "[1,2,3]""#
    );
    for payload in [r#"{"v":["a",1]}"#, r#"{"v":{"a":1}}"#] {
        assert_eq!(redis("'hset', 'k', '${v}'", payload).unwrap(), r#""hset" "k" "a" "1""#);
    }
    assert_refused(redis("'HSET', 'k', '${v}'", r#"{"v":1}"#), "neither a map");
}

#[test]
fn a_kafka_record_has_a_legal_topic_and_the_publisher_as_its_key() {
    let action = "sink = { name = 'kafka', topic = '${v}', value = '${id}', headers.q = '${qos}' }";
    assert_eq!(sent(action, &with("t")).unwrap(), "topic t, key pump\nq: 2\n7");
    for value in ["a/b", "..", "__consumer_offsets"] {
        assert_refused(sent(action, &with(value)), "Kafka topic");
    }
}

#[test]
fn a_value_stays_in_its_segment_parameter_and_header() {
    let action =
        "sink = { name = 'http', method = 'get', path = 'd/${v}?q=${v}', headers.X-V = '${v}' }";
    assert_eq!(
        sent(action, &with("a/?&é")).unwrap(),
        "GET /d/a%2F%3F%26%C3%A9?q=a%2F%3F%26%C3%A9\nx-v: a/?&é"
    );
    for (value, reason) in
        [("..", "segment"), ("../a", "segment"), ("", "empty"), ("a\r\nb: c", "header x-v")]
    {
        assert_refused(sent(action, &with(value)), reason);
    }
    let form = "sink = { name = 'http', body = 'v=${v}', headers.Content-Type = 'application/x-www-form-urlencoded' }";
    assert!(sent(form, &with("a&b=c")).unwrap().ends_with("\nv=a%26b%3Dc"));
}

#[test]
fn the_content_type_follows_the_body() {
    let rule = compile(&spec("sink = { name = 'http', body = '${v}' }")).unwrap();
    for (value, expected) in [("{}", "application/json"), ("hot", "text/plain; charset=utf-8")] {
        let Request::Http(http) = request(&rule, &with(value)) else { panic!("no HTTP") };
        assert_eq!((http.content_type, http.is_path_fixed), (expected, true));
    }
}

#[test]
fn a_bad_action_is_refused_with_its_key() {
    for (action, advice) in [
        ("sink.name = 'other'", "rule \"r\", actions[0].sink.name: there is no sink \"other\""),
        ("bridge = { name = 'down', topic = 'a' }", "bridge.name: there is no bridge"),
        ("republish = {}", "republish.topic: use a topic"),
        ("republish.topic = 'a/#'", "republish.topic: use a topic"),
        ("republish.topic = '$SYS/a'", "must not start with $"),
        ("republish.topic = '$delayed/1/a'", "must not start with $"),
        ("republish = { topic = 'a', qos = 3 }", "qos: use 0, 1, 2"),
        ("republish = { topic = 'a', payload = 'a ${w}' }", "payload: line 1, column 3"),
        ("sink = { name = 'redis', statement = 'a' }", "type redis supports only command"),
        ("sink = { name = 'redis', command = ['${v}'] }", "fixed name"),
        ("sink = { name = 'redis', command = ['SET a b'] }", "fixed name"),
        ("sink = { name = 'redis', command = ['select', '1'] }", "not SELECT"),
        ("sink = { name = 'redis', command = ['EVAL', 'return ${v}', '0'] }", "not in its text"),
        ("sink.name = 'kafka'", "sink.topic: use 1 to 249"),
        ("sink = { name = 'http', path = 'a b' }", "percent-encode"),
        ("sink = { name = 'http', headers.Host = '${v}' }", "remove host"),
        ("sink = { name = 'http', headers.'a b' = '1' }", "sink.headers: use letters"),
    ] {
        assert_refused(compile(&spec(action)), advice);
    }
}

#[test]
fn a_dry_run_needs_no_sink() {
    for (keys, expected) in [
        ("statement = 'CALL p(${id})'", "CALL p($1)\nparameters: 7"),
        ("statement = 'CALL p(\"${id}\")'", "CALL p(?)\nparameters: 7"),
        ("topic = 't', key = '', value = 'a'", "topic t, no key\na"),
        ("body = 'a'", "POST\na"),
    ] {
        let rule =
            Rule::compile_for_dry_run(&spec(&format!("sink = {{ name = 's', {keys} }}")), |_| None)
                .unwrap();
        let rows = rule.dry_run(&message("{}"), &Context::default()).unwrap();
        assert_eq!(rows[0].actions, [Ok(expected.to_owned())]);
    }
}

#[test]
fn a_sample_event_gets_its_client_and_its_payload_overrides_made_up_fields() {
    let sql = r#"SELECT clientid, reason, proto_ver FROM "$events/client/disconnected""#.into();
    let rule = broker_config::RuleSpec { sql, ..Default::default() };
    let rule = Rule::compile_for_dry_run(&rule, |_| None).unwrap();
    let (topic, given) = (&*rule.sample_topic(), message(r#"{"reason": "kicked"}"#));
    let sample = broker_sql::Message { topic, client_id: "c", ..given };
    let trial = rule.run_sample(&sample, &Context::default()).unwrap();
    assert_eq!(trial.rows[0].text, r#"{"clientid":"c","reason":"kicked","proto_ver":5}"#);
    assert!(trial.passes() && !rule.run_sample(&given, &Context::default()).unwrap().passes());
}

#[test]
fn a_sample_event_has_the_connection_and_publisher_fields_of_a_live_one() {
    for (event, field) in [
        ("client_connected", "sockname"),
        ("client_connected", "conn_props"),
        ("message_delivered", "from_clientid"),
    ] {
        let sql = format!(r#"SELECT is_null({field}) AS is_missing FROM "$events/{event}""#);
        let rule = broker_config::RuleSpec { sql, ..Default::default() };
        let rule = Rule::compile_for_dry_run(&rule, |_| None).unwrap();
        let sample = broker_sql::Message { topic: &rule.sample_topic(), ..message("{}") };
        let trial = rule.run_sample(&sample, &Context::default()).unwrap();
        assert_eq!(trial.rows[0].text, r#"{"is_missing":false}"#, "{field}");
    }
}

#[test]
fn a_kafka_record_gets_one_valid_trace_context() {
    use broker_integration_spec::{KafkaRecord, Request, trace_context};
    let parent = format!("00-{:032x}-{:016x}-01", 1, 2);
    let (topic, key, headers, value) = Default::default();
    let mut request =
        Request::Kafka(KafkaRecord { topic, is_topic_fixed: true, key, headers, value });
    for (parent, state) in [("00-1-2-01", "a=1"), (&parent, "a=2"), (&parent, "a=3")] {
        request.add_trace_context(&trace_context(|it| {
            Some(if it == "traceparent" { parent } else { state })
        }));
    }
    let Request::Kafka(record) = request else { panic!() };
    assert_eq!(
        record.headers,
        [("traceparent".into(), parent.into()), ("tracestate".into(), "a=2".into())]
    );
}
