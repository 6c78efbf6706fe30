//! The reference model: a naive, single-threaded MQTT broker. Pure.
//!
//! Where MQTT leaves a choice, a method returns every possible result. MQTT orders messages only
//! per topic and subscriber, so an instance delivers one topic to one client, the *observer*.

use std::collections::VecDeque;

use mqtt_client::{QoS, Session};

use super::clients::Delivery;
use super::script::{Action, CLIENTS, Message, Step};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Broker {
    observer: usize,
    topic: usize,
    /// Each client's connection, by its Connect step.
    pub(super) connections: [Option<usize>; CLIENTS],
    wills: [Option<Delivery>; CLIENTS],
    /// The last message with RETAIN, even if it was empty.
    pub(super) retained: Option<Delivery>,
    /// Whether the observer's window can fill.
    is_slow: bool,
    /// The observer's session.
    session: SessionState,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct SessionState {
    is_persistent: bool,
    subscription: Option<QoS>,
    /// Earlier subscriptions, each with the step that replaced it. Until that step is
    /// acknowledged, other clients' messages may still match them.
    replaced: Vec<(usize, Option<QoS>)>,
    lookups: VecDeque<Lookup>,
    queue: VecDeque<Delivery>,
    /// QoS 0 copies for a subscription that is changing to or from QoS 0. They may be lost.
    extra_copies: Vec<Delivery>,
}

/// A new subscription that has yet to receive the retained message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Lookup {
    step: usize,
    qos: QoS,
    /// The current value was delivered live, for the subscription that this one replaces.
    is_optional: bool,
}

/// Whether the first step was known to have taken effect when the second was sent.
pub(super) type Precedes<'a> = &'a dyn Fn(usize, usize) -> bool;

impl Delivery {
    fn at(self, qos: QoS, retain: bool) -> Self {
        Self { message: Message { qos: qos.min(self.message.qos), retain, ..self.message }, ..self }
    }
}

impl SessionState {
    /// Updates the lookups for a new retained value, which met the subscription that step `end`
    /// replaces. Returns false if the current subscription would miss the value.
    fn follow_retained(&mut self, end: usize, is_delivered: bool) -> bool {
        // Its own lookup would now repeat the value.
        self.lookups.retain(|it| !is_delivered || it.step >= end);
        self.lookups.iter_mut().for_each(|it| it.is_optional = is_delivered);
        is_delivered || self.subscription.is_none() || !self.lookups.is_empty()
    }
}

impl Broker {
    pub(super) fn new(observer: usize, topic: usize) -> Self {
        Self { observer, topic, ..Self::default() }
    }

    pub(super) const fn has_session(&self) -> bool {
        self.session.is_persistent
    }

    /// Handles a packet. There is no result while an earlier one is incomplete.
    pub(super) fn handle(
        mut self,
        step: usize,
        Step { client, action, .. }: Step,
        precedes: Precedes<'_>,
    ) -> Vec<Self> {
        let (is_observer, session) = (client == self.observer, &mut self.session);
        match action {
            Action::Connect { session, will, receive_maximum, .. } => {
                let mut results = self.close(step, client, precedes);
                for broker in &mut results {
                    broker.connections[client] = Some(step);
                    broker.wills[client] = will.map(|message| Delivery { step, message });
                    if is_observer {
                        broker.is_slow = receive_maximum.is_some();
                        if !matches!(session, Session::Resumed { .. }) {
                            broker.session = SessionState::default();
                        }
                        broker.session.is_persistent = !matches!(session, Session::Clean);
                    }
                }
                return results;
            }
            Action::Subscribe(filter, qos) if is_observer && filter.matches(self.topic) => {
                session.replaced.push((step, session.subscription.replace(qos)));
                // It ends the replaced subscription's lookup, if that waits for the window.
                session.lookups.iter_mut().for_each(|it| it.is_optional |= self.is_slow);
                session.lookups.push_back(Lookup { step, qos, is_optional: false });
            }
            Action::Unsubscribe(filter) if is_observer && filter.matches(self.topic) => {
                session.replaced.push((step, session.subscription.take()));
                // It may cancel a lookup that waits for the window. Spec: MQTT 5.0 section 3.10.4.
                session.lookups.iter_mut().for_each(|it| it.is_optional |= self.is_slow);
            }
            Action::Subscribe(..) | Action::Unsubscribe(_) => {}
            Action::Publish(message) if is_observer => {
                let is_blocked =
                    message.topic == self.topic && !session.lookups.is_empty() && !self.is_slow;
                return if is_blocked {
                    Vec::new()
                } else {
                    self.publish(Delivery { step, message }, |_| true)
                };
            }
            Action::Publish(message) => {
                return self.publish(Delivery { step, message }, |it| precedes(it, step));
            }
            Action::Disconnect => return self.without_will(client).close(step, client, precedes),
            Action::Close => return self.close(step, client, precedes),
        }
        vec![self]
    }

    pub(super) fn without_will(mut self, client: usize) -> Self {
        self.wills[client] = None;
        self
    }

