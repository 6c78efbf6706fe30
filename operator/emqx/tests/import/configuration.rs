//! The layers of the configuration, listeners, limits and the report.

use operator_migration::Difference::{Different, Translated, Unsupported, Wider};
use serde_json::json;

use crate::*;

#[test]
fn emqx_defaults_are_carried_over_or_reported() {
    let there = imported(&[("emqx.conf", "")]);
    let expected = json!({
        "/sessions/inflightMax": 32,
        "/sessions/queuedMessagesMax": 1_000,
        "/sessions/expiryMax": "4294967295s",
        "/brokerConfig/sessions/mqtt3_expiry_seconds": 7_200,
        "/brokerConfig/sessions/subscriptions_max": 1_000_000,
        "/brokerConfig/delayed/seconds_max": 4_294_967,
        "/brokerConfig/mqtt/connect_timeout_seconds": 15,
        "/brokerConfig/mqtt/keep_alive_max_seconds": 0,
        "/brokerConfig/mqtt/packet_bytes_max": 1 << 20,
        "/brokerConfig/mqtt/emqx_compatibility": true,
        "/policy/defaultAccess/publish": "Allow",
    });
    assert_fields(&spec(&there), &expected);
    let ports = there.manifests.cluster.spec.listeners.iter().map(|it| it.port);
    assert_eq!(Vec::from_iter(ports), [1883, 8883, 8083, 8084]);
    assert_says(&there, Different, &["docs/migrate/emqx.md#defaults"]);
}

#[test]
fn each_way_to_write_hocon_gives_the_same_manifests() {
    let plain = "mqtt.max_packet_size = 2MB\nmqtt.session_expiry_interval = 90m\nlisteners.tcp.default.bind = 1884\n";
    let expected = spec(&imported(&[("emqx.conf", plain)]));
    assert_fields(
        &expected,
        &json!({"/brokerConfig/mqtt/packet_bytes_max": 2 << 20, "/listeners/0/port": 1884}),
    );
    for variant in [
        &format!("\u{FEFF}{}", plain.replace('\n', "\r\n")),
        r#"{"mqtt": {"max_packet_size": "2048KB", "session_expiry_interval": "1h30m"}, "listeners": {"tcp": {"default": {"bind": "0.0.0.0:1884"}}}}"#,
        "mqtt { max_packet_size: 1KB } # old\n// newer\nmqtt {\n max_packet_size = \"\"\"2mb\"\"\",\n}\ninclude \"more.conf\"",
        "size = 2MB\nmqtt.max_packet_size = ${size}\ninclude required(\"/opt/emqx/etc/more.conf\")",
    ] {
        let more = plain.split_once('\n').unwrap().1;
        assert_eq!(
            spec(&imported(&[("emqx.conf", variant), ("more.conf", more)])),
            expected,
            "{variant}"
        );
    }
}

#[test]
fn variables_override_the_file_which_overrides_the_dashboard() {
    let files = [
        (
            "data/configs/cluster.hocon",
            "mqtt {max_inflight = 1, max_mqueue_len = 100, max_packet_size = 10KB}",
        ),
        (
            "etc/emqx.conf",
            "mqtt {max_inflight = 2, max_mqueue_len = 200}\nauthentication = [{mechanism = password_based, backend = http, url = \"http://old/\"}]",
        ),
    ];
    let env =
        "export EMQX_MQTT__MAX_INFLIGHT=3 # three\r\nEMQX_AUTHENTICATION__1__URL='http://new/'\r\n";
    let compose = "services:\n  db: {image: postgres}\n  broker:\n    image: emqx/emqx:5.8.0\n    environment:\n      \
        - EMQX_MQTT__MAX_INFLIGHT=${WINDOW}\n      - EMQX_AUTHENTICATION__1__URL=http://${HOST:-new}/\n";
    let expected = json!({
        "/sessions/inflightMax": 3,
        "/sessions/queuedMessagesMax": 200,
        "/brokerConfig/mqtt/packet_bytes_max": 10_240,
        "/authentication/0/httpTemplate/url": "http://new/",
    });
    for (more, place) in [
        (&[("emqx.env", env)][..], "emqx.env:1"),
        (&[("compose.yaml", compose), (".env", "WINDOW=3")], "compose.yaml:6"),
    ] {
        let there = imported(&[&files, more].concat());
        assert_fields(&spec(&there), &expected);
        assert_says(&there, Translated, &[&format!("{place} mqtt.max_inflight")]);
    }
    assert!(
        error(&[("compose.yaml", compose)])
            .contains("compose.yaml:6: mqtt.max_inflight depends on a variable")
    );
}

