//! Golden tests for translated configurations and their error messages.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use broker_config::{Config, Log, LogFormat, LogLevel, RawConfig};
use broker_mosquitto::{ConfSource, Options, translate};

struct Directory(PathBuf);

impl ConfSource for Directory {
    fn read(&mut self, path: &str) -> Result<String, String> {
        std::fs::read_to_string(self.0.join(path)).map_err(|error| error.to_string())
    }

    fn list(&mut self, dir: &str) -> Result<Vec<String>, String> {
        let entries = std::fs::read_dir(self.0.join(dir)).map_err(|error| error.to_string())?;
        let name = |entry: std::io::Result<std::fs::DirEntry>| entry.unwrap().file_name();
        Ok(entries.map(|entry| name(entry).to_string_lossy().into_owned()).collect())
    }

    fn resolve(&mut self, host: &str) -> Result<IpAddr, String> {
        match host {
            "localhost" => Ok(Ipv4Addr::LOCALHOST.into()),
            _ => Err("no such host".to_owned()),
        }
    }
}

fn shown(name: &str, options: Options<'_>) -> String {
    let mut dir = Directory(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/conf"));
    let translation = translate(Some(name), &mut dir, options).unwrap();
    let text = translation.config.render();
    assert_eq!(RawConfig::parse(&text).unwrap(), translation.config);
    Config::parse(&text).unwrap();
    let mut out = String::new();
    for warning in translation.warnings {
        writeln!(out, "# {warning}").unwrap();
    }
    out + &text
}

macro_rules! golden {
    ($($name:ident),*) => {$(
        #[test]
        fn $name() {
            insta::assert_snapshot!(shown(concat!(stringify!($name), ".conf"), options()));
        }
    )*};
}

golden!(
    debian,
    home_assistant,
    per_listener,
    bridge,
    dynamic_security,
    empty,
    listener_options,
    mixed_acl,
    transports
);

pub(crate) fn options() -> Options<'static> {
    let transient_dir = Path::new("/tmp/transient");
    Options { ports: &[], verbose: false, quiet: false, is_daemon: false, transient_dir }
}

#[test]
fn the_port_of_the_command_line_is_for_a_configuration_without_listeners() {
    let with = Options { ports: &[1999, 2000, 1999], verbose: true, ..options() };
    let text = shown("empty.conf", with);
    assert!(text.contains("port = 1999") && text.contains("level = \"debug\""), "{text}");
    assert_eq!((text.matches("port = ").count(), text.matches("port = 2000").count()), (2, 1));
    let text = shown("bridge.conf", with);
    assert!(!text.contains("port = 1999") && text.contains("# -p 1999 is ignored"), "{text}");
}

/// One text, as the only file.
pub(crate) struct One<'a>(pub(crate) &'a str);

impl ConfSource for One<'_> {
    fn read(&mut self, _: &str) -> Result<String, String> {
        Ok(self.0.to_owned())
    }

    fn list(&mut self, _: &str) -> Result<Vec<String>, String> {
        Err("No such file or directory".to_owned())
    }

    fn resolve(&mut self, _: &str) -> Result<IpAddr, String> {
        Err("no such host".to_owned())
    }

    fn interface(&mut self, _: &str) -> Result<Vec<IpAddr>, String> {
        Ok(["192.0.2.1", "fe80::1", "2001:db8::1"].map(|text| text.parse().unwrap()).to_vec())
    }
}

