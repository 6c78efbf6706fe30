//! Per-topic settings: durability rules, topic rewrites and automatic subscriptions. Pure.

use serde::{Deserialize, Serialize};

use crate::config::Durability;
use crate::error::ConfigError;
use crate::key_path::{KeyPath, Step};
use crate::raw::{RawConfig, is_yes};
use crate::validate::check_format;

/// Every rewrite is evaluated for every topic.
const REWRITES_MAX: usize = 100;
/// Every rule is evaluated once per topic.
const DURABILITY_RULES_MAX: usize = 100;
/// Every entry adds a subscription to every client.
const AUTO_SUBSCRIPTIONS_MAX: usize = 32;
/// Leaves the rest of a topic's 65,535 bytes for wildcard matches.
const TEXT_BYTES_MAX: usize = 1024;

pub(crate) fn validate(raw: &RawConfig) -> Result<(), ConfigError> {
    validate_list(
        "durability_rules",
        &raw.durability_rules,
        DURABILITY_RULES_MAX,
        DurabilityRule::validate,
    )?;
    validate_list("rewrites", &raw.rewrites, REWRITES_MAX, Rewrite::validate)?;
    let all = &raw.auto_subscriptions;
    validate_list("auto_subscriptions", all, AUTO_SUBSCRIPTIONS_MAX, AutoSubscription::validate)
}

fn validate_list<T>(
    key: &'static str,
    all: &[T],
    max: usize,
    validate: fn(&T, KeyPath) -> Result<(), ConfigError>,
) -> Result<(), ConfigError> {
    let path = KeyPath::from(key);
    if all.len() > max {
        return Err(ConfigError::TooMany { path, count: all.len(), max });
    }
    all.iter().enumerate().try_for_each(|(at, one)| validate(one, path.join(Step::Index(at))))
}

/// A `[[durability_rules]]` entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DurabilityRule {
    /// Topic Filter, without `$share`.
    pub filter: String,
    /// When QoS 1 and 2 messages are acknowledged. `quorum` and `local` work as they do globally;
    /// `memory` does not wait for storage.
    pub durability: Durability,
}

impl DurabilityRule {
    fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        let advice = "must be a topic filter without $share, as in \"telemetry/#\"";
        check_format(is_unshared_filter(&self.filter), at.join("filter"), &self.filter, advice)
    }
}

/// A `[[rewrites]]` entry, which replaces a client's topic. The first match applies; ACLs are
/// checked against the rewritten topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rewrite {
    /// The packets to rewrite.
    #[serde(default)]
    pub action: RewriteAction,
    /// The topic filter to match. A subscription's filter must be fully covered by it.
    pub source: String,
    /// The new topic; `$1` to `$9` expand to the wildcard matches of `source`, in order.
    pub destination: String,
}

/// The packets that a rewrite applies to.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum RewriteAction {
    /// PUBLISH, and wills.
    Publish,
    /// SUBSCRIBE and UNSUBSCRIBE.
    Subscribe,
    /// All of these.
    #[default]
    All,
}

impl Rewrite {
    fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        let Self { source, destination, .. } = self;
        let advice = "must be a topic filter without $share, with + and # only as whole levels and \
            # only at the end, as in \"old/+/#\"";
        check_format(is_unshared_filter(source), at.join("source"), source, advice)?;
        let is_topic = is_unshared_filter(destination) && wildcards(destination) == Some(0);
        let wildcards = wildcards(source).unwrap_or(0);
        if !is_topic || highest_reference(destination) > wildcards {
            let (path, value) = (at.join("destination"), destination.clone());
            return Err(ConfigError::RewriteDestination { path, value, wildcards });
        }
        Ok(())
    }
}

/// An `[[auto_subscriptions]]` entry, added at CONNECT for every authorised client that is not
/// already subscribed to the filter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AutoSubscription {
    /// A topic filter; `%c` expands to the client ID and `%u` to the username. Skipped if that
    /// value is missing or contains a wildcard.
    pub filter: String,
    /// Maximum QoS, 0 to 2.
    #[serde(default)]
    pub qos: u8,
    /// Whether the client's own messages are excluded. Spec: MQTT 5.0 section 3.8.3.1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_local: bool,
    /// Whether messages keep their original RETAIN flag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retain_as_published: bool,
    /// Whether retained messages are sent on subscription.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub send_retained: bool,
}

const fn yes() -> bool {
    true
}

impl AutoSubscription {
    fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        let shared = self.filter.strip_prefix("$share/");
        let filter = match shared.map(|rest| rest.split_once('/')) {
            None => Some(self.filter.as_str()),
            Some(Some((name, filter))) if !name.is_empty() && !name.contains(['+', '#']) => {
                Some(filter)
            }
            Some(_) => None,
        };
        let advice = "must be a topic filter with + and # only as whole levels and # only at the \
            end, as in \"devices/%c/#\"";
        check_format(
            filter.and_then(wildcards).is_some(),
            at.join("filter"),
            &self.filter,
            advice,
        )?;
        if self.qos > 2 {
            return Err(ConfigError::Qos { path: at.join("qos"), value: self.qos });
        }
        if shared.is_some() && self.no_local {
            return Err(ConfigError::SharedNoLocal { path: at });
        }
        Ok(())
    }
}

fn is_unshared_filter(text: &str) -> bool {
    wildcards(text).is_some() && !text.starts_with("$share/")
}

/// Returns the highest of the references `$1` to `$9`, or 0 if there are none.
fn highest_reference(destination: &str) -> usize {
    let after = destination.split('$').skip(1);
    let numbers = after.filter_map(|text| text.chars().next()?.to_digit(10));
    numbers.max().unwrap_or(0) as usize
}

/// Counts the wildcards in a topic filter; `None` if the filter is invalid.
pub(crate) fn wildcards(filter: &str) -> Option<usize> {
    if filter.is_empty() || filter.len() > TEXT_BYTES_MAX || filter.chars().any(char::is_control) {
        return None;
    }
    let levels: Vec<&str> = filter.split('/').collect();
    let (last, before) = levels.split_last()?;
    let is_plain = |level: &str| level == "+" || !level.contains(['+', '#']);
    let is_valid = before.iter().all(|level| is_plain(level)) && (*last == "#" || is_plain(last));
    is_valid.then(|| levels.iter().filter(|level| matches!(**level, "+" | "#")).count())
}
