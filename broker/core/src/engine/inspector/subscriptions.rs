//! Lists subscriptions, and predicts which sessions would receive a message.

use broker_policy::Action;

use super::Inspector;
use crate::admin_scan::{STEP_WORK, SessionInfo, SubscriptionVisitor, visit_subscriptions};
use crate::budget::{Budget, Load};
use crate::codec::packet::{Publish, SubscriptionOptions};
use crate::connection::Connection;
use crate::engine::Engine;
use crate::engine::deliver::queue_limits;
use crate::engine::publish_frame_cache::{Encoding, Frames, mount_bytes};
use crate::engine::sys::is_broker_sys_topic;
use crate::incremental_scan::Scan;
use crate::routing_dry_run::{DeliveryOutcome, Probe, RouteReceiver};
use crate::session::{Session, SessionSlot};
use crate::types::{Millis, QoS};

impl Inspector<'_> {
    /// Lists the subscriptions of in-memory sessions. The session store lists the durable ones.
    pub fn visit_subscriptions(
        &self,
        from: usize,
        visitor: &mut impl SubscriptionVisitor,
    ) -> Option<usize> {
        self.scan_sessions(from, |slot, session| {
            if session.durable.is_some() || visitor.is_done_at(session.client_id.as_str()) {
                return 0;
            }
            let all = session.in_flight.deliveries().chain(session.queue.iter());
            let shares = all.map(|delivery| delivery.share.as_deref());
            let readers = self.0.readers.of_session(slot).map(|reader| reader.as_subscription());
            visit_subscriptions(
                session.to_session_info(),
                session.filters().chain(readers),
                shares,
                visitor,
            )
        })
    }

    /// Predicts delivery to in-memory and connected durable sessions, without side effects. It
    /// builds no route, because that cost grows with the number of receivers.
    pub fn visit_receivers(
        &self,
        now: Millis,
        probe: &Probe,
        from: usize,
        visit: &mut impl FnMut(RouteReceiver<'_>),
    ) -> Option<usize> {
        let (publish, engine) = (probe.message.as_publish()?, self.0);
        let mut dry_run = DryRun { now, probe, publish, engine, frames: Frames::default() };
        self.scan_sessions(from, |_, session| {
            let held =
                session.filters().filter(|(filter, _)| session.may_keep_subscription(filter));
            let decide = |_: &str, subscribed| dry_run.predict_delivery(session, subscribed);
            probe.visit_receivers(publish.topic, session.to_session_info(), held, decide, visit)
        })
    }

    /// Visits one batch of this engine's sessions. `visit` returns the work that it has done.
    fn scan_sessions(
        &self,
        from: usize,
        mut visit: impl FnMut(SessionSlot, &Session) -> usize,
    ) -> Option<usize> {
        let scan = Scan::new(from..self.0.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let session = self.0.sessions.get(slot as SessionSlot).filter(|it| it.is_served_here());
            session.map_or(0, |session| visit(slot as SessionSlot, session))
        });
        scan.cursor()
    }
}

/// Runs the checks of `Deliveries::deliver_one` and of the replicated state, in the same order.
struct DryRun<'a> {
    now: Millis,
    probe: &'a Probe,
    publish: Publish<'a>,
    engine: &'a Engine,
    frames: Frames,
}

