//! The leader's choice of the brokers to fence, so that all others can reach each other. Pure.

use std::collections::BTreeMap;

use broker_core::types::NodeId;

use super::Heartbeat;

/// What a leader with a quorum knows about the members.
#[derive(Debug)]
pub(in crate::hub) struct Verdict<'a> {
    /// The members that it cannot reach. They are dead, or fence themselves.
    pub(in crate::hub) unreachable: &'a [NodeId],
    /// The members that it has not heard from just now.
    pub(in crate::hub) silent: &'a [NodeId],
    /// The members that must fence themselves, because they cannot reach another.
    pub(in crate::hub) fenced: &'a [NodeId],
}

/// Chooses one side of each link that both of its ends report as down. `followers` has those that
/// the leader can reach, so a dead broker's links do not count. A broker that serves no clients anyway
/// goes first, then the one with the most such links, then the one with the higher node ID.
pub(in crate::hub) fn choose_fenced(followers: &BTreeMap<NodeId, &Heartbeat>) -> Vec<NodeId> {
    let reports = |from, to| followers.get(from).is_some_and(|it| it.unreachable.contains(to));
    let mut fenced = Vec::new();
    loop {
        let remaining = || followers.iter().filter(|(node, _)| !fenced.contains(*node));
        let ranks = remaining().map(|(node, heartbeat)| {
            let cut = remaining().filter(|(peer, _)| reports(node, *peer) && reports(*peer, node));
            (!heartbeat.is_serving, cut.count(), *node)
        });
        let Some((.., node)) = ranks.filter(|it| it.1 > 0).max() else { return fenced };
        fenced.push(node);
    }
}
