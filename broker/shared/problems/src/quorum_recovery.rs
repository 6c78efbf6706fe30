//! Decides whether a cluster may be recovered by force, and from which broker. Pure.

use std::collections::BTreeSet;

use broker_admin_api::{NodeId, Recovery, Replica};

/// Plans a recovery from the replicas of all connected brokers.
///
/// # Errors
/// Why a recovery is unnecessary or impossible.
pub fn plan_recovery(mut replicas: Vec<Replica>) -> Result<Recovery, String> {
    if let Some(Replica { name, .. }) = replicas.iter().find(|it| it.has_leader) {
        return Err(format!("the cluster has a quorum: {name} is in contact with a leader"));
    }
    // Raft's order of logs. The node ID breaks ties, so that all brokers choose the same survivor.
    replicas.sort_by_key(|it| (it.last_log_term, it.last_log_index, !it.abstains, it.node_id));
    let voting =
        BTreeSet::from_iter(replicas.iter().filter(|it| !it.abstains).map(|it| it.node_id));
    let Some(survivor @ Replica { last_log_index: Some(index), .. }) = replicas.pop() else {
        return Err("no connected broker has data: start one that has, or restore a backup".into());
    };
    let is_lost = |voter: &&(NodeId, String)| !voting.contains(&voter.0);
    if survivor.voters.iter().all(|set| set.iter().filter(is_lost).count() * 2 < set.len()) {
        return Err("the cluster has a quorum of intact voters: wait for the election".into());
    }
    let lost =
        BTreeSet::from_iter(survivor.voters.iter().flatten().filter(is_lost).map(|it| &*it.1));
    let warning = format!(
        "The Raft log of {} ends at entry {index}. The logs of {} are unavailable or damaged, and may \
         have had later entries. Any acknowledged messages, session changes, access changes, \
         revocations and erasures in those entries will be lost, and delivered messages may be \
         delivered again. All other brokers discard their data, including brokers that return later.",
        survivor.name,
        Vec::from_iter(lost).join(", "),
    );
    Ok(Recovery::new(survivor, replicas, warning))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(id: u64, (term, index): (u64, u64), voters: &[&[u64]]) -> Replica {
        let voter = |id: &u64| (NodeId(*id), format!("b{id}"));
        let mut replica = Replica::new(&format!("b{id}"), NodeId(id));
        (replica.last_log_term, replica.last_log_index) = (term, Some(index));
        replica.voters = voters.iter().map(|set| set.iter().map(voter).collect()).collect();
        replica
    }

    #[test]
    fn the_most_recent_log_survives_even_on_a_learner() {
        let logs = [(1, (2, 90)), (6, (3, 41)), (2, (3, 40))];
        let plan =
            plan_recovery(logs.map(|(id, log)| replica(id, log, &[&[1, 2, 3, 4, 5]])).into());
        let warning = plan.unwrap().warning;
        assert!(warning.contains("b6 ends at entry 41. The logs of b3, b4, b5 are"), "{warning}");
    }

    #[test]
    fn a_recovery_needs_data_and_too_few_intact_voters() {
        let two_of = |voters: &[&[u64]]| Vec::from([1, 2].map(|id| replica(id, (1, 9), voters)));
        let mut replicas = two_of(&[&[1, 2, 3]]);
        assert!(plan_recovery(replicas.clone()).unwrap_err().contains("wait for the election"));
        replicas[1].abstains = true;
        assert_eq!(plan_recovery(replicas.clone()).unwrap().survivor.name, "b1");
        replicas[1].has_leader = true;
        assert!(plan_recovery(replicas).unwrap_err().contains("b2 is in contact with a leader"));
        assert!(plan_recovery(two_of(&[&[1, 2, 3], &[1, 2, 3, 4]])).is_ok());
        let empty = vec![Replica::new("b1", NodeId(1))];
        assert!(plan_recovery(empty).unwrap_err().contains("restore a backup"));
    }
}
