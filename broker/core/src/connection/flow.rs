//! A connection's flow control, and its packets that have not taken effect on every broker yet. Pure data.

use super::MemberWindow;
use crate::types::Millis;

/// Allocated on first use, so that idle connections stay small.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Flow {
    /// The first barrier that follows its last proposed message.
    pub(crate) proposed: u64,
    /// The first barrier that follows its last forwarded message.
    pub(crate) forwarded: u64,
    /// The same for QoS 0 only.
    pub(crate) forwarded_qos0: u64,
    /// The first barrier that follows its last retained message, in a cluster.
    pub(crate) retained: u64,
    /// Whether its next packet could overtake a retained copy in its own queue, or its earlier will.
    pub(crate) needs_barrier: bool,
    /// Whether the retained lookups in its session wait for a barrier.
    pub(crate) awaits_lookups: bool,
    /// Whether its blocked retained message has requested a barrier.
    pub(crate) awaits_previous_value: bool,
    /// SUBSCRIBE packets without a response.
    pub(crate) subscribes: u16,
    /// UNSUBSCRIBE packets without a response.
    pub(crate) unsubscribes: u16,
    /// The size of its uncommitted messages.
    pub(crate) uncommitted_bytes: u64,
    /// When a pause for a rate limit ends.
    pub(crate) rate_limited_until: Millis,
    /// When the rate limits of the listener and of the client's previous connection admit a PUBLISH.
    pub(crate) admit_at: Millis,
    /// The size of a blocked PUBLISH that has been charged to its listener.
    pub(crate) scheduled_bytes: Option<u32>,
    /// The number of the client's earlier will, while that awaits validation.
    pub(crate) earlier_will: Option<u64>,
    /// Whether a message was refused for a temporary reason since the last behaviour check.
    pub(crate) expects_retry: bool,
    /// While input is throttled: when it was last searched for pings, and the last PINGRESP.
    pub(crate) throttled: Option<(Millis, Millis)>,
    /// Set while its in-flight window follows its throughput as a group member.
    pub(crate) member: Option<MemberWindow>,
}
