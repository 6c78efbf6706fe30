//! Serialised forms of Raft RPCs.

use std::io;

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::log::{EntryForm, LogIdForm, VoteForm};
use super::{Layout, invalid_data};
use crate::raft::type_config::{TypeConfig, Vote};
use crate::runtime_traits::Environment;

#[derive(Serialize, Deserialize)]
pub(in crate::raft) struct AppendForm {
    vote: VoteForm,
    previous: Option<LogIdForm>,
    entries: Vec<EntryForm>,
    committed: Option<LogIdForm>,
}

impl<E: Environment> Layout for AppendEntriesRequest<TypeConfig<E>> {
    type Form = AppendForm;

    fn to_form(&self) -> AppendForm {
        AppendForm {
            vote: self.vote.to_form(),
            previous: self.prev_log_id.to_form(),
            entries: self.entries.to_form(),
            committed: self.leader_commit.to_form(),
        }
    }

    fn from_form(form: AppendForm) -> io::Result<Self> {
        Ok(Self {
            vote: Vote::from_form(form.vote)?,
            prev_log_id: Option::from_form(form.previous)?,
            entries: Vec::from_form(form.entries)?,
            leader_commit: Option::from_form(form.committed)?,
        })
    }
}

/// The response to AppendEntries. The leader takes the log IDs from its request.
#[derive(Serialize, Deserialize)]
pub(in crate::raft) enum AppendResponse {
    Success,
    PartialSuccess(Option<LogIdForm>),
    Conflict,
    HigherVote(VoteForm),
}

impl AppendResponse {
    pub(in crate::raft) fn new<E: Environment>(result: &AppendResult<TypeConfig<E>>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.to_form()),
        }
    }

    pub(in crate::raft) fn into_result<E: Environment>(
        self,
        request: &AppendEntriesRequest<TypeConfig<E>>,
    ) -> io::Result<AppendResult<TypeConfig<E>>> {
        let previous = request.prev_log_id;
        Ok(match self {
            Self::Success => Ok(request.entries.last().map(|it| it.log_id).or(previous)),
            Self::PartialSuccess(last) => Ok(Option::from_form(last)?),
            Self::Conflict => {
                let log_id =
                    previous.ok_or_else(|| invalid_data("a conflict before the first entry"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(Vote::from_form(vote)?)),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::raft) struct VoteRequestForm {
    vote: VoteForm,
    last: Option<LogIdForm>,
    /// Whether the leader of the previous term has requested the election.
    is_transfer: bool,
}

impl<E: Environment> Layout for VoteRequest<TypeConfig<E>> {
    type Form = VoteRequestForm;

    fn to_form(&self) -> VoteRequestForm {
        VoteRequestForm {
            vote: self.vote.to_form(),
            last: self.last_log_id.to_form(),
            is_transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn from_form(form: VoteRequestForm) -> io::Result<Self> {
        let vote = Vote::from_form(form.vote)?;
        // The voter knows which node leads that term.
        let previous = Vote::new_committed(vote.leader_id.term.saturating_sub(1), 0);
        Ok(Self {
            vote,
            last_log_id: Option::from_form(form.last)?,
            leadership_transfer_from: form.is_transfer.then_some(previous),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::raft) struct VoteResponseForm {
    vote: VoteForm,
    is_granted: bool,
    last: Option<LogIdForm>,
}

impl<E: Environment> Layout for VoteResponse<TypeConfig<E>> {
    type Form = VoteResponseForm;

    fn to_form(&self) -> VoteResponseForm {
        VoteResponseForm {
            vote: self.vote.to_form(),
            is_granted: self.vote_granted,
            last: self.last_log_id.to_form(),
        }
    }

    fn from_form(form: VoteResponseForm) -> io::Result<Self> {
        Ok(Self {
            vote: Vote::from_form(form.vote)?,
            vote_granted: form.is_granted,
            last_log_id: Option::from_form(form.last)?,
        })
    }
}

impl<E: Environment> Layout for SnapshotResponse<TypeConfig<E>> {
    type Form = VoteForm;

    fn to_form(&self) -> VoteForm {
        self.vote.to_form()
    }

    fn from_form(form: VoteForm) -> io::Result<Self> {
        Vote::from_form(form).map(Self::new)
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::raft) struct TransferForm {
    from: VoteForm,
    to: u64,
    last: Option<LogIdForm>,
}

impl<E: Environment> Layout for TransferLeaderRequest<TypeConfig<E>> {
    type Form = TransferForm;

    fn to_form(&self) -> TransferForm {
        TransferForm {
            from: self.from_leader().to_form(),
            to: *self.to_node_id(),
            last: self.last_log_id().map(Layout::to_form),
        }
    }

    fn from_form(form: TransferForm) -> io::Result<Self> {
        let from = Vote::from_form(form.from)?;
        Ok(Self::new(from, form.to, Option::from_form(form.last)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::raft) enum TransferResponseForm {
    Accepted,
    VoteChanged { expected: VoteForm, actual: VoteForm },
    LogNotFlushed { expected: Option<LogIdForm>, actual: Option<LogIdForm> },
}

impl<E: Environment> Layout for TransferLeaderResponse<TypeConfig<E>> {
    type Form = TransferResponseForm;

    fn to_form(&self) -> TransferResponseForm {
        match self {
            Ok(()) => TransferResponseForm::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                let (expected, actual) = (expected.to_form(), actual.to_form());
                TransferResponseForm::VoteChanged { expected, actual }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                let (expected, actual) = (expected.to_form(), actual.to_form());
                TransferResponseForm::LogNotFlushed { expected, actual }
            }
        }
    }

    fn from_form(form: TransferResponseForm) -> io::Result<Self> {
        Ok(match form {
            TransferResponseForm::Accepted => Ok(()),
            TransferResponseForm::VoteChanged { expected, actual } => {
                let (expected, actual) = (Vote::from_form(expected)?, Vote::from_form(actual)?);
                Err(TransferLeaderError::VoteChanged { expected, actual })
            }
            TransferResponseForm::LogNotFlushed { expected, actual } => {
                let expected = Option::from_form(expected)?;
                let actual = Option::from_form(actual)?;
                Err(TransferLeaderError::LogNotFlushed { expected, actual })
            }
        })
    }
}
