//! Chooses the members and voters while the cluster has a leader. Pure.

use broker_admin_api::{BrokerStatus, Member, PromoteRequest};
use jiff::SignedDuration;

use super::planner::{View, majority, ordinal, wait};
use super::planner_types::{Step, WaitReason};

/// How long a voter may be down before a live learner replaces it. This exceeds a restart, a pod
/// replacement or a brief node failure, to avoid needless membership changes.
pub const VOTER_AWAY_MAX: SignedDuration = SignedDuration::from_mins(5);

const LOST_DISK: &str = "LostDisk";
const NOT_WANTED: &str = "NotWanted";
const AWAY: &str = "Away";
const TOO_MANY_VOTERS: &str = "TooManyVoters";

/// The cluster according to the leader, whose membership is authoritative.
///
/// A voter is added only if there are too few, or one is departing or has been down for
/// [`VOTER_AWAY_MAX`]. The caught-up learner with the lowest ordinal is promoted before the old
/// voter is demoted. Surplus voters are demoted unreachable ones first, then by highest ordinal,
/// but never the leader. A demoted voter remains a learner when it returns.
pub(super) struct LeaderView<'a> {
    view: View<'a>,
    leader: &'a BrokerStatus,
}

impl<'a> LeaderView<'a> {
    pub(super) const fn new(view: View<'a>, leader: &'a BrokerStatus) -> Self {
        Self { view, leader }
    }

    /// The first action that is possible now, or else the first reason to wait.
    pub(super) fn next_step(&self) -> Step {
        if !self.leader.raft.membership_settled {
            return wait(
                WaitReason::MembershipUnsettled,
                "the last membership change is not committed yet".to_owned(),
            );
        }
        let rules = [
            Self::remove_lost_disk,
            Self::promote,
            Self::demote,
            Self::add_learner,
            Self::remove_unwanted,
            Self::wait_for_voter,
        ];
        let mut waiting = None;
        for step in rules.iter().filter_map(|rule| rule(self)) {
            if step.is_action() {
                return step;
            }
            waiting.get_or_insert(step);
        }
        waiting.unwrap_or(Step::Aligned)
    }

