//! Translates `connection` sections to bridges, with Mosquitto's defaults. Pure.
//!
//! A section that Mosquitto rejects is an error. Any other bridge that cannot run is suspended with
//! a warning, so the broker starts and the queue is preserved.

use std::path::PathBuf;

use broker_config::{
    BridgeAddress, BridgeProfile, BridgeRemote, BridgeSpec, BridgeTopic, Direction, KeyError,
    Notifications, ProtocolVersion, QueueSpec, RemoteTls, Secret, Step, TlsMode, WhenFull,
};

use super::Translator;
use super::limits::{PACKET_BYTES_PROTOCOL, QUEUED_MESSAGES_UNLIMITED};
use crate::conf::Position;
use crate::database::{BridgeSession, SessionName};
use crate::error::ConfError;
use crate::model::{Bridge, MosquittoConfig, Setting, Settings};
use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};

/// The queue of a broker without persistence must fit a small machine's memory.
const TRANSIENT_QUEUE_BYTES: u64 = 64 << 20;
/// Azure IoT Hub closes a connection with more unacknowledged messages.
const AZURE_INFLIGHT_MAX: u16 = 16;
/// Directives whose entire value is sent to the remote broker or is a file path.
const TEXTS: [&str; 11] = [
    "remote_clientid",
    "clientid",
    "remote_username",
    "username",
    "remote_password",
    "password",
    "notification_topic",
    "bridge_cafile",
    "bridge_capath",
    "bridge_certfile",
    "bridge_keyfile",
];

/// The reason why a bridge cannot run.
enum BridgeProblem {
    Fault(ConfError),
    Suspended(Position, String),
}

fn suspend(at: &Position, why: &str) -> BridgeProblem {
    BridgeProblem::Suspended(at.clone(), why.to_owned())
}

impl Translator<'_> {
    pub(super) fn translate_bridges(
        &mut self,
        config: &MosquittoConfig,
        is_persistent: bool,
    ) -> Vec<BridgeSpec> {
        let mut specs = Vec::new();
        for bridge in &config.bridges {
            let suspended = BridgeSpec {
                name: name(bridge),
                notifications: Notifications::Off,
                remote: BridgeRemote { suspended: true, ..BridgeRemote::default() },
                queue: queue_spec(&config.global, is_persistent),
                ..BridgeSpec::default()
            };
            let about = |note| format!("connection {}: {note}", bridge.name);
            match bridge_spec(bridge, &config.global, suspended.clone()) {
                Ok(spec) => {
                    specs.push(spec);
                    for (at, note) in compat_warnings(bridge) {
                        self.warn(Some(at), about(note));
                    }
                }
                Err(BridgeProblem::Suspended(at, why)) => {
                    specs.push(suspended);
                    self.warn(Some(&at), about(format!("this bridge is not started: {why}")));
                }
                Err(BridgeProblem::Fault(fault)) => self.errors.push(fault),
            }
        }
        specs
    }
}

/// The name is a part of the dead-letter topic.
fn name(bridge: &Bridge) -> String {
    bridge.name.replace('+', "%2B").replace('#', "%23")
}

/// The session in which Mosquitto keeps the bridge's queue.
pub(super) fn session(bridge: &Bridge) -> BridgeSession {
    let own = &bridge.settings;
    let of_remote = first_setting(own, &["remote_clientid", "clientid"]);
    let client_id = match (own.text("local_clientid"), of_remote) {
        (Some(local), _) => SessionName::Whole(local.to_owned()),
        (None, Some(remote)) => SessionName::Whole(format!("local.{}", remote.text)),
        (None, None) => SessionName::AfterHost(bridge.name.clone()),
    };
    BridgeSession { bridge: name(bridge), client_id }
}

/// The value of the first of these directives that the section has.
fn first_setting<'a>(own: &'a Settings, names: &[&str]) -> Option<&'a Setting> {
    names.iter().find_map(|name| own.get(name))
}

fn positive_setting<N: TryFrom<i64>>(settings: &Settings, name: &str) -> Option<N> {
    settings.integer(name).filter(|number| *number > 0)?.try_into().ok()
}

/// The words before a comment.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_ascii_whitespace().take_while(|word| !word.starts_with('#'))
}

