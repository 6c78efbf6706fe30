//! Decides whether the broker accepts clients, and whether it must fence itself. Pure.

use broker_config::PartitionPolicy;
use broker_core::types::Millis;

use crate::inter_thread::ReadinessGateState;
use crate::raft::{LEADERLESS_MILLIS_MAX, RaftPhase, RaftRole};

/// How long a serving node may continuously lag the commit index while in contact with a leader, in
/// milliseconds. Brief lag is normal under load.
const BEHIND_MILLIS_MAX: u64 = 30_000;

/// How long an otherwise ready node waits for the other members, in milliseconds. Members not
/// reached by then count as down, and their subscriptions are ignored.
const INTEREST_MILLIS_MAX: u64 = 3_000;

/// Whether the links to the other members let this broker serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkHealth {
    Healthy,
    /// A member that may have clients is unreachable.
    AwaitingPeer,
    /// A link has stayed down, and the leader has chosen this side of it.
    CutOff,
    /// Clients are still connected although a peer has given up messages for them.
    MissedMessages,
}

/// The inputs of a readiness decision.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadinessInputs {
    pub(super) phase: RaftPhase,
    pub(super) role: RaftRole,
    /// Whether this node is in contact with a leader, or is leader with a quorum.
    pub(super) has_leader_contact: bool,
    /// Whether the cluster has other members.
    pub(super) has_other_members: bool,
    pub(super) is_draining: bool,
    /// Whether every worker enforces the newest policy that this node has applied.
    pub(super) is_policy_enforced: bool,
    /// Whether the subscription interest of all other members has been received.
    pub(super) is_interest_known: bool,
    /// Whether a reachable member has yet to send its interest.
    pub(super) is_interest_awaited: bool,
    /// Whether a member's initial interest transfer is still in progress.
    pub(super) is_receiving_interest: bool,
    /// Whether this node has caught up since its last process freeze.
    pub(super) has_caught_up: bool,
    /// Whether client IDs can be claimed: the leader is reachable, or this leader has a quorum.
    pub(super) has_arbiter: bool,
    /// Whether this node has caught up on durable subscriptions since it regained a leader.
    pub(super) is_state_current: bool,
    /// Whether a full or hung disk keeps this node behind its peers.
    pub(super) is_replica_stale: bool,
    pub(super) links: LinkHealth,
}

/// The readiness decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReadinessDecision {
    pub(super) gate: ReadinessGateState,
    /// The node must disconnect its clients, because it cannot act for the cluster.
    pub(super) is_fenced: bool,
    /// The node serves clients without a leader.
    pub(super) is_leaderless: bool,
}

/// Readiness state, including when contact with the cluster was lost.
#[derive(Debug)]
pub(super) struct Readiness {
    policy: PartitionPolicy,
    has_served: bool,
    /// The node was serving, and is no longer a member.
    is_removed: bool,
    /// When contact with the leader was lost. Kept while a fenced node catches up.
    lost_since: Option<Millis>,
    /// When the serving node was last fully caught up.
    served_at: Millis,
    /// When the node became ready except for its peers' subscription interest.
    waits_since: Option<Millis>,
    is_open: bool,
    /// When the last decision expires.
    lease_end: Millis,
    evaluated_at: Millis,
    /// The process was frozen, so its access policy may be stale.
    was_frozen: bool,
}

impl Readiness {
    pub(super) const fn new(policy: PartitionPolicy) -> Self {
        Self {
            policy,
            has_served: false,
            is_removed: false,
            lost_since: None,
            served_at: Millis(0),
            waits_since: None,
            is_open: false,
            lease_end: Millis::NEVER,
            evaluated_at: Millis::NEVER,
            was_frozen: false,
        }
    }

    pub(super) fn evaluate(&mut self, now: Millis, facts: ReadinessInputs) -> ReadinessDecision {
        let verdict = self.decide(now, facts);
        self.is_open = verdict.gate == ReadinessGateState::Open;
        self.lease_end = match (verdict.is_fenced, self.can_be_left_behind(facts)) {
            (true, _) => now,
            (_, true) => self.lost_since.unwrap_or(now).plus(LEADERLESS_MILLIS_MAX),
            (_, false) => Millis::NEVER,
        };
        self.evaluated_at = if self.can_be_left_behind(facts) { now } else { Millis::NEVER };
        verdict
    }

