//! Orders a connection's messages on one topic. Durable sessions receive QoS 0 directly, and QoS 1
//! and 2 from the Raft log, so a change of path waits for a barrier.

use super::barrier::Barriers;
use crate::codec::packet::Publish;
use crate::connection::{Connection, PauseReason};
use crate::engine::publish::Publisher;
use crate::engine::receive::Handled;
use crate::engine::split_borrows::Sequencing;
use crate::router::{RouteChecks, hash_topic};
use crate::types::{ConnectionId, Millis, QoS};

/// How long a will without a verdict delays its client's messages on other topics.
const WILL_MILLIS_MAX: u64 = 15_000;

/// A hash table of the barrier that follows the last message of each connection, topic and path.
/// A collision or a wrapped number only causes an unnecessary barrier.
#[derive(Default)]
pub(super) struct RecentTopics(Vec<u16>);

impl RecentTopics {
    fn index(id: ConnectionId, topic_hash: u64, is_direct: bool) -> usize {
        ((topic_hash ^ id.0).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 48) as usize
            ^ usize::from(is_direct)
    }

    fn insert(&mut self, index: usize, barrier: u64) {
        if self.0.is_empty() {
            self.0 = vec![0; 1 << 16];
        }
        self.0[index] = barrier as u16;
    }

    fn is_in_transit(&self, index: usize, barriers: &Barriers) -> bool {
        let age = |barrier: &u16| u64::from((barriers.next_number() as u16).wrapping_sub(*barrier));
        self.0.get(index).is_some_and(|it| age(it) < barriers.next_number() - barriers.passed)
    }
}

impl Sequencing<'_> {
    /// Blocks a PUBLISH that could overtake an earlier packet.
    #[inline]
    pub(in crate::engine) fn enforce_publish_order(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        self.await_subscriptions(id)?;
        let Some(&mut Connection { flow: Some(ref mut flow), connected_at, session, .. }) =
            self.connections.get_mut(id)
        else {
            return Ok(());
        };
        if let Some(will) = flow.earlier_will {
            match self
                .durable
                .store()
                .and_then(|store| store.is_unvalidated_on(will, publish.topic))
            {
                None => (flow.earlier_will, flow.needs_barrier) = (None, true),
                Some(false) if now.since(connected_at) > WILL_MILLIS_MAX => {}
                Some(_) => {
                    return Err(self.timers.retry_soon(
                        self.connections,
                        now,
                        id,
                        PauseReason::Timer,
                    ));
                }
            }
        }
        let is_full = |slot| self.order.held.is_full_for(Publisher::Session(slot), self.sessions);
        if std::mem::take(&mut flow.needs_barrier) || session.is_some_and(is_full) {
            return Err(self.await_outbound_barrier(id));
        }
        let is_direct = publish.qos == QoS::AtMostOnce;
        let other_path = if is_direct { flow.proposed } else { flow.forwarded_qos0 };
        if other_path > self.order.outbound.passed && self.could_overtake(id, publish, is_direct) {
            return Err(self.await_outbound_barrier(id));
        }
        Ok(())
    }

    #[inline(never)]
    fn could_overtake(&mut self, id: ConnectionId, publish: &Publish<'_>, is_direct: bool) -> bool {
        let other_path = RecentTopics::index(id, hash_topic(publish.topic), !is_direct);
        if !self.order.recent.is_in_transit(other_path, &self.order.outbound) {
            return false;
        }
        let mut route = self.router.take_route(publish.topic, self.sessions);
        self.durable.refresh_subscribers(&mut route, QoS::AtLeastOnce);
        // Validation may change the topic.
        let is_durable = route.has_durable() || !matches!(route.checks, RouteChecks::None);
        self.router.put_route(route);
        // A retained message also enters the queues of subscriptions that are not applied here yet.
        let last_retained = self.connections.flow(id).map_or(0, |it| it.retained);
        is_durable
            || self.order.is_clustered && publish.retain
            || last_retained > self.order.outbound.passed
    }

    /// Records that a connection's message was forwarded. Within one broker, only a durable
    /// queue can overtake it.
    #[inline]
    pub(in crate::engine) fn record_forwarded(
        &mut self,
        id: ConnectionId,
        topic_hash: u64,
        qos: QoS,
    ) {
        let has_queues =
            || self.durable.session_store().is_some_and(|it| it.sessions().version() > 0);
        if (self.order.is_clustered || qos == QoS::AtMostOnce && has_queues())
            && let Some(flow) = self.connections.flow(id)
        {
            flow.forwarded = self.order.outbound.next_number();
            if qos == QoS::AtMostOnce {
                flow.forwarded_qos0 = flow.forwarded;
                self.order.recent.insert(RecentTopics::index(id, topic_hash, true), flow.forwarded);
            }
        }
    }

    /// Records that a connection's message was proposed.
    pub(in crate::engine) fn record_proposed(
        &mut self,
        id: ConnectionId,
        topic_hash: u64,
        qos: QoS,
    ) {
        if self.durable.store().is_some()
            && let Some(flow) = self.connections.flow(id)
        {
            flow.proposed = self.order.outbound.next_number();
            if qos != QoS::AtMostOnce {
                self.order.recent.insert(RecentTopics::index(id, topic_hash, false), flow.proposed);
            }
        }
    }
}