/// The leading digits of a word, or else 0. Mosquitto reads numbers like that.
fn leading_number(word: &str) -> u32 {
    let digits = word.trim_start_matches('+').chars().map_while(|c| c.to_digit(10));
    digits.fold(0, |number, digit| number.saturating_mul(10).saturating_add(digit))
}

fn invalid_setting(name: &'static str, setting: &Setting, expected: &str) -> BridgeProblem {
    let (at, value) = (setting.at.clone(), setting.text.clone());
    BridgeProblem::Fault(ConfError::Value { at, name, value, expected: expected.to_owned() })
}

fn has_tls(own: &Settings) -> bool {
    first_setting(own, &["bridge_cafile", "bridge_capath"]).is_some()
        || own.bool("bridge_tls_use_os_certs") == Some(true)
}

/// Finds a line that prevents the bridge from running securely and as configured.
fn blocking_setting(own: &Settings) -> Option<(&Position, &'static str)> {
    if let Some(psk) = first_setting(own, &["bridge_psk", "bridge_identity"]) {
        return Some((&psk.at, "pre-shared keys are not supported; use bridge_cafile"));
    }
    if let Some(ocsp) = own.get("bridge_require_ocsp").filter(|ocsp| ocsp.text == "true") {
        return Some((&ocsp.at, "OCSP is not supported; remove bridge_require_ocsp"));
    }
    if let Some(password) = first_setting(own, &["remote_password", "password"])
        && first_setting(own, &["remote_username", "username"]).is_none()
        && own.text("bridge_protocol_version") != Some("mqttv50")
    {
        return Some((&password.at, "a password needs a username in MQTT 3; add remote_username"));
    }
    if let (Some(half), None) | (None, Some(half)) =
        (own.get("bridge_certfile"), own.get("bridge_keyfile"))
        && has_tls(own)
    {
        return Some((&half.at, "set both bridge_certfile and bridge_keyfile"));
    }
    let texts = TEXTS.iter().filter_map(|name| own.get(name));
    let topics = own.all("topic").iter().filter(|line| {
        parse_topic(&line.text)
            .is_some_and(|t| (t.local_filter() + &t.remote_prefix).contains(UNREADABLE))
    });
    let unreadable = texts.chain(topics).find(|line| line.text.contains(UNREADABLE))?;
    Some((&unreadable.at, UNREADABLE_ADVICE))
}

fn compat_warnings(bridge: &Bridge) -> Vec<(&Position, String)> {
    let own = &bridge.settings;
    let mut notes = Vec::new();
    if own.all("topic").is_empty() {
        notes.push((
            &bridge.at,
            "this bridge forwards nothing, and Mosquitto rejects it; add a topic line".to_owned(),
        ));
    }
    if let Some(line) = first_setting(own, &["bridge_certfile", "bridge_keyfile", "bridge_alpn"])
        .filter(|_| !has_tls(own))
    {
        notes.push((&line.at, "the bridge has no TLS; add bridge_cafile".to_owned()));
    }
    if let Some(line) =
        own.get("bridge_tls_version").filter(|line| line.text.starts_with("tlsv1.3"))
    {
        notes.push((&line.at, "the bridge prefers TLS 1.3, but also accepts 1.2".to_owned()));
    }
    notes
}