    /// The time until which workers may rely on the last decision.
    pub(super) const fn lease_end(&self) -> Millis {
        self.lease_end
    }

    /// Detects a freeze long enough for the access policy to have changed without this node. It is
    /// then fenced until it [has caught up](ReadinessInputs::has_caught_up). Call before each decision.
    pub(super) fn detect_freeze(&mut self, now: Millis) -> bool {
        let was_frozen = now.since(self.evaluated_at) >= LEADERLESS_MILLIS_MAX;
        self.was_frozen |= was_frozen;
        was_frozen
    }

    fn can_be_left_behind(&self, facts: ReadinessInputs) -> bool {
        self.policy == PartitionPolicy::Fence && self.has_served && facts.has_other_members
    }

    fn decide(&mut self, now: Millis, facts: ReadinessInputs) -> ReadinessDecision {
        let mut cluster = self.check_cluster(now, facts);
        if facts.is_replica_stale {
            cluster = Err(not_ready(
                "this broker's disk is full or hung, so it cannot follow the Raft log",
                true,
            ));
        }
        let is_leaderless = match cluster {
            Ok(is_leaderless) => is_leaderless,
            Err(verdict) => {
                self.waits_since = None;
                return verdict;
            }
        };
        self.was_frozen &= !(facts.has_caught_up && facts.is_policy_enforced);
        if self.was_frozen {
            return not_ready(
                "this broker was frozen, so it is fenced until it has caught up",
                true,
            );
        }
        if let Some(verdict) = self.check_links(facts.links) {
            return verdict;
        }
        if facts.is_draining {
            return not_ready("the broker is being drained", false);
        }
        // A broker that has just caught up must not admit clients under its startup policy.
        if !self.is_open && !facts.is_policy_enforced {
            return not_ready("not every worker enforces the policy yet", false);
        }
        if !self.is_open && !facts.is_state_current {
            return not_ready(
                "this broker has not caught up with the cluster's sessions yet",
                false,
            );
        }
        if !self.is_open && !is_leaderless && !facts.has_arbiter {
            return not_ready("this broker has no link to the leader yet", false);
        }
        // A new client may immediately publish to sessions on other brokers.
        let since = *self.waits_since.get_or_insert(now);
        let has_waited = now.since(since) >= INTEREST_MILLIS_MAX && !facts.is_interest_awaited;
        if !facts.is_receiving_interest && (self.is_open || facts.is_interest_known || has_waited) {
            return ReadinessDecision {
                gate: ReadinessGateState::Open,
                is_fenced: false,
                is_leaderless,
            };
        }
        not_ready("waiting to learn which topics the other brokers' clients subscribe to", false)
    }

    /// Keeps clients away from a broker at which they would miss messages.
    fn check_links(&self, links: LinkHealth) -> Option<ReadinessDecision> {
        let (reason, is_fenced) = match links {
            _ if self.policy == PartitionPolicy::Serve => return None,
            LinkHealth::CutOff => (
                "its link to another broker is down, so this broker is fenced (partition_policy)",
                true,
            ),
            LinkHealth::MissedMessages => (
                "this broker has missed messages, so it is fenced until its clients have left",
                true,
            ),
            LinkHealth::AwaitingPeer if !self.is_open => {
                ("this broker has no link to another broker yet", false)
            }
            LinkHealth::AwaitingPeer | LinkHealth::Healthy => return None,
        };
        Some(not_ready(reason, is_fenced))
    }

