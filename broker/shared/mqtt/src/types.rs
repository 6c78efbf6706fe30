//! Basic value types: identifiers, QoS, protocol versions and time. Pure; no dependencies.

use std::fmt;
use std::num::{NonZeroU16, NonZeroU32};
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

/// A Client Identifier: 1 to 65,535 bytes of UTF-8, cheap to clone.
///
/// The empty identifier of a CONNECT never becomes a `ClientId`; the server assigns one first.
/// Spec: MQTT 5.0 section 3.1.3.1.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClientId(Arc<str>);

static OF_CALLERS: LazyLock<ClientId> = LazyLock::new(|| ClientId::new(ClientId::HTTP));

impl ClientId {
    /// The client ID of all HTTP callers. It contains a wildcard, so no `%c` rule matches it.
    pub const HTTP: &str = "#http";

    /// Returns [`Self::HTTP`] for an HTTP caller. It is never sent to other brokers.
    #[must_use]
    pub fn http() -> Self {
        Self::clone(&OF_CALLERS)
    }

    /// Whether it was created by [`Self::http`]. False for an MQTT client with the same ID.
    #[must_use]
    pub fn is_http(&self) -> bool {
        Arc::ptr_eq(&self.0, &OF_CALLERS.0)
    }

    /// Wraps an identifier that the codec has validated.
    #[must_use]
    pub fn new(id: &str) -> Self {
        Self(Arc::from(id))
    }

    /// The identifier as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The identifier's text, shared.
    #[must_use]
    pub fn to_shared(&self) -> Arc<str> {
        Arc::clone(&self.0)
    }
}

impl std::borrow::Borrow<str> for ClientId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl From<&str> for ClientId {
    fn from(id: &str) -> Self {
        Self::new(id)
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientId({:?})", &*self.0)
    }
}

/// A broker node: random, written to its identity file on first start, never reused.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A connection ID, assigned by the driver and unique among a worker's current connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConnectionId(pub u64);

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A Packet Identifier, 1 to 65,535. Spec: MQTT 5.0 section 2.2.1 [MQTT-2.2.1-3].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PacketId(NonZeroU16);

impl PacketId {
    /// The lowest Packet Identifier.
    pub const MIN: Self = Self(NonZeroU16::MIN);

    /// The identifier, or `None` for zero, which no packet may carry.
    #[must_use]
    pub const fn new(value: u16) -> Option<Self> {
        match NonZeroU16::new(value) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }

    /// The identifier as sent on the wire.
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0.get()
    }

    /// The identifier that follows: 1 comes after 65,535.
    #[must_use]
    pub const fn next(self) -> Self {
        match self.0.checked_add(1) {
            Some(value) => Self(value),
            None => Self::MIN,
        }
    }
}

impl fmt::Display for PacketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A Subscription Identifier, 1 to 268,435,455. Spec: MQTT 5.0 section 3.8.2.1.2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct SubscriptionId(NonZeroU32);

impl SubscriptionId {
    /// The highest value that a Variable Byte Integer holds.
    pub const VALUE_MAX: u32 = 268_435_455;

    /// The identifier, or `None` for zero and for values above [`Self::VALUE_MAX`].
    #[must_use]
    pub const fn new(value: u32) -> Option<Self> {
        match NonZeroU32::new(value) {
            Some(id) if value <= Self::VALUE_MAX => Some(Self(id)),
            _ => None,
        }
    }

    /// The identifier as sent on the wire.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0.get()
    }
}

impl TryFrom<u32> for SubscriptionId {
    type Error = &'static str;

    fn try_from(value: u32) -> Result<Self, Self::Error> {
        Self::new(value).ok_or("a subscription identifier must be from 1 to 268435455")
    }
}

impl From<SubscriptionId> for u32 {
    fn from(id: SubscriptionId) -> Self {
        id.get()
    }
}

/// Quality of Service. Ordered: `AtMostOnce < AtLeastOnce < ExactlyOnce`, so `min` downgrades.
///
/// Spec: MQTT 5.0 section 4.3.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[repr(u8)]
pub enum QoS {
    /// QoS 0.
    #[default]
    AtMostOnce = 0,
    /// QoS 1.
    AtLeastOnce = 1,
    /// QoS 2.
    ExactlyOnce = 2,
}

impl QoS {
    /// The level for a two-bit field, or `None` for 3 and above.
    #[must_use]
    pub const fn from_u8(value: u8) -> Option<Self> {
        match value {
            0 => Some(Self::AtMostOnce),
            1 => Some(Self::AtLeastOnce),
            2 => Some(Self::ExactlyOnce),
            _ => None,
        }
    }

    /// The level as the number 0, 1 or 2.
    #[must_use]
    pub const fn as_u8(self) -> u8 {
        self as u8
    }
}

/// A supported protocol version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ProtocolVersion {
    /// MQTT 3.1, protocol level 3: handled as 3.1.1, except as [`is_v31`](Self::is_v31) lists.
    V31,
    /// MQTT 3.1.1, protocol level 4.
    V311,
    /// MQTT 5.0, protocol level 5.
    V5,
}

impl ProtocolVersion {
    /// The Protocol Level (3.1.1) or Protocol Version (5.0) byte of CONNECT.
    #[must_use]
    pub const fn level(self) -> u8 {
        match self {
            Self::V31 => 3,
            Self::V311 => 4,
            Self::V5 => 5,
        }
    }

    /// Whether this is MQTT 3.1: another protocol name, DUP in the fixed header of PUBREL,
    /// SUBSCRIBE and UNSUBSCRIBE, no Session Present, no empty Client Identifier.
    #[must_use]
    pub const fn is_v31(self) -> bool {
        matches!(self, Self::V31)
    }

    /// Whether this is MQTT 5.0: properties, reason codes, server DISCONNECT.
    #[must_use]
    pub const fn is_v5(self) -> bool {
        matches!(self, Self::V5)
    }
}

/// A point in time: milliseconds since the Unix epoch, monotonic within a process, passed in.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Millis(pub u64);

impl Millis {
    /// A time that is never reached.
    pub const NEVER: Self = Self(u64::MAX);

    /// This time plus `milliseconds`; [`Self::NEVER`] on overflow.
    #[must_use]
    pub const fn plus(self, milliseconds: u64) -> Self {
        Self(self.0.saturating_add(milliseconds))
    }

    /// This time plus `seconds`; [`Self::NEVER`] on overflow.
    #[must_use]
    pub const fn plus_seconds(self, seconds: u32) -> Self {
        self.plus(seconds as u64 * 1000)
    }

    /// Milliseconds from `earlier` to this time; 0 when `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}
/// Ownership of a client ID, granted by the cluster's arbiter. Later claims compare greater.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Claim {
    /// The arbiter's term.
    pub term: u64,
    /// Position among the claims of that term.
    pub seq: u64,
}

/// Identifies an engine's Raft proposal until its outcome is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId(pub u64);
