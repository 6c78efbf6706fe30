//! Conditions of an ACL on QoS, RETAIN and the share name. Pure data.

use std::fmt;

use mqtt_protocol::types::QoS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A set of PUBLISH or SUBSCRIBE flags: bits 0 to 2 are the QoS levels, and 3 to 5 the same with RETAIN.
pub type Flags = u8;
/// Every QoS, with and without RETAIN.
pub const ANY_FLAGS: Flags = 0b111_111;

/// The set that contains only these flags.
pub const fn flags(qos: QoS, retain: bool) -> Flags {
    1 << (qos.as_u8() + if retain { 3 } else { 0 })
}

/// The set with these QoS levels, or all if there are none, and with this RETAIN flag, or both.
pub fn flags_matching(levels: impl IntoIterator<Item = u8>, retain: Option<bool>) -> Flags {
    let levels = levels.into_iter().map(|qos| 1 << qos.min(2)).reduce(|all, one| all | one);
    let levels: Flags = levels.unwrap_or(0b111);
    match retain {
        None => levels | levels << 3,
        Some(false) => levels,
        Some(true) => levels << 3,
    }
}

/// Splits a set into sets with one member.
pub(crate) fn each_flag(flags: Flags) -> impl Iterator<Item = Flags> {
    (0..6).map(|bit| 1 << bit).filter(move |one| one & flags != 0)
}

/// The packets that a publish or subscribe ACL is restricted to.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[schemars(rename = "AclConditions")]
pub struct Conditions {
    /// Bits 0 to 2 are the QoS levels without RETAIN, and bits 3 to 5 the same with it.
    pub flags: Flags,
    /// The subscriptions that it applies to.
    pub share: Share,
}

/// A condition on shared subscriptions.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "ShareCondition")]
pub enum Share {
    /// No condition.
    Any,
    /// Only subscriptions that are not shared.
    Unshared,
    /// Only shared subscriptions.
    Shared,
    /// Only shared subscriptions with this share name.
    Named(String),
}

impl Share {
    /// The condition that `shared` and `shareName` of an MqttAcl describe.
    pub fn new(shared: Option<bool>, name: Option<String>) -> Self {
        match (name, shared) {
            (Some(name), _) => Self::Named(name),
            (None, Some(true)) => Self::Shared,
            (None, Some(false)) => Self::Unshared,
            (None, None) => Self::Any,
        }
    }
}

impl Conditions {
    /// What separates a topic from its conditions in a description.
    pub const SEPARATOR: &str = " (only ";

    /// `None` if they restrict nothing.
    pub fn new(flags: Flags, share: Share) -> Option<Box<Self>> {
        (flags != ANY_FLAGS || share != Share::Any).then(|| Box::new(Self { flags, share }))
    }
}

/// A suffix for a topic, such as ` (only QoS 0, not retained)`.
impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let levels = |bits: Flags| {
            let all = (0..3).filter(|qos| bits >> qos & 1 == 1).map(|qos| qos.to_string());
            (bits != 0b111).then(|| format!("QoS {}", Vec::from_iter(all).join(" or ")))
        };
        let half = |bits, retain: &str| {
            (bits != 0)
                .then(|| levels(bits).map_or(retain.to_owned(), |it| format!("{it}, {retain}")))
        };
        let (plain, retained) = (self.flags & 0b111, self.flags >> 3);
        let flags = match (half(plain, "not retained"), half(retained, "retained")) {
            _ if plain == retained => levels(plain),
            (Some(one), Some(other)) => Some(format!("{one}; or {other}")),
            (one, other) => one.or(other),
        };
        let share = match &self.share {
            Share::Any => None,
            Share::Unshared => Some("not shared".to_owned()),
            Share::Shared => Some("shared".to_owned()),
            Share::Named(name) => Some(format!("share name {name}")),
        };
        write!(
            f,
            "{}{})",
            Self::SEPARATOR,
            Vec::from_iter(flags.into_iter().chain(share)).join(", ")
        )
    }
}