#[test]
fn a_custom_resource_imports_its_replica_count_its_service_and_the_users_of_its_secret() {
    let yaml = r#"apiVersion: apps.emqx.io/v2beta1
kind: EMQX
spec:
  image: emqx:5.8
  config:
    data: |
      authentication = [{mechanism = password_based, backend = built_in_database, bootstrap_file = "/users/all.json"}]
      flapping_detect.enable = true
  coreTemplate:
    spec:
      replicas: 5
      extraVolumes: [{name: users, secret: {secretName: users}}]
      extraVolumeMounts: [{name: users, mountPath: /users}]
  listenersServiceTemplate: {spec: {type: LoadBalancer}}
---
kind: Secret
metadata: {name: users}
data:
  all.json: |
    W3sidXNlcl9pZCI6ICJwdW1wIiwg
    InBhc3N3b3JkIjogInB3In1d
"#;
    let there = imported(&[("emqx.yaml", yaml)]);
    assert_fields(
        &spec(&there),
        &json!({"/replicas": 5, "/listeners/0/service/type": "LoadBalancer"}),
    );
    assert!(has_password(&there, "pump", "pw"));
    assert_says(&there, Unsupported, &["emqx.yaml:8 flapping_detect.enable"]);
}

#[test]
fn the_report_lists_each_setting_once_with_its_line() {
    let settings = [
        ("mqtt.max_inflight", "5", Translated),
        ("node.cookie", "cookie-secret", Different),
        ("listeners.quic.default.bind", "14567", Unsupported),
        ("gateway.coap.enable", "true", Unsupported),
        ("cluster.links.name", "us", Unsupported),
        ("never.heard", "of", Unsupported),
    ];
    let conf = settings.map(|(key, value, _)| format!("{key} = {value}\n")).concat();
    let there = imported(&[("emqx.conf", &conf)]);
    let text = public_text(&there);
    for (line, (key, _, kind)) in (1..).zip(settings) {
        assert_says(&there, kind, &[&format!("emqx.conf:{line} {key}")]);
        assert_eq!(text.matches(&format!(" {key}`")).count(), 1, "{key}");
    }
    assert!(!text.contains("cookie-secret"));
}

#[test]
fn a_listener_with_a_restriction_that_dunlin_lacks_is_omitted_unless_the_user_accepts_it() {
    for restriction in [
        "mountpoint = \"t/\"",
        "access_rules = [\"deny 10.0.0.0/8\"]",
        "zone = z",
        "bind = \"127.0.0.1:1883\"",
    ] {
        let files = [("emqx.conf", format!("listeners.tcp.default.{restriction}"))];
        for accepts_wider in [false, true] {
            let there = try_import(&files, accepts_wider).unwrap();
            let has_it = there.manifests.cluster.spec.listeners.iter().any(|it| it.port == 1883);
            assert_eq!(has_it, accepts_wider, "{restriction}");
            assert_says(&there, if accepts_wider { Wider } else { Unsupported }, &["emqx.conf:1"]);
        }
    }
}

#[test]
fn the_import_stops_if_it_cannot_avoid_widening_access() {
    for setting in [
        "mqtt.retain_available = false",
        "exhook.servers = [{name = a}]",
        "mqtt.use_username_as_clientid = true",
        "mqtt.max_clientid_len = 22",
        r#"authentication {backend = redis, server = r, cmd = "HMGET mqtt_user:${username} password"}"#,
    ] {
        let files = [("emqx.conf", format!("\n{setting}"))];
        let error = error(&files);
        assert!(error.contains("emqx.conf:2") && error.contains("--accept-wider"), "{error}");
        assert_says(&try_import(&files, true).unwrap(), Wider, &["emqx.conf:2"]);
    }
}

#[test]
fn a_deployment_whose_settings_are_missing_gets_no_default_that_allows() {
    let closed =
        "authentication.backend = built_in_database\nauthorization {no_match = deny, sources = []}";
    for (service, expected) in [
        ("volumes: ['./data:/opt/emqx/data']", [true, true]),
        ("volumes: ['./missing.conf:/opt/emqx/etc/emqx.conf']", [false, false]),
        ("volumes: ['/etc/emqx:/opt/emqx/etc/:ro']", [false, false]),
        (
            "volumes: [{source: ../c.hocon, target: /opt/emqx/data/configs/cluster.hocon}]",
            [false, false],
        ),
        ("volumes: ['/etc/emqx/acl.conf:/opt/emqx/etc/acl.conf']", [true, false]),
        ("configs: [{source: main, target: /opt/emqx/etc/emqx.conf}]", [false, false]),
        ("env_file: missing.env", [false, false]),
        ("volumes: ['data:/opt/emqx/data', 'etc:/opt/emqx/etc']", [false, false]),
        ("volumes: ['${UNSET}/emqx.conf:/opt/emqx/etc/emqx.conf']", [false, false]),
        ("build: .", [false, false]),
        ("extends: {file: base.yaml, service: a}", [false, false]),
    ] {
        let compose = format!(
            "{{services: {{a: {{image: emqx:5.8, {service}}}}}, configs: {{main: {{file: closed.conf}}}}}}"
        );
        // An unread file with these sections would close the cluster by itself.
        let closed = if service.starts_with("configs") { closed } else { "" };
        let spec = spec(&imported(&[("compose.yaml", &compose), ("closed.conf", closed)]));
        let is_open = [
            spec["authentication"][0]["acceptAll"] == true,
            spec["policy"]["defaultAccess"]["publish"] == "Allow",
        ];
        assert_eq!(is_open, expected, "{service}");
    }
}

