//! The table of all Mosquitto 2.0 and 2.1 directives and Dunlin's own. Pure data.

use super::Scope::{Bridge, Global, Listener, Plugin, Security};
use super::ValueType::{Any, Bool, Integer, Repeated, Text, Word};
use super::{Directive, Scope, Support, ValueType};

const INT: i64 = i32::MAX as i64;
const U16: i64 = u16::MAX as i64;

const fn applied(name: &'static str, value_type: ValueType, scope: Scope) -> Directive {
    Directive { name, value_type, scope, support: Support::Applied }
}

const fn harmless(name: &'static str, value_type: ValueType, scope: Scope) -> Directive {
    Directive { name, value_type, scope, support: Support::Harmless }
}

const fn warned(
    name: &'static str,
    value_type: ValueType,
    scope: Scope,
    unless: &'static str,
    why: &'static str,
) -> Directive {
    let support =
        if unless.is_empty() { Support::Warned(why) } else { Support::WarnedUnless(unless, why) };
    Directive { name, value_type, scope, support }
}

const fn refused(
    name: &'static str,
    value_type: ValueType,
    scope: Scope,
    unless: &'static str,
    why: &'static str,
) -> Directive {
    let support =
        if unless.is_empty() { Support::Refused(why) } else { Support::RefusedUnless(unless, why) };
    Directive { name, value_type, scope, support }
}

const fn bridge(name: &'static str, shape: ValueType) -> Directive {
    applied(name, shape, Bridge)
}

const PSK: &str = "TLS with pre-shared keys is not supported: set `certfile` and `keyfile` on the \
    listener, and authenticate clients with passwords (`password_file`) or certificates \
    (`require_certificate true`)";
const ENGINE: &str = "OpenSSL engine keys are not supported; provide the key in a PEM file";

