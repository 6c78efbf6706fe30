//! A batch of operations from one event-loop iteration, as one Raft command. Pure data.

use broker_config::SharedSubscriptionStrategy as Strategy;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::TeamUses;
use crate::budget::{Budget, Load};
use crate::types::{Millis, NodeId};

/// A batch's proposer and sequence number, used for deduplication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOrigin {
    /// The node.
    pub node: NodeId,
    /// The process's start counter. Increases with each restart.
    pub start: u64,
    /// The batch's sequence number within that process.
    pub seq: u64,
    /// Batches below this number have been answered, so their outcomes can be discarded.
    pub settled: u64,
}

/// Durable session limits. Each batch carries them, so that nodes agree even while their
/// configurations differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionLimits {
    /// Maximum number of sessions.
    pub sessions_max: u64,
    /// Maximum queued messages per offline session.
    pub messages_max: u64,
    /// Additional in-flight messages allowed for a connected client.
    pub in_flight_max: u64,
    /// Maximum queued bytes (topic, properties, payload) per session.
    pub bytes_max: u64,
    /// Maximum queued bytes in total. Below feature level 10, a message counts in each session.
    pub bytes_total_max: u64,
    /// Whether a queue may span more than 65,535 numbers. The state sets it from its feature level.
    #[serde(skip)]
    pub has_long_queues: bool,
    /// Whether a long queue is searched for expired messages only once a second. Set in the same way.
    #[serde(skip)]
    pub has_bounded_searches: bool,
    /// Whether a full queue refuses messages. Since feature level 9; a byte after the header sets it.
    #[serde(skip)]
    pub refuses: bool,
    /// Selects group members for messages that no engine routes. Encoded in the same way.
    #[serde(skip)]
    pub strategy: Strategy,
    /// Maximum queued messages in total. Encoded with `payload_bytes`.
    #[serde(skip)]
    pub messages_total_max: u64,
    /// The cap on the Session Expiry Interval. Encoded with `payload_bytes`.
    #[serde(skip)]
    pub expiry_max_seconds: u32,
    /// The size of all queued messages on the proposer, each counted once. Since feature level 10.
    #[serde(skip)]
    pub payload_bytes: Option<u64>,
    /// The total limits as they stand for one message. The state sets it.
    #[serde(skip)]
    pub budget: Budget,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            sessions_max: 1_000_000,
            messages_max: 10_000,
            in_flight_max: 1024,
            bytes_max: 64 << 20,
            bytes_total_max: 1 << 30,
            has_long_queues: false,
            has_bounded_searches: false,
            refuses: false,
            strategy: Strategy::RoundRobin,
            messages_total_max: u64::MAX,
            expiry_max_seconds: u32::MAX,
            payload_bytes: None,
            budget: Budget::default(),
        }
    }
}

impl SessionLimits {
    /// Multiplied limits, for a message that cannot be refused.
    pub(super) const fn times(self, factor: u64) -> Self {
        Self {
            messages_max: self.messages_max.saturating_mul(factor),
            bytes_max: self.bytes_max.saturating_mul(factor),
            bytes_total_max: self.bytes_total_max.saturating_mul(factor),
            messages_total_max: self.messages_total_max.saturating_mul(factor),
            budget: self.budget.times(factor),
            refuses: false,
            ..self
        }
    }

    /// The limit of all queues together.
    pub(super) const fn total(&self) -> Load {
        Load { count: self.messages_total_max, bytes: self.bytes_total_max }
    }
}

/// Encoded operations with their origin, time and limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionBatch {
    /// The proposer.
    pub origin: BatchOrigin,
    /// The cluster time at the proposer.
    pub now: Millis,
    /// The session limits.
    pub limits: SessionLimits,
    /// The proposer's measurement of the teams' queues. Encoded with [`SessionLimits::payload_bytes`].
    pub teams: TeamUses,
    /// Concatenated [`super::Operation`]s.
    pub operations: Bytes,
}

/// Encodes [`SessionLimits::refuses`]. No operation starts with this byte.
const REFUSES: u8 = 0x7F;
/// The same for the strategies that the state treats differently from round robin.
const STRATEGIES: [(u8, Strategy); 3] =
    [(0x7E, Strategy::HashTopic), (0x7D, Strategy::HashClient), (0x7C, Strategy::Sticky)];

/// Precedes the limits and measurements of feature level 10.
const MEASURED: u8 = 0x7B;

#[derive(Serialize, Deserialize)]
struct Header {
    origin: BatchOrigin,
    now: Millis,
    limits: SessionLimits,
}

impl SessionBatch {
    /// Encodes the header. Returns `None` on failure, which never occurs in practice.
    pub(crate) fn header(&self) -> Option<Vec<u8>> {
        let header = Header { origin: self.origin, now: self.now, limits: self.limits };
        let mut bytes = Vec::with_capacity(128);
        postcard::to_extend(&header, &mut bytes).ok()?;
        bytes.extend(self.limits.refuses.then_some(REFUSES));
        bytes.extend(STRATEGIES.iter().find(|it| it.1 == self.limits.strategy).map(|it| it.0));
        if let Some(used) = self.limits.payload_bytes {
            let SessionLimits { messages_total_max, expiry_max_seconds, .. } = self.limits;
            let measured = (MEASURED, messages_total_max, expiry_max_seconds, used, &self.teams);
            postcard::to_extend(&measured, &mut bytes).ok()?;
        }
        Some(bytes)
    }

    /// Decodes the header. The operations are decoded when applied.
    pub(crate) fn decode(body: &Bytes) -> Option<Self> {
        let (header, operations) = postcard::take_from_bytes::<Header>(body).ok()?;
        let Header { origin, now, mut limits } = header;
        limits.refuses = operations.first() == Some(&REFUSES);
        let mut operations = &operations[usize::from(limits.refuses)..];
        if let Some((_, strategy)) = STRATEGIES.iter().find(|it| operations.first() == Some(&it.0))
        {
            (limits.strategy, operations) = (*strategy, &operations[1..]);
        }
        (limits.messages_total_max, limits.expiry_max_seconds) = (u64::MAX, u32::MAX);
        let mut teams = TeamUses::new();
        if let Some((&MEASURED, rest)) = operations.split_first() {
            let used;
            ((limits.messages_total_max, limits.expiry_max_seconds, used, teams), operations) =
                postcard::take_from_bytes(rest).ok()?;
            limits.payload_bytes = Some(used);
        }
        Some(Self { origin, now, limits, teams, operations: body.slice_ref(operations) })
    }
}

/// The result of one operation, identical on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationOutcome {
    /// The operation was applied, now or earlier.
    Done,
    /// The session is attached to this connection.
    Attached {
        /// The attachment ID, which the connection includes in later proposals.
        attachment: u64,
        /// Whether an existing session was resumed.
        session_present: bool,
    },
    /// A limit was reached, and nothing was stored.
    Full,
    /// The session belongs to another connection, or no longer exists.
    Stale,
    /// The operation cannot be decoded.
    Malformed,
    /// The operation names a feed that does not exist. Since feature level 5.
    NoFeed,
    /// The idempotency key prevented publication. Since feature level 8.
    Key(super::KeyOutcome),
    /// A stream is full, so the message was not stored for any recipient. Since feature level 8.
    Refused,
    /// The same for a queue with `whenFull: Refuse`. Since feature level 9.
    QueueFull,
}
