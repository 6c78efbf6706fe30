//! Derives the next membership step from the desired state and the brokers' statuses. Pure.

use broker_admin_api::{BrokerState, BrokerStatus, Member, Role};

use super::planner_types::{Desired, ObservedBroker, RefuseReason, Step, WaitReason};
use super::voters::LeaderView;

/// The remedy for a lost quorum while a broker still has data.
pub(crate) const RECOVERY_ADVICE: &str = "if the missing data cannot be brought back, continue from \
    a surviving broker with `kubectl mqtt recover` (local mode: `mqtt-operator ctl recover`)";

/// The next step towards the desired members and voter count.
///
/// Pass a fresh status for every current or desired broker. Execute the step, record a bootstrap
/// before anything else, and call this again.
#[must_use]
pub fn next_step(desired: &Desired, observed: &[ObservedBroker]) -> Step {
    let view = View { desired, observed };
    if let Some(step) = view.check_foreign_broker() {
        return step;
    }
    let has_members = view.statuses().any(|status| !status.raft.members.is_empty());
    match (desired.is_bootstrapped, has_members) {
        (false, false) => view.bootstrap_step(),
        (false, true) => Step::RecordFounded,
        (true, _) => match (view.check_quorum_loss(), view.leader()) {
            (Some(refusal), _) => refusal,
            (None, Some(leader)) => LeaderView::new(view, leader).next_step(),
            (None, None) => view.leaderless_step(),
        },
    }
}

pub(super) struct View<'a> {
    pub(super) desired: &'a Desired,
    pub(super) observed: &'a [ObservedBroker],
}

impl<'a> View<'a> {
    fn statuses(&self) -> impl Iterator<Item = &'a BrokerStatus> {
        self.observed.iter().filter_map(|broker| broker.status.as_ref().ok())
    }

    pub(super) fn status(&self, name: &str) -> Option<&'a BrokerStatus> {
        self.observed.iter().find(|b| b.name == name).and_then(|b| b.status.as_ref().ok())
    }

    pub(super) fn is_wanted(&self, name: &str) -> bool {
        self.desired.brokers.iter().any(|broker| broker == name)
    }

    fn check_foreign_broker(&self) -> Option<Step> {
        let foreign =
            self.statuses().find(|status| status.cluster_id != self.desired.cluster_id)?;
        Some(Step::Refuse {
            reason: RefuseReason::ClusterIdMismatch,
            message: format!(
                "broker {} belongs to cluster {}, this one is {}; give it an empty volume, or its \
                 original volume",
                foreign.name, foreign.cluster_id, self.desired.cluster_id
            ),
        })
    }

    /// Bootstrap requires a reachable majority of the desired brokers. If an earlier cluster still
    /// had a quorum, that majority would include one of its members.
    fn bootstrap_step(&self) -> Step {
        let wanted = &self.desired.brokers;
        let empty: Vec<&BrokerStatus> = wanted
            .iter()
            .filter_map(|name| self.status(name))
            .filter(|status| status.state == BrokerState::Uninitialised)
            .collect();
        let starting = || {
            let message = format!("{} of {} brokers are reachable", empty.len(), wanted.len());
            wait(WaitReason::BrokersStarting, message)
        };
        match wanted.first().and_then(|name| self.status(name)) {
            Some(first) if empty.len() <= wanted.len() / 2 || !is_empty(first) => starting(),
            Some(first) if self.desired.awaits_backup => wait(
                WaitReason::BackupAwaited,
                format!(
                    "spec.foundedFrom requires a backup: restore one into {}, or set it to New",
                    first.name
                ),
            ),
            Some(first) => Step::Bootstrap { broker: first.name.clone(), node_id: first.node_id },
            None => starting(),
        }
    }

    /// The leader. If a stale leader also reports that role, the highest term wins.
    fn leader(&self) -> Option<&'a BrokerStatus> {
        self.statuses()
            .filter(|status| status.raft.role == Role::Leader)
            .max_by_key(|status| status.raft.term)
    }

    /// Refuses if too many voters have lost their data. A survivor may still report that it leads.
    fn check_quorum_loss(&self) -> Option<Step> {
        let members = &newest_member(self.statuses())?.raft.members;
        // A leader can still repair damaged voters, but they cannot elect one.
        let is_lost = |voter: &&Member| {
            let abstains = self.status(&voter.name).is_some_and(|status| status.health.abstains);
            self.has_lost_disk(voter) || abstains && self.leader().is_none()
        };
        let voters = || members.iter().filter(|member| member.voter);
        let (lost, all) = (voters().filter(is_lost).count(), voters().count());
        (all - lost < majority(all)).then(|| {
            quorum_lost(format!("{lost} of {all} voters have lost data; {RECOVERY_ADVICE}"))
        })
    }

    /// Waits for an election, unless all brokers have lost their data.
    fn leaderless_step(&self) -> Step {
        let Some(newest) = newest_member(self.statuses()) else {
            let is_empty = |name: &String| {
                self.status(name).is_some_and(|status| is_empty(status) || status.health.abstains)
            };
            if self.desired.brokers.iter().all(is_empty) {
                return quorum_lost(
                    "no broker holds the cluster's data any more; give the brokers their volumes \
                     back, or delete the MqttCluster and all its volumes and restore a backup into \
                     a new one"
                        .to_owned(),
                );
            }
            return wait(WaitReason::NoLeader, "no broker with Raft state is reachable".to_owned());
        };
        let voters: Vec<&Member> = newest.raft.members.iter().filter(|m| m.voter).collect();
        let alive = voters.iter().filter(|voter| self.is_alive(voter)).count();
        wait(
            WaitReason::NoLeader,
            format!("there is no Raft leader; {alive} of {} voters are reachable", voters.len()),
        )
    }

    /// Whether the broker with the member's name now has a different node ID.
    pub(super) fn has_lost_disk(&self, member: &Member) -> bool {
        self.status(&member.name).is_some_and(|status| status.node_id != member.node_id)
    }

    pub(super) fn is_alive(&self, member: &Member) -> bool {
        self.status(&member.name).is_some_and(|status| status.node_id == member.node_id)
    }
}

fn is_empty(status: &BrokerStatus) -> bool {
    status.state == BrokerState::Uninitialised && status.raft.members.is_empty()
}

pub(super) fn wait(reason: WaitReason, message: String) -> Step {
    Step::Wait { reason, message }
}

/// The broker with the most recent view of the membership.
pub(crate) fn newest_member<'a>(
    statuses: impl Iterator<Item = &'a BrokerStatus>,
) -> Option<&'a BrokerStatus> {
    let members = statuses.filter(|status| !status.raft.members.is_empty());
    members.max_by_key(|status| (status.raft.term, status.raft.membership_log_index))
}

fn quorum_lost(message: String) -> Step {
    Step::Refuse { reason: RefuseReason::QuorumLost, message }
}

/// The ordinal suffix of a broker's name.
pub(super) fn ordinal(name: &str) -> Option<u32> {
    name.rsplit('-').next().and_then(|text| text.parse().ok())
}

/// The quorum size for `voters`.
pub(crate) fn majority(voters: usize) -> usize {
    voters / 2 + 1
}
