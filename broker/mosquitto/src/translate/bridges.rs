//! `connection` sections, with Mosquitto's defaults. Pure.
//!
//! A malformed section is a fault, so a reload keeps the running bridge and its queue. A section
//! that needs a missing feature is left out with a warning, and the broker starts.

use std::path::PathBuf;

use broker_config::{
    BridgeAddress, BridgeRemote, BridgeSpec, BridgeTopic, Direction, Notifications,
    ProtocolVersion, QueueSpec, RemoteTls, Secret, TlsMode, WhenFull,
};

use super::Translator;
use super::limits::{PACKET_BYTES_PROTOCOL, QUEUED_MESSAGES_UNLIMITED};
use crate::conf::Position;
use crate::fault::Fault;
use crate::model::{Bridge, MosquittoConfig, Setting, Settings};
use crate::text::{UNREADABLE, UNREADABLE_ADVICE};

/// The queue of a broker without persistence must fit a small machine's memory.
const TRANSIENT_QUEUE_BYTES: u64 = 64 << 20;
/// Directives whose whole text goes to the far side or names a file.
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

impl Translator<'_> {
    pub(super) fn bridges(
        &mut self,
        config: &MosquittoConfig,
        is_persistent: bool,
    ) -> Vec<BridgeSpec> {
        let mut specs = Vec::new();
        for bridge in &config.bridges {
            let notes = if let Some((at, why)) = obstacle(&bridge.settings) {
                vec![(at, format!("this bridge is not started: {why}"))]
            } else {
                match spec(bridge, &config.global, is_persistent) {
                    Ok(spec) => specs.push(spec),
                    Err(fault) => self.faults.push(fault),
                }
                differences(bridge)
            };
            for (at, note) in notes {
                self.warn(Some(at), format!("connection {}: {note}", bridge.name));
            }
        }
        specs
    }
}

/// The value of the first of these directives that the section has.
fn first<'a>(own: &'a Settings, names: &[&str]) -> Option<&'a Setting> {
    names.iter().find_map(|name| own.get(name))
}

fn positive<N: TryFrom<i64>>(settings: &Settings, name: &str) -> Option<N> {
    settings.integer(name).filter(|number| *number > 0)?.try_into().ok()
}

/// The words before a comment.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_ascii_whitespace().take_while(|word| !word.starts_with('#'))
}

fn wrong(name: &'static str, setting: &Setting, expected: &str) -> Fault {
    let (at, value) = (setting.at.clone(), setting.text.clone());
    Fault::Value { at, name, value, expected: expected.to_owned() }
}

fn has_tls(own: &Settings) -> bool {
    first(own, &["bridge_cafile", "bridge_capath"]).is_some()
        || own.bool("bridge_tls_use_os_certs") == Some(true)
}

/// The line that keeps the bridge from running as safely and exactly as it was written.
fn obstacle(own: &Settings) -> Option<(&Position, &'static str)> {
    if let Some(psk) = first(own, &["bridge_psk", "bridge_identity"]) {
        return Some((&psk.at, "pre-shared keys are not supported; use bridge_cafile"));
    }
    if let Some(ocsp) = own.get("bridge_require_ocsp").filter(|ocsp| ocsp.text == "true") {
        return Some((&ocsp.at, "OCSP is not supported; remove bridge_require_ocsp"));
    }
    if let Some(password) = first(own, &["remote_password", "password"])
        && first(own, &["remote_username", "username"]).is_none()
        && own.text("bridge_protocol_version") != Some("mqttv50")
    {
        return Some((&password.at, "a password needs a user in MQTT 3; add remote_username"));
    }
    if let (Some(half), None) | (None, Some(half)) =
        (own.get("bridge_certfile"), own.get("bridge_keyfile"))
        && has_tls(own)
    {
        return Some((&half.at, "give both bridge_certfile and bridge_keyfile"));
    }
    let texts = TEXTS.iter().filter_map(|name| own.get(name));
    let topics = own.all("topic").iter().filter(|line| {
        topic(&line.text)
            .is_some_and(|t| (t.local_filter() + &t.remote_prefix).contains(UNREADABLE))
    });
    let unreadable = texts.chain(topics).find(|line| line.text.contains(UNREADABLE))?;
    Some((&unreadable.at, UNREADABLE_ADVICE))
}