/// Configurations and their error messages; `{}` stands for the rejection text.
const REFUSED: &[(&str, &str)] = &[
    ("certfile c", "m:1: TLS{}it needs both certfile and keyfile: add the missing one"),
    ("cafile c", "m:1: cafile{}it needs certfile and keyfile for this listener"),
    (
        "require_certificate true",
        "m:1: require_certificate{}it needs certfile, keyfile, and cafile or capath for this listener",
    ),
    (
        "use_identity_as_username true",
        "m:1: use_identity_as_username{}it needs certfile, keyfile, and cafile or capath for this listener",
    ),
    ("listener 0", "m:1: listener \"0\": expected a port other than 0"),
    (
        "console_listen 8080",
        "m:1: console_listen{}specify an address and a port, such as 127.0.0.1:8080",
    ),
    (
        "console_listen 0.0.0.0:8080",
        "m:1: console_listen{}this is not a loopback address, so logins would cross the network as plain text; set console_tls or console_acknowledge_plaintext to true, or use 127.0.0.1",
    ),
    (
        "console_tls true",
        "m:1: console_tls{}it requires TLS listeners that all use the same certfile",
    ),
    (
        "listener 1\nprotocol websockets\nwebsockets_origin app.example.org",
        "m:3: websockets_origin{}it must be a browser origin, such as https://app.example.org",
    ),
    (
        "listener 1\nplugin /lib/ldap.so",
        "m:2: plugin{}\"/lib/ldap.so\" is not one of the supported plugins: mosquitto_dynamic_security, mosquitto_password_file, mosquitto_acl_file, mosquitto_persist_sqlite, go-auth. An extension can replace it: see docs/migrate/plugins.md",
    ),
    (
        "listener 1\nproxy_protocol_v2_require_tls true\nenable_proxy_protocol 1",
        "m:2: proxy_protocol_v2_require_tls{}it needs enable_proxy_protocol 2 and no certfile for this listener",
    ),
    (
        "listener 1\nenable_proxy_protocol 2\nrequire_certificate true\ncrlfile c",
        "m:4: crlfile{}the proxy verifies the certificate and forwards only its common name; \
         remove the line",
    ),
    (
        "listener 1 192.0.2.9\nbind_interface eth0",
        "m:2: bind_interface{}this machine has no such interface, or it has no address for this listener; check the output of `ip address`",
    ),
    ("crlfile c", "m:1: crlfile{}it needs certfile and keyfile for this listener"),
    (
        "mount_point a/#",
        "m:1: mount_point \"a/#\": expected a topic prefix without a leading $ or wildcards",
    ),
    (
        "listener 1\naccept_protocol_versions 4,6",
        "m:2: accept_protocol_versions \"4,6\": expected a comma-separated list of 3, 4 and 5, \
         such as 4,5",
    ),
    ("listener 1 nowhere", "m:1: nowhere: no such host"),
    (
        "log_type foo",
        "m:1: log_type \"foo\": expected one of debug, error, warning, notice, information, none or all",
    ),
    (
        "log_dest nowhere",
        "m:1: log_dest \"nowhere\": expected one of stderr, stdout, syslog, topic, file or none",
    ),
    (
        "persistent_client_expiration 5",
        "m:1: persistent_client_expiration \"5\": expected a number followed by h, d, w, m or y, such as 14d",
    ),
    (
        "persistent_client_expiration 0d",
        "m:1: persistent_client_expiration \"0d\": expected a number followed by h, d, w, m or y, such as 14d",
    ),
    (
        "listener 1\nlistener 1",
        "m:2: listener \"port-1\" and listener \"port-1-2\" both listen on [::]:1: change the port of one",
    ),
    ("include_dir gone", "m:1: gone: No such file or directory"),
    (
        "psk_hint c\nlisener 1",
        "m:1: psk_hint{}TLS with pre-shared keys is not supported: set `certfile` and `keyfile` on \
         the listener, and authenticate clients with passwords (`password_file`) or certificates \
         (`require_certificate true`)\n\
         m:2: unknown directive \"lisener\"; did you mean \"listener\"?",
    ),
];

#[test]
fn unsupported_directives_are_refused_with_a_remedy() {
    let refused = " cannot be applied or safely ignored: ";
    for (text, expected) in REFUSED {
        let faults = translate(Some("m"), &mut One(text), options()).unwrap_err().to_string();
        assert_eq!(faults, expected.replace("{}", refused), "{text}");
    }
}

#[test]
fn authentication_follows_from_files_and_allow_anonymous_as_in_mosquitto() {
    use broker_config::Authentication::{Believed, Password};
    for (text, authentication, anonymous) in [
        ("", Believed, true),
        ("listener 1", Password, false),
        ("listener 1\nallow_anonymous true", Believed, true),
        ("listener 1\npassword_file p", Password, false),
        ("listener 1\npassword_file p\nallow_anonymous true", Password, true),
        ("password_file p", Password, true),
        ("password_file p\nallow_anonymous false", Password, false),
    ] {
        let raw = translate(Some("m"), &mut One(text), options()).unwrap().config;
        let listener = &raw.listeners[0];
        assert_eq!(listener.authentication, [authentication], "{text}");
        assert_eq!(listener.anonymous, Some(anonymous), "{text}");
    }
}

