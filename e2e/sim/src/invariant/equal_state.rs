//! Invariant: replicas that have applied the same entries have the same state. Spec: Raft paper,
//! figure 3, State Machine Safety.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::types::NodeId;

use super::Invariant;
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::Event;

/// The first state checksum seen at each log index.
#[derive(Debug, Default)]
pub(super) struct EqualState(BTreeMap<u64, (NodeId, u64)>);

impl Invariant for EqualState {
    fn name(&self) -> &'static str {
        "equal_state"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        let Event::Applied { node, index, checksum } = *event else { return Ok(()) };
        match *self.0.entry(index).or_insert((node, checksum)) {
            (_, known) if known == checksum => Ok(()),
            (first, _) => Err(format!("{first} and {node} differ at index {index}")),
        }
    }
}

/// Records checksums when all brokers are at the same index, or else some. They are too expensive
/// to compute after every entry.
pub(crate) async fn sample_states(cluster: Cluster) {
    loop {
        sleep(Duration::from_millis(1500)).await;
        for tries_left in (0..20).rev() {
            let nodes = cluster.nodes();
            let applied: Vec<_> =
                nodes.iter().map(|it| it.raft.status().last_applied_index).collect();
            if tries_left > 0 && applied.windows(2).any(|pair| pair[0] != pair[1]) {
                sleep(Duration::from_millis(10)).await;
                continue;
            }
            for node in nodes {
                if let Some((index, checksum)) = node.raft.state_checksum() {
                    cluster.history.note(Event::Applied { node: node.id, index, checksum });
                }
            }
            break;
        }
    }
}
