//! Tests of each configuration validation rule.

use crate::{
    Authentication, ClientCertificates, Config, ConfigError, Delayed, KeyPath, ListenerError,
    ParseError, RawConfig, Redirect, Rewrite, RewriteAction, Step,
};

pub(crate) const MINIMAL: &str = r#"
data_dir = "/var/lib/dunlin"

[cluster]
name = "fleet"
id = "01KABCDEF"

[peers]
listen = "0.0.0.0:7883"
[peers.discovery.dns]
host = "fleet-brokers.iot.svc"
port = 7883

[admin]
listen = "0.0.0.0:8443"

[tls]
server_certificate = "/etc/dunlin/tls/server/tls.crt"
server_key = "/etc/dunlin/tls/server/tls.key"
peer_certificate = "/etc/dunlin/tls/peer/{ordinal}/tls.crt"
peer_key = "/etc/dunlin/tls/peer/{ordinal}/tls.key"
peer_ca = "/etc/dunlin/tls/trust/peer-ca.crt"
admin_ca = "/etc/dunlin/tls/trust/admin-ca.crt"
client_ca = "/etc/dunlin/tls/trust/client-ca.crt"

[[listeners]]
name = "tls"
port = 8883
authentication = ["password", "x509"]
"#;

pub(crate) fn refused(change: impl FnOnce(&mut RawConfig)) -> ConfigError {
    let mut raw = RawConfig::parse(MINIMAL).unwrap();
    change(&mut raw);
    Config::try_from(raw).unwrap_err()
}

/// The key and the value of a malformed text.
fn malformed(error: ConfigError) -> [String; 2] {
    let ConfigError::Malformed { path, value, .. } = error else { panic!("{error}") };
    [path.to_string(), value]
}

#[test]
fn five_sections_are_enough_and_all_others_have_defaults() {
    let config = Config::parse(MINIMAL).unwrap();
    assert_eq!(config.workers, None);
    assert_eq!(config.listeners[0].client_certificates, ClientCertificates::Optional);
    assert_eq!(config.listeners[0].limits.connections, 0);
    assert_eq!(config.cluster.as_ref().unwrap().peer_server_name(), "01kabcdef.peer.dunlin");
    let peer_tls = &config.cluster.as_ref().unwrap().tls.peer;
    let paths = peer_tls.for_broker("fleet-2").unwrap();
    assert_eq!(paths.key.to_str(), Some("/etc/dunlin/tls/peer/2/tls.key"));
    assert_eq!(peer_tls.for_broker("fleet"), None);
}

#[test]
fn a_rendered_config_parses_to_the_same_value() {
    let raw = RawConfig::parse(MINIMAL).unwrap();
    let text = raw.render();
    insta::assert_snapshot!(text);
    assert_eq!(RawConfig::parse(&text).unwrap(), raw);
}

#[test]
fn each_shared_subscription_strategy_has_a_config_keyword() {
    use crate::SharedSubscriptionStrategy::*;
    let strategy =
        |text: &str| Config::parse(text).map(|config| config.mqtt.shared_subscription_strategy);
    assert_eq!(strategy(MINIMAL), Ok(RoundRobin));
    for (word, expected) in [
        ("round_robin", RoundRobin),
        ("random", Random),
        ("sticky", Sticky),
        ("hash_client", HashClient),
        ("hash_topic", HashTopic),
        ("local_first", LocalFirst),
    ] {
        let text = format!("{MINIMAL}\n[mqtt]\nshared_subscription_strategy = \"{word}\"\n");
        assert_eq!(strategy(&text), Ok(expected), "{word}");
    }
    let text = format!("{MINIMAL}\n[mqtt]\nshared_subscription_strategy = \"fair\"\n");
    let message = strategy(&text).unwrap_err().to_string();
    assert!(message.contains("round_robin") && message.contains("local_first"), "{message}");
}

#[test]
fn unknown_key_names_the_nearest_valid_one() {
    let text = MINIMAL.replace("authentication =", "autentication =");
    let error = Config::parse(&text).unwrap_err();
    let message = error.to_string();
    let ParseError::UnknownKey { line, key, nearest, .. } = error else { panic!("{message}") };
    assert_eq!((key.as_str(), nearest.as_deref()), ("autentication", Some("authentication")));
    assert_eq!(text.lines().nth(line - 1), Some("autentication = [\"password\", \"x509\"]"));
    assert!(message.contains("did you mean \"authentication\"?"), "{message}");
}