    /// Checks that this node may act for the cluster. `Ok(true)` means serving without a leader.
    fn check_cluster(
        &mut self,
        now: Millis,
        facts: ReadinessInputs,
    ) -> Result<bool, ReadinessDecision> {
        match (facts.phase, facts.role) {
            (RaftPhase::Uninitialised, _) => Err(self.fence_non_member(
                "the data directory is empty, and this broker has not joined a cluster yet",
            )),
            (_, RaftRole::None) => {
                Err(self.fence_non_member("this broker is not a member of the cluster"))
            }
            (RaftPhase::Serving, _) => {
                self.has_served = true;
                self.is_removed = false;
                self.lost_since = None;
                self.served_at = now;
                Ok(false)
            }
            (RaftPhase::Joining, _) if !self.has_served => {
                let reason = "this broker has not caught up with the cluster yet";
                Err(not_ready(reason, self.is_removed))
            }
            (RaftPhase::Joining, _) => self.decide_while_stale(now, facts.has_leader_contact),
        }
    }

    /// Handles a previously serving node that is lagging or has lost the leader.
    fn decide_while_stale(
        &mut self,
        now: Millis,
        hears_leader: bool,
    ) -> Result<bool, ReadinessDecision> {
        let was_lost = |since: Millis| now.since(since) >= LEADERLESS_MILLIS_MAX;
        if hears_leader && !self.lost_since.is_some_and(was_lost) {
            self.lost_since = None;
            return match now.since(self.served_at) < BEHIND_MILLIS_MAX {
                true => Ok(false),
                false => Err(not_ready("this broker cannot keep up with the Raft log", true)),
            };
        }
        if !was_lost(*self.lost_since.get_or_insert(now)) {
            return Ok(false);
        }
        match (self.policy, hears_leader) {
            (PartitionPolicy::Serve, _) => Ok(true),
            (PartitionPolicy::Fence, false) => {
                let reason = "no leader is reachable, so this broker is fenced (partition_policy)";
                Err(not_ready(reason, true))
            }
            (PartitionPolicy::Fence, true) => {
                let reason =
                    "this broker has reached a leader again and is catching up with the cluster";
                Err(not_ready(reason, true))
            }
        }
    }

    /// Handles a non-member: its clients are disconnected without a grace period.
    fn fence_non_member(&mut self, reason: &str) -> ReadinessDecision {
        self.is_removed |= std::mem::take(&mut self.has_served);
        self.lost_since = None;
        not_ready(reason, self.is_removed)
    }
}

