//! An administrator lists and ends Subscriptions, and asks who would get a message. A survey starts at
//! 0, and each step returns the start of the next one.

use broker_policy::Action;

use super::Engine;
use super::deliver::queue_limits;
use super::frames::{Encoding, Frames, mount_bytes};
use super::parts::Deliveries;
use super::sys::is_of_broker;
use crate::codec::packet::{Publish, SubscriptionOptions};
use crate::connection::Connection;
use crate::session::{Session, SessionSlot, Sessions};
use crate::survey::{Holder, STEP_WORK, SubscriptionVisitor, show};
use crate::types::{Millis, QoS};
use crate::way::{Fate, Probe, Reception};

impl Engine {
    /// Shows Subscriptions of sessions in memory. The session store shows the durable ones.
    pub fn show_subscriptions(
        &self,
        from: usize,
        visitor: &mut impl SubscriptionVisitor,
    ) -> Option<usize> {
        self.sessions.step(from, |slot, session| {
            if session.durable.is_some() || visitor.is_done_at(session.client_id.as_str()) {
                return 0;
            }
            let all = session.in_flight.deliveries().chain(session.queue.iter());
            let shares = all.map(|delivery| delivery.share.as_deref());
            let readers = self.readers.of(slot).map(|reader| reader.listed());
            show(session.as_holder(), session.filters().chain(readers), shares, visitor)
        })
    }

    /// Ends a Subscription without a word to its client. Returns whether this engine had it. That of a
    /// durable session ends in the replicated state a little later.
    pub fn delete_subscription(&mut self, now: Millis, client_id: &str, filter: &str) -> bool {
        let Some(slot) = self.sessions.slot_of(client_id) else { return false };
        let session = self.sessions.get(slot).filter(|session| session.is_served_here());
        let Some(at) = session.and_then(|session| session.subscription(filter)) else {
            return self.end_reader(now, slot, filter);
        };
        self.remove_subscription(now, slot, at);
        true
    }

    /// The number of the listener that a client is connected to.
    #[must_use]
    pub fn listener_of(&self, client_id: &str) -> Option<u8> {
        let session = self.sessions.get(self.sessions.slot_of(client_id)?)?;
        Some(self.connections.at(session.connection?)?.listener)
    }

    /// Shows what sessions in memory and connected durable ones would do with a message. It changes
    /// nothing. It makes no route, whose cost grows with the number of receivers.
    pub fn show_receivers(
        &mut self,
        now: Millis,
        probe: &Probe,
        from: usize,
        visit: &mut impl FnMut(Reception<'_>),
    ) -> Option<usize> {
        let (publish, deliveries) = (probe.message.publish()?, self.deliveries());
        let deliveries = &deliveries;
        let mut rehearsal =
            Rehearsal { now, probe, publish, deliveries, frames: Frames::default() };
        deliveries.sessions.step(from, |slot, session| {
            let held = session.filters().filter(|(filter, _)| session.may_hold(filter));
            let decide = |_: &str, subscribed| rehearsal.decide(slot, session, subscribed);
            probe.show(publish.topic, session.as_holder(), held, decide, visit)
        })
    }
}

/// Asks what [`Deliveries::deliver_one`] and the state ask, in the same order.
struct Rehearsal<'a> {
    now: Millis,
    probe: &'a Probe,
    publish: Publish<'a>,
    deliveries: &'a Deliveries<'a>,
    frames: Frames,
}