#[test]
fn a_compose_alternative_replaces_the_value_of_a_variable_that_is_set() {
    let compose = "services: {a: {image: emqx, environment: ['EMQX_MQTT__MAX_INFLIGHT=1${A:+2}']}}";
    for (env, expected) in [("A=9", 12), ("A=", 1)] {
        let there = imported(&[("compose.yaml", compose), (".env", env)]);
        assert_eq!(spec(&there)["sessions"]["inflightMax"], expected);
    }
}

#[test]
fn unmatched_topics_are_denied_by_default_since_emqx_6() {
    let images =
        ["emqx:5", "r:5000/emqx:5.8.0", "emqx/emqx-enterprise:6.0.0", "emqx:latest", "emqx"];
    for (image, allows) in images.into_iter().zip([true, true, false, false, false]) {
        let compose = format!("services: {{a: {{image: '{image}'}}}}");
        let there = try_import(&[("compose.yaml", &*compose), ("etc/acl.conf", "")], true).unwrap();
        assert_eq!(
            spec(&there)["policy"]["defaultAccess"]["publish"] == "Allow",
            allows,
            "{image}"
        );
    }
    for (version, allows) in [("5.8.0", true), ("6.0.0", false)] {
        let export = ("emqx-export-1.tar.gz", archive::archive_of(version, "", &[]));
        let there =
            try_import(&[("emqx.conf", Vec::new()), ("acl.conf", Vec::new()), export], true)
                .unwrap();
        assert_eq!(spec(&there)["policy"]["defaultAccess"]["publish"] == "Allow", allows);
    }
    assert_says(&imported(&[("emqx.conf", "")]), Different, &["If you run EMQX 6"]);
}

#[test]
fn only_the_new_restrictions_of_emqx_6_stop_the_import() {
    for file in [
        ("compose.yaml", "services: {a: {image: 'emqx/emqx:6.3.1'}}"),
        ("emqx.env", "EMQX_SECURITY_PROFILE=hardened"),
        ("pod.yaml", "- name: EMQX_SECURITY_PROFILE\n  value: hardened"),
        ("base.hocon", "mqtt.namespace_as_mountpoint = true"),
        ("base.hocon", "node.default_listener_address = loopback"),
    ] {
        assert!(
            error(&[("emqx.conf", ""), file]).contains("of EMQX 6 add restrictions"),
            "{file:?}"
        );
    }
    let compose = ("compose.yaml", "services: {a: {image: 'emqx:${V}'}}");
    assert!(error(&[compose, (".env", "V=5.8.6"), (".env.prod", "V=6.3.2")]).contains(".env.prod"));
    for tag in ["v1", "20260901", "6.2.1"] {
        imported(&[compose, (".env", &format!("V={tag}"))]);
    }
}

#[test]
fn a_default_expiry_does_not_become_a_limit_for_messages_with_their_own() {
    let conf = "mqtt.message_expiry_interval = 2s\nretainer.msg_expiry_interval = 2s";
    let there = imported(&[("emqx.conf", conf)]);
    assert_fields(
        &spec(&there),
        &json!({"/brokerConfig/mqtt/message_expiry_max_seconds": null, "/brokerConfig/retained": null}),
    );
    assert_says(&there, Unsupported, &["emqx.conf:1 mqtt.message_", "emqx.conf:2 retainer.msg_"]);
}

#[test]
fn a_listener_whose_proxy_supplies_the_username_is_omitted() {
    let conf = "mqtt.peer_cert_as_username = cn\nlisteners.tcp.default.proxy_protocol = true";
    let there = imported(&[("emqx.conf", conf)]);
    assert!(there.manifests.cluster.spec.listeners.iter().all(|it| it.port != 1883));
    assert_says(&there, Unsupported, &["PROXY header"]);
}

#[test]
fn the_dashboards_access_settings_are_applied_or_reported_as_overridden() {
    let [allow, deny] = ["allow", "deny"].map(|it| format!("authorization.no_match = {it}"));
    let with = |name, text: &str| {
        let there = imported(&[("etc/emqx.conf", &allow), ("etc/acl.conf", ""), (name, text)]);
        let is_open = spec(&there)["policy"]["defaultAccess"]["publish"] == "Allow";
        (is_open, there.report.bullets(Different, usize::MAX).contains("are overridden"))
    };
    assert_eq!(with("data/configs/cluster-override.conf", &deny), (false, false));
    assert_eq!(with("data/configs/local-override.conf", &deny), (false, false));
    assert_eq!(with("data/configs/cluster.hocon", &deny), (true, true));
    assert_eq!(with("data/configs/cluster.hocon", &allow), (true, false));
}

