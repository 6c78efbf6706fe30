use super::*;
use crate::conf_test::Files;
use crate::model::Built;

fn build(text: &str) -> Built {
    let (lines, _) = conf::read("m.conf", &mut Files::of([("m.conf", text)]));
    MosquittoConfig::build(&lines)
}

fn config(text: &str) -> MosquittoConfig {
    let built = build(text);
    assert_eq!(built.errors, ConfErrors::default(), "{}", built.errors);
    built.config
}

#[test]
fn directives_are_sorted_and_named_once() {
    for pair in DIRECTIVES.windows(2) {
        assert!(pair[0].name < pair[1].name, "{} {}", pair[0].name, pair[1].name);
    }
    assert_eq!(find("plugin_opt_config_file").unwrap().name, "plugin_opt_*");
    assert_eq!(find("plugin_opt_"), None);
}

#[test]
fn without_a_listener_only_local_clients_connect_and_may_be_anonymous() {
    let local = config("persistence false\nmax_connections 5\n");
    assert!(local.is_local && local.security(0).anonymous);
    assert_eq!(
        (local.listeners[0].port, local.listeners[0].host.as_deref()),
        (1883, Some("127.0.0.1"))
    );
    assert_eq!(local.listeners[0].settings.integer("max_connections"), Some(5));
    assert!(!config("allow_anonymous false\n").security(0).anonymous);
    for text in ["listener 1884\n", "port 1884\n", "bind_address 127.0.0.1\n"] {
        let open = config(text);
        assert!(!open.is_local && !open.security(0).anonymous, "{text}");
        assert_eq!(open.listeners.len(), 1, "{text}");
    }
}

#[test]
fn directives_before_the_first_listener_define_the_default_listener() {
    let both = config("max_connections 5\nlistener 1884\nmax_connections 6\n");
    let ports: Vec<_> = both.listeners.iter().map(|listener| listener.port).collect();
    assert_eq!(ports, [1883, 1884]);
    assert_eq!(both.listeners[1].settings.integer("max_connections"), Some(6));
    assert_eq!(config("persistence true\nlistener 1884\n").listeners.len(), 1);
}

#[test]
fn security_settings_are_global_unless_per_listener_settings_is_on() {
    let text = "listener 1\nallow_anonymous true\nlistener 2\npassword_file p\n";
    let one = config(text);
    for listener in 0..2 {
        let security = one.security(listener);
        assert!(security.anonymous);
        assert_eq!(security.password_file.unwrap().text, "p");
    }
    let apart = config(&format!("per_listener_settings true\n{text}"));
    assert!(apart.security(0).anonymous && apart.security(0).password_file.is_none());
    assert!(!apart.security(1).anonymous && apart.security(1).password_file.is_some());
    let said = config("listener 1\nlistener_allow_anonymous true\nlistener 2\n");
    assert!(said.security(0).anonymous && !said.security(1).anonymous);
}

#[test]
fn plugins_are_known_by_their_files_and_used_where_they_are_loaded() {
    let text = "per_listener_settings true\nlistener 1\n\
                plugin /usr/lib/mosquitto_dynamic_security.so\nplugin_opt_config_file d.json\n\
                listener 2\nplugin_load p /lib/mosquitto_password_file.so.1\n\
                plugin_opt_password_file p\nplugin_use p\n";
    let config = config(text);
    assert_eq!(config.security(0).dynamic_security.unwrap().text, "d.json");
    assert_eq!(config.security(0).password_file, None);
    assert_eq!(config.security(1).password_file.unwrap().text, "p");
    assert_eq!(config.security(1).dynamic_security, None);
}

#[test]
fn bridges_are_parsed_with_their_directives() {
    let built = build("connection up\naddress example.com:8883\ntopic a/# out 1\ntopic b in\n");
    assert_eq!(built.errors.to_string(), "");
    let bridge = &built.config.bridges[0];
    assert_eq!((bridge.name.as_str(), bridge.settings.all("topic").len()), ("up", 2));
    assert_eq!(built.warnings, []);
}

#[test]
fn every_error_is_reported_with_its_line_and_a_remedy() {
    for (text, expected) in [
        (
            "persistance true",
            "m.conf:1: unknown directive \"persistance\"; did you mean \"persistence\"?",
        ),
        (
            "\nzzzzzzzzzzzzzzzzzzzzzzzzzzzzzz 1",
            "m.conf:2: unknown directive \"zzzzzzzzzzzzzzzzzzzzzzzzzzzzzz\"; Mosquitto has no such directive: remove the line",
        ),
        (
            "listener\t1883",
            "m.conf:1: unknown directive \"listener\\t1883\"; put a space, not a tab, between a directive and its value",
        ),
        (
            "remote_password\thunter2",
            "m.conf:1: unknown directive \"remote_password\\t[redacted]\"; put a space, not a tab, between a directive and its value",
        ),
        (
            "LISTENER 1883",
            "m.conf:1: unknown directive \"LISTENER\"; Mosquitto has no such directive: remove the line",
        ),
        ("listener", "m.conf:1: listener has no value; add one"),
        (
            "listener abc",
            "m.conf:1: listener \"abc\": expected a port, optionally followed by a bind address",
        ),
        (
            "listener 99999",
            "m.conf:1: listener \"99999\": expected a port, optionally followed by a bind address",
        ),
        ("listener 0", "m.conf:1: listener \"0\": expected a port other than 0"),
        ("allow_anonymous maybe", "m.conf:1: allow_anonymous \"maybe\": expected true or false"),
        ("persistence yes", "m.conf:1: persistence \"yes\": expected true or false"),
        (
            "max_packet_size 3",
            "m.conf:1: max_packet_size \"3\": expected a number from 20 to 2147483647",
        ),
        ("max_queued_messages x", "m.conf:1: max_queued_messages \"x\": expected an integer"),
        (
            "max_keepalive 70000",
            "m.conf:1: max_keepalive \"70000\": expected a number from 0 to 65535",
        ),
        (
            "protocol foo",
            "m.conf:1: protocol \"foo\": expected one of http_api, mqtt or websockets",
        ),
        (
            "acl_file a\nacl_file b",
            "m.conf:2: acl_file is already set at m.conf:1; remove one of the lines",
        ),
        ("address 1.2.3.4", "m.conf:1: address must follow a \"connection\" line; move it there"),
        ("plugin_opt_x y", "m.conf:1: plugin_opt_* must follow a \"plugin\" line; move it there"),
        (
            "listener 1\ntls_engine a",
            "m.conf:2: tls_engine cannot be applied or safely ignored: OpenSSL engine keys are not supported; provide the key in a PEM file",
        ),
    ] {
        assert_eq!(build(text).errors.to_string(), expected, "{text}");
    }
    let secret = build("connection c\nremote_password hunter\u{1}2\n").errors.to_string();
    assert!(secret.contains("m.conf:2: remote_password") && !secret.contains("hunter"), "{secret}");
    let two = build("nonsense 1\nallow_anonymous maybe\nlistener 1\n").errors;
    assert_eq!(two.0.len(), 2, "{two}");
}

#[test]
fn a_value_without_effect_causes_no_error_or_warning() {
    let built = build("proxy_protocol_v2_require_tls false\nqueue_qos0_messages 0 # no\n");
    assert_eq!((built.errors.0.len(), built.warnings.len()), (0, 0));
    let built = build("queue_qos0_messages true\n");
    assert_eq!(built.warnings.len(), 1);
}