#[test]
fn unknown_key_at_the_top_is_found_too() {
    let error = Config::parse(&format!("partition_polcy = \"serve\"\n{MINIMAL}")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "line 1: unknown key \"partition_polcy\"; did you mean \"partition_policy\"?"
    );
}

#[test]
fn a_type_error_reports_its_location() {
    let error = Config::parse(&MINIMAL.replace("port = 8883", "port = \"x\"")).unwrap_err();
    assert!(matches!(error, ParseError::Syntax { line: 28, column: 8, .. }), "{error:?}");
}

#[test]
fn environment_overrides_win_and_are_checked() {
    let config = Config::parse_with(MINIMAL, |name| match name {
        "DUNLIN_WORKERS" => Some("3".to_owned()),
        "DUNLIN_LOG_LEVEL" => Some("debug".to_owned()),
        _ => None,
    })
    .unwrap();
    assert_eq!((config.workers, config.log.level.as_str()), (Some(3), "debug"));
    let error =
        Config::parse_with(MINIMAL, |name| (name == "DUNLIN_LOG_FORMAT").then(|| "xml".to_owned()));
    assert!(matches!(error, Err(ParseError::Override { variable: "DUNLIN_LOG_FORMAT", .. })));
}

#[test]
fn plaintext_must_be_acknowledged_on_plaintext_listeners_only() {
    let error = refused(|raw| {
        raw.listeners[0].protocol = crate::Protocol::Mqtt;
        raw.listeners[0].authentication = vec![Authentication::Password];
    });
    assert!(
        matches!(
            error,
            ConfigError::Listener { fault: ListenerError::Plaintext { protocol: "mqtt", .. }, .. }
        ),
        "{error}"
    );
    let error = refused(|raw| raw.listeners[0].acknowledge_plaintext = true);
    assert!(
        matches!(
            error,
            ConfigError::Listener { fault: ListenerError::NeedlessAcknowledgement { .. }, .. }
        ),
        "{error}"
    );
}

#[test]
fn certificates_need_tls_and_an_anchor() {
    let error = refused(|raw| {
        raw.listeners[0].protocol = crate::Protocol::Mqtt;
        raw.listeners[0].acknowledge_plaintext = true;
    });
    assert!(
        matches!(
            error,
            ConfigError::Listener { fault: ListenerError::CertificatesWithoutTls { .. }, .. }
        ),
        "{error}"
    );
    let error = refused(|raw| raw.tls.as_mut().unwrap().client_ca = None);
    assert!(
        matches!(
            error,
            ConfigError::Listener { fault: ListenerError::NoClientCa { mode: "optional", .. }, .. }
        ),
        "{error}"
    );
    let error =
        refused(|raw| raw.listeners[0].client_certificates = Some(ClientCertificates::None));
    assert!(
        matches!(
            error,
            ConfigError::Listener { fault: ListenerError::X509WithoutCertificates, .. }
        ),
        "{error}"
    );
}

#[test]
fn a_per_listener_policy_is_refused_in_a_cluster() {
    let error = refused(|raw| raw.listeners[0].policy = Some(Default::default()));
    assert_eq!(error, ListenerError::PolicyInCluster.for_listener("tls"));
}

#[test]
fn listeners_need_distinct_names_and_addresses() {
    assert_eq!(refused(|raw| raw.listeners.clear()), ConfigError::NoListener);
    let error = refused(|raw| {
        let mut second = raw.listeners[0].clone();
        second.port = Some(8884);
        raw.listeners.push(second);
    });
    assert!(matches!(error, ConfigError::DuplicateListener { .. }), "{error}");
    let error = refused(|raw| raw.listeners[0].port = Some(8443));
    assert_eq!(
        error.to_string(),
        "admin.listen and listener \"tls\" both listen on [::]:8443: change the port of one"
    );
    let error = refused(|raw| {
        raw.listeners = (0..17)
            .map(|n| crate::RawListener {
                name: format!("l{n}"),
                port: Some(9000 + n),
                ..raw.listeners[0].clone()
            })
            .collect();
    });
    assert_eq!(error, ConfigError::TooManyListeners { count: 17, max: 16 });
    let error = refused(|raw| raw.listeners[0].authentication.clear());
    assert!(
        matches!(error, ConfigError::Listener { fault: ListenerError::NoAuthentication, .. }),
        "{error}"
    );
    let error = refused(|raw| raw.listeners[0].name = "Tls".into());
    assert_eq!(malformed(error), ["listeners.name", "Tls"]);
}

