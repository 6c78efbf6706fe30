//! The replica count during scaling. Pure.

use broker_admin_api::{BrokerStatus, Role};

use crate::cluster::ValidatedCluster;

/// The replica count to apply now, given `running` brokers.
///
/// Scaling up is immediate. Scaling down keeps the highest ordinal that is still a member, and
/// waits while there is no leader or the cluster is not bootstrapped.
#[must_use]
pub fn replicas_to_apply<'a>(
    cluster: &ValidatedCluster,
    running: u16,
    is_bootstrapped: bool,
    statuses: impl Iterator<Item = &'a BrokerStatus>,
) -> u16 {
    if cluster.is_hibernated {
        return 0;
    }
    if running <= cluster.replicas || !is_bootstrapped {
        return running.max(cluster.replicas);
    }
    let leader = statuses
        .filter(|status| status.raft.role == Role::Leader)
        .max_by_key(|status| status.raft.term);
    let Some(leader) = leader.filter(|leader| leader.raft.membership_settled) else {
        return running;
    };
    let members = leader.raft.members.iter();
    let highest = members.filter_map(|member| cluster.names.ordinal(&member.name)).max();
    highest.map_or(running, |highest| (highest + 1).clamp(cluster.replicas, running))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixture::validated;
    use crate::membership::simulated::SimulatedCluster;

    #[test]
    fn a_broker_that_is_still_a_member_is_kept() {
        let wanted = validated("{version: 0.1.0, replicas: 3}");
        let mut cluster = SimulatedCluster::bootstrapped(5);
        for broker in &mut cluster.brokers {
            broker.name = broker.name.replace("b-", "fleet-");
        }
        for member in &mut cluster.members {
            member.name = member.name.replace("b-", "fleet-");
        }
        let now = |cluster: &SimulatedCluster, running, is_bootstrapped| {
            let statuses: Vec<_> = cluster.brokers.iter().map(|b| cluster.status(b)).collect();
            replicas_to_apply(&wanted, running, is_bootstrapped, statuses.iter())
        };
        assert_eq!(now(&cluster, 1, true), 3, "it grows at once");
        assert_eq!(now(&cluster, 5, true), 5);
        cluster.members.pop();
        assert_eq!(now(&cluster, 5, true), 4);
        assert_eq!(now(&cluster, 5, false), 5, "before the founding nobody is a member");
        cluster.members.pop();
        assert_eq!(now(&cluster, 5, true), 3);
        cluster.leader = None;
        assert_eq!(now(&cluster, 5, true), 5, "nobody says who is a member");
    }
}
