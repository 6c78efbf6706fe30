//! Keeps an answer behind the retained value that it replaces, at every subscriber. The two leave from
//! different engines or take different paths, so the answer waits until the value has arrived everywhere.

use super::Order;
use super::barrier::AfterBarrier;
use crate::cluster_state::RetainedJournal;
use crate::codec::packet::Publish;
use crate::connection::PauseReason;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Sequencing;
use crate::recent_map::RecentMap;
use crate::retained::payload_digest;
use crate::router::hash_topic;
use crate::types::{ConnectionId, QoS};

/// Tells whether a topic's last value took another path, and may still be in transit.
#[derive(Debug, Default)]
pub(super) struct RecentValues {
    /// By the hash of a topic, the barrier that follows its last forwarded value.
    forwarded: RecentMap<u64, 4_096>,
    /// This engine's own values, by the hash of topic and payload. True for QoS 0, which bypasses durable queues.
    own: RecentMap<bool, 8_192>,
    /// The retained store's changes up to this one have arrived everywhere.
    pub(super) last_flushed: u64,
}

impl RecentValues {
    fn is_in_transit(&self, next: &Publish<'_>, journal: &RetainedJournal, passed: u64) -> bool {
        let (hash, is_direct) = (hash_topic(next.topic), next.qos == QoS::AtMostOnce);
        // A forwarded value can arrive before the replica has applied it.
        self.forwarded.get(hash).is_some_and(|barrier| barrier > passed)
            || journal.last_change(next.topic).is_some_and(|change| {
                change.number > self.last_flushed
                    && self.own.get(hash ^ change.digest) != Some(is_direct)
            })
    }
}

impl Order {
    /// Records a retained value from another engine.
    #[inline(never)]
    pub(in crate::engine) fn record_forwarded_value(&mut self, topic: &str) {
        if self.is_clustered {
            self.values.forwarded.insert(hash_topic(topic), self.global.next_number());
        }
    }
}

impl Sequencing<'_> {
    /// Blocks a retained message, once, while its topic's last value may be in transit.
    #[inline(never)]
    pub(in crate::engine) fn await_previous_value(
        &mut self,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        let order = &mut *self.order;
        let journal = self.retained.journal().filter(|_| order.is_clustered);
        let Some(journal) = journal else { return Ok(()) };
        let Some(flow) = self.connections.flow(id) else { return Ok(()) };
        flow.awaits_previous_value = !flow.awaits_previous_value
            && order.values.is_in_transit(publish, journal, order.global.passed);
        if flow.awaits_previous_value {
            order.global.request(AfterBarrier::Answer(id, journal.latest()));
            return Err(Interrupt::Blocked(PauseReason::Order));
        }
        flow.retained = order.outbound.next_number();
        let key = hash_topic(publish.topic) ^ payload_digest(publish.payload);
        order.values.own.insert(key, publish.qos == QoS::AtMostOnce);
        Ok(())
    }
}