#[test]
fn a_listener_has_exactly_one_bind_target() {
    let unix = |raw: &mut crate::RawConfig| {
        raw.listeners[0].port = None;
        raw.listeners[0].unix_socket = Some("/run/dunlin.sock".into());
        raw.listeners[0].protocol = crate::Protocol::Mqtt;
        raw.listeners[0].authentication = vec![crate::Authentication::Password];
        raw.listeners[0].client_certificates = None;
    };
    let error = refused(|raw| raw.listeners[0].port = None);
    assert!(matches!(error, ConfigError::Listener { fault: ListenerError::NoPort, .. }), "{error}");
    let error = refused(|raw| {
        unix(raw);
        raw.listeners[0].port = Some(1883);
    });
    assert!(
        matches!(error, ConfigError::Listener { fault: ListenerError::PortAndUnixSocket, .. }),
        "{error}"
    );
    let error = refused(|raw| {
        unix(raw);
        raw.listeners[0].proxy_protocol = true;
    });
    assert!(
        matches!(error, ConfigError::Listener { fault: ListenerError::ProxyOnUnixSocket, .. }),
        "{error}"
    );
    let error = refused(|raw| {
        unix(raw);
        raw.listeners[0].unix_socket = None;
        raw.listeners[0].port = Some(8080);
        raw.listeners[0].protocol = crate::Protocol::Ws;
    });
    assert!(error.to_string().contains("wss"), "{error}");
}

#[test]
fn response_information_must_be_a_topic_prefix() {
    let long = "x".repeat(1025);
    for text in ["", "answers/#", "a\0", &long] {
        let error = refused(|raw| raw.mqtt.response_information = Some(text.to_owned()));
        assert_eq!(malformed(error), ["mqtt.response_information", text]);
    }
}

#[test]
fn limits_must_be_mutually_consistent() {
    let below = |key: &'static str, bytes| ConfigError::BelowPacket {
        path: key.into(),
        bytes,
        packet: 1 << 20,
    };
    let error = refused(|raw| raw.sessions.queued_bytes_max = 10);
    assert_eq!(error, below("sessions.queued_bytes_max", 10));
    let error = refused(|raw| raw.sessions.queued_messages_max = 50);
    assert_eq!(error, ConfigError::QueueBelowInflight { inflight: 1_024, queued: 50 });
    let error = refused(|raw| raw.mqtt.output_bytes_max = 4096);
    assert_eq!(error, below("mqtt.output_bytes_max", 4096));
    let error = refused(|raw| raw.mqtt.packet_bytes_max = 3);
    assert!(matches!(error, ConfigError::Range { value: 3, min: 1024, .. }), "{error}");
    let error = refused(|raw| {
        raw.mqtt.packet_bytes_max = (7 << 20) + 1;
        raw.mqtt.output_bytes_max = 8 << 20;
    });
    assert!(matches!(error, ConfigError::PacketAboveFrame { max: 0x70_0000, .. }), "{error}");
    let error = refused(|raw| raw.listeners[0].limits.connections = 10_000_001);
    assert!(matches!(error, ConfigError::Range { .. }), "{error}");
}

#[test]
fn identity_values_are_checked() {
    let error = refused(|raw| raw.cluster.as_mut().unwrap().id = "a/b".into());
    assert_eq!(malformed(error), ["cluster.id", "a/b"]);
    let error = refused(|raw| raw.cluster.as_mut().unwrap().name = String::new());
    assert_eq!(malformed(error), ["cluster.name", ""]);
    let error = refused(|raw| raw.data_dir = "".into());
    assert!(matches!(error, ConfigError::Empty { .. }), "{error}");
    let error = refused(|raw| raw.tls.as_mut().unwrap().admin_ca = Some("".into()));
    assert!(matches!(error, ConfigError::Empty { .. }), "{error}");
}

pub(crate) const ALONE: &str = r#"
data_dir = "/var/lib/dunlin"

[policy]

[[listeners]]
name = "plain"
protocol = "mqtt"
acknowledge_plaintext = true
port = 1883
"#;

