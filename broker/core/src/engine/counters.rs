//! Engine counters and gauges that the driver exports at `/metrics`. Pure data.

use crate::codec::ReasonCode;
use crate::loss_reason::LossReason;

/// An engine's cumulative counters and current gauges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Bytes handed to [`receive`](super::Engine::receive).
    pub bytes_received: u64,
    /// Bytes reported by [`on_output_written`](super::Engine::on_output_written).
    pub bytes_sent: u64,
    /// PUBLISH packets received from clients, by QoS.
    pub publishes_received: [u64; 3],
    /// PUBLISH packets appended to clients' output, by QoS; redeliveries included.
    pub publishes_sent: [u64; 3],
    /// Payload bytes received in PUBLISH packets.
    pub payload_bytes_received: u64,
    /// Payload bytes appended to clients' output.
    pub payload_bytes_sent: u64,
    /// Packets of other types received from clients.
    pub other_packets_received: u64,
    /// Packets of other types appended to clients' output.
    pub other_packets_sent: u64,
    /// Messages put into forward batches, counted once per destination.
    pub forwards_sent: u64,
    /// Messages taken from forward batches.
    pub forwards_received: u64,
    /// Shared subscription messages redispatched because the selected member left.
    pub shared_redispatched: u64,
    /// Messages not accepted or not delivered.
    pub dropped: Dropped,
    /// Clients' drops, refusals and forced disconnects, in the order of [`LossReason::ALL`].
    pub problems: [u64; LossReason::ALL.len()],
    /// Requests rejected or capped by a limit.
    pub limits: Limits,
    /// Times that a client was paused by memory backpressure.
    pub pressure_pauses: u64,
    /// Times that a publisher waited for the Raft log.
    pub log_pauses: u64,
    /// Times that a client was paused by a rate limit.
    pub quota_pauses: u64,
    /// Well-formed CONNECT packets received.
    pub connects_received: u64,
    /// CONNECT packets accepted.
    pub connects_accepted: u64,
    /// CONNECT packets refused.
    pub connects_refused: u64,
    /// Topic filters in SUBSCRIBE packets that were not authorised.
    pub subscriptions_denied: u64,
    /// Open connections, including those that await CONNECT.
    pub connections: u64,
    /// Current sessions, including offline ones.
    pub sessions: u64,
    /// Current sessions with a connected client.
    pub clients_connected: u64,
    /// Sessions that have expired.
    pub sessions_expired: u64,
    /// Current subscriptions, including shared ones.
    pub subscriptions: u64,
    /// Current shared subscriptions, counted once per member.
    pub shared_subscriptions: u64,
    /// Current stream subscriptions.
    pub stream_readers: u64,
    /// Stream messages sent to readers, or proposed for their durable queues.
    pub stream_messages_sent: u64,
    /// Times that retention removed messages before a stream reader had read them.
    pub stream_readers_overtaken: u64,
    /// Messages currently queued in sessions.
    pub queued_messages: u64,
    /// The size of the queued messages.
    pub queued_bytes: u64,
    /// Use of the queue limits by the fullest session, and by all sessions.
    pub queue_used_percent: [u64; 2],
    /// Pending `$delayed` messages.
    pub delayed_messages: u64,
    /// The size of the pending `$delayed` messages.
    pub delayed_bytes: u64,
    /// Bytes of messages sent and kept until they are acknowledged.
    pub in_flight_bytes: u64,
    /// What the queued and in-flight messages count towards the total limit.
    pub charged_bytes: u64,
    /// Bytes in clients' input and output buffers at the last memory check.
    pub buffered_bytes: u64,
    /// The buffered input bytes of publishers paused by memory backpressure.
    pub paused_input_bytes: u64,
    /// Outbound packets not yet written, as of the last `$SYS` update.
    pub output_packets: u64,
    /// The size of the unwritten packets.
    pub output_bytes: u64,
}

/// Messages not accepted or not delivered, by reason; counted once per receiver where there is one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dropped {
    /// The publisher may not send to the topic.
    pub publish_denied: u64,
    /// The receiver may not receive from the topic.
    pub receive_denied: u64,
    /// The session's queue was full.
    pub queue_full: u64,
    /// A QoS 0 message was dropped for a slow consumer.
    pub slow_consumer: u64,
    /// The Message Expiry Interval had passed.
    pub expired: u64,
    /// Larger than the receiver's Maximum Packet Size.
    pub too_large: u64,
    /// A forwarded batch was malformed.
    pub forward_malformed: u64,
    /// The `$delayed` topic was malformed, or the delayed message limit was reached.
    pub delayed_refused: u64,
    /// The message needed storing, but the disk was nearly full.
    pub disk_full: u64,
    /// The shared subscription had no members left.
    pub no_shared_member: u64,
    /// A retained message was withheld because its publisher is no longer authorised.
    pub retained_withheld: u64,
    /// It was still queued when its session expired, was deleted or was replaced.
    pub session_ended: u64,
    /// A schema rejected the message.
    pub schema_refused: u64,
    /// An extension rejected the message or failed on it, for one receiver or all.
    pub extension_refused: u64,
}

