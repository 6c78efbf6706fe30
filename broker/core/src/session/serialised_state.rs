//! Serialisable session state, for handover to another worker or node. Pure data.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::codec::packet::SubscriptionOptions;
use crate::router::Message;
use crate::types::{ClientId, PacketId, QoS, SubscriptionId};

/// The complete state of a session. Spec: MQTT 5.0 section 4.1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SessionState {
    /// The client ID.
    pub client_id: ClientId,
    /// The session's user.
    pub username: Option<Arc<str>>,
    /// Session Expiry Interval in seconds; `u32::MAX` for never.
    pub expiry_seconds: u32,
    /// Its Subscriptions.
    pub subscriptions: Vec<SubscriptionState>,
    /// QoS 1 and 2 messages sent and not completely acknowledged, in the order of sending.
    pub in_flight: Vec<InFlightState>,
    /// The next Packet Identifier, which avoids reusing one in flight.
    pub next_packet_id: PacketId,
    /// Messages that wait to be sent, in order.
    pub queue: Vec<DeliveryState>,
    /// QoS 2 messages received and not released.
    pub inbound_qos2: Vec<PacketId>,
}

/// Per-message overhead for encoding and identifiers.
const DELIVERY_BYTES: usize = 64;

impl SessionState {
    /// Drops messages until the rest fit in `bytes_max`: first the oldest queued, then the newest
    /// in flight. Returns the number dropped.
    pub fn drop_messages_beyond(&mut self, bytes_max: usize) -> usize {
        let in_flight = self.in_flight.iter().filter_map(|entry| entry.delivery.as_ref());
        let mut bytes: usize = self.queue.iter().chain(in_flight).map(DeliveryState::bytes).sum();
        let queue_dropped = self
            .queue
            .iter()
            .take_while(|delivery| {
                let is_beyond = bytes > bytes_max;
                bytes -= if is_beyond { delivery.bytes() } else { 0 };
                is_beyond
            })
            .count();
        self.queue.drain(..queue_dropped);
        let before = self.in_flight.len();
        while bytes > bytes_max
            && let Some(at) = self.in_flight.iter().rposition(|entry| entry.delivery.is_some())
        {
            let entry = self.in_flight.remove(at);
            bytes -= entry.delivery.as_ref().map_or(0, DeliveryState::bytes);
        }
        queue_dropped + before - self.in_flight.len()
    }
}

impl DeliveryState {
    fn bytes(&self) -> usize {
        self.message.bytes() + self.share.as_ref().map_or(0, |share| share.len()) + DELIVERY_BYTES
    }
}

/// A Subscription.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SubscriptionState {
    /// Topic Filter.
    pub filter: Arc<str>,
    /// Its options.
    pub options: SubscriptionOptions,
    /// Its identifier.
    pub id: Option<SubscriptionId>,
}

/// An outgoing message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DeliveryState {
    /// The message.
    pub message: Arc<Message>,
    /// QoS of the delivery.
    pub qos: QoS,
    /// RETAIN of the delivery.
    pub retain: bool,
    /// Identifiers of the Subscriptions that it matched.
    pub subscription_ids: Vec<SubscriptionId>,
    /// The shared subscription that it was delivered through. It is reassigned to another member if
    /// the session ends first.
    pub share: Option<Arc<str>>,
}

/// Follow-up data that a session's previous engine sends to its new one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum HandoverItem {
    /// A message that reached the previous engine during the move.
    Delivery {
        /// Its number, or 0. The new engine drops its own copy with the same number.
        number: u64,
        /// The message.
        delivery: DeliveryState,
    },
    /// Unfinished work on retained messages. [`SessionState`] can't carry it, because earlier
    /// versions read that format.
    Retained(Box<RetainedProgress>),
}

/// The progress of retained message delivery for a session's subscriptions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedProgress {
    /// Unfinished searches: the filter, and the last topic visited.
    pub(crate) searches: Vec<(Arc<str>, Option<Box<str>>)>,
    /// Always empty. The format of feature level 10 has these fields.
    pub(crate) unused_filters: Vec<Arc<str>>,
    pub(crate) unused_values: (u64, Vec<(Box<str>, u64)>),
}

/// A message that the client has not completely acknowledged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InFlightState {
    /// Its Packet Identifier.
    pub packet_id: PacketId,
    /// The message; `None` after PUBREC, when PUBREL is resent instead.
    pub delivery: Option<DeliveryState>,
}