    pub(super) fn close(mut self, step: usize, client: usize, precedes: Precedes<'_>) -> Vec<Self> {
        self.connections[client] = None;
        if client == self.observer {
            if self.session.lookups.drain(..).any(|it| precedes(it.step, usize::MAX)) {
                return Vec::new();
            }
            self.session.queue.retain(|it| it.message.qos != QoS::AtMostOnce);
            if !self.session.is_persistent {
                self.session = SessionState::default();
            }
        }
        match self.wills[client].take() {
            Some(will) => self.publish(will, |it| precedes(it, step)),
            None => vec![self],
        }
    }

    /// `is_complete` tells whether a subscription change precedes the message.
    fn publish(mut self, sent: Delivery, is_complete: impl Fn(usize) -> bool) -> Vec<Self> {
        if sent.message.topic != self.topic {
            return vec![self];
        }
        self.retained = Some(sent).filter(|it| it.message.retain).or(self.retained);
        let session = &mut self.session;
        // Each subscription that may match, with the step that ends it.
        let changing = session.replaced.iter().copied().filter(|it| !is_complete(it.0));
        let mut copies = Vec::from_iter(
            changing
                .chain([(usize::MAX, session.subscription)])
                .map(|(end, qos)| (end, qos.map(|qos| sent.at(qos, false)))),
        );
        let qos0 = sent.at(QoS::AtMostOnce, false);
        if session.is_persistent
            && copies.iter().any(|it| it.1 == Some(qos0))
            && copies.iter().filter_map(|it| it.1).any(|it| it != qos0)
        {
            session.extra_copies.extend((!sent.message.retain).then_some(qos0));
            copies.push((usize::MAX, None));
        }
        let results = copies.into_iter().filter_map(|(end, copy)| {
            let mut broker = self.clone();
            copy.into_iter().for_each(|it| broker.enqueue(it));
            let is_possible =
                !sent.message.retain || broker.session.follow_retained(end, copy.is_some());
            is_possible.then_some(broker)
        });
        results.collect()
    }

    fn enqueue(&mut self, delivery: Delivery) {
        if self.connections[self.observer].is_some() || delivery.message.qos != QoS::AtMostOnce {
            self.session.queue.push_back(delivery);
        }
    }

    /// Sends the retained message for any one new subscription, whose step it returns if there is one.
    pub(super) fn look_up(&self) -> Vec<(Self, Option<usize>)> {
        let retained = self.retained.filter(|it| !it.message.is_empty);
        let mut results = Vec::new();
        for (at, lookup) in self.session.lookups.iter().enumerate() {
            let mut broker = self.clone();
            broker.session.lookups.remove(at);
            results.extend(lookup.is_optional.then(|| (broker.clone(), None)));
            if let Some(retained) = retained {
                broker.enqueue(retained.at(lookup.qos, true));
            }
            results.push((broker, retained.map(|_| lookup.step)));
        }
        results
    }

    /// Lets the observer receive this message, if it can be the next. `may_overtake` tells which
    /// queued messages it can pass at a full window, which does not delay QoS 0.
    pub(super) fn deliver(
        mut self,
        delivery: Delivery,
        may_overtake: impl Fn(Delivery) -> bool,
    ) -> Option<Self> {
        let SessionState { queue, extra_copies, .. } = &mut self.session;
        let extra = extra_copies.extract_if(.., |it| *it == delivery).next();
        let is_direct = self.is_slow && delivery.message.qos == QoS::AtMostOnce;
        let is_passed =
            |it: &&Delivery| is_direct && it.message.qos != QoS::AtMostOnce && may_overtake(**it);
        let at = queue.iter().take_while(is_passed).count();
        let queued = if queue.get(at) == Some(&delivery) { queue.remove(at) } else { None };
        queued.or(extra).map(|_| self)
    }

    /// Forgets the details of messages that the observer never receives, which keeps the search small.
    pub(super) fn forget_unreceived(&mut self, future: &[Delivery]) {
        let SessionState { queue, extra_copies, .. } = &mut self.session;
        extra_copies.retain(|it| future.contains(it));
        extra_copies.sort_by_key(|it| it.step);
        // QoS 0 is in order, and so are the other levels. `None` once a message blocks the rest.
        let mut futures = [Some(future.iter()), Some(future.iter())];
        queue.retain_mut(|queued| {
            let qos = queued.message.qos.min(QoS::AtLeastOnce);
            let future = &mut futures[usize::from(qos.as_u8())];
            let Some(rest) = future else { return false };
            let is_next = |it: &&Delivery| {
                *it == queued || qos != QoS::AtMostOnce && it.message.qos != QoS::AtMostOnce
            };
            if rest.find(is_next) != Some(queued) {
                let message = Message { topic: self.topic, qos, retain: false, is_empty: false };
                (*queued, *future) = (Delivery { step: usize::MAX, message }, None);
            }
            true
        });
    }

    /// Ends a round, unless the connected observer is still owed a message.
    pub(super) fn settle(mut self) -> Option<Self> {
        let session = &mut self.session;
        (session.replaced, session.extra_copies) = Default::default();
        let is_done = session.queue.is_empty() && session.lookups.is_empty();
        (is_done || self.connections[self.observer].is_none()).then_some(self)
    }
}
