//! The report lists every setting, and calls it translated only if it affects the manifests.

use operator_migration::Difference::{Different, Translated, Unsupported, Wider};

use crate::*;

const TLS: &str =
    "listeners.ssl.default.ssl_options {verify = verify_peer, fail_if_no_peer_cert = true}";

/// Real settings, each with two values.
const SETTINGS: &str = "
    mqtt.idle_timeout 5s 20s
    mqtt.idle_timeout 1h infinity
    mqtt.max_topic_levels 0 300
    mqtt.max_topic_alias 70000 80000
    mqtt.session_expiry_interval 0s 1s
    mqtt.max_session_expiry_interval 1m 2m
    mqtt.max_subscriptions 2000000 infinity
    mqtt.max_inflight 70000 80000
    retainer.backend.max_retained_messages 2000000000 3000000000
    mqtt.max_packet_size 1KB 2MB
    mqtt.max_clientid_len 100 200
    mqtt.max_topic_levels 10 20
    mqtt.max_topic_alias 5 10
    mqtt.max_qos_allowed 1 2
    mqtt.retain_available true false
    mqtt.wildcard_subscription true false
    mqtt.shared_subscription true false
    mqtt.shared_subscription_strategy sticky round_robin
    mqtt.exclusive_subscription true false
    mqtt.ignore_loop_deliver true false
    mqtt.strict_mode true false
    mqtt.server_keepalive 30 60
    mqtt.keepalive_multiplier 2 3
    mqtt.retry_interval 10s 20s
    mqtt.use_username_as_clientid true false
    mqtt.peer_cert_as_username cn dn
    mqtt.session_expiry_interval 1h 3h
    mqtt.max_session_expiry_interval 1h 3h
    mqtt.message_expiry_interval 1h 3h
    mqtt.max_awaiting_rel 10 20
    mqtt.await_rel_timeout 10s 20s
    mqtt.max_subscriptions 10 20
    mqtt.upgrade_qos true false
    mqtt.max_inflight 10 20
    mqtt.max_mqueue_len 100 200
    mqtt.mqueue_store_qos0 true false
    listeners.tcp.default.bind 1884 1885
    listeners.tcp.default.enable true false
    listeners.tcp.default.enable_authn true false
    listeners.tcp.default.max_connections 100 200
    listeners.tcp.default.max_conn_rate 100 200
    listeners.tcp.default.messages_rate 100 200
    listeners.tcp.default.proxy_protocol true false
    listeners.tcp.default.acceptors 4 8
    listeners.ssl.default.ssl_options.verify verify_none verify_peer
    listeners.ssl.default.ssl_options.depth 1 2
    listeners.ssl.default.ssl_options.versions tlsv1.1 tlsv1.2
    listeners.tcp.default.mountpoint a b
    listeners.tcp.default.zone a b
    listeners.ws.default.websocket.mqtt_path a b
    listeners.ws.default.websocket.check_origin_enable true false
    authorization.no_match allow deny
    authorization.deny_action ignore disconnect
    authorization.cache.ttl 1m 2m
    retainer.enable true false
    retainer.max_payload_size 1KB 2KB
    retainer.msg_expiry_interval 1h 2h
    retainer.backend.max_retained_messages 10 20
    delayed.enable true false
    delayed.max_delayed_messages 10 20
    flapping_detect.enable true false
    durable_sessions.enable true false
    sys_topics.sys_event_messages.client_connected true false
    sys_topics.sys_msg_interval 1m 2m
";

