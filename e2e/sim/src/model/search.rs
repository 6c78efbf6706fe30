//! Searches for an order of the clients' packets in which the model sends what was observed. Pure.

use std::collections::HashSet;

use mqtt_client::Session;

use super::broker::Broker;
use super::clients::{Delivery, Observations, Received};
use super::script::{Action, CLIENTS, Script, TOPICS};

/// One round, as one client sees one topic.
struct Round<'a> {
    script: &'a Script,
    seen: &'a Observations,
    is_mosquitto: bool,
    observer: usize,
    steps: [Vec<usize>; CLIENTS],
    received: Vec<Received>,
    /// What the observer receives from this round on.
    future: Vec<Delivery>,
    topic: usize,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    broker: Broker,
    /// How many steps of each client are handled.
    handled: [usize; CLIENTS],
    received: usize,
    /// The highest step that has set or read the retained value so far.
    last_access: usize,
}

pub(super) fn check(
    script: &Script,
    seen: &Observations,
    is_mosquitto: bool,
) -> Result<(), String> {
    for (observer, topic) in (0..CLIENTS).flat_map(|it| (0..TOPICS).map(move |topic| (it, topic))) {
        let mut brokers = HashSet::from([Broker::new(observer, topic)]);
        for (number, all) in script.rounds().iter().enumerate() {
            let steps = std::array::from_fn(|client| {
                all.iter().copied().filter(|it| script.0[*it].client == client).collect()
            });
            let mut received = seen.received[observer].clone();
            received.retain(|it| it.round >= number && it.delivery.message.topic == topic);
            let future = received.iter().map(|it| it.delivery).collect();
            received.retain(|it| it.round == number);
            let round =
                Round { script, seen, is_mosquitto, observer, steps, received, future, topic };
            brokers = round.outcomes(brokers);
            if brokers.is_empty() {
                let shown =
                    round.received.iter().map(|Received { connection, delivery, .. }| {
                        let flag = if delivery.message.retain { ", retained" } else { "" };
                        format!(
                            "{} (QoS {}{flag}) on connection {connection}",
                            delivery.step,
                            delivery.message.qos.as_u8()
                        )
                    });
                return Err(format!(
                    "from step {}, client {observer} cannot receive exactly [{}] on topic {topic}",
                    all[0],
                    Vec::from_iter(shown).join(", ")
                ));
            }
        }
    }
    Ok(())
}