fn bridge_spec(
    bridge: &Bridge,
    global: &Settings,
    base: BridgeSpec,
) -> Result<BridgeSpec, BridgeProblem> {
    let own = &bridge.settings;
    if let Some((at, why)) = blocking_setting(own) {
        return Err(suspend(at, why));
    }
    let mut spec = BridgeSpec {
        notifications: match (own.bool("notifications"), own.bool("notifications_local_only")) {
            (Some(false), _) => Notifications::Off,
            (_, Some(true)) => Notifications::Local,
            _ => Notifications::Both,
        },
        notification_topic: own.text("notification_topic").map(str::to_owned),
        forward_state: true,
        resend_retained: true,
        drop_while_disconnected: first_setting(own, &["local_cleansession", "cleansession"])
            .is_some_and(|clean| clean.text == "true"),
        reload_lazily: own.text("bridge_reload_type") == Some("lazy"),
        remote: within_cloud_limits(remote(bridge, global)?),
        ..base
    };
    let lines = own.all("topic");
    for line in lines {
        let expected = "PATTERN [in|out|both [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]";
        spec.topics
            .push(parse_topic(&line.text).ok_or_else(|| invalid_setting("topic", line, expected))?);
    }
    let Err(error) = spec.validate() else {
        // Mosquitto maps a topic by the first matching line that has a prefix.
        spec.topics.sort_by_key(|t| t.local_prefix.is_empty() && t.remote_prefix.is_empty());
        return Ok(spec);
    };
    let KeyError { path, cause } = error.error;
    let (at, key) = match path.segments() {
        [Step::Key("topics"), Step::Index(index), Step::Key(key)] => {
            (lines.get(*index).map_or(&bridge.at, |line| &line.at), (*key).to_owned())
        }
        _ => (&bridge.at, path.to_string()),
    };
    if !matches!(&*key, "qos" | "local_prefix" | "remote_prefix") {
        return Err(suspend(at, &format!("{key}: {cause}")));
    }
    let problem = format!("connection {}, {key}: {cause}", bridge.name);
    Err(BridgeProblem::Fault(ConfError::Line { at: at.clone(), problem }))
}

/// The file cannot select a profile, and an unthrottled backlog would exceed cloud rate limits.
fn within_cloud_limits(mut remote: BridgeRemote) -> BridgeRemote {
    let first = remote.addresses.first().and_then(|url| BridgeAddress::parse(url));
    let host = first.map(|address| address.host.to_ascii_lowercase()).unwrap_or_default();
    if host.contains(".iot.")
        && host.contains(".amazonaws.com")
        && remote.protocol() != ProtocolVersion::V31
    {
        remote.profile = BridgeProfile::AwsIotCore;
    } else if host.ends_with(".azure-devices.net") {
        // The profile would rewrite the topics, which the file has already mapped.
        remote.inflight_max.get_or_insert(AZURE_INFLIGHT_MAX);
    }
    remote
}

/// Applies only an explicit limit: Mosquitto's default of 1,000 loses data in a short outage.
fn queue_spec(global: &Settings, is_persistent: bool) -> QueueSpec {
    let default = QueueSpec::default();
    let bytes = if is_persistent { default.bytes_max } else { TRANSIENT_QUEUE_BYTES };
    let most = u64::from(QUEUED_MESSAGES_UNLIMITED);
    QueueSpec {
        bytes_max: positive_setting(global, "max_queued_bytes").unwrap_or(bytes).max(1_024),
        messages_max: match global.get("max_queued_messages") {
            Some(_) => positive_setting(global, "max_queued_messages").unwrap_or(most).min(most),
            None => default.messages_max,
        },
        when_full: WhenFull::DropNewest,
    }
}

fn remote(bridge: &Bridge, global: &Settings) -> Result<BridgeRemote, BridgeProblem> {
    let own = &bridge.settings;
    let text = |names: &[&str]| first_setting(own, names).map(|setting| setting.text.clone());
    let for_tls = |name| text(&[name]).filter(|_| has_tls(own));
    let file = |name| for_tls(name).map(PathBuf::from);
    let bind_address = own.get("bridge_bind_address").map(|line| {
        let address = words(&line.text).next().and_then(|word| word.parse().ok());
        address.ok_or_else(|| suspend(&line.at, "bridge_bind_address needs an IP address"))
    });
    let (reconnect_min_milliseconds, reconnect_max_milliseconds) = backoff_range(own)?;
    let is_insecure = own.bool("bridge_insecure") == Some(true);
    let protocol = match own.text("bridge_protocol_version") {
        Some("mqttv31") => ProtocolVersion::V31,
        Some("mqttv50") => ProtocolVersion::V5,
        _ => ProtocolVersion::V311,
    };
    Ok(BridgeRemote {
        addresses: addresses(bridge)?,
        round_robin: own.bool("round_robin") == Some(true),
        bind_address: bind_address.transpose()?,
        protocol: Some(protocol),
        client_id: text(&["remote_clientid", "clientid"]),
        username: text(&["remote_username", "username"]).map(Secret::Text),
        password: text(&["remote_password", "password"]).map(Secret::Text),
        keep_alive_seconds: own
            .integer("keepalive_interval")
            .and_then(|n| n.max(5).try_into().ok())
            .unwrap_or(60),
        clean_start: own.bool("cleansession") == Some(true),
        session_expiry_seconds: own
            .integer("bridge_session_expiry_interval")
            .and_then(|n| n.try_into().ok())
            .or((protocol == ProtocolVersion::V5).then_some(0)),
        try_private: own.bool("try_private") != Some(false),
        outgoing_retain: own.bool("bridge_outgoing_retain") != Some(false),
        attempt_unsubscribe: own.bool("bridge_attempt_unsubscribe") != Some(false),
        packet_bytes_max: positive_setting(own, "bridge_max_packet_size")
            .filter(|bytes| *bytes <= PACKET_BYTES_PROTOCOL),
        inflight_max: positive_setting(global, "max_inflight_messages"),
        receive_maximum: positive_setting(own, "bridge_receive_maximum"),
        reconnect_min_milliseconds,
        reconnect_max_milliseconds,
        alpn: for_tls("bridge_alpn"),
        ca_dir: file("bridge_capath"),
        tls: RemoteTls {
            mode: if is_insecure { TlsMode::VerifyCa } else { TlsMode::VerifyFull },
            ca_file: file("bridge_cafile"),
            certificate_file: file("bridge_certfile"),
            key_file: file("bridge_keyfile"),
        },
        ..BridgeRemote::default()
    })
}

