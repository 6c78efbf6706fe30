//! Rules, sinks and bridges.

use broker_policy::Action;
use broker_policy::external_user::ExternalUser;
use operator_migration::Difference::{Different, Unsupported};
use serde_json::{Value, json};

use crate::*;

const CONF: &str = r#"
connectors {
  http.hook {url = "http://hook:8080/in?key=query-secret&by=${username}&v=1", headers {content-type = "application/x-www-form-urlencoded", Authorization = "Bearer hook-secret"}}
  pgsql.db {server = "db:5432", database = d, username = u, password = db-secret}
  kafka_producer.log {bootstrap_hosts = "k1:9092, k2:9092", authentication {mechanism = scram_sha_256, username = u, password = kafka-secret}}
  redis.cache {parameters {server = "cache:6379", password = redis-secret}}
  mqtt.cloud {server = "cloud:8883", proto_ver = v5, username = u, password = cloud-secret, ssl {enable = true, verify = verify_peer}}
  influxdb.old {server = "influx:8086"}
}
actions {
  http.hook {connector = hook, parameters {path = "/${clientid}", method = put, body = "${.payload}"}}
  pgsql.db {connector = db, parameters.sql = "INSERT INTO m (p) VALUES (${payload})"}
  kafka_producer.log {connector = log, parameters {topic = mqtt, message {key = "${.topic}", value = "${.}"}}}
  redis.cache {connector = cache, parameters.command_template = [SET, "${topic}", "${payload}"]}
  mqtt.cloud {connector = cloud, parameters {topic = "up/${topic}", qos = 1}}
  influxdb.old {connector = old}
}
sources.mqtt.down {connector = cloud, parameters {topic = "down/#", qos = 1}}
rule_engine.rules {
  all {
    sql = "SELECT * FROM \"t/#\""
    actions = ["http:hook", "pgsql:db", "kafka_producer:log", "redis:cache", "mqtt:cloud", "influxdb:old"
      {function = republish, args {topic = "copy/${topic}", qos = "${qos}", retain = true}}]
  }
  down {
    sql = "SELECT * FROM \"$bridges/mqtt:down\""
    actions = [{function = republish, args {topic = "cloud/${topic}"}}]
  }
  broken {sql = "SELECT FROM", actions = [{function = console}]}
  off {enable = false, sql = "SELECT * FROM \"a\"", actions = ["http:hook"]}
}"#;

fn specs(there: &Imported) -> Value {
    let all = there.manifests.integrations.iter().map(|it| it.to_json());
    all.map(|mut it| {
        let name = format!(
            "{} {}",
            it["kind"].as_str().unwrap(),
            it["metadata"]["name"].as_str().unwrap()
        );
        (name, it["spec"].take())
    })
    .collect()
}

#[test]
fn rules_bring_their_sinks_and_bridges_and_the_rest_is_reported() {
    let there = imported(&[("emqx.conf", CONF)]);
    let expected = json!({
        "/MqttRule all/actions/0/sink/path": "/in/${clientid}?by=${username}",
        "/MqttRule all/actions/0/sink/headers/content-type": "application/x-www-form-urlencoded",
        "/MqttRule all/actions/0/sink/body": "${payload}",
        "/MqttRule all/actions/1/sink/statement": "INSERT INTO m (p) VALUES (${payload})",
        "/MqttRule all/actions/2/sink/key": "${topic}",
        "/MqttRule all/actions/3/sink/command": ["SET", "${topic}", "${payload}"],
        "/MqttRule all/actions/4/bridge/topic": "up/${topic}",
        "/MqttRule all/actions/5/republish/qosFrom": "${qos}",
        "/MqttSink http-hook/http/url": "http://hook:8080",
        "/MqttSink pgsql-db/postgresql/address": "db:5432",
        "/MqttBridge mqtt-cloud/remote/address": "mqtts://cloud:8883",
        "/MqttBridge mqtt-down-in/topics/0/filter": "down/#",
        "/MqttBridge mqtt-down-in/topics/0/localPrefix": "cloud/",
    });
    assert_fields(&specs(&there), &expected);
    assert_eq!(there.manifests.integrations.len(), 7, "{}", there.report.render(9));
    assert_says(
        &there,
        Unsupported,
        &["connectors.influxdb.old.server", "rules.all.actions.6", "Correct the SQL"],
    );
    assert_says(&there, Difference::Different, &["without their MQTT 5 properties"]);
    assert!(!public_text(&there).contains("-secret"));
    let secret = &specs(&there)["MqttSink http-hook"]["http"]["querySecretRef"]["name"];
    assert_eq!(there.manifests.secrets[secret.as_str().unwrap()]["query"], b"key=query-secret&v=1");
}