impl Rehearsal<'_> {
    fn decide(&mut self, slot: SessionSlot, session: &Session, subscribed: QoS) -> (QoS, Fate) {
        let (deliveries, Publish { topic, qos, .. }) = (self.deliveries, self.publish);
        let qos = match session.durable {
            None => deliveries.config.sent_qos(qos, subscribed),
            Some(_) if is_of_broker(topic) => QoS::AtMostOnce,
            Some(_) => qos.min(subscribed),
        };
        if let Some(denial) = Fate::unless_allowed(&session.authorizer, Action::Receive, topic) {
            return (qos, denial);
        }
        let connection = session.connection.and_then(|slot| deliveries.connections.at(slot));
        let fate = match connection.filter(|connection| connection.is_open()) {
            None if qos == QoS::AtMostOnce => Fate::AwayAtQoS0,
            None => self.refusal(session).unwrap_or(Fate::Away),
            Some(connection) => self
                .obstacle(session, connection, qos)
                .unwrap_or_else(|| self.connected(slot, session, connection, qos)),
        };
        (qos, fate)
    }

    /// What stands between the message and this connection, however much room the session has.
    fn obstacle(&mut self, session: &Session, connection: &Connection, qos: QoS) -> Option<Fate> {
        let (client, topic) = (&session.authorizer, self.publish.topic);
        let config = self.deliveries.config;
        let Some(mount_bytes) = mount_bytes(config, connection.listener, topic) else {
            return Some(Fate::OutsideMountPoint);
        };
        let encoding = Encoding { version: connection.version, mount_bytes, qos };
        let frame = self.frames.frame(self.now, &self.publish, Millis::NEVER, encoding);
        if frame.is_none_or(|frame| frame.packet_bytes() > connection.packet_bytes_max as usize) {
            return Some(Fate::TooLarge);
        }
        let asked =
            connection.asked.as_ref().filter(|_| client.is_asked(Action::Receive, topic))?;
        match asked.answer(self.now, client, Action::Receive, topic) {
            Some(is_allowed) => (!is_allowed).then_some(Fate::SourceDenies),
            None => Some(Fate::SourceIsAsked),
        }
    }

    fn connected(
        &self,
        slot: SessionSlot,
        session: &Session,
        connection: &Connection,
        qos: QoS,
    ) -> Fate {
        let (config, window) = (self.deliveries.config, connection.send_window);
        let is_behind = connection.owed_bytes() > config.mqtt.output_bytes_max as usize;
        if qos == QoS::AtMostOnce {
            return if is_behind { Fate::SlowConsumer } else { Fate::Sent };
        }
        let has_room = !is_behind && session.queue.is_empty() && session.in_flight.has_room(window);
        if session.durable.is_some() {
            return self.refusal(session).unwrap_or(if has_room {
                Fate::Sent
            } else {
                Fate::Behind
            });
        }
        let is_kept = session.is_persistent() || config.may_fill_by_bytes(window);
        match has_room && (!is_kept || self.deliveries.may_keep(slot, self.probe.message.bytes())) {
            true => Fate::Sent,
            false => self.refusal(session).unwrap_or(Fate::Behind),
        }
    }

    /// Why the session's queue would not take the message.
    fn refusal(&self, session: &Session) -> Option<Fate> {
        let (deliveries, bytes) = (self.deliveries, self.probe.message.bytes());
        if session.durable.is_some() {
            let store = deliveries.durable.session_store()?;
            return store.refusal(self.now, session.client_id.as_str(), self.probe);
        }
        if !session.queue.takes(bytes, queue_limits(deliveries.config)) {
            return Some(Fate::QueueFull);
        }
        (!deliveries.may_queue_in_total(bytes)).then_some(Fate::MemoryFull)
    }
}

impl Sessions {
    /// Visits sessions until the work that `visit` returns is that of a step.
    fn step(
        &self,
        from: usize,
        mut visit: impl FnMut(SessionSlot, &Session) -> usize,
    ) -> Option<usize> {
        let mut work = 0;
        for at in from..self.slot_count() {
            if work >= STEP_WORK {
                return Some(at);
            }
            let session = self.get(at as SessionSlot).filter(|session| session.is_served_here());
            work += 1 + session.map_or(0, |session| visit(at as SessionSlot, session));
        }
        None
    }
}

impl Session {
    /// False for the remains of a session that lives elsewhere now.
    fn is_served_here(&self) -> bool {
        self.given_away().is_none() && (self.durable.is_none() || self.connection.is_some())
    }

    fn as_holder(&self) -> Holder<'_> {
        Holder {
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