/// The port follows the last colon, also in an IPv6 address. It is 1883 by default, also with TLS.
fn addresses(bridge: &Bridge) -> Result<Vec<String>, BridgeProblem> {
    let advice = "write `address HOST:PORT`";
    let Some(line) = first_setting(&bridge.settings, &["address", "addresses"]) else {
        let problem = format!("connection {}: {advice}", bridge.name);
        return Err(BridgeProblem::Fault(ConfError::Line { at: bridge.at.clone(), problem }));
    };
    let scheme = if has_tls(&bridge.settings) { "mqtts" } else { "mqtt" };
    let url = |word: &str| {
        let (host, port) =
            word.rsplit_once(':').filter(|_| !word.ends_with(']')).unwrap_or((word, "1883"));
        let port = leading_number(port);
        let url = match host.contains(':') && !host.starts_with('[') {
            true => format!("{scheme}://[{host}]:{port}"),
            false => format!("{scheme}://{host}:{port}"),
        };
        BridgeAddress::parse(&url).is_some().then_some(url)
    };
    // The warning doesn't quote the line, because a URL there might hold a password.
    words(&line.text).map(url).collect::<Option<_>>().ok_or_else(|| suspend(&line.at, advice))
}

/// `restart_timeout` as the initial and maximum backoff in milliseconds.
fn backoff_range(own: &Settings) -> Result<(u32, u32), BridgeProblem> {
    let Some(line) = own.get("restart_timeout") else { return Ok((5_000, 30_000)) };
    let milliseconds = |word| leading_number(word).clamp(1, 86_400) * 1_000;
    match words(&line.text).map(milliseconds).collect::<Vec<_>>()[..] {
        [constant] => Ok((constant, constant)),
        [base, cap, ..] if base <= cap => Ok((base, cap)),
        _ => Err(invalid_setting(
            "restart_timeout",
            line,
            "a delay in seconds, or an initial and a longer maximum delay",
        )),
    }
}

/// A pattern with spaces is in double quotes, and `""` is an empty word.
fn parse_topic(text: &str) -> Option<BridgeTopic> {
    let quoted = text.strip_prefix('"').and_then(|rest| rest.split_once('"'));
    let (filter, rest) = quoted.or_else(|| text.split_once([' ', '\t'])).unwrap_or((text, ""));
    let mut words = words(rest);
    let direction = match words.next().unwrap_or("out").to_ascii_lowercase().as_str() {
        "out" => Direction::Out,
        "in" => Direction::In,
        "both" => Direction::Both,
        _ => return None,
    };
    let mut next = || words.next().filter(|word| *word != "\"\"");
    let qos = next().map_or(0, leading_number).try_into().ok()?;
    let [local_prefix, remote_prefix] = [next(), next()].map(|word| word.unwrap_or("").to_owned());
    Some(BridgeTopic { direction, filter: filter.to_owned(), qos, local_prefix, remote_prefix })
}