#[test]
fn a_bridge_of_an_older_version_becomes_a_rule_with_a_sink() {
    let conf =
        r#"bridges.webhook.w {url = "http://hook/in", local_topic = "t/#", body = "${payload}"}"#;
    let specs = specs(&imported(&[("emqx.conf", conf)]));
    let rule = specs.as_object().unwrap().iter().find(|(name, _)| name.starts_with("MqttRule"));
    assert_fields(
        rule.unwrap().1,
        &json!({"/sql": "SELECT * FROM \"t/#\"", "/actions/0/sink/name": "http-w"}),
    );
    assert_eq!(specs["MqttSink http-w"]["http"]["url"], "http://hook");
}

/// An installation whose rule `r` has this SQL and one action, with the MQTT action and source `m`.
fn with_rule(sql: &str, action: &str, more: &str) -> Imported {
    let conf = format!(
        r#"connectors.mqtt.c.server = "cloud:1883"
        actions.mqtt.m {{connector = c, parameters.topic = up}}
        sources.mqtt.m {{connector = c, parameters.topic = down}}
        rule_engine.rules.r {{sql = {sql:?}, actions = [{action}]}}
        {more}"#
    );
    imported(&[("emqx.conf", &conf), ("acl.conf", "{allow, all}.")])
}

const REPUBLISH: &str = r#"{function = republish, args.topic = "out/${topic}"}"#;

#[test]
fn each_action_has_its_own_defaults() {
    let action =
        |sql, action| specs(&with_rule(sql, action, ""))["MqttRule r"]["actions"][0].take();
    assert_fields(
        &action("SELECT payload, clientid FROM \"t\"", "\"mqtt:m\""),
        &json!({"/bridge/qos": 1, "/bridge/payload": null}),
    );
    assert_fields(
        &action("SELECT topic, payload, flags.retain AS retain FROM \"t\"", REPUBLISH),
        &json!({"/republish/qos": 0, "/republish/retainFrom": "${retain}"}),
    );
    assert_fields(
        &action("SELECT * FROM \"t\"", REPUBLISH),
        &json!({"/republish/qosFrom": "${qos}", "/republish/retainFrom": null}),
    );
    // The dashboard writes the default.
    let explicit = r#"{function = republish, args {topic = out, retain = "${retain}"}}"#;
    let retain = |sql| action(sql, explicit)["republish"]["retainFrom"].take();
    assert_eq!(retain("FOREACH payload.all FROM \"t\""), json!(null));
    assert_eq!(retain("SELECT *, flags.retain AS retain FROM \"t\""), "${retain}");
}

#[test]
fn an_open_cluster_exposes_neither_dead_letters_nor_presence() {
    let there = with_rule("SELECT * FROM \"t\"", "\"mqtt:m\"", "");
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    let client = policy(&there).authorizer(Some(&name), "c");
    let topics = ["t", "dead-letter/r", "dead-letter/added-later", "$events/presence/c"];
    assert_eq!(topics.map(|it| client.allows(Action::Receive, it)), [true, false, false, false]);
}