#[test]
fn listeners_share_files_only_if_all_configure_the_same_ones() {
    let of = |text: &str| translate(Some("m"), &mut One(text), options()).unwrap().config;
    let tls = |name: &str| format!("certfile {name}.crt\nkeyfile {name}.key\n");
    let asking = "cafile ca\nrequire_certificate true\n";
    let (a, b) = (tls("a"), tls("b"));
    let same = of(&format!("listener 1\n{a}listener 2\n{a}{asking}crlfile crl\nlistener 3\n"));
    assert!(same.listeners.iter().all(|listener| listener.tls.is_none()));
    let files = same.tls.unwrap();
    assert_eq!(files.client_ca.unwrap().to_str(), Some("ca"));
    assert_eq!(files.client_crl.unwrap().to_str(), Some("crl"));
    let own = of(&format!("listener 1\n{a}listener 2\n{b}{asking}"));
    assert_eq!(own.tls, None);
    assert_eq!(own.listeners[0].tls.as_ref().unwrap().client_ca, None);
    assert_eq!(own.listeners[1].tls.as_ref().unwrap().server_key.to_str(), Some("b.key"));
    let newer = of(&format!("listener 1\n{a}tls_version tlsv1.3\nlistener 2\n{a}"));
    assert!(newer.listeners[0].tls.as_ref().unwrap().tls13_only, "{newer:?}");
    let trusted = of(&format!(
        "listener 1\n{a}{asking}listener 2\n{a}cafile other\nrequire_certificate true\n"
    ));
    assert_eq!(trusted.tls, None);
}

#[test]
fn listeners_share_a_policy_only_if_all_configure_the_same_one() {
    let of = |text: &str| translate(Some("m"), &mut One(text), options()).unwrap().config;
    let all = of("password_file p\nacl_file a\nlistener 1\nlistener 2");
    assert_eq!(all.policy.unwrap().password_file.unwrap().to_str(), Some("p"));
    assert!(all.listeners.iter().all(|listener| listener.policy.is_none()));
    let own = of("per_listener_settings true\nlistener 1\npassword_file a\nacl_file c\n\
                  listener 2\npassword_file b\nlistener 3\nallow_anonymous true");
    assert_eq!(own.policy, None);
    let files: Vec<_> = own.listeners.iter().map(|l| l.policy.as_ref().unwrap()).collect();
    let name = |file: &Option<PathBuf>| file.as_ref().map(|path| path.display().to_string());
    assert_eq!(name(&files[0].password_file).as_deref(), Some("a"));
    assert_eq!(name(&files[0].acl_file).as_deref(), Some("c"));
    assert_eq!(name(&files[1].password_file).as_deref(), Some("b"));
    assert_eq!((name(&files[1].acl_file), name(&files[2].password_file)), (None, None));
    assert_eq!(own.listeners[2].authentication, [broker_config::Authentication::Believed]);
    let same =
        of("per_listener_settings true\nlistener 1\npassword_file a\nlistener 2\npassword_file a");
    assert!(same.policy.is_some());
}

#[test]
fn an_explicit_user_directive_is_distinguished_from_an_absent_one() {
    for (text, user, names_user) in
        [("user mosquitto", Some("mosquitto"), true), ("user root", None, true), ("", None, false)]
    {
        let read = translate(Some("m"), &mut One(text), options()).unwrap();
        assert_eq!((read.config.user.as_deref(), read.sets_user), (user, names_user));
        assert_eq!(read.warnings, []);
    }
}

#[test]
fn the_log_goes_to_the_configured_destination_or_is_disabled() {
    let of = |text: &str, options| {
        translate(Some("m"), &mut One(text), options)
            .map(|all| (all.config.log, all.warnings.len()))
    };
    let log = |text: &str| of(text, options()).unwrap();
    let text = Log { format: LogFormat::Text, ..Log::default() };
    let nowhere = Log { stderr: false, ..text.clone() };
    let file = Log { file: Some("/var/log/a b".into()), ..nowhere.clone() };
    let syslog = |facility| Log { syslog_facility: Some(facility), ..nowhere.clone() };
    assert_eq!(log(""), (text.clone(), 0));
    assert_eq!(log("log_dest file /var/log/a b"), (file.clone(), 0));
    let both = Log { stdout: true, ..file };
    assert_eq!(log("log_dest stdout\nlog_dest file /var/log/a b"), (both, 0));
    assert_eq!(log("log_dest syslog\nlog_facility 2"), (syslog(18), 0));
    assert_eq!(log("log_dest topic"), (text.clone(), 1));
    assert_eq!(log("log_dest topic\nlog_dest none"), (nowhere.clone(), 1));
    assert_eq!(log("log_type none"), (nowhere.clone(), 0));
    let error = Log { level: LogLevel::Error, ..text.clone() };
    assert_eq!(log("log_type none\nlog_type error"), (error, 0));
    let untimed = Log { time_format: Some(String::new()), ..text.clone() };
    assert_eq!(log("log_timestamp false\nlog_timestamp_format %T"), (untimed, 0));
    let timed = Log { time_format: Some("%F %T".to_owned()), ..text };
    assert_eq!(log("log_timestamp_format %F %T"), (timed, 0));
    assert_eq!(of("", Options { is_daemon: true, ..options() }).unwrap().0, syslog(3));
    assert_eq!(of("log_type all", Options { quiet: true, ..options() }).unwrap().0, nowhere);
    let error = of("log_dest file", options()).unwrap_err().to_string();
    assert!(error.contains("a path after `file`"), "{error}");
}

