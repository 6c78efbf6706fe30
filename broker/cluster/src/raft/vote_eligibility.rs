//! Decides whether a node that may have lost entries may take part in Raft. Pure. See ADR 26.

use super::refusal::Refusal;
use super::type_config::LogId;

const POLLING: &str = "this broker is comparing its log with those of the other voters";

/// Why a node's log may lack entries that it acknowledged. Catching up clears every reason.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AbstainReason {
    #[default]
    None,
    /// A rolled-back volume looks intact, so the node defers to the reachable voters' logs.
    Restarted,
    /// The directory is a copy, was rolled back, or has lost its checkpoint, so the node defers to
    /// all voters' logs.
    Copied,
    /// The node neither votes nor campaigns.
    Damaged,
}

/// The other voters' responses to a poll.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PollResult {
    pub(super) highest_term: u64,
    pub(super) longest_log: Option<LogId>,
    pub(super) have_all_responded: bool,
    pub(super) has_any_responded: bool,
    /// Whether one knows of a start or a leadership of this node that its own disk lacks.
    pub(super) proves_rollback: bool,
    /// Whether they have had time to connect.
    pub(super) has_timed_out: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Voting {
    pub(super) abstain_reason: AbstainReason,
    pub(super) poll: PollResult,
    /// Whether an append has succeeded, so that the leader no longer counts any lost entry.
    pub(super) has_matched: bool,
    /// Why the node has stopped in order to restart.
    pub(super) restart: Option<String>,
}

impl Voting {
    /// Checks whether to consider a candidate, possibly this node, with this last entry.
    pub(super) fn check_can_elect(&self, last: Option<LogId>) -> Result<(), &'static str> {
        let PollResult { longest_log, have_all_responded, has_timed_out, .. } = self.poll;
        let is_informed = match self.abstain_reason {
            AbstainReason::None => return Ok(()),
            AbstainReason::Restarted => have_all_responded || has_timed_out,
            AbstainReason::Copied => have_all_responded,
            AbstainReason::Damaged => return Err(Refusal::Abstains.encode()),
        };
        (is_informed && last >= longest_log).then_some(()).ok_or(POLLING)
    }

    /// Checks whether to follow a leader. A node that lost its vote must not help a deposed one.
    pub(super) fn check_can_follow(&self, term: u64) -> Result<(), &'static str> {
        let PollResult { highest_term, have_all_responded, has_timed_out, .. } = self.poll;
        let is_informed =
            self.abstain_reason == AbstainReason::Restarted || have_all_responded || has_timed_out;
        let can_follow =
            self.abstain_reason == AbstainReason::None || is_informed && term >= highest_term;
        can_follow.then_some(()).ok_or(POLLING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::encoding::{Layout, LogIdForm};

    #[test]
    fn a_more_severe_abstain_reason_requires_more_peer_information_before_voting() {
        let id = |index| LogId::from_form(LogIdForm::new(2, index)).ok();
        // Before any response, after waiting in vain, and after all responses.
        for (abstain_reason, votes, follows) in [
            (AbstainReason::Restarted, [false, true, true], [true, true, true]),
            (AbstainReason::Copied, [false, false, true], [false, true, true]),
            (AbstainReason::Damaged, [false, false, false], [false, true, true]),
        ] {
            let stages = [(false, false), (true, false), (false, true)].map(|stage| {
                let (has_timed_out, have_all_responded) = stage;
                let poll = PollResult {
                    highest_term: 3,
                    longest_log: id(7),
                    have_all_responded,
                    has_timed_out,
                    ..PollResult::default()
                };
                Voting { abstain_reason, poll, ..Voting::default() }
            });
            assert_eq!(stages.each_ref().map(|it| it.check_can_elect(id(7)).is_ok()), votes);
            assert_eq!(stages.each_ref().map(|it| it.check_can_follow(3).is_ok()), follows);
            assert!(
                stages
                    .iter()
                    .all(|it| it.check_can_elect(id(6)).or(it.check_can_follow(2)).is_err())
            );
        }
    }
}