#[test]
fn a_second_rule_on_a_source_and_a_rule_that_reads_its_own_output_are_reported() {
    let sql = "SELECT * FROM \"$bridges/mqtt:m\"";
    let second = format!("rule_engine.rules.s {{sql = {sql:?}, actions = [{REPUBLISH}]}}");
    assert_says(&with_rule(sql, REPUBLISH, &second), Unsupported, &["already has a bridge"]);
    let loops = ["#", "in/#"].map(|filter| {
        let there = with_rule(&format!("SELECT * FROM \"{filter}\""), REPUBLISH, "");
        there.report.render(9).contains("their own output")
    });
    assert_eq!(loops, [true, false]);
    let copy = r#"{function = republish, args.topic = "${topic}/copy"}"#;
    let loops = ["in/#", "in/+"].map(|filter| {
        let there = with_rule(&format!("SELECT * FROM '{filter}'"), copy, "");
        there.report.render(9).contains("their own output")
    });
    assert_eq!(loops, [true, false]);
}

#[test]
fn a_mysql_action_keeps_its_statement() {
    let more = r#"connectors.mysql.db {server = "db:3306", database = d, username = u, password = p}
        actions.mysql.db {connector = db, parameters.sql = "INSERT INTO m VALUES (${payload})"}"#;
    let expected = json!({
        "/MqttSink mysql-db/mysql/address": "db:3306",
        "/MqttRule r/actions/0/sink/statement": "INSERT INTO m VALUES (${payload})",
    });
    assert_fields(&specs(&with_rule("SELECT * FROM \"t\"", "\"mysql:db\"", more)), &expected);
}

#[test]
fn the_properties_of_a_republished_message_are_reported() {
    let action = r#"{function = republish, args {topic = u, user_properties = "${pub_props}"}}"#;
    let there = with_rule("SELECT * FROM \"t\"", action, "");
    assert_says(&there, Unsupported, &["republish.userProperties"]);
}

#[test]
fn a_rule_whose_loop_guard_names_the_rule_of_a_source_is_omitted() {
    let sql = "SELECT * FROM \"#\" -- don't loop\nWHERE clientid <> 'r'";
    let guarded = format!("rule_engine.rules.up {{sql = {sql:?}, actions = [\"mqtt:m\"]}}");
    let there = with_rule("SELECT * FROM \"$bridges/mqtt:m\"", REPUBLISH, &guarded);
    assert!(specs(&there)["MqttRule up"].is_null());
    assert_says(&there, Unsupported, &["the bridge's client ID"]);
}

#[test]
fn a_rule_that_could_read_dead_letters_skips_them_or_is_omitted() {
    let guard = "NOT (coalesce(topic, 'none') =~ 'dead-letter/+')";
    for (sql, expected) in [
        ("SELECT * FROM 'a/#'", Some("SELECT * FROM 'a/#'")),
        ("SELECT * FROM '#' -- where 1", Some("SELECT * FROM '#' WHERE GUARD -- where 1")),
        (
            "SELECT 'where' AS w FROM '+/+' where(qos = 1) OR w = 'where';",
            Some("SELECT 'where' AS w FROM '+/+' where GUARD AND ((qos = 1) OR w = 'where');"),
        ),
        (
            "SELECT * FROM '#' -- ä\nWHERE qos = 1 -- one",
            Some("SELECT * FROM '#' -- ä\nWHERE GUARD AND (qos = 1) -- one"),
        ),
        ("SELECT payload.a AS topic FROM '#'", None),
        ("SELECT payload.a AS -- new\ntopic.a FROM '#'", None),
    ] {
        let there = with_rule(sql, "\"mqtt:m\"", "");
        let expected = expected.map(|it| it.replace("GUARD", guard));
        assert_eq!(specs(&there)["MqttRule r"]["sql"], json!(expected));
        assert_eq!(there.report.render(9).contains("rename that alias"), expected.is_none());
    }
}

