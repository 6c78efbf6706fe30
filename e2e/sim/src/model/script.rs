//! Seeded scripts for a few clients that do not wait for acknowledgements. Pure.

use std::fmt;

use mqtt_client::{QoS, Session};

use crate::random::Random;

pub(super) const CLIENTS: usize = 4;
/// The ordinary topics. Only client `n` retains values on topic `n`.
pub(super) const TOPICS: usize = 2;
/// The topic of the shared subscription.
pub(super) const JOBS: usize = TOPICS;
const SECONDS: u32 = 3_600;

/// A PUBLISH or a will. Its payload is the index of its step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Message {
    pub(super) topic: usize,
    pub(super) qos: QoS,
    pub(super) retain: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Filter {
    Topic(usize),
    Wildcard,
    Shared,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    /// Takes over the client's connection, if it has one.
    Connect {
        worker: usize,
        session: Session,
        will: Option<Message>,
    },
    Subscribe(Filter, QoS),
    Unsubscribe(Filter),
    Publish(Message),
    Disconnect,
    /// Closes the socket without DISCONNECT.
    Close,
}

/// What precedes a step.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wait {
    Millis(u64),
    /// The previous step is known to have taken effect, as when a request has arrived.
    Effect,
    /// All earlier steps have had all their effects. This starts a *round*.
    Quiet,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) wait: Wait,
    pub(super) client: usize,
    pub(super) action: Action,
}

#[derive(Debug, Clone)]
pub(super) struct Script(pub(super) Vec<Step>);

impl Filter {
    pub(super) fn matches(self, topic: usize) -> bool {
        self == Self::Topic(topic) || self == Self::Wildcard && topic != JOBS
    }
}

impl Script {
    pub(super) fn generate(seed: u64) -> Self {
        let random = &mut Random::new(seed, "script");
        // Brokers may send one copy per matching filter, so a client's filters do not overlap.
        let has_wildcard = [(); CLIENTS].map(|()| random.percent(40));
        let (mut steps, mut is_connected, mut client) = (Vec::new(), [false; CLIENTS], 0);
        for _ in 0..20 + random.below(30) {
            if random.percent(45) {
                client = random.place(CLIENTS);
            }
            let qos = [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce][random.place(3)];
            let topic = if random.percent(25) { JOBS } else { random.place(TOPICS) };
            let message = Message {
                topic,
                qos,
                retain: topic == client && topic != JOBS && random.percent(60),
            };
            let (filter, qos) = match topic {
                JOBS => (Filter::Shared, QoS::AtLeastOnce),
                _ if has_wildcard[client] => (Filter::Wildcard, qos),
                _ => (Filter::Topic(topic), qos),
            };
            let action = match if is_connected[client] { random.below(100) } else { 0 } {
                0..7 => {
                    let session = match random.below(10) {
                        0..3 => Session::Clean,
                        3 => Session::Kept { seconds: SECONDS },
                        _ => Session::Resumed { seconds: SECONDS },
                    };
                    let will = Some(message).filter(|_| topic != JOBS && random.percent(60));
                    Action::Connect { worker: random.place(6), session, will }
                }
                7..32 => Action::Subscribe(filter, qos),
                32..38 => Action::Unsubscribe(filter),
                38..43 => Action::Disconnect,
                43..48 => Action::Close,
                _ => Action::Publish(message),
            };
            is_connected[client] = !matches!(action, Action::Disconnect | Action::Close);
            let wait = match random.below(100) {
                0..12 => Wait::Quiet,
                12..27 => Wait::Effect,
                27..50 => Wait::Millis(random.below(40)),
                _ => Wait::Millis(0),
            };
            steps.push(Step { wait, client, action });
        }
        Self(steps)
    }

    /// Removes steps for as long as the script still fails.
    pub(super) fn shrink(&mut self, mut fails: impl FnMut(&Self) -> bool) {
        let mut length = 0;
        while std::mem::replace(&mut length, self.0.len()) != self.0.len() {
            for index in (0..length).rev() {
                if let shorter = self.without(index)
                    && fails(&shorter)
                {
                    *self = shorter;
                }
            }
        }
    }

    /// The script without one step, and without those that then lack a connection.
    fn without(&self, index: usize) -> Self {
        let (mut steps, mut is_connected) = (self.0.clone(), [false; CLIENTS]);
        if let (wait @ Wait::Quiet, Some(next)) = (steps.remove(index).wait, steps.get_mut(index)) {
            next.wait = wait;
        }
        steps.retain(|Step { client, action, .. }| {
            let is_valid = is_connected[*client] || matches!(action, Action::Connect { .. });
            is_connected[*client] =
                is_valid && !matches!(action, Action::Disconnect | Action::Close);
            is_valid
        });
        Self(steps)
    }

    /// The step indexes of each round.
    pub(super) fn rounds(&self) -> Vec<Vec<usize>> {
        let all = Vec::from_iter(0..self.0.len());
        all.chunk_by(|_, next| !matches!(self.0[*next].wait, Wait::Quiet)).map(Vec::from).collect()
    }

    /// The Connect step of the connection that a step uses.
    pub(super) fn connection_of(&self, index: usize) -> usize {
        let is_it = |it: &Step| {
            it.client == self.0[index].client && matches!(it.action, Action::Connect { .. })
        };
        self.0[..=index].iter().rposition(is_it).unwrap_or(index)
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(index, Step { wait, client, action })| {
            writeln!(f, "{index:2} after {wait:?}, client {client}: {action:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_shrinks_to_the_failing_step_and_its_connect() {
        for seed in 1..20 {
            let mut script = Script::generate(seed);
            script.shrink(|it| it.0.iter().any(|step| matches!(step.action, Action::Publish(_))));
            assert_eq!(script.0.len(), 2, "{script}");
        }
    }
}
