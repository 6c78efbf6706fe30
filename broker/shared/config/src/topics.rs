//! `[[durability_rules]]`, `[[rewrites]]` and `[[auto_subscriptions]]`. Pure.

use serde::{Deserialize, Serialize};

use crate::config::Durability;
use crate::error::ConfigError;
use crate::path::{KeyPath, Step};
use crate::raw::{RawConfig, is_yes};
use crate::validate::well_formed;

/// Each is looked at for each topic.
const REWRITES_MAX: usize = 100;
/// Each is looked at once for each topic.
const DURABILITY_RULES_MAX: usize = 100;
/// Each is one of every client's subscriptions.
const AUTO_SUBSCRIPTIONS_MAX: usize = 32;
/// Leaves the rest of a topic's 65,535 bytes to what wildcards match.
const TEXT_BYTES_MAX: usize = 1024;

pub(crate) fn validate(raw: &RawConfig) -> Result<(), ConfigError> {
    list(
        "durability_rules",
        &raw.durability_rules,
        DURABILITY_RULES_MAX,
        DurabilityRule::validate,
    )?;
    list("rewrites", &raw.rewrites, REWRITES_MAX, Rewrite::validate)?;
    let all = &raw.auto_subscriptions;
    list("auto_subscriptions", all, AUTO_SUBSCRIPTIONS_MAX, AutoSubscription::validate)
}

fn list<T>(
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

/// One of `[[durability_rules]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DurabilityRule {
    /// Topic Filter, without `$share`.
    pub filter: String,
    /// When a message of QoS 1 or 2 is acknowledged: `quorum` and `local` as for all, `memory` as
    /// soon as it is on its way to where it is kept.
    pub durability: Durability,
}

impl DurabilityRule {
    fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        let advice = "write a topic filter without $share, as in \"telemetry/#\"";
        well_formed(is_unshared_filter(&self.filter), at.join("filter"), &self.filter, advice)
    }
}

/// One of `[[rewrites]]`: another topic in place of the one that a client names. The first whose
/// source matches decides; rights are those to the other topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rewrite {
    /// Which packets it is for.
    #[serde(default)]
    pub action: RewriteAction,
    /// A topic filter; of topic filters it takes those that it covers.
    pub source: String,
    /// The other topic; `$1` to `$9` stand for what the source's wildcards match, in their order.
    pub destination: String,
}

/// Which packets a rewrite is for.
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
        let advice = "write a topic filter without $share, in which + and # stand alone in their \
                      levels and # in the last one, as in \"old/+/#\"";
        well_formed(is_unshared_filter(source), at.join("source"), source, advice)?;
        let is_topic = is_unshared_filter(destination) && wildcards(destination) == Some(0);
        let wildcards = wildcards(source).unwrap_or(0);
        if !is_topic || highest_reference(destination) > wildcards {
            let (path, value) = (at.join("destination"), destination.clone());
            return Err(ConfigError::RewriteDestination { path, value, wildcards });
        }
        Ok(())
    }
}

/// One of `[[auto_subscriptions]]`: every client is given it at CONNECT which has the right to it,
/// and has not subscribed to the same filter itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AutoSubscription {
    /// A topic filter, with `%c` for the client identifier and `%u` for the user name; a client
    /// without user name, or with a wildcard in the name, goes without.
    pub filter: String,
    /// Maximum QoS, 0 to 2.
    #[serde(default)]
    pub qos: u8,
    /// Whether the client is spared its own messages. Spec: MQTT 5.0 section 3.8.3.1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_local: bool,
    /// Whether messages keep the RETAIN that they were published with.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retain_as_published: bool,
    /// Whether retained messages are sent when the subscription is made.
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
        let advice = "write a topic filter in which + and # stand alone in their levels and # in \
                      the last one, as in \"devices/%c/#\"";
        well_formed(filter.and_then(wildcards).is_some(), at.join("filter"), &self.filter, advice)?;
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

/// The greatest N of `$1` to `$9`; 0 where there is none.
fn highest_reference(destination: &str) -> usize {
    let after = destination.split('$').skip(1);
    let numbers = after.filter_map(|text| text.chars().next()?.to_digit(10));
    numbers.max().unwrap_or(0) as usize
}

/// How many wildcards a topic filter holds; `None` for what is none.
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