#[test]
fn every_rule_that_reads_dropped_messages_skips_the_rejected_ones() {
    for source in
        ["$events/message_dropped", "$events/message/dropped", "$events/#", "#', '$events/+"]
    {
        let there = with_rule(&format!("SELECT * FROM '{source}'"), "\"mqtt:m\"", "");
        let sql = specs(&there)["MqttRule r"]["sql"].to_string();
        assert!(sql.contains("OR reason = 'no_subscribers')"), "{sql}");
        assert_says(&there, Different, &["no event for a dropped will"]);
    }
    let there = with_rule("SELECT 1 AS reason FROM '$events/message_dropped'", "\"mqtt:m\"", "");
    assert_says(&there, Unsupported, &["the field reason"]);
}

#[test]
fn a_wildcard_that_misses_the_delivery_events_is_reported() {
    for (sources, expected) in [
        ("'$events/#'", true),
        ("'$events/#', '$events/message_delivered', '$events/message_acked'", false),
        ("'$events/client_connected'", false),
        ("'#'", false),
    ] {
        let report = with_rule(&format!("SELECT * FROM {sources}"), REPUBLISH, "").report.render(9);
        assert_eq!(report.contains("A wildcard does not select"), expected, "{sources}");
    }
}

#[test]
fn large_event_payloads_and_forwarded_dollar_topics_are_reported() {
    let same = r#"{function = republish, args.topic = "${topic}"}"#;
    let bridge = r#"bridges.mqtt.b {server = "a:1", egress {local.topic = "$aws/#", remote.topic = "${topic}"}}"#;
    for (source, action, more, expected) in [
        ("t", same, "", [false, false]),
        ("$events/message_acked", REPUBLISH, "", [true, false]),
        ("$thing/#", REPUBLISH, "", [false, false]),
        ("$thing/#", same, "", [false, true]),
        ("t", REPUBLISH, bridge, [false, true]),
    ] {
        let report = with_rule(&format!("SELECT * FROM '{source}'"), action, more).report.render(9);
        assert_eq!(["over 64 KiB", "cannot start a topic"].map(|it| report.contains(it)), expected);
    }
}

#[test]
fn two_bridges_with_the_same_name_are_an_error() {
    let conf = format!(
        r#"connectors.mqtt {{a.server = "a:1883", s-in.server = "b:1883"}}
        sources.mqtt.s {{connector = a, parameters.topic = down}}
        actions.mqtt.m {{connector = s-in, parameters.topic = up}}
        rule_engine.rules.down {{sql = "SELECT * FROM '$bridges/mqtt:s'", actions = [{REPUBLISH}]}}
        rule_engine.rules.up {{sql = "SELECT * FROM 't'", actions = ["mqtt:m"]}}"#
    );
    assert!(error(&[("emqx.conf", conf)]).contains("has the same name"));
}

#[test]
fn a_sink_and_an_authenticator_with_the_same_name_keep_their_own_passwords() {
    let more = r#"connectors.mysql.1 {server = "db:3306", database = d, password = sink}
        actions.mysql.db {connector = 1, parameters.sql = "INSERT INTO m VALUES (${payload})"}
        authentication {backend = mysql, server = "db:3306", database = d, password = login, query = "SELECT password FROM u WHERE name = ${username}"}"#;
    let there = with_rule("SELECT * FROM 't'", "\"mysql:db\"", more);
    let users =
        [spec(&there)["authentication"][0].take(), specs(&there)["MqttSink mysql-1"].take()];
    let passwords = users.map(|it| {
        let name = it["mysql"]["credentialsSecretRef"]["name"].as_str().unwrap();
        there.manifests.secrets[name]["password"].clone()
    });
    assert_eq!(passwords, [&b"login"[..], b"sink"]);
}

#[test]
fn a_server_with_the_scheme_mqtts_is_not_reached_in_plaintext() {
    let there = with_rule(
        "SELECT * FROM 't'",
        "\"mqtt:m\"",
        r#"connectors.mqtt.c.server = "mqtts://a:8883""#,
    );
    assert_eq!(specs(&there)["MqttBridge mqtt-c"]["remote"]["address"], "mqtts://a:8883");
}