fn not_ready(reason: &str, is_fenced: bool) -> ReadinessDecision {
    let gate = ReadinessGateState::Closed { reason: reason.to_owned() };
    ReadinessDecision { gate, is_fenced, is_leaderless: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVING: ReadinessInputs = ReadinessInputs {
        phase: RaftPhase::Serving,
        role: RaftRole::Follower,
        has_leader_contact: true,
        has_other_members: true,
        is_interest_awaited: false,
        is_receiving_interest: false,
        has_caught_up: true,
        is_draining: false,
        is_policy_enforced: true,
        is_interest_known: true,
        has_arbiter: true,
        is_state_current: true,
        is_replica_stale: false,
        links: LinkHealth::Healthy,
    };
    const BEHIND: ReadinessInputs = ReadinessInputs { phase: RaftPhase::Joining, ..SERVING };
    const LOST: ReadinessInputs = ReadinessInputs { has_leader_contact: false, ..BEHIND };

    #[test]
    fn a_policy_not_yet_enforced_by_workers_delays_readiness_but_closes_no_connection() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        let on_its_way = ReadinessInputs { is_policy_enforced: false, ..SERVING };
        assert_ne!(readiness.evaluate(Millis(0), on_its_way).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(1), SERVING).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(2), on_its_way).gate, ReadinessGateState::Open);
    }

    fn reason(verdict: &ReadinessDecision) -> &str {
        match &verdict.gate {
            ReadinessGateState::Open => "",
            ReadinessGateState::Closed { reason } => reason,
        }
    }

    #[test]
    fn an_election_closes_nothing_and_a_partition_fences() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        assert!(reason(&readiness.evaluate(Millis(0), LOST)).contains("caught up"));
        assert_eq!(readiness.evaluate(Millis(1), SERVING).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(1_000), LOST).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(5_999), LOST).gate, ReadinessGateState::Open);
        let fenced = readiness.evaluate(Millis(6_000), LOST);
        assert!(fenced.is_fenced && reason(&fenced).contains("partition_policy"));
        assert_eq!(readiness.evaluate(Millis(7_000), SERVING).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(7_001), LOST).gate, ReadinessGateState::Open);
    }

    #[test]
    fn a_node_that_hears_a_leader_is_fenced_only_for_persistent_lag() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        assert_eq!(readiness.evaluate(Millis(1_000), SERVING).gate, ReadinessGateState::Open);
        for second in 2..31 {
            assert_eq!(
                readiness.evaluate(Millis(second * 1_000), BEHIND).gate,
                ReadinessGateState::Open
            );
        }
        let slow = readiness.evaluate(Millis(31_000), BEHIND);
        assert!(slow.is_fenced && reason(&slow).contains("keep up"), "{slow:?}");
        assert_eq!(readiness.evaluate(Millis(31_001), SERVING).gate, ReadinessGateState::Open);
        // The timeout runs from the last contact with the leader.
        assert_eq!(readiness.evaluate(Millis(32_000), LOST).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(36_000), BEHIND).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(37_500), LOST).gate, ReadinessGateState::Open);
        assert_eq!(readiness.evaluate(Millis(42_499), LOST).gate, ReadinessGateState::Open);
        assert!(readiness.evaluate(Millis(42_500), LOST).is_fenced);
        let catching_up = readiness.evaluate(Millis(43_000), BEHIND);
        assert!(catching_up.is_fenced && reason(&catching_up).contains("catching up"));
    }

    #[test]
    fn no_client_is_accepted_before_the_leader_is_reachable() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        let apart = ReadinessInputs { has_arbiter: false, ..SERVING };
        assert!(reason(&readiness.evaluate(Millis(0), apart)).contains("no link to the leader"));
        assert_eq!(readiness.evaluate(Millis(1), SERVING).gate, ReadinessGateState::Open);
        assert_eq!(
            readiness.evaluate(Millis(2), apart).gate,
            ReadinessGateState::Open,
            "an election"
        );
    }

    #[test]
    fn a_node_configured_to_serve_stays_open_in_a_partition() {
        let mut readiness = Readiness::new(PartitionPolicy::Serve);
        readiness.evaluate(Millis(0), SERVING);
        readiness.evaluate(Millis(1), LOST);
        let verdict = readiness.evaluate(Millis(1_000_000), LOST);
        assert_eq!(
            verdict,
            ReadinessDecision {
                gate: ReadinessGateState::Open,
                is_fenced: false,
                is_leaderless: true
            }
        );
        assert!(!readiness.evaluate(Millis(1_000_001), SERVING).is_leaderless);
    }

    #[test]
    fn a_stale_replica_is_fenced_immediately_under_either_partition_policy() {
        for policy in [PartitionPolicy::Fence, PartitionPolicy::Serve] {
            let mut readiness = Readiness::new(policy);
            for is_replica_stale in [false, true, false] {
                let facts = ReadinessInputs { is_replica_stale, ..SERVING };
                assert_eq!(readiness.evaluate(Millis(0), facts).is_fenced, is_replica_stale);
            }
        }
    }

    #[test]
    fn a_missing_link_delays_readiness_and_a_lasting_one_fences_unless_configured_to_serve() {
        use LinkHealth::{AwaitingPeer, CutOff, Healthy, MissedMessages};
        let outcomes = |policy| {
            let mut readiness = Readiness::new(policy);
            [Healthy, AwaitingPeer, CutOff, AwaitingPeer, MissedMessages, Healthy].map(|links| {
                let verdict = readiness.evaluate(Millis(0), ReadinessInputs { links, ..SERVING });
                (verdict.gate == ReadinessGateState::Open, verdict.is_fenced)
            })
        };
        let (open, closed, fenced) = ((true, false), (false, false), (false, true));
        assert_eq!(outcomes(PartitionPolicy::Fence), [open, open, fenced, closed, fenced, open]);
        assert_eq!(outcomes(PartitionPolicy::Serve), [open; 6]);
    }

    #[test]
    fn a_removed_node_serves_no_clients() {
        let mut readiness = Readiness::new(PartitionPolicy::Serve);
        readiness.evaluate(Millis(0), SERVING);
        let removed = ReadinessInputs { role: RaftRole::None, ..LOST };
        let verdict = readiness.evaluate(Millis(1), removed);
        assert!(verdict.is_fenced && reason(&verdict).contains("not a member"));
        assert!(readiness.evaluate(Millis(2), removed).is_fenced);
        assert!(readiness.evaluate(Millis(3), LOST).is_fenced, "added again, but behind");
        assert_eq!(readiness.evaluate(Millis(4), SERVING).gate, ReadinessGateState::Open);
    }

    #[test]
    fn a_node_that_never_served_is_not_fenced() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        let empty =
            ReadinessInputs { phase: RaftPhase::Uninitialised, role: RaftRole::None, ..LOST };
        let verdict = readiness.evaluate(Millis(0), empty);
        assert!(!verdict.is_fenced && reason(&verdict).contains("has not joined"));
    }

    #[test]
    fn a_drain_or_an_unenforced_policy_rejects_new_clients_without_fencing() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        let draining =
            readiness.evaluate(Millis(0), ReadinessInputs { is_draining: true, ..SERVING });
        assert!(!draining.is_fenced && reason(&draining).contains("drained"));
        let late = ReadinessInputs { is_policy_enforced: false, ..SERVING };
        let verdict = readiness.evaluate(Millis(0), late);
        assert!(!verdict.is_fenced && reason(&verdict).contains("policy"));
    }

    #[test]
    fn peer_interest_is_awaited_only_once_and_with_a_timeout() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        let deaf = ReadinessInputs { is_interest_known: false, ..SERVING };
        assert!(reason(&readiness.evaluate(Millis(0), deaf)).contains("subscribe"));
        assert!(reason(&readiness.evaluate(Millis(2_999), deaf)).contains("subscribe"));
        assert_eq!(readiness.evaluate(Millis(3_000), deaf).gate, ReadinessGateState::Open);

        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        assert_eq!(readiness.evaluate(Millis(0), SERVING).gate, ReadinessGateState::Open);
        assert_eq!(
            readiness.evaluate(Millis(1), deaf).gate,
            ReadinessGateState::Open,
            "a new member"
        );
    }

    #[test]
    fn a_node_stays_unready_while_it_lacks_the_interest_of_a_live_peer() {
        let deaf = ReadinessInputs { is_interest_known: false, ..SERVING };
        for facts in [
            ReadinessInputs { is_receiving_interest: true, ..deaf },
            ReadinessInputs { is_interest_awaited: true, ..deaf },
        ] {
            let mut readiness = Readiness::new(PartitionPolicy::Fence);
            for now in [0, 60_000] {
                let verdict = readiness.evaluate(Millis(now), facts);
                assert!(!verdict.is_fenced && reason(&verdict).contains("subscribe"));
            }
            assert_eq!(readiness.evaluate(Millis(60_001), SERVING).gate, ReadinessGateState::Open);
        }
    }

    #[test]
    fn a_frozen_node_is_fenced_until_it_enforces_the_policy_changes_it_missed() {
        let mut readiness = Readiness::new(PartitionPolicy::Fence);
        readiness.evaluate(Millis(1_000), SERVING);
        assert_eq!(readiness.lease_end(), Millis(6_000));
        assert!(!readiness.detect_freeze(Millis(5_999)) && readiness.detect_freeze(Millis(6_000)));
        for facts in [
            ReadinessInputs { has_caught_up: false, ..SERVING },
            ReadinessInputs { is_policy_enforced: false, ..SERVING },
        ] {
            assert!(readiness.evaluate(Millis(6_000), facts).is_fenced);
            assert_eq!(readiness.lease_end(), Millis(6_000));
        }
        assert_eq!(readiness.evaluate(Millis(6_100), SERVING).gate, ReadinessGateState::Open);

        readiness.evaluate(Millis(6_200), ReadinessInputs { has_other_members: false, ..SERVING });
        assert!(!readiness.detect_freeze(Millis(99_000)) && readiness.lease_end() == Millis::NEVER);
    }
}