#[test]
fn every_setting_is_listed_and_no_translated_one_is_ignored() {
    let mut wrong = Vec::new();
    for line in SETTINGS.trim().lines() {
        let words = Vec::from_iter(line.split_whitespace());
        let item = format!("`emqx.conf:2 {}`", words[0]);
        let [one, other] = [words[1], words[2]].map(|value| {
            let conf = format!("authentication = [{BUILT_IN}], {TLS}\n{} = {value}", words[0]);
            let there = try_import(&[("emqx.conf", &*conf), ("acl.conf", "")], true).unwrap();
            if !there.report.render(usize::MAX).contains(&item) {
                wrong.push(format!("{item} = {value} is not listed"));
            }
            let is_translated = there.report.bullets(Translated, usize::MAX).contains(&item);
            is_translated.then(|| json!([there.manifests.cluster, there.manifests.acls]))
        });
        if one.is_some() && one == other {
            wrong.push(format!("{item} has no effect"));
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn each_dropped_restriction_of_a_listener_is_listed() {
    let conf = "listeners.tcp.default {mountpoint = a, access_rules = [\"deny all\"]}";
    let there = try_import(&[("emqx.conf", conf)], true).unwrap();
    assert_says(&there, Wider, &["default.mountpoint", "default.access_rules"]);
}

#[test]
fn an_obsolete_tls_version_and_a_malformed_api_key_are_reported_as_unsupported() {
    let conf = "listeners.ssl.default.ssl_options.versions = [tlsv1.2, tlsv1]\napi_key.bootstrap_file = keys";
    let there = imported(&[("emqx.conf", conf), ("keys", "a:b\nc:d:e:f")]);
    assert_says(&there, Unsupported, &["only TLS 1.2 and 1.3", "keys:2"]);
}

#[test]
fn an_optional_certificate_and_a_renamed_rule_are_reported_as_different() {
    let conf = "listeners.ssl.default.ssl_options.verify = verify_peer
        rule_engine.rules {rule_a.enable = false, b.sql = \"SELECT * FROM t WHERE clientid = 'rule_a'\"}";
    let there = imported(&[("emqx.conf", conf)]);
    assert_says(
        &there,
        Different,
        &["no longer request a client certificate", "now named rule-a-"],
    );
}

#[test]
fn the_settings_of_a_rejected_object_are_not_translated() {
    let conf = r#"connectors.mqtt.c.server = "no host"
        actions.mqtt.m {connector = c, parameters.topic = up}
        rule_engine.rules.r {sql = "SELECT * FROM t", actions = ["mqtt:m"]}"#;
    let there = imported(&[("emqx.conf", &conf.replace("FROM t", r#"FROM \"t\""#))]);
    assert_says(&there, Unsupported, &["would reject", "connectors.mqtt.c.server"]);
    assert!(!there.report.bullets(Translated, 99).contains("connectors.mqtt.c"));
}

#[test]
fn an_unread_user_file_is_listed_and_keeps_the_cluster_closed() {
    let users = "user_id,password\npump,pw";
    for (name, is_listed) in [("more.csv", true), ("auth-built-in-db-bootstrap.csv", false)] {
        let there = imported(&[("emqx.conf", ""), (name, users)]);
        assert_eq!(there.report.bullets(Unsupported, 9).contains(name), is_listed);
        assert_eq!(spec(&there)["authentication"].is_null(), is_listed);
    }
    let conf = format!("authentication = {BUILT_IN}");
    let there = imported(&[("emqx.conf", &conf), ("users.csv", users), ("more.csv", users)]);
    let list = there.report.bullets(Unsupported, 9);
    assert!(list.contains("more.csv") && !list.contains("users.csv"), "{list}");
}

#[test]
fn an_untranslated_feature_that_can_reject_a_client_or_message_stops_the_import() {
    for (conf, setting) in [
        ("retainer.enable = false", "retainer.enable"),
        ("plugins.states = [{name_vsn = a, enable = true}]", "plugins.states.1"),
        ("authentication {mechanism = jwt, secret = s, precondition = a}", "precondition"),
    ] {
        let error = error(&[("emqx.conf", conf)]);
        assert!(error.contains(setting) && error.contains("--accept-wider"), "{error}");
    }
}

#[test]
fn defaults_that_are_not_carried_over_are_in_the_guide_and_reported_only_if_set() {
    let guide = include_str!("../../../../docs/migrate/emqx.md");
    let (_, section) = guide.split_once("\n## Defaults\n").unwrap();
    let report = imported(&[("emqx.conf", "")]).report.render(9);
    for subject in
        ["32 topic", "QoS 0", "million retained", "another username", "$delayed/", "dead-letter/"]
    {
        assert!(section.contains(subject) && !report.contains(subject), "{subject}");
    }
    let there = imported(&[("emqx.conf", "mqtt {mqueue_store_qos0 = true, max_mqueue_len = 99}")]);
    assert_says(&there, Different, &["mqtt.mqueue_store_qos0", "mqtt.max_mqueue_len"]);
}

#[test]
fn surprising_behaviour_changes_are_reported_as_different() {
    let service = r#"authentication {backend = http, url = "http://a", headers.key = "${KEY}"}"#;
    let chain =
        r#"authentication = [{mechanism = jwt, secret = s}, {backend = http, url = "http://a"}]"#;
    let webhook = r#"bridges.http.h {url = "http://a/${topic}", local_topic = t}"#;
    let deny = r#"{deny, {user, "Pump_1"}, publish, ["a"]}."#;
    let compose = "services: {emqx: {image: emqx}}";
    for (file, expected) in [
        (("emqx.conf", service), "receive an unknown ${…} as it is"),
        (("emqx.conf", chain), "deny an empty password"),
        (("emqx.conf", chain), "is_superuser is ignored"),
        (("emqx.conf", chain), "also restricts a superuser"),
        (("emqx.conf", webhook), "percent-encoded"),
        (
            ("emqx.conf", "mqtt.upgrade_qos = true, zones.default.mqtt.upgrade_qos = false"),
            "zone overrides",
        ),
        (("acl.conf", r#"{allow, all, all, ["${username}/a"]}."#), "whose names contain /"),
        (("acl.conf", deny), "`Pump_1 (pump-1-"),
        (("compose.yaml", compose), "does not mount them"),
    ] {
        assert_says(&imported(&[("emqx.conf", ""), file]), Different, &[expected]);
        assert!(!imported(&[("emqx.conf", "")]).report.render(9).contains(expected));
    }
}

#[test]
fn a_disabled_quic_listener_and_a_missing_bootstrap_file_are_listed_once() {
    let conf = format!(
        "listeners.quic {{a.enable = false, b.enable = true}}, authentication = {BUILT_IN}"
    );
    let report = imported(&[("emqx.conf", &conf)]).report;
    for (item, expected) in [
        ("quic.a.enable", Translated),
        ("quic.b.enable", Unsupported),
        ("bootstrap_file", Unsupported),
    ] {
        assert!(report.bullets(expected, 99).contains(item), "{item}");
        assert_eq!(report.render(99).matches(item).count(), 1, "{item}");
    }
}

#[test]
fn a_deployment_setting_has_its_own_line_even_if_its_name_comes_earlier() {
    let compose = "services:
  db:
    restart: always
    environment: [EMQX_MQTT__MAX_INFLIGHT=1]
  emqx-1:
    image: emqx:5.8
    labels: {restart: weekly}
    restart: always
    environment:
    - EMQX_MQTT__MAX_INFLIGHT=5";
    let there = imported(&[("compose.yaml", compose)]);
    assert_says(&there, Different, &["compose.yaml:8 restart"]);
    assert_says(&there, Translated, &["compose.yaml:10 mqtt.max_inflight"]);
    let resource = "kind: Deployment
spec:
  replicas: 1
  nodeName: a
---
kind: EMQX
spec:
  replicantTemplate:
    spec:
      nodeName: b
  coreTemplate:
    spec:
      replicas: 3
      nodeName: c";
    let there = imported(&[("emqx.yaml", resource)]);
    assert_says(&there, Different, &["emqx.yaml:10 nodeName", "emqx.yaml:14 nodeName"]);
    assert_says(&there, Translated, &["emqx.yaml:13"]);
}

#[test]
fn a_changed_limit_is_reported_as_different() {
    for setting in [
        "listeners.tcp.default.max_connections = 10000001",
        "listeners.tcp.default.max_conn_rate = 1000001",
        "mqtt.max_mqueue_len = 31",
    ] {
        let report = imported(&[("emqx.conf", setting)]).report.bullets(Different, usize::MAX);
        let mut entries = report.lines().filter(|line| line.contains("outside Dunlin's range"));
        assert!(entries.next().is_some(), "{setting}\n{report}");
    }
    let unlimited = "listeners.tcp.default {max_connections = infinity, max_conn_rate = infinity}";
    assert!(!imported(&[("emqx.conf", unlimited)]).report.render(99).contains("Dunlin's range"));
}

#[test]
fn the_report_begins_with_the_settings_that_lock_clients_out() {
    for (conf, item) in [
        (format!("authentication = [{BUILT_IN}, {{backend = mongodb}}]"), "authentication.2"),
        (format!("authentication = {BUILT_IN}, mqtt.clientid_override = username"), "_override"),
        ("listeners.ssl.default.ssl_options.certfile = missing.crt".to_owned(), "certfile"),
        (
            r#"authentication {backend = mysql, server = s, database = d, query = "${username}"}"#
                .to_owned(),
            "have a password",
        ),
    ] {
        let there = imported(&[("emqx.conf", &conf), ("users.csv", "user_id,password\nann,pw")]);
        assert_says(&there, Difference::LostAccess, &[item]);
    }
}
