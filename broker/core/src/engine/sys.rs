//! Publishes the broker's `$SYS` topics to this engine's sessions.
//!
//! Values are per node, and all its engines receive them, so nothing is forwarded. Shared
//! subscriptions, whose members may be on any node, are excluded.

use std::sync::Arc;

use super::Engine;
use super::durable::DiskSpace;
use super::outgoing::Outgoing;
use super::publish::broker_publish;
use crate::codec::EncodeError;
use crate::codec::packet::Publish;
use crate::router::Message;
use crate::topic::SYS_PREFIX;
use crate::types::{Millis, QoS};

/// The prefix of bridge status topics, which are published like client messages.
const BRIDGES_PREFIX: &str = "$SYS/broker/connection/";

/// Whether the broker itself publishes this topic periodically.
pub(super) fn is_broker_sys_topic(topic: &str) -> bool {
    topic.starts_with(SYS_PREFIX) && !topic.starts_with(BRIDGES_PREFIX)
}

/// A broker statistic, published under [`SYS_PREFIX`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SysValue {
    /// Topic Name.
    pub topic: Arc<str>,
    /// The payload, as text.
    pub text: String,
}

impl SysValue {
    /// Converts it to a retained message for new subscriptions.
    ///
    /// # Errors
    /// [`EncodeError`]: the topic and text do not fit in a packet.
    pub fn to_message(&self) -> Result<Message, EncodeError> {
        Message::new(&self.as_publish(), Millis::NEVER)
    }

    fn as_publish(&self) -> Publish<'_> {
        let plain = broker_publish(&self.topic, self.text.as_bytes());
        Publish { qos: QoS::ExactlyOnce, retain: true, ..plain }
    }
}

impl Engine {
    /// Publishes changed values to authorised local subscribers, and updates the output gauges for
    /// the next report.
    pub fn publish_sys(&mut self, now: Millis, values: &[SysValue]) {
        (self.counters.output_packets, self.counters.output_bytes) =
            self.connections.unwritten_totals();
        for value in values {
            let publish = value.as_publish();
            // An idle broker needs no route cache.
            if self.counters.subscriptions > 0 {
                let route = self.router.take_route(&value.topic, &self.sessions);
                let mut outgoing = Outgoing::new(&publish, Millis::NEVER);
                self.deliveries().deliver_to_all(now, &mut outgoing, None, &route);
                self.router.put_route(route);
            }
            // Feeds get each value once from each broker.
            if self.config.worker == 0 {
                self.feeds().feed_broker_message(now, &publish, "", None, DiskSpace::Unreserved);
            }
        }
    }
}
