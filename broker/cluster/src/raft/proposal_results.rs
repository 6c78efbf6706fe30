//! Reports the result of a round to each proposal's requester.

use broker_core::cluster_state::Outcome;

use super::encoding::encode_form;
use super::proposals::{
    ForwardResponse, Origin, PendingProposal, ProposeError, Proposed, reply_not_leader,
};
use crate::runtime_traits::Environment;

/// Marks this attempt's result as unknown. A later rejection does not resolve it.
pub(super) fn mark_uncertain<E: Environment>(batch: &mut [PendingProposal<E>]) {
    for proposal in batch {
        proposal.is_uncertain = true;
    }
}

/// Rejects forwarded proposals that were received in another term.
pub(super) fn reject_other_terms<E: Environment>(
    batch: &mut Vec<PendingProposal<E>>,
    current: u64,
) {
    for proposal in batch.extract_if(.., |proposal| match &proposal.origin {
        Origin::Local { .. } => false,
        Origin::Forwarded { term, .. } => *term != current,
    }) {
        fail_proposal(proposal);
    }
}

/// Rejects all forwarded proposals, because this node is not leader.
pub(super) fn reject_forwarded<E: Environment>(batch: &mut Vec<PendingProposal<E>>) {
    for proposal in batch.extract_if(.., |it| matches!(it.origin, Origin::Forwarded { .. })) {
        fail_proposal(proposal);
    }
}

pub(super) fn fail_proposals<E: Environment>(batch: Vec<PendingProposal<E>>) {
    for proposal in batch {
        fail_proposal(proposal);
    }
}

pub(super) fn fail_proposal<E: Environment>(proposal: PendingProposal<E>) {
    match (proposal.origin, proposal.is_uncertain) {
        (Origin::Local { responder }, is_uncertain) => {
            let error = match is_uncertain {
                true => ProposeError::TimedOut,
                false => ProposeError::Unavailable,
            };
            // The caller may have cancelled.
            let _ = responder.send(Err(error));
        }
        (Origin::Forwarded { replier, .. }, true) => {
            replier.fail("leadership was lost; the proposal may be in the log");
        }
        (Origin::Forwarded { replier, .. }, false) => reply_not_leader(replier),
    }
}

pub(super) fn reply_with_outcomes<E: Environment>(
    batch: Vec<PendingProposal<E>>,
    log_indexes: &[u64],
    outcomes: Vec<Outcome>,
) {
    let expected = batch.iter().map(|proposal| proposal.count).sum::<usize>();
    if outcomes.len() != expected {
        tracing::error!(
            log_index = log_indexes.last(),
            expected,
            found = outcomes.len(),
            "outcomes don't match"
        );
        return fail_proposals(batch);
    }
    let (mut outcomes, mut command_count) = (outcomes.into_iter(), 0);
    for proposal in batch {
        command_count += proposal.count;
        let log_index = log_indexes[..command_count].last().copied().unwrap_or(0);
        match proposal.origin {
            Origin::Local { responder } => {
                if let Some(outcome) = outcomes.next() {
                    // The caller may have cancelled.
                    let _ = responder.send(Ok(Proposed { outcome, log_index }));
                }
            }
            Origin::Forwarded { replier, .. } => {
                let outcomes = outcomes.by_ref().take(proposal.count).collect();
                match encode_form(&ForwardResponse::Committed { log_index, outcomes }) {
                    Ok(body) => replier.reply(&body),
                    Err(error) => replier.fail(&error.to_string()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_core::engine::CommitLevel;
    use bytes::Bytes;
    use openraft::Instant as _;
    use tokio::sync::oneshot;

    use super::*;
    use crate::raft::proposals::InstantOf;
    use crate::runtime_traits::Process;

    #[test]
    fn a_proposal_times_out_if_an_earlier_attempt_is_uncertain_and_the_last_is_rejected() {
        for is_uncertain in [false, true] {
            let (responder, mut receiver) = oneshot::channel();
            let deadline = InstantOf::<Process>::now();
            let origin = Origin::Local { responder };
            let (items, level, was_uncertain) = (Bytes::new(), CommitLevel::Committed, false);
            let mut batch = [PendingProposal::<Process> {
                number: 0,
                items,
                count: 1,
                origin,
                deadline,
                level,
                is_uncertain: was_uncertain,
            }];
            if is_uncertain {
                mark_uncertain(&mut batch);
            }
            batch.into_iter().for_each(fail_proposal);
            let error = receiver.try_recv().unwrap().unwrap_err();
            assert_eq!(matches!(error, ProposeError::TimedOut), is_uncertain);
        }
    }
}