fn differences(bridge: &Bridge) -> Vec<(&Position, String)> {
    let own = &bridge.settings;
    let mut notes = Vec::new();
    if own.all("topic").is_empty() {
        notes.push((&bridge.at, "nothing crosses this bridge; add a topic line".to_owned()));
    }
    if let Some(clean) =
        first(own, &["local_cleansession", "cleansession"]).filter(|clean| clean.text == "true")
    {
        let note = "outgoing messages wait while the far side is away, also with a clean session";
        notes.push((&clean.at, note.to_owned()));
    }
    if let Some(line) =
        first(own, &["bridge_certfile", "bridge_keyfile", "bridge_alpn"]).filter(|_| !has_tls(own))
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

fn spec(bridge: &Bridge, global: &Settings, is_persistent: bool) -> Result<BridgeSpec, Fault> {
    let own = &bridge.settings;
    let mut spec = BridgeSpec {
        // The name is a part of the dead-letter topic.
        name: bridge.name.replace('+', "%2B").replace('#', "%23"),
        notifications: match (own.bool("notifications"), own.bool("notifications_local_only")) {
            (Some(false), _) => Notifications::Off,
            (_, Some(true)) => Notifications::Local,
            _ => Notifications::Both,
        },
        notification_topic: own.text("notification_topic").map(str::to_owned),
        remote: remote(bridge, global)?,
        queue: queue(global, is_persistent),
        ..BridgeSpec::default()
    };
    let lines = own.all("topic");
    for line in lines {
        let expected = "PATTERN [in|out|both [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]";
        spec.topics.push(topic(&line.text).ok_or_else(|| wrong("topic", line, expected))?);
    }
    let Err(error) = spec.validate() else { return Ok(spec) };
    let of_topic = error.key.strip_prefix("topics[").and_then(|rest| {
        let (index, key) = rest.split_once("].")?;
        Some((&lines.get(index.parse::<usize>().ok()?)?.at, key))
    });
    let (at, key) = of_topic.unwrap_or((&bridge.at, &error.key));
    let problem = format!("connection {}, {key}: {}", bridge.name, error.advice);
    Err(Fault::Line { at: at.clone(), problem })
}

/// Mosquitto's default of 1,000 messages loses data in a short outage, so only a stated limit counts.
fn queue(global: &Settings, is_persistent: bool) -> QueueSpec {
    let default = QueueSpec::default();
    let bytes = if is_persistent { default.bytes_max } else { TRANSIENT_QUEUE_BYTES };
    let most = u64::from(QUEUED_MESSAGES_UNLIMITED);
    QueueSpec {
        bytes_max: positive(global, "max_queued_bytes").unwrap_or(bytes).max(1_024),
        messages_max: match global.get("max_queued_messages") {
            Some(_) => positive(global, "max_queued_messages").unwrap_or(most).min(most),
            None => default.messages_max,
        },
        when_full: WhenFull::DropNewest,
    }
}

fn remote(bridge: &Bridge, global: &Settings) -> Result<BridgeRemote, Fault> {
    let own = &bridge.settings;
    let text = |names: &[&str]| first(own, names).map(|setting| setting.text.clone());
    let for_tls = |name| text(&[name]).filter(|_| has_tls(own));
    let file = |name| for_tls(name).map(PathBuf::from);
    let bind_address = own.get("bridge_bind_address").map(|line| {
        line.text.parse().map_err(|_| wrong("bridge_bind_address", line, "an IP address"))
    });
    let (reconnect_min_milliseconds, reconnect_max_milliseconds) = pauses(own)?;
    let is_insecure = own.bool("bridge_insecure") == Some(true);
    Ok(BridgeRemote {
        addresses: addresses(bridge)?,
        round_robin: own.bool("round_robin") == Some(true),
        bind_address: bind_address.transpose()?,
        protocol: Some(match own.text("bridge_protocol_version") {
            Some("mqttv31") => ProtocolVersion::V31,
            Some("mqttv50") => ProtocolVersion::V5,
            _ => ProtocolVersion::V311,
        }),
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
            .and_then(|n| n.try_into().ok()),
        try_private: own.bool("try_private") != Some(false),
        outgoing_retain: own.bool("bridge_outgoing_retain") != Some(false),
        attempt_unsubscribe: own.bool("bridge_attempt_unsubscribe") != Some(false),
        packet_bytes_max: positive(own, "bridge_max_packet_size")
            .filter(|bytes| *bytes <= PACKET_BYTES_PROTOCOL),
        inflight_max: positive(global, "max_inflight_messages"),
        receive_maximum: positive(own, "bridge_receive_maximum"),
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
fn addresses(bridge: &Bridge) -> Result<Vec<String>, Fault> {
    let line = first(&bridge.settings, &["address", "addresses"]);
    let scheme = if has_tls(&bridge.settings) { "mqtts" } else { "mqtt" };
    let url = |word: &str| {
        let (host, port) =
            word.rsplit_once(':').filter(|_| !word.ends_with(']')).unwrap_or((word, "1883"));
        let url = match host.contains(':') && !host.starts_with('[') {
            true => format!("{scheme}://[{host}]:{port}"),
            false => format!("{scheme}://{host}:{port}"),
        };
        BridgeAddress::parse(&url).is_some().then_some(url)
    };
    // The fault doesn't quote the line, because a URL there might hold a password.
    line.and_then(|line| words(&line.text).map(url).collect()).ok_or_else(|| Fault::Line {
        at: line.map_or(&bridge.at, |line| &line.at).clone(),
        problem: format!("connection {}: write `address HOST:PORT`", bridge.name),
    })
}

/// `restart_timeout`, as the first and the longest pause in milliseconds.
fn pauses(own: &Settings) -> Result<(u32, u32), Fault> {
    let Some(line) = own.get("restart_timeout") else { return Ok((5_000, 30_000)) };
    let milliseconds = |word: &str| Some(word.parse::<u32>().ok()?.clamp(1, 86_400) * 1_000);
    match words(&line.text).map(milliseconds).collect::<Option<Vec<_>>>().as_deref() {
        Some(&[constant]) => Ok((constant, constant)),
        Some(&[base, cap, ..]) if base <= cap => Ok((base, cap)),
        _ => Err(wrong(
            "restart_timeout",
            line,
            "a pause in seconds, or a first and a longer last one,",
        )),
    }
}

/// A pattern with spaces is in double quotes, and `""` is an empty word.
fn topic(text: &str) -> Option<BridgeTopic> {
    let (filter, rest) = match text.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => text.split_once([' ', '\t']).unwrap_or((text, "")),
    };
    let mut words = words(rest);
    let direction = match words.next().unwrap_or("out").to_ascii_lowercase().as_str() {
        "out" => Direction::Out,
        "in" => Direction::In,
        "both" => Direction::Both,
        _ => return None,
    };
    // Mosquitto reads `""` in this place as 0.
    let mut next = || words.next().filter(|word| *word != "\"\"");
    let qos = next().unwrap_or("0").parse().ok()?;
    let [local_prefix, remote_prefix] = [next(), next()].map(|word| word.unwrap_or("").to_owned());
    Some(BridgeTopic { direction, filter: filter.to_owned(), qos, local_prefix, remote_prefix })
}