#[test]
fn broker_wide_limits_become_process_limits() {
    let of = |text: &str| translate(Some("m"), &mut One(text), options()).unwrap();
    let limits = of("").config.limits;
    assert_eq!((limits.connections_max, limits.memory_bytes_max), (0, 0));
    let unlimited = of("global_max_connections -1\nmemory_limit 0");
    assert_eq!(unlimited.config.limits, limits);
    assert_eq!(unlimited.warnings, []);
    let set = of("global_max_connections 7\nmax_connections 5\nmemory_limit 100000000");
    let limits = set.config.limits;
    assert_eq!((limits.connections_max, limits.memory_bytes_max), (7, 100_000_000));
    assert_eq!(set.config.listeners[0].limits.connections, 5);
    assert!(set.warnings[0].message.contains("publishers are paused"), "{:?}", set.warnings);
    let clients = of("global_max_connections 7\nglobal_max_clients 4").config;
    assert_eq!((clients.limits.connections_max, clients.limits.clients_max), (7, 4));
    assert_eq!(clients.sessions.durable_max, 4);
    assert_eq!(of("").config.sessions.subscriptions_max, Some(10_000_000));
    let small = of("memory_limit 1000");
    assert_eq!(small.config.limits.memory_bytes_max, 64 << 20);
    assert!(small.warnings[0].message.contains("minimum of 64 MiB"), "{:?}", small.warnings);
}

#[test]
fn configured_limits_are_preserved_and_unlimited_ones_become_unreachably_high() {
    let of = |text: &str| translate(Some("m"), &mut One(text), options()).unwrap();
    let small =
        of("max_queued_messages 1\nmax_queued_bytes 10\nmax_packet_size 40\nmax_inflight_bytes 7");
    let sessions = small.config.sessions;
    assert_eq!((sessions.queued_messages_max, sessions.queued_bytes_max), (1, 10));
    assert_eq!((sessions.inflight_max, sessions.inflight_bytes_max), (20, 7));
    assert_eq!(small.config.mqtt.packet_bytes_max, 40);
    assert_eq!(small.warnings, []);
    let none = of(
        "max_queued_messages 0\nmax_queued_bytes -1\nmax_inflight_messages -1\nmax_connections -1",
    );
    for config in [none.config, of("").config] {
        assert!(config.sessions.queued_bytes_max > 1 << 40);
        assert!(config.sessions.inflight_bytes_max > 1 << 40);
        assert_eq!(config.listeners[0].limits.connections, 10_000_000);
        assert_eq!(config.mqtt.topic_levels_max, 201);
        assert_eq!(config.mqtt.keep_alive_max_seconds, 0);
    }
    let none = of("max_queued_messages -1\nmax_inflight_messages 0").config.sessions;
    assert_eq!((none.queued_messages_max, none.inflight_max), (100_000_000, 65_535));
    assert_eq!(of("").config.sessions.queued_messages_max, 1_000);
    let all = of("max_packet_size 2147483647").config;
    assert_eq!(all.mqtt.packet_bytes_max, 268_435_460, "as much as the protocol has");
    assert_eq!(all.mqtt.output_bytes_max, of("").config.mqtt.output_bytes_max);
}

#[test]
fn brokers_that_share_a_dir_differ_by_their_persistence_file() {
    let of = |text: &str| {
        let text = format!("persistence true\n{text}");
        translate(Some("m"), &mut One(&text), options()).unwrap().config.data_dir
    };
    for (text, dir) in [
        ("", "dunlin"),
        ("persistence_location /d/", "/d/dunlin"),
        ("persistence_location /d\npersistence_file mosquitto.db", "/d/dunlin"),
        ("persistence_location /d/\npersistence_file one.db", "/d/dunlin-one.db"),
        ("persistence_location /d/\npersistence_file two", "/d/dunlin-two"),
        ("persistence_location /d/\npersistence_file /a/b.db", "/d/a/dunlin-b.db"),
        ("persistence_location /d/\npersistence_file a/mosquitto.db", "/d/a/dunlin-mosquitto.db"),
    ] {
        assert_eq!(of(text), Path::new(dir), "{text}");
    }
}