/// Sorted by name.
#[rustfmt::skip]
pub const DIRECTIVES: &[Directive] = &[
    applied("accept_protocol_versions", Text, Listener),
    applied("acl_file", Text, Security),
    bridge("address", Text),
    bridge("addresses", Text),
    applied("allow_anonymous", Bool, Security),
    harmless("allow_duplicate_messages", Bool, Global),
    applied("allow_zero_length_clientid", Bool, Security),
    applied("auth_plugin", Text, Plugin),
    harmless("auth_plugin_deny_special_chars", Bool, Plugin),
    applied("auto_id_prefix", Text, Security),
    harmless("autosave_interval", Integer(-INT, INT), Global),
    harmless("autosave_on_changes", Bool, Global),
    applied("bind_address", Text, Listener),
    applied("bind_interface", Text, Listener),
    bridge("bridge_alpn", Text),
    bridge("bridge_attempt_unsubscribe", Bool),
    bridge("bridge_bind_address", Text),
    bridge("bridge_cafile", Text),
    bridge("bridge_capath", Text),
    bridge("bridge_certfile", Text),
    warned("bridge_ciphers", Text, Bridge, "", "ignored; rustls's default cipher suites are used"),
    warned("bridge_ciphers_tls1.3", Text, Bridge, "", "ignored; rustls's default cipher suites are used"),
    bridge("bridge_identity", Text),
    bridge("bridge_insecure", Bool),
    bridge("bridge_keyfile", Text),
    bridge("bridge_max_packet_size", Integer(-INT, INT)),
    harmless("bridge_max_topic_alias", Integer(0, U16), Bridge),
    bridge("bridge_outgoing_retain", Bool),
    bridge("bridge_protocol_version", Word(&["mqttv31", "mqttv311", "mqttv50"])),
    bridge("bridge_psk", Text),
    bridge("bridge_receive_maximum", Integer(1, U16)),
    bridge("bridge_reload_type", Word(&["immediate", "lazy"])),
    bridge("bridge_require_ocsp", Bool),
    bridge("bridge_session_expiry_interval", Integer(0, u32::MAX as i64)),
    harmless("bridge_tcp_keepalive", Text, Bridge),
    harmless("bridge_tcp_user_timeout", Integer(0, INT), Bridge),
    bridge("bridge_tls_use_os_certs", Bool),
    bridge("bridge_tls_version", Text),
    applied("cafile", Text, Listener),
    applied("capath", Text, Listener),
    applied("certfile", Text, Listener),
    applied("check_retain_source", Bool, Global),
    warned("ciphers", Text, Listener, "", "ignored; rustls's default cipher suites are used"),
    warned("ciphers_tls1.3", Text, Listener, "", "ignored; rustls's default cipher suites are used"),
    bridge("cleansession", Bool),
    bridge("clientid", Text),
    applied("clientid_prefixes", Text, Global),
    bridge("connection", Text),
    harmless("connection_messages", Bool, Global),
    applied("console_acknowledge_plaintext", Bool, Global),
    applied("console_external_url", Text, Global),
    applied("console_listen", Text, Global),
    applied("console_tls", Bool, Global),
    applied("crlfile", Text, Listener),
    harmless("dhparamfile", Any, Listener),
    applied("disable_client_cert_date_checks", Bool, Listener),
    applied("enable_control_api", Bool, Global),
    applied("enable_proxy_protocol", Integer(1, 2), Listener),
    applied("global_max_clients", Integer(-INT, INT), Global),
    applied("global_max_connections", Integer(-INT, INT), Global),
    applied("global_plugin", Text, Plugin),
    applied("http_dir", Text, Listener),
    harmless("idle_timeout", Integer(-INT, INT), Bridge),
    applied("include_dir", Text, Global),
    bridge("keepalive_interval", Integer(-INT, U16)),
    applied("keyfile", Text, Listener),
    applied("listener", Text, Listener),
    applied("listener_allow_anonymous", Bool, Listener),
    applied("listener_auto_id_prefix", Text, Listener),
    bridge("local_cleansession", Bool),
    bridge("local_clientid", Text),
    harmless("local_password", Text, Bridge),
    warned("local_username", Text, Bridge, "", "a bridge has no local user: only its topic lines limit what it forwards"),
    applied("log_dest", Repeated, Global),
    harmless("log_facility", Integer(0, 7), Global),
    harmless("log_timestamp", Bool, Global),
    harmless("log_timestamp_format", Text, Global),
    applied("log_type", Repeated, Global),
    applied("max_connections", Integer(-INT, INT), Listener),
    applied("max_inflight_bytes", Integer(-INT, INT), Global),
    applied("max_inflight_messages", Integer(-INT, U16), Global),
    applied("max_keepalive", Integer(0, U16), Global),
    applied("max_packet_size", Integer(20, INT), Global),
    applied("max_qos", Integer(0, 2), Listener),
    applied("max_queued_bytes", Integer(-INT, INT), Global),
    applied("max_queued_messages", Integer(-INT, INT), Global),
    applied("max_topic_alias", Integer(0, U16), Listener),
    applied("max_topic_alias_broker", Integer(0, U16), Listener),
    applied("maximum_qos", Integer(0, 2), Listener),
    applied("memory_limit", Integer(0, i64::MAX), Global),
    applied("message_size_limit", Integer(0, 268_435_455), Global),
    applied("mount_point", Text, Listener),
    bridge("notification_topic", Text),
    bridge("notifications", Bool),
    bridge("notifications_local_only", Bool),
    applied("orphan_retention_seconds", Text, Global),
    harmless("packet_buffer_size", Integer(0, U16), Global),
    bridge("password", Text),
    applied("password_file", Text, Security),
    applied("per_listener_settings", Bool, Global),
    applied("persistence", Bool, Global),
    applied("persistence_file", Text, Global),
    applied("persistence_location", Text, Global),
    applied("persistent_client_expiration", Text, Global),
    applied("pid_file", Text, Global),
    applied("plugin", Text, Plugin),
    applied("plugin_load", Text, Plugin),
    applied("plugin_opt_*", Text, Plugin),
    applied("plugin_use", Text, Plugin),
    applied("port", Integer(1, U16), Listener),
    applied("protocol", Word(&["http_api", "mqtt", "websockets"]), Listener),
    applied("proxy_protocol_v2_require_tls", Bool, Listener),
    refused("psk_file", Text, Security, "", PSK),
    refused("psk_hint", Text, Listener, "", PSK),
    warned("queue_qos0_messages", Bool, Global, "false", "QoS 0 messages are not queued for offline clients: publish with QoS 1 to queue them"),
    bridge("remote_clientid", Text),
    bridge("remote_password", Text),
    bridge("remote_username", Text),
    applied("require_certificate", Bool, Listener),
    bridge("restart_timeout", Text),
    applied("retain_available", Bool, Global),
    harmless("retain_expiry_interval", Integer(1, INT), Global),
    applied("retained_persistence", Bool, Global),
    harmless("retry_interval", Any, Global),
    bridge("round_robin", Bool),
    harmless("set_tcp_nodelay", Bool, Global),
    applied("socket_domain", Word(&["ipv4", "ipv6"]), Listener),
    warned("start_type", Word(&["automatic", "lazy", "once"]), Bridge, "automatic", "a bridge always connects, and reconnects after a failure"),
    harmless("store_clean_interval", Any, Global),
    applied("sys_interval", Integer(0, U16), Global),
    harmless("threshold", Integer(-INT, INT), Bridge),
    refused("tls_engine", Text, Listener, "", ENGINE),
    refused("tls_engine_kpass_sha1", Text, Listener, "", ENGINE),
    refused("tls_keyform", Word(&["engine", "pem"]), Listener, "pem", ENGINE),
    applied("tls_version", Word(&["tlsv1.1", "tlsv1.2", "tlsv1.3"]), Listener),
    bridge("topic", Repeated),
    bridge("try_private", Bool),
    applied("upgrade_outgoing_qos", Bool, Global),
    applied("use_identity_as_username", Bool, Listener),
    applied("use_subject_as_username", Bool, Listener),
    applied("use_username_as_clientid", Bool, Listener),
    applied("user", Text, Global),
    bridge("username", Text),
    harmless("websockets_headers_size", Integer(0, U16), Global),
    harmless("websockets_log_level", Integer(-INT, INT), Global),
    applied("websockets_origin", Repeated, Listener),
];
