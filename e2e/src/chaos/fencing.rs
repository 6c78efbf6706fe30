//! Checks fencing: an isolated broker must disconnect its clients, reject new ones and acknowledge
//! nothing. Pure. Source: ARCHITECTURE.md, `partition_policy` is `fence`.

use std::collections::{BTreeMap, BTreeSet};

use super::history::Event;

/// How long an isolated broker may serve, in microseconds. It waits five seconds for a leader, then
/// disconnects all clients.
const FENCED_WITHIN: u64 = 10_000_000;

/// Tracks isolated brokers, and the messages sent to them after the fencing deadline.
#[derive(Debug, Default)]
pub(super) struct Fencing {
    /// When each broker became isolated.
    alone: BTreeMap<usize, u64>,
    /// The broker of each client connection.
    nodes: BTreeMap<(String, u64), usize>,
    /// Flow, number and broker of messages that were first sent to one that must be fenced.
    late: BTreeSet<(u32, u64, usize)>,
    /// The number of isolations long enough to require fencing.
    pub(super) fenced: u64,
}

impl Fencing {
    /// Checks an event.
    ///
    /// # Errors
    /// A broker that must be fenced serves a client.
    pub(super) fn observe(&mut self, at: u64, event: &Event) -> Result<(), String> {
        match event {
            Event::Parted { node } => {
                self.alone.entry(*node).or_insert(at);
            }
            Event::Rejoining { node } => {
                self.fenced += u64::from(self.alone_for(*node, at).is_some());
                self.alone.remove(node);
                self.late.retain(|(_, _, to)| to != node);
            }
            Event::Connected { client, connection, node, .. } => {
                self.nodes.insert((client.clone(), *connection), *node);
                return self.must_not(*node, at, || format!("lets {client} in"));
            }
            Event::Alive { client, connection, pinged_at } => {
                let Some(node) = self.nodes.get(&(client.clone(), *connection)) else {
                    return Ok(());
                };
                return self.must_not(*node, *pinged_at, || format!("has not sent {client} away"));
            }
            Event::Sent { flow, number, node, .. } if self.alone_for(*node, at).is_some() => {
                self.late.insert((*flow, *number, *node));
            }
            Event::Acknowledged { flow, number, node }
                if self.late.remove(&(*flow, *number, *node)) =>
            {
                let what = || format!("acknowledges message {number} of flow {flow}");
                return self.must_not(*node, at, what);
            }
            _ => {}
        }
        Ok(())
    }

    /// How long a broker has been isolated at `at`, if that exceeds the fencing deadline.
    fn alone_for(&self, node: usize, at: u64) -> Option<u64> {
        let time = at.saturating_sub(*self.alone.get(&node)?);
        (time > FENCED_WITHIN).then_some(time)
    }

    fn must_not(&self, node: usize, at: u64, what: impl FnOnce() -> String) -> Result<(), String> {
        match self.alone_for(node, at) {
            None => Ok(()),
            Some(time) => {
                let seconds = time as f64 / 1e6;
                Err(format!("fenced: broker {node}, alone for {seconds:.1} s, {}", what()))
            }
        }
    }
}