impl Round<'_> {
    /// Every state in which the model can end this round.
    fn outcomes(&self, brokers: HashSet<Broker>) -> HashSet<Broker> {
        let mut stack = Vec::from_iter(brokers.into_iter().map(|broker| State {
            broker,
            handled: [0; CLIENTS],
            received: 0,
            last_access: 0,
        }));
        let (mut visited, mut outcomes) = (HashSet::new(), HashSet::new());
        while let Some(mut state) = stack.pop() {
            state.broker.forget_unreceived(&self.future[state.received..]);
            if !visited.insert(state.clone()) {
                continue;
            }
            let (broker, next) = (&state.broker, self.received.get(state.received));
            let next = next.filter(|it| broker.connections[self.observer] == Some(it.connection));
            if let Some(&Received { delivery, .. }) = next
                && let Some(broker) =
                    broker.clone().deliver(delivery, |it| self.may_overtake(delivery, it))
            {
                stack.push(State { broker, received: state.received + 1, ..state });
                continue;
            }
            if let Some(broker) = next.and_then(|it| self.resend_after_race(&state, it.delivery)) {
                stack.push(State { broker, received: state.received + 1, ..state });
            }
            if let Some(client) = (0..CLIENTS).find(|it| self.is_unrelated(&state, *it)) {
                state.handled[client] += 1;
                stack.push(state);
                continue;
            }
            if state.handled == self.steps.each_ref().map(Vec::len)
                && state.received == self.received.len()
            {
                outcomes.extend(broker.clone().settle());
            }
            for (broker, step) in broker.look_up() {
                let last_access = state.last_access.max(step.unwrap_or_default());
                stack.push(State { broker, last_access, ..state });
            }
            (0..CLIENTS).for_each(|client| self.advance(&state, client, &mut stack));
        }
        outcomes
    }

    /// Accepts a second copy of a value that was retained simultaneously with another client's. It is the
    /// stored one, so it must not be known to precede the last value.
    fn resend_after_race(&self, state: &State, copy: Delivery) -> Option<Broker> {
        let precedes =
            |first, second| self.seen.published.get(&first).is_some_and(|it| *it <= second);
        let value = |step: usize| match self.script.0[step].action {
            Action::Publish(message) | Action::Connect { will: Some(message), .. } => {
                (message.retain && message.topic == self.topic)
                    .then_some(Delivery { step, message })
            }
            _ => None,
        };
        let has_race = (0..self.script.0.len()).filter_map(value).any(|other| {
            self.script.0[other.step].client != self.script.0[copy.step].client
                && !precedes(other.step, copy.step)
                && !precedes(copy.step, other.step)
        });
        let mut broker = state.broker.clone();
        let last = broker.retained.replace(value(copy.step)?)?;
        let is_copy = copy.message.retain || copy.message.is_empty;
        let may_be_stored = last.step == copy.step || !precedes(copy.step, last.step);
        (!self.is_mosquitto && is_copy && has_race && may_be_stored).then_some(broker)
    }

    /// Whether a QoS 0 message may pass one that waits for the observer's window. A client's will
    /// stays in order even then, although not in Mosquitto.
    fn may_overtake(&self, later: Delivery, earlier: Delivery) -> bool {
        let Some(first) = self.script.0.get(earlier.step) else { return true };
        let connection = self.script.connection_of(earlier.step);
        let has_will = [earlier.step, later.step].contains(&connection);
        self.is_mosquitto
            || first.client != self.script.0[later.step].client
            || earlier.message.retain
            || later.message.retain
            || !has_will
    }

    /// Whether a client's next packet cannot affect the observer's topic.
    fn is_unrelated(&self, state: &State, client: usize) -> bool {
        match self.steps[client].get(state.handled[client]).map(|it| self.script.0[*it].action) {
            Some(Action::Publish(message)) => message.topic != self.topic,
            Some(Action::Subscribe(filter, _) | Action::Unsubscribe(filter)) => {
                client != self.observer || !filter.matches(self.topic)
            }
            _ => false,
        }
    }

    /// Handles a client's next packet.
    fn advance(&self, state: &State, client: usize, into: &mut Vec<State>) {
        let pending = |client: usize| &self.steps[client][state.handled[client]..];
        let Some(&index) = pending(client).first() else { return };
        let (step, confirmed) = (self.script.0[index], &self.seen.confirmed);
        let precedes = |first, second| confirmed.get(&first).is_some_and(|it| *it <= second);
        let mut push = |broker: Broker, count| {
            let State { mut handled, mut last_access, .. } = *state;
            handled[client] += count;
            if let Some(value) = broker.retained.filter(|it| Some(*it) != state.broker.retained) {
                // Once a value is received or acknowledged, later steps replace or read it.
                if self.seen.published.get(&value.step).is_some_and(|it| *it <= last_access) {
                    return;
                }
                last_access = last_access.max(index);
            }
            into.push(State { broker, handled, last_access, ..*state });
        };
        // A takeover may come before the broker reads the old connection's last packets.
        let takeover = pending(client).iter().position(|it| self.script.connection_of(*it) == *it);
        if let Some(count @ 1..) = takeover
            && !pending(client)[..count].iter().any(|it| confirmed.contains_key(it))
        {
            push(state.broker.clone(), count);
        }
        // What the observer knew to be complete comes first, except for its messages.
        let is_earlier = |it: &usize| {
            !matches!(self.script.0[*it].action, Action::Publish(_)) && precedes(*it, index)
        };
        if client != self.observer && pending(self.observer).iter().any(is_earlier) {
            return;
        }
        if let Action::Connect { session, .. } = step.action {
            let is_resumed =
                matches!(session, Session::Resumed { .. }) && state.broker.has_session();
            if client == self.observer && self.seen.session_present.get(&index) != Some(&is_resumed)
            {
                return;
            }
            // A takeover closes the old connection first. Spec: MQTT 5.0 section 3.1.4.
            if client == self.observer {
                state
                    .broker
                    .clone()
                    .close(index, client, &precedes)
                    .into_iter()
                    .for_each(|it| push(it, 0));
            }
            // Mosquitto drops the will in some takeovers.
            if self.is_mosquitto {
                push(state.broker.clone().without_will(client), 0);
            }
        }
        state.broker.clone().handle(index, step, &precedes).into_iter().for_each(|it| push(it, 1));
    }
}