#[test]
fn a_value_that_is_not_utf_8_is_refused_with_its_line_and_a_comment_is_not() {
    let text = "# f\u{FFFD}r\npassword_file /f\u{FFFD}r/passwd\nlog_timestamp_format f\u{FFFD}r";
    let faults = translate(Some("m"), &mut One(text), options()).unwrap_err().to_string();
    assert_eq!(
        faults,
        "m:2: password_file: a character is not UTF-8; save the file as UTF-8, or write the value without it"
    );
}

#[test]
fn only_non_default_directives_before_the_listeners_add_a_default_listener() {
    let ports = |text: &str| {
        let text = format!("{text}\nlistener 1999\nallow_anonymous true");
        let config = translate(Some("m"), &mut One(&text), options()).unwrap().config;
        config.listeners.iter().filter_map(|listener| listener.port).collect::<Vec<_>>()
    };
    for text in ["protocol mqtt", "max_connections -1", "max_qos 2", "require_certificate false"] {
        assert_eq!(ports(text), [1999], "{text}");
    }
    for text in ["protocol websockets", "max_connections 9", "max_qos 1", "socket_domain ipv4"] {
        assert_eq!(ports(text), [1883, 1999], "{text}");
    }
}

#[test]
fn a_listener_binds_the_addresses_of_its_interface() {
    for (lines, expected) in [
        ("listener 1", "192.0.2.1 [2001:db8::1]"),
        ("listener 1\nsocket_domain ipv4", "192.0.2.1 []"),
        ("listener 1 2001:db8::1", "2001:db8::1 []"),
    ] {
        let text = format!("{lines}\nbind_interface eth0");
        let own =
            translate(Some("m"), &mut One(&text), options()).unwrap().config.listeners.remove(0);
        assert_eq!(format!("{} {:?}", own.address, own.more_addresses), expected);
    }
}

#[test]
fn the_sqlite_plugin_turns_persistence_on_where_it_has_a_file() {
    for (lines, expected) in [
        ("", None),
        ("persistence_location /d", Some(("/d/mosquitto.sqlite3", "/d/dunlin"))),
        ("plugin_opt_db_file /e/a.db", Some(("/e/a.db", "/e/dunlin-a.db"))),
    ] {
        let text = format!("plugin /lib/mosquitto_persist_sqlite.so\n{lines}");
        let read = translate(Some("m"), &mut One(&text), options()).unwrap();
        let found = read.database.map(|file| (file.path, read.config.data_dir));
        assert_eq!(found, expected.map(|(file, dir)| (file.into(), dir.into())));
        assert_eq!(read.warnings.len(), 1, "{:?}", read.warnings);
    }
}

#[test]
fn a_line_that_mosquitto_refuses_and_that_does_no_harm_is_a_warning() {
    let bridge = "address h\ntopic a\nclientid c";
    for (text, line) in [
        ("accept_protocol_versions 5\nlistener 1", 1),
        ("mount_point a/", 1),
        ("connection a\naddress h", 1),
        (&format!("listener 1\nlistener_auto_id_prefix {}", "a".repeat(51)), 2),
        ("listener 1\nenable_proxy_protocol 2\ncertfile c\nkeyfile k", 3),
        (&format!("connection a\n{bridge}\nconnection b\n{bridge}"), 5),
    ] {
        let text = format!("{text}\nallow_anonymous true");
        let warnings = translate(Some("m"), &mut One(&text), options()).unwrap().warnings;
        let [warning] = &warnings[..] else { panic!("{text}: {warnings:?}") };
        assert!(warning.message.contains("Mosquitto"), "{warning}");
        assert_eq!(warning.at.as_ref().unwrap().line, line, "{warning}");
    }
}

#[test]
fn the_orphan_retention_is_a_plain_number_of_seconds() {
    let of = |value: &str| {
        let text = format!("orphan_retention_seconds {value}");
        Some(
            translate(Some("m"), &mut One(&text), options()).ok()?.config.limits.orphan_retention(),
        )
    };
    assert_eq!(["0", "604800"].map(of), [Some(0), Some(604_800)]);
    assert_eq!(["", "24h", "1 day", "-1", "never", "4294967296"].map(of), [None; 6]);
}