#[test]
fn without_cluster_peers_and_admin_a_broker_is_standalone_and_needs_a_policy() {
    let config = Config::parse(ALONE).unwrap();
    assert_eq!((config.cluster, config.tls), (None, None));
    assert!(!config.listeners[0].anonymous, "nobody comes in unasked");
    assert!(Config::parse(MINIMAL).unwrap().listeners[0].anonymous);
    let error = Config::parse(&ALONE.replace("[policy]", "")).unwrap_err();
    assert!(error.to_string().contains("[policy] is missing"), "{error}");
    assert_eq!(refused(|raw| raw.policy = Some(Default::default())), ConfigError::PolicyInCluster);
}

#[test]
fn a_partial_cluster_config_is_refused_naming_the_missing_section() {
    let half = |given, missing| ConfigError::HalfACluster { given, missing };
    assert_eq!(refused(|raw| raw.peers = None), half("cluster", "peers"));
    assert_eq!(refused(|raw| raw.cluster = None), half("peers", "cluster"));
    let error = refused(|raw| (raw.cluster, raw.peers, raw.admin) = (None, None, None));
    assert_eq!(error, half("tls.peer_certificate", "cluster"));
    let error = refused(|raw| raw.tls = None);
    assert!(
        matches!(error, ConfigError::Listener { fault: ListenerError::NoClientCa { .. }, .. }),
        "{error}"
    );
}

#[test]
fn unverified_usernames_are_allowed_only_on_a_standalone_broker() {
    let error = refused(|raw| raw.listeners[0].authentication.push(Authentication::Believed));
    assert!(
        matches!(
            error,
            ConfigError::Listener {
                fault: ListenerError::UnprovenInCluster { way: "believed", .. },
                ..
            }
        ),
        "{error}"
    );
    let text = ALONE.replace("port = 1883", "port = 1883\nauthentication = [\"believed\"]");
    assert!(Config::parse(&text).unwrap().listeners[0].allows(Authentication::Believed));
}

#[test]
fn limits_are_rendered_only_when_set_and_are_range_checked() {
    let mut raw = RawConfig::parse(MINIMAL).unwrap();
    assert!(!raw.render().contains("[limits]"), "an older broker does not know it");
    raw.limits.connections_per_address_max = 5;
    raw.limits.memory_bytes_max = 1 << 30;
    raw.mqtt.topic_levels_max = 9;
    raw.sessions.subscriptions_max = Some(7);
    raw.retained.expiry_max_seconds = 60;
    raw.listeners[0].limits.bytes_per_second = 1000;
    assert_eq!(RawConfig::parse(&raw.render()).unwrap(), raw);
    let config = Config::try_from(raw).unwrap();
    assert_eq!(config.limits.connections_per_address_max, 5);
    assert_eq!(config.mqtt.topic_levels_max, 9);
    assert_eq!(config.retained.expiry_max_seconds, 60);
    let limits = config.listeners[0].limits;
    assert_eq!((limits.bytes_per_second, limits.publishes_per_second), (1000, 0));

    let errors = [
        refused(|raw| raw.limits.memory_bytes_max = 1 << 20),
        refused(|raw| raw.mqtt.topic_levels_max = 0),
        refused(|raw| raw.mqtt.topic_levels_max = 202),
        refused(|raw| raw.mqtt.client_id_bytes_max = 22),
        refused(|raw| raw.sessions.subscriptions_max = Some(0)),
    ];
    for error in errors {
        assert!(matches!(error, ConfigError::Range { .. }), "{error}");
    }
}

#[test]
fn the_sys_interval_defaults_to_ten_seconds_and_can_be_changed_or_disabled() {
    let interval = |text: &str| Config::parse(text).map(|config| config.sys.interval_seconds);
    assert_eq!(interval(MINIMAL), Ok(10));
    assert_eq!(interval(&format!("{MINIMAL}\n[sys]\ninterval_seconds = 60\n")), Ok(60));
    assert_eq!(interval(&format!("{MINIMAL}\n[sys]\ninterval_seconds = 0\n")), Ok(0));
    let text = format!("{MINIMAL}\n[sys]\ninterval = 60\n");
    assert!(Config::parse(&text).unwrap_err().to_string().contains("interval_seconds"));
}

