//! Parses both of EMQX's login ACL formats, and rejects rules that cannot be enforced. Pure.

use mqtt_protocol::topic::validate_filter;
use serde_json::{Map, Value};

use super::{ANY_FLAGS, CLIENT_ID, Flags, LoginRule, Topics, USERNAME};
use crate::Substitution;
use crate::bad_placeholders::PlaceholderError;

/// Maximum topics per ACL. Each check scans them linearly.
const RULES_MAX: usize = 512;
const KEYS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];
/// These prefixes are stripped before authorisation, so a rule with one would never match.
const PREFIXES: [&str; 4] = ["$share/", "$queue/", "$delayed/", "$stream/"];

/// Why an ACL cannot be enforced. The message includes no ACL content.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    /// The ACL matches neither format.
    #[error("acl must be a list of rules, or an object with only the lists pub, sub and all")]
    Format,
    /// It has too many topics.
    #[error("acl has more than {RULES_MAX} topics: use wildcards, or groups")]
    TooLong,
    /// One entry is malformed or unsupported.
    #[error("acl{path}: {problem}")]
    Entry {
        /// Such as `[2]` or `.pub[0]`.
        path: String,
        /// A description of the problem.
        problem: &'static str,
    },
}

type Parsed<T> = Result<T, &'static str>;

/// Parses `acl`: a list of rules, or the legacy object, which denies all unlisted topics.
///
/// # Errors
/// [`InvalidAcl`].
pub fn parse(acl: &Value) -> Result<Vec<LoginRule>, InvalidAcl> {
    let mut rules = Vec::new();
    match acl {
        Value::Array(entries) => {
            for (at, entry) in entries.iter().enumerate() {
                let read = entry.as_object().ok_or("a rule must be an object").and_then(rules_of);
                let invalid = |problem| InvalidAcl::Entry { path: format!("[{at}]"), problem };
                rules.extend(read.map_err(invalid)?);
            }
        }
        Value::Object(lists) => {
            for (key, list) in lists.iter().filter(|(_, list)| !list.is_null()) {
                let (publish, subscribe) = actions(key).ok_or(InvalidAcl::Format)?;
                for (at, topic) in list.as_array().ok_or(InvalidAcl::Format)?.iter().enumerate() {
                    let invalid =
                        |problem| InvalidAcl::Entry { path: format!(".{key}[{at}]"), problem };
                    let on = topics(topic).map_err(invalid)?;
                    rules.push(LoginRule { allow: true, publish, subscribe, on });
                }
            }
        }
        _ => return Err(InvalidAcl::Format),
    }
    if rules.len() > RULES_MAX {
        return Err(InvalidAcl::TooLong);
    }
    let rest =
        LoginRule { allow: false, publish: ANY_FLAGS, subscribe: ANY_FLAGS, on: Topics::All };
    rules.extend(acl.is_object().then_some(rest));
    Ok(rules)
}

fn rules_of(entry: &Map<String, Value>) -> Parsed<Vec<LoginRule>> {
    let field = |key: &str| entry.get(key).filter(|value| !value.is_null());
    if entry.keys().any(|key| !KEYS.contains(&key.as_str()) && field(key).is_some()) {
        return Err("only permission, action, topic, topics, qos and retain are supported");
    }
    let allow = match field("permission").and_then(Value::as_str) {
        Some("allow") => true,
        Some("deny") => false,
        _ => return Err("permission must be allow or deny"),
    };
    let action = field("action").and_then(Value::as_str).and_then(actions);
    let (publish, subscribe) = action.ok_or("action must be publish, subscribe or all")?;
    let qos = field("qos").map_or(Some(ANY_FLAGS), qos).filter(|levels| *levels != 0);
    let qos = qos.ok_or("qos must be 0, 1, 2 or a list of these")?;
    let retain = match field("retain").map(plain).as_deref() {
        None | Some("all") => ANY_FLAGS,
        Some("true" | "1") => 0b111_000,
        Some("false" | "0") => 0b000_111,
        _ => return Err("retain must be true, false or all"),
    };
    let list = match (field("topic"), field("topics")) {
        (Some(topic), None) => std::slice::from_ref(topic),
        (None, Some(Value::Array(list))) => list.as_slice(),
        _ => return Err("specify either topic or a topics list"),
    };
    let (publish, subscribe) = (publish & qos & retain, subscribe & qos);
    list.iter()
        .map(|topic| Ok(LoginRule { allow, publish, subscribe, on: topics(topic)? }))
        .collect()
}

fn actions(name: &str) -> Option<(Flags, Flags)> {
    match name {
        "publish" | "pub" => Some((ANY_FLAGS, 0)),
        "subscribe" | "sub" => Some((0, ANY_FLAGS)),
        "all" => Some((ANY_FLAGS, ANY_FLAGS)),
        _ => None,
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn qos(value: &Value) -> Option<Flags> {
    match value {
        Value::Array(levels) => levels.iter().try_fold(0, |all, level| Some(all | qos(level)?)),
        _ => plain(value).split(',').try_fold(0, |all, level| {
            let level = level.trim().parse::<u8>().ok().filter(|level| *level <= 2)?;
            Some(all | (0b001_001 << level))
        }),
    }
}

fn topics(value: &Value) -> Parsed<Topics> {
    let text = value.as_str().ok_or("a topic must be a string")?;
    let literal = text.strip_prefix("eq ");
    let filter = literal.unwrap_or(text);
    validate_filter(filter).map_err(|_| "a topic must be a valid topic filter")?;
    if PREFIXES.iter().any(|prefix| filter.starts_with(prefix)) {
        return Err("specify the topic without $share, $queue, $delayed or $stream");
    }
    if literal.is_some() {
        return Ok(Topics::Eq(filter.to_owned()));
    }
    // The placeholders of EMQX 4.
    let levels = filter.split('/').map(|level| match level {
        "%u" => USERNAME,
        "%c" => CLIENT_ID,
        level => level,
    });
    let filter = levels.collect::<Vec<_>>().join("/");
    let rest = filter.replace(USERNAME, "_").replace(CLIENT_ID, "_");
    if PlaceholderError::in_topic(&rest, false, Substitution::Nowhere).is_some() {
        return Err("only the placeholders ${username} and ${clientid} are supported");
    }
    Ok(Topics::Filter(filter))
}