impl DryRun<'_> {
    fn predict_delivery(&mut self, session: &Session, subscribed: QoS) -> (QoS, DeliveryOutcome) {
        let (engine, Publish { topic, qos, .. }) = (self.engine, self.publish);
        let qos = match session.durable {
            None => engine.config.delivery_qos(qos, subscribed),
            Some(_) if is_broker_sys_topic(topic) => QoS::AtMostOnce,
            Some(_) => qos.min(subscribed),
        };
        if let Some(denial) = DeliveryOutcome::denial(&session.authorizer, Action::Receive, topic) {
            return (qos, denial);
        }
        let connection = engine.connections.of_session(session);
        let outcome = match connection.filter(|connection| connection.is_open()) {
            None if qos == QoS::AtMostOnce => DeliveryOutcome::AwayAtQoS0,
            None => self.queue_rejection(session).unwrap_or(DeliveryOutcome::Away),
            Some(connection) => self
                .delivery_blocker(session, connection, qos)
                .unwrap_or_else(|| self.connected(session, connection, qos)),
        };
        (qos, outcome)
    }

    /// Why this connection cannot receive the message, regardless of queue capacity.
    fn delivery_blocker(
        &mut self,
        session: &Session,
        connection: &Connection,
        qos: QoS,
    ) -> Option<DeliveryOutcome> {
        let (config, topic) = (&self.engine.config, self.publish.topic);
        let Some(mount_bytes) = mount_bytes(config, connection.listener, topic) else {
            return Some(DeliveryOutcome::OutsideMountPoint);
        };
        let encoding = Encoding { version: connection.version, mount_bytes, qos };
        let frame = self.frames.frame(self.now, &self.publish, Millis::NEVER, encoding);
        if frame.is_none_or(|frame| frame.packet_bytes() > connection.packet_bytes_max as usize) {
            return Some(DeliveryOutcome::TooLarge);
        }
        let held = (&session.subscriptions, self.engine.readers.of_session(connection.session?));
        match connection.topic_auth.as_ref()?.decide_receive(
            self.now,
            &session.authorizer,
            held,
            topic,
        ) {
            Ok(is_allowed) => (!is_allowed).then_some(DeliveryOutcome::SourceDenies),
            Err(_) => Some(DeliveryOutcome::SourceIsAsked),
        }
    }

    fn connected(&self, session: &Session, connection: &Connection, qos: QoS) -> DeliveryOutcome {
        let (config, window) = (&self.engine.config, connection.send_window);
        let is_behind =
            self.engine.connections.is_output_full(connection, config.mqtt.output_bytes_max);
        if qos == QoS::AtMostOnce {
            return if is_behind { DeliveryOutcome::SlowConsumer } else { DeliveryOutcome::Sent };
        }
        let has_capacity =
            !is_behind && session.queue.is_empty() && session.in_flight.can_send(window);
        if session.durable.is_some() {
            return self.queue_rejection(session).unwrap_or(if has_capacity {
                DeliveryOutcome::Sent
            } else {
                DeliveryOutcome::Behind
            });
        }
        let is_kept = session.is_persistent() || config.may_reach_byte_limit(window);
        let may_keep = config.can_store(&self.budget(), session, self.probe.message.bytes());
        match has_capacity && (!is_kept || may_keep) {
            true => DeliveryOutcome::Sent,
            false => self.queue_rejection(session).unwrap_or(DeliveryOutcome::Behind),
        }
    }

    /// Why the session's queue would reject the message.
    fn queue_rejection(&self, session: &Session) -> Option<DeliveryOutcome> {
        let (engine, bytes) = (self.engine, self.probe.message.bytes());
        if session.durable.is_some() {
            let store = engine.durable.session_store()?;
            return store.predict_refusal(self.now, session.client_id.as_str(), self.probe);
        }
        if !session.queue.can_accept(bytes, queue_limits(&engine.config)) {
            return Some(DeliveryOutcome::QueueFull);
        }
        (!session.has_budget_for(&self.budget(), bytes)).then_some(DeliveryOutcome::MemoryFull)
    }

    fn budget(&self) -> Budget {
        let (engine, message) = (self.engine, Load::one(self.probe.message.bytes() as u64));
        engine.sessions.budget(&engine.config, &engine.counters, message)
    }
}

impl Session {
    /// False for the stub of a session that was handed to another engine.
    pub(in crate::engine) fn is_served_here(&self) -> bool {
        self.taken_over_by().is_none() && (self.durable.is_none() || self.connection.is_some())
    }

    fn to_session_info(&self) -> SessionInfo<'_> {
        SessionInfo {
            client_id: self.client_id.as_str(),
            username: self.identity.username.as_deref(),
            is_connected: self.connection.is_some(),
            is_durable: self.durable.is_some(),
            node: None,
        }
    }

    fn filters(&self) -> impl Iterator<Item = (&str, SubscriptionOptions)> + Clone {
        self.subscriptions.iter().map(|one| (&*one.filter, one.options))
    }
}
