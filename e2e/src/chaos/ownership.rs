//! Checks session takeover: a new connection closes older ones with its client ID, on any broker.
//! Pure. Spec: MQTT 5.0 section 3.1.4, [MQTT-3.1.4-3].

use std::collections::BTreeMap;

use super::history::Event;

/// How long brokers must have been healthy for two live connections to be a violation, in
/// microseconds: longer than a new arbiter needs to collect all claims and close older connections.
const WELL: u64 = 5_000_000;

/// An established connection.
#[derive(Clone, Copy, Debug)]
struct Connection {
    number: u64,
    node: usize,
    since: u64,
}

/// A fault's time span.
#[derive(Clone, Debug)]
struct Span {
    nodes: Vec<usize>,
    began: u64,
    /// `None` while the fault is active.
    ended: Option<u64>,
}

/// Tracks accepted connections and fault periods.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    connections: BTreeMap<String, Vec<Connection>>,
    faults: BTreeMap<usize, Span>,
}

impl Ownership {
    /// Checks an event.
    ///
    /// # Errors
    /// An older connection survived a takeover.
    pub(super) fn observe(&mut self, at: u64, event: &Event) -> Result<(), String> {
        match event {
            Event::Connected { client, connection, node, .. } => {
                let known = self.connections.entry(client.clone()).or_default();
                known.push(Connection { number: *connection, node: *node, since: at });
            }
            Event::FaultBegan { fault, nodes, .. } => {
                let span = Span { nodes: nodes.clone(), began: at, ended: None };
                self.faults.insert(*fault, span);
            }
            Event::FaultEnded { fault } => {
                if let Some(span) = self.faults.get_mut(fault) {
                    span.ended = Some(at);
                }
            }
            Event::Alive { client, connection, pinged_at } => {
                return self.is_alone(client, *connection, *pinged_at);
            }
            _ => {}
        }
        Ok(())
    }

    fn is_alone(&self, client: &str, connection: u64, pinged_at: u64) -> Result<(), String> {
        let Some(known) = self.connections.get(client) else { return Ok(()) };
        let Some(own) = known.iter().find(|known| known.number == connection) else {
            return Ok(());
        };
        let newer = known.iter().find(|other| {
            other.number > own.number
                && other.since + WELL < pinged_at
                && self.is_well(&[own.node, other.node], pinged_at)
        });
        match newer {
            None => Ok(()),
            Some(newer) => Err(format!(
                "one_connection: connection {} of {client} to broker {} answers {:.1} s after \
                 connection {} to broker {} was let in",
                own.number,
                own.node,
                (pinged_at - newer.since) as f64 / 1e6,
                newer.number,
                newer.node
            )),
        }
    }

    /// Whether `nodes` were fault-free shortly before `at`, and no fault began on another broker,
    /// which may have been the leader.
    fn is_well(&self, nodes: &[usize], at: u64) -> bool {
        let since = at.saturating_sub(WELL);
        !self.faults.values().any(|fault| {
            let is_concerned = fault.nodes.iter().any(|node| nodes.contains(node));
            let is_recent = fault.ended.is_none_or(|ended| ended >= since) && fault.began <= at;
            let begins = fault.began >= since && fault.began <= at;
            (is_concerned && is_recent) || begins
        })
    }
}
