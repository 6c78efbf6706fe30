//! Scripts for a few clients that do not wait for acknowledgements. Pure.

use std::fmt;

use mqtt_client::{ProtocolVersion, QoS, Session};

pub(super) const CLIENTS: usize = 4;
/// The ordinary topics.
pub(super) const TOPICS: usize = 2;
/// The topic of the shared subscription.
pub(super) const JOBS: usize = TOPICS;

/// A PUBLISH or a will. Its payload is the index of its step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Message {
    pub(super) topic: usize,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    /// It has no payload. A script has at most one per topic, which identifies its step.
    pub(super) is_empty: bool,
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
        version: ProtocolVersion,
        session: Session,
        /// With a Receive Maximum, the client withholds acknowledgements until a round ends.
        receive_maximum: Option<u16>,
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
    /// The previous step is known to have taken effect.
    Effect,
    /// This client has received the previous step's message, if it arrives soon.
    Receipt,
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

impl Action {
    /// The message of a PUBLISH, or the will of a CONNECT.
    pub(super) const fn message(self) -> Option<Message> {
        match self {
            Self::Publish(message) => Some(message),
            Self::Connect { will, .. } => will,
            _ => None,
        }
    }
}

impl Script {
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

    /// Whether a connection withholds its acknowledgements, so that its window can fill.
    pub(super) fn is_slow(&self, connection: usize) -> bool {
        matches!(self.0[connection].action, Action::Connect { receive_maximum: Some(_), .. })
    }

    /// The step with the empty message of a topic.
    pub(super) fn deletion_of(&self, topic: usize) -> Option<usize> {
        let is_it = |it: Message| it.is_empty && it.topic == topic;
        self.0.iter().position(|it| it.action.message().is_some_and(is_it))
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
    use crate::model::generator::generate;

    #[test]
    fn a_script_shrinks_to_the_failing_step_and_its_connect() {
        for seed in 1..20 {
            let mut script = generate(seed);
            script.shrink(|it| it.0.iter().any(|step| matches!(step.action, Action::Publish(_))));
            assert_eq!(script.0.len(), 2, "{script}");
        }
    }
}