/// Requests rejected or capped, by limit. Dropped messages are counted in [`Dropped`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// A packet exceeded the maximum size.
    pub packet_bytes: u64,
    /// A client exceeded the Receive Maximum.
    pub receive_maximum: u64,
    /// A Topic Name or Topic Filter had too many levels.
    pub topic_levels: u64,
    /// A session reached its subscription limit.
    pub subscriptions: u64,
    /// A retained message was rejected because the store was full.
    pub retained: u64,
    /// A requested Session Expiry Interval was capped.
    pub session_expiry: u64,
    /// A requested Keep Alive was capped.
    pub keep_alive: u64,
    /// A client set a Topic Alias above the maximum.
    pub topic_alias: u64,
    /// A client did not finish connecting within the connect timeout.
    pub connect_timeout: u64,
    /// A client was rejected at the durable session limit.
    pub durable_sessions: u64,
    /// A will could not be replicated, so only its broker has it.
    pub wills: u64,
    /// A Message Expiry Interval was capped or imposed.
    pub message_expiry: u64,
    /// A retained message's lifetime was capped.
    pub retained_expiry: u64,
}

impl std::ops::Add for Limits {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            packet_bytes: self.packet_bytes + other.packet_bytes,
            receive_maximum: self.receive_maximum + other.receive_maximum,
            topic_levels: self.topic_levels + other.topic_levels,
            subscriptions: self.subscriptions + other.subscriptions,
            retained: self.retained + other.retained,
            session_expiry: self.session_expiry + other.session_expiry,
            keep_alive: self.keep_alive + other.keep_alive,
            topic_alias: self.topic_alias + other.topic_alias,
            connect_timeout: self.connect_timeout + other.connect_timeout,
            durable_sessions: self.durable_sessions + other.durable_sessions,
            wills: self.wills + other.wills,
            message_expiry: self.message_expiry + other.message_expiry,
            retained_expiry: self.retained_expiry + other.retained_expiry,
        }
    }
}

impl Limits {
    /// Counts a disconnect if a limit caused it.
    pub(crate) const fn count(&mut self, reason_code: ReasonCode) {
        match reason_code {
            ReasonCode::PacketTooLarge => self.packet_bytes += 1,
            ReasonCode::ReceiveMaximumExceeded => self.receive_maximum += 1,
            ReasonCode::TopicNameInvalid => self.topic_levels += 1,
            ReasonCode::TopicAliasInvalid => self.topic_alias += 1,
            _ => {}
        }
    }

    /// Counts a rejected subscription if a limit caused it. The decoder has already rejected
    /// filters that are invalid for other reasons.
    pub(crate) const fn count_subscription(&mut self, reason_code: ReasonCode) {
        match reason_code {
            ReasonCode::QuotaExceeded => self.subscriptions += 1,
            ReasonCode::TopicFilterInvalid => self.topic_levels += 1,
            _ => {}
        }
    }
}

impl Counters {
    /// Counts a client's losses. The limits and the storage count their own refusals as drops.
    pub(crate) const fn count_losses(&mut self, reason: LossReason, count: u64) {
        use LossReason as R;
        self.problems[reason as usize] += count;
        let dropped = &mut self.dropped;
        *match reason {
            R::PublishDenied | R::WillDenied => &mut dropped.publish_denied,
            R::ReceiveDenied => &mut dropped.receive_denied,
            R::SchemaRejected => &mut dropped.schema_refused,
            R::ExtensionRejected | R::ExtensionWithheld => &mut dropped.extension_refused,
            R::PayloadTooLarge | R::DeliveryTooLarge => &mut dropped.too_large,
            R::DelayedRejected => &mut dropped.delayed_refused,
            R::QueueFull | R::RetainedSkipped => &mut dropped.queue_full,
            R::SlowConsumer => &mut dropped.slow_consumer,
            R::Expired => &mut dropped.expired,
            _ => return,
        } += count;
    }
}