    fn members(&self) -> &'a [Member] {
        &self.leader.raft.members
    }

    fn voters(&self) -> impl Iterator<Item = &'a Member> {
        self.members().iter().filter(|member| member.voter)
    }

    /// The desired number of voters.
    fn wanted_voters(&self) -> usize {
        usize::from(self.view.desired.voters).min(self.view.desired.brokers.len())
    }

    /// The voters to keep, unless there are too many.
    fn voters_to_keep(&self) -> impl Iterator<Item = &'a Member> {
        self.voters().filter(|voter| self.should_keep(voter))
    }

    fn should_keep(&self, voter: &Member) -> bool {
        self.view.is_wanted(&voter.name) && !self.is_long_offline(voter)
    }

    fn is_long_offline(&self, member: &Member) -> bool {
        let broker = self.view.observed.iter().find(|broker| broker.name == member.name);
        !self.view.is_alive(member)
            && !self.has_peer_link(&member.name)
            && broker.is_some_and(|broker| broker.unready_for >= VOTER_AWAY_MAX)
    }

    fn remove_lost_disk(&self) -> Option<Step> {
        let lost = self.members().iter().find(|member| self.view.has_lost_disk(member))?;
        let alive = self.alive_voters();
        if lost.voter && (self.voters().count() == 1 || !self.has_quorum_with(-1, alive)) {
            return Some(self.quorum_at_risk(&format!("removing {}", lost.name)));
        }
        Some(self.remove(lost, LOST_DISK))
    }

    /// Promotes a learner, exceeding the desired voter count by at most one.
    fn promote(&self) -> Option<Step> {
        let wanted = self.wanted_voters();
        if self.voters_to_keep().count() >= wanted || self.voters().count() > wanted {
            return None;
        }
        let learner = self.learners().find(|learner| {
            self.view.is_alive(learner)
                && self.lag(learner).is_some_and(|lag| lag <= PromoteRequest::LAG_MAX)
        })?;
        if !self.has_quorum_with(1, self.alive_voters() + 1) {
            return Some(self.quorum_at_risk(&format!("promoting {}", learner.name)));
        }
        Some(Step::Promote {
            leader: self.leader.name.clone(),
            broker: learner.name.clone(),
            node_id: learner.node_id,
            expected_membership_log_index: self.leader.raft.membership_log_index,
        })
    }

    /// Demotes a surplus voter, departing ones first. A leader transfers leadership first.
    fn demote(&self) -> Option<Step> {
        if self.voters().count() <= self.wanted_voters() {
            return None;
        }
        let leads = |member: &Member| member.node_id == self.leader.node_id;
        let surplus = self.voters().filter(|voter| !leads(voter) || !self.should_keep(voter));
        let surplus = surplus.min_by_key(|voter| {
            let is_alive = self.view.is_alive(voter);
            (
                self.should_keep(voter),
                leads(voter),
                is_alive,
                std::cmp::Reverse(ordinal(&voter.name)),
            )
        })?;
        if leads(surplus) {
            return Some(self.transfer_leadership(surplus));
        }
        let alive = self.alive_voters() - usize::from(self.view.is_alive(surplus));
        if !self.has_quorum_with(-1, alive) {
            return Some(self.quorum_at_risk(&format!("demoting {}", surplus.name)));
        }
        let reason = match () {
            () if !self.view.is_wanted(&surplus.name) => NOT_WANTED,
            () if self.is_long_offline(surplus) => AWAY,
            () => TOO_MANY_VOTERS,
        };
        Some(Step::Demote {
            leader: self.leader.name.clone(),
            broker: surplus.name.clone(),
            node_id: surplus.node_id,
            reason,
            expected_membership_log_index: self.leader.raft.membership_log_index,
        })
    }

    fn transfer_leadership(&self, leader: &Member) -> Step {
        let heir = self
            .voters_to_keep()
            .filter(|voter| self.view.is_alive(voter))
            .max_by_key(|voter| voter.matched_index);
        match heir {
            Some(heir) => {
                Step::TransferLeadership { leader: leader.name.clone(), to: heir.node_id }
            }
            None => self.quorum_at_risk(&format!("demoting {}", leader.name)),
        }
    }

    /// Adds learners one at a time.
    fn add_learner(&self) -> Option<Step> {
        let is_member = |name: &String| self.members().iter().any(|member| member.name == *name);
        let mut missing =
            self.view.desired.brokers.iter().filter(|name| !is_member(name)).peekable();
        missing.peek()?;
        let lagging = self.learners().find(|learner| {
            self.view.is_alive(learner)
                && self.lag(learner).is_none_or(|lag| lag > PromoteRequest::LAG_MAX)
        });
        if let Some(learner) = lagging {
            return Some(self.wait_for_catch_up(learner));
        }
        let mut waiting = None;
        for name in missing {
            match self.view.status(name) {
                Some(status) if self.has_peer_link(name) => {
                    return Some(Step::AddLearner {
                        leader: self.leader.name.clone(),
                        broker: name.clone(),
                        node_id: status.node_id,
                        expected_membership_log_index: self.leader.raft.membership_log_index,
                    });
                }
                Some(_) => {
                    let message = format!("the leader has no link to broker {name} yet");
                    waiting.get_or_insert(message);
                }
                None => {
                    waiting.get_or_insert(format!("broker {name} is unreachable"));
                }
            }
        }
        waiting.map(|message| wait(WaitReason::BrokerUnreachable, message))
    }

    /// Removes surplus learners once they are drained, highest ordinal first.
    fn remove_unwanted(&self) -> Option<Step> {
        let unwanted = self
            .members()
            .iter()
            .filter(|member| !member.voter && !self.view.is_wanted(&member.name))
            .max_by_key(|member| (ordinal(&member.name), &member.name))?;
        let status =
            self.view.status(&unwanted.name).filter(|status| status.node_id == unwanted.node_id);
        Some(match status {
            Some(status) if status.connections > 0 && status.drain.draining => {
                let message = format!(
                    "{} clients are still connected to {}",
                    status.connections, unwanted.name
                );
                wait(WaitReason::Draining, message)
            }
            Some(status) if status.connections > 0 => Step::Drain { broker: unwanted.name.clone() },
            _ => self.remove(unwanted, NOT_WANTED),
        })
    }

    /// Waits if a voter is needed but no learner can be promoted yet.
    fn wait_for_voter(&self) -> Option<Step> {
        if let Some(unwanted) = self.voters().find(|voter| !self.view.is_wanted(&voter.name)) {
            let message = format!(
                "{} remains a voter until another broker has caught up and can replace it",
                unwanted.name
            );
            return Some(wait(WaitReason::NoSuccessor, message));
        }
        if self.voters().count() >= self.wanted_voters() {
            return None;
        }
        self.learners().next().map(|learner| self.wait_for_catch_up(learner))
    }

    fn wait_for_catch_up(&self, learner: &Member) -> Step {
        let name = &learner.name;
        let message = match self.lag(learner) {
            _ if !self.view.is_alive(learner) => format!("broker {name} is unreachable"),
            Some(lag) => format!("broker {name} lags {lag} log entries behind"),
            None => format!("broker {name} has no log entry yet"),
        };
        wait(WaitReason::LearnerCatchingUp, message)
    }

    /// The desired members that are learners, by ordinal.
    fn learners(&self) -> impl Iterator<Item = &'a Member> {
        let members = self.members();
        let names = self.view.desired.brokers.iter();
        names.filter_map(|name| members.iter().find(|member| member.name == *name && !member.voter))
    }

    /// A member's replication lag in log entries; `None` if unknown.
    fn lag(&self, member: &Member) -> Option<u64> {
        let last = self.leader.raft.last_log_index.unwrap_or(0);
        member.matched_index.map(|matched| last.saturating_sub(matched))
    }

    fn remove(&self, member: &Member, reason: &'static str) -> Step {
        Step::Remove {
            leader: self.leader.name.clone(),
            broker: member.name.clone(),
            node_id: member.node_id,
            reason,
            expected_membership_log_index: self.leader.raft.membership_log_index,
        }
    }

    fn alive_voters(&self) -> usize {
        self.voters().filter(|voter| self.view.is_alive(voter)).count()
    }

    /// Whether there is a quorum now, and `alive_after` voters form one after `change`.
    fn has_quorum_with(&self, change: isize, alive_after: usize) -> bool {
        let voters = self.voters().count();
        self.alive_voters() >= majority(voters)
            && alive_after >= majority(voters.saturating_add_signed(change))
    }

    fn quorum_at_risk(&self, act: &str) -> Step {
        let message = format!(
            "{act} would leave no quorum: {} of {} voters are reachable",
            self.alive_voters(),
            self.voters().count()
        );
        wait(WaitReason::QuorumAtRisk, message)
    }

    fn has_peer_link(&self, name: &str) -> bool {
        self.leader.peers.iter().any(|link| link.name == name && link.outbound)
    }
}