#[test]
fn imported_limits_keep_their_emqx_meaning() {
    let rate = "/listeners/0/limits/connectionsPerSecond";
    for (conf, pointer, value) in [
        ("durable_sessions.enable = true", "/sessions/queuedMessagesMax", json!(100_000_000)),
        ("listeners.tcp.default.max_conn_rate = \"20/10s\"", rate, json!(2)),
        ("listeners.tcp.default.max_conn_rate = \"600/m\"", rate, json!(10)),
        ("listeners.tcp.default.max_conn_rate = 5", rate, json!(5)),
        (
            "auto_subscribe.topics = [{topic = \"$queue/jobs\"}]",
            "/brokerConfig/auto_subscriptions/0/filter",
            json!("$share/$queue/jobs"),
        ),
        ("listeners.tcp.default.max_conn_rate = infinity", rate, json!(0)),
    ] {
        assert_fields(&spec(&imported(&[("emqx.conf", conf)])), &json!({pointer: value}));
    }
}

#[test]
fn api_keys_get_no_plaintext_listener_if_emqx_has_none() {
    for (port, has_listener) in [(18_083, true), (0, false)] {
        let conf = format!("api_key.bootstrap_file = keys\ndashboard.listeners.http.bind = {port}");
        let there = imported(&[("emqx.conf", &conf), ("keys", "key:secret")]);
        let mut listeners = there.manifests.cluster.spec.listeners.iter();
        assert_eq!(listeners.any(|it| it.port == 18_083), has_listener);
    }
}

#[test]
fn a_service_that_could_accept_an_anonymous_client_is_omitted_if_a_listener_rejects_those() {
    let conf = r#"listeners.tcp.default.enable_authn = quick_deny_anonymous
        authentication {backend = http, method = post, url = "http://auth/"}"#;
    let providers = [false, true].map(|accepts_wider| {
        try_import(&[("emqx.conf", conf)], accepts_wider)
            .unwrap()
            .manifests
            .cluster
            .spec
            .authentication
            .len()
    });
    assert_eq!(providers, [0, 1]);
}

#[test]
fn a_compose_default_that_production_may_override_is_reported() {
    let compose = "services:\n  emqx:\n    image: emqx:5.8\n    environment:\n      EMQX_MQTT__MAX_INFLIGHT: ${WINDOW:-5}";
    for (variables, is_reported) in [("", true), ("WINDOW=7", false)] {
        let there = imported(&[("compose.yaml", compose), (".env", variables)]);
        assert_eq!(there.report.render(9).contains("have their defaults"), is_reported);
    }
}

#[test]
fn every_other_file_overrides_base_hocon() {
    let base = "mqtt {max_inflight = 5, max_mqueue_len = 50}";
    let files = [("base.hocon", base), ("cluster.hocon", "mqtt.max_inflight = 7")];
    let expected = json!({"/sessions/inflightMax": 7, "/sessions/queuedMessagesMax": 50});
    assert_fields(&spec(&imported(&files)), &expected);
}

#[test]
fn a_privileged_port_is_moved_and_listeners_beyond_the_limit_are_reported() {
    let ports = |there: &Imported| {
        Vec::from_iter(there.manifests.cluster.spec.listeners.iter().map(|it| it.port))
    };
    let there = imported(&[("emqx.conf", "listeners.ssl.default.bind = 443")]);
    assert_eq!(ports(&there), [10443, 1883, 8083, 8084]);
    assert_says(&there, Different, &["port plus 10000", "emqx.conf:1 listeners.ssl.default"]);

    let conf = (7000..7020).map(|port| format!("listeners.tcp.p{port}.bind = {port}\n"));
    let there = imported(&[("emqx.conf", &String::from_iter(conf))]);
    assert_eq!(ports(&there).len(), 16);
    assert_says(&there, Unsupported, &["at most 16 listeners", "listeners.tcp.p7019"]);
}

#[test]
fn the_report_names_no_match_and_counts_no_retained_messages_without_an_export() {
    let conf = r#"authorization.sources = [{type = mysql, server = "a:1", query = "x"}]"#;
    let options = Options { without_retained: true, ..Options::default() };
    let report = import_with(&[("emqx.conf", conf)], options).unwrap().report.render(99);
    assert!(!report.contains("`(default)`") && !report.contains("export's 0"), "{report}");
    assert!(report.contains("left for a bridge to copy"), "{report}");
}