#[test]
fn a_redirect_requires_a_valid_server_reference() {
    let with = |reference: Option<&str>, refuse_connects| {
        refused(|raw| {
            raw.redirect =
                Redirect { server_reference: reference.map(Into::into), refuse_connects };
        })
    };
    assert_eq!(with(None, true), ConfigError::NoServerReference);
    for value in ["", "a\nb"] {
        assert_eq!(malformed(with(Some(value), false)), ["redirect.server_reference", value]);
    }
    let text = format!("{MINIMAL}\n[redirect]\nserver_reference = \"b.example:8883\"\n");
    let redirect = Config::parse(&text).unwrap().redirect;
    assert_eq!(
        redirect,
        Redirect { server_reference: Some("b.example:8883".into()), refuse_connects: false }
    );
}

#[test]
fn the_delayed_byte_limit_must_fit_the_largest_packet_unless_delays_are_disabled() {
    let with = |messages_max, bytes_max, seconds_max| {
        refused(|raw| raw.delayed = Delayed { messages_max, bytes_max, seconds_max })
    };
    let (bytes, packet) = (1_048_575, 1_048_576);
    assert_eq!(with(1, bytes, 1), ConfigError::DelayedBelowPacket { bytes, packet });
    assert!(with(1, 1 << 30, 0).to_string().contains("delayed.seconds_max"));
    let text = format!("{MINIMAL}\n[delayed]\nmessages_max = 0\nbytes_max = 0\n");
    assert_eq!(Config::parse(&text).unwrap().delayed.messages_max, 0);
    assert_eq!(Config::parse(MINIMAL).unwrap().delayed.messages_max, 10_000);
}

fn rewritten(source: &str, destination: &str) -> Result<(), ConfigError> {
    let mut raw = RawConfig::parse(MINIMAL).unwrap();
    raw.rewrites = vec![Rewrite {
        action: RewriteAction::All,
        source: source.to_owned(),
        destination: destination.to_owned(),
    }];
    Config::try_from(raw).map(drop)
}

#[test]
fn a_rewrite_maps_a_filter_to_a_topic_built_from_its_wildcard_matches() {
    for (source, destination) in
        [("a/+/#", "b/$2/$1"), ("a", "b/$x"), ("+", "$1"), ("$old/#", "$new/$1"), ("/a", "/b")]
    {
        assert_eq!(rewritten(source, destination), Ok(()), "{source} -> {destination}");
    }
    for source in ["", "a/b+", "a/#/b", "$share/g/a", "a\0"] {
        assert_eq!(malformed(rewritten(source, "b").unwrap_err()), ["rewrites[0].source", source]);
    }
    for destination in ["", "b/$2", "b/+", "b/#", "$share/g/b", "b\n"] {
        let value = destination.to_owned();
        let path = KeyPath::from("rewrites").join(Step::Index(0)).join("destination");
        let expected = ConfigError::RewriteDestination { path, value, wildcards: 1 };
        assert_eq!(rewritten("a/+", destination), Err(expected), "{destination}");
    }
    let text = format!("{MINIMAL}\n[[rewrites]]\nsource = \"a\"\ndestination = \"b\"\n");
    assert_eq!(Config::parse(&text).unwrap().rewrites[0].action, RewriteAction::All);
    let error = refused(|raw| {
        raw.rewrites = vec![RawConfig::parse(&text).unwrap().rewrites[0].clone(); 101]
    });
    assert_eq!(error, ConfigError::TooMany { path: "rewrites".into(), count: 101, max: 100 });
}

#[test]
fn auto_subscriptions_must_be_valid_client_subscriptions() {
    let with = |line: &str| {
        let text = format!("{MINIMAL}\n[[auto_subscriptions]]\n{line}\n");
        Config::parse(&text).map(|config| config.auto_subscriptions)
    };
    let made = with("filter = \"to/%c/#\"").unwrap();
    assert_eq!((made[0].qos, made[0].send_retained, made[0].no_local), (0, true, false));
    assert!(with("filter = \"$share/g/to/#\"\nqos = 2").is_ok());
    for (line, expected) in [
        ("filter = \"to/%c#\"", "auto_subscriptions[0].filter is \"to/%c#\""),
        ("filter = \"$share/g\"", "auto_subscriptions[0].filter"),
        ("filter = \"\"", "auto_subscriptions[0].filter"),
        ("filter = \"a\"\nqos = 3", "auto_subscriptions[0].qos is 3"),
        ("filter = \"$share/g/a\"\nno_local = true", "remove no_local"),
    ] {
        let error = with(line).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
