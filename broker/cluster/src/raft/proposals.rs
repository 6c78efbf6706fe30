//! Raft proposals, their results, and the queue that feeds this node's proposer.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_core::cluster_state::{Command, CommandBatch, Outcome};
use broker_core::engine::CommitLevel;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant, ServerState};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::barriers::Progress;
use super::encoding::encode_form;
use super::proposal_stats::ProposalStats;
use super::type_config::Raft;
use crate::frame::FRAME_BODY_BYTES_MAX;
use crate::inter_thread::Traffic;
use crate::replier::Replier;
use crate::runtime_traits::Environment;

/// Maximum queued proposals. A forwarded batch counts as one.
const QUEUE_MAX: usize = 16_384;

/// Flags of forwarded proposals: they can wait for a fleet's next round,
/// and they come from a fleet themselves.
const CAN_WAIT: u32 = 1 << 31;
const HAS_FLEET: u32 = 1 << 30;

/// Maximum total size of queued proposals.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Maximum encoded command size in a cluster: one frame, less Raft overhead. The largest allowed
/// packet fits. Larger policy changes must be split.
pub const COMMAND_BYTES_MAX: usize = FRAME_BODY_BYTES_MAX - (64 << 10);

/// Total timeout for a proposal, including retries.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A committed and applied command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    /// The result of applying the command.
    pub outcome: Outcome,
    /// The log entry that it was part of.
    pub log_index: u64,
}

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader was found in time; the command was not submitted.
    #[error("the cluster has no leader that can be reached; try again")]
    Unavailable,
    /// The command was submitted but not confirmed in time. It may still take effect.
    #[error("the command was not confirmed in time; it may still take effect")]
    TimedOut,
    /// The proposal queue is full.
    #[error("too many pending proposals; try again later")]
    Overloaded,
    /// The command is too long.
    #[error("command of {bytes} bytes is longer than {max}: split the change")]
    TooLong {
        /// Its length.
        bytes: usize,
        /// The maximum length.
        max: usize,
    },
    /// The command can't be encoded.
    #[error("cannot encode the command: {reason}")]
    Invalid {
        /// The cause.
        reason: String,
    },
}

/// The runtime's instant type.
pub(super) type InstantOf<E> = <<E as Environment>::Runtime as AsyncRuntime>::Instant;

pub(super) type ProposeResult = Result<Proposed, ProposeError>;

/// Commands that are committed together, and their requester.
pub(super) struct PendingProposal<E: Environment> {
    pub(super) items: Bytes,
    pub(super) count: usize,
    /// See [`Progress`]; 0 if it was forwarded.
    pub(super) number: u64,
    pub(super) origin: Origin,
    /// Forwarded proposals need a deadline too, because they block the queue.
    pub(super) deadline: InstantOf<E>,
    /// What its requester waits for, which limits how long it is delayed to share a log entry.
    pub(super) level: CommitLevel,
    /// Whether an attempt with an unknown result may have appended it to the log.
    pub(super) is_uncertain: bool,
}

/// The requester of a proposal.
pub(super) enum Origin {
    Local {
        responder: oneshot::Sender<ProposeResult>,
    },
    /// Forwarded by a follower. Written in the same term or not at all: the follower retries
    /// elsewhere, and a late first attempt would undo a later change.
    Forwarded {
        replier: Replier,
        term: u64,
    },
}

/// The leader's response to forwarded proposals.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ForwardResponse {
    Committed { log_index: u64, outcomes: Vec<Outcome> },
    NotLeader,
}

/// The queue of pending proposals. Cheap to clone.
#[derive(Clone)]
pub(super) struct ProposalQueue<E: Environment> {
    sender: mpsc::Sender<PendingProposal<E>>,
    command_bytes_max: usize,
    queued_bytes: Arc<AtomicUsize>,
    stats: Arc<ProposalStats>,
    pub(super) progress: Arc<Progress>,
}

impl<E: Environment> ProposalQueue<E> {
    /// Returns the queue, its receiver and its byte count, which the consumer decrements as
    /// proposals complete.
    pub(super) fn new(
        command_bytes_max: usize,
    ) -> (Self, mpsc::Receiver<PendingProposal<E>>, Arc<AtomicUsize>) {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let (for_queue, stats) = (Arc::clone(&queued_bytes), Arc::default());
        let queue = Self {
            sender,
            command_bytes_max,
            queued_bytes: for_queue,
            stats,
            progress: Arc::default(),
        };
        (queue, receiver, queued_bytes)
    }

    /// Queues a command immediately. The future resolves to its outcome.
    pub(super) fn propose(
        &self,
        command: &Command,
    ) -> impl Future<Output = ProposeResult> + Send + use<E> {
        self.propose_when(command, CommitLevel::AppliedHere)
    }

    /// Like [`Self::propose`], optionally with a delay for batching.
    pub(super) fn propose_when(
        &self,
        command: &Command,
        level: CommitLevel,
    ) -> impl Future<Output = ProposeResult> + Send + use<E> {
        let (stats, started) = (Arc::clone(&self.stats), InstantOf::<E>::now());
        let queued = self.queue_local(command, level);
        async move {
            let result = match queued {
                // The proposer ends only when the group shuts down.
                Ok(queued) => queued.await.unwrap_or(Err(ProposeError::Unavailable)),
                Err(error) => Err(error),
            };
            stats.record(&result, started.elapsed());
            result
        }
    }

    /// Proposal statistics since startup.
    pub(super) fn stats(&self) -> &ProposalStats {
        &self.stats
    }

    fn queue_local(
        &self,
        command: &Command,
        level: CommitLevel,
    ) -> Result<oneshot::Receiver<ProposeResult>, ProposeError> {
        let items = command
            .encode()
            .map_err(|error| ProposeError::Invalid { reason: error.to_string() })?;
        let (bytes, max) = (items.len(), self.command_bytes_max);
        if bytes > max {
            return Err(ProposeError::TooLong { bytes, max });
        }
        let (responder, receiver) = oneshot::channel();
        let deadline = InstantOf::<E>::now() + PROPOSE_TIMEOUT;
        let origin = Origin::Local { responder };
        let number = self.progress.numbered.fetch_add(1, Ordering::AcqRel) + 1;
        match self.queue(PendingProposal {
            items,
            count: 1,
            number,
            origin,
            deadline,
            level,
            is_uncertain: false,
        }) {
            Ok(()) => {
                if level > CommitLevel::Later {
                    self.progress.urgent.fetch_max(number, Ordering::AcqRel);
                }
                Ok(receiver)
            }
            Err(_) => Err(ProposeError::Overloaded),
        }
    }

    /// Queues proposals forwarded by another node.
    pub(super) fn enqueue_forwarded(&self, raft: &Raft<E>, body: Bytes, replier: Replier) {
        let (state, term) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, metrics.current_term)
        };
        if state != ServerState::Leader {
            reply_not_leader(replier);
            return;
        }
        let Some((items, count, flags)) = decode_forwarded(body) else {
            replier.fail("cannot decode forwarded proposals: run the same version");
            return;
        };
        self.progress
            .intake
            .record(Traffic { has_fleet: flags & HAS_FLEET != 0, has_waiting_client: false });
        let level =
            if flags & CAN_WAIT == 0 { CommitLevel::AppliedHere } else { CommitLevel::Committed };
        let origin = Origin::Forwarded { replier, term };
        let deadline = InstantOf::<E>::now() + PROPOSE_TIMEOUT;
        if let Err(proposal) = self.queue(PendingProposal {
            items,
            count,
            origin,
            number: 0,
            deadline,
            level,
            is_uncertain: false,
        }) && let Origin::Forwarded { replier, .. } = proposal.origin
        {
            replier.fail("too many pending proposals");
        }
    }

    fn queue(&self, proposal: PendingProposal<E>) -> Result<(), Box<PendingProposal<E>>> {
        let bytes = proposal.items.len();
        let queued = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        // A single proposal may exceed the limit, if the configured packet size allows it.
        let result = match queued == 0 || queued + bytes <= QUEUED_BYTES_MAX {
            true => self.sender.try_send(proposal).map_err(|error| Box::new(error.into_inner())),
            false => Err(Box::new(proposal)),
        };
        if result.is_err() {
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        result
    }
}

pub(super) fn reply_not_leader(replier: Replier) {
    match encode_form(&ForwardResponse::NotLeader) {
        Ok(body) => replier.reply(&body),
        Err(error) => replier.fail(&error.to_string()),
    }
}

/// Encodes a follower's round: the number of commands with the flags, and the commands.
pub(super) fn encode_forwarded<E: Environment>(
    batch: &[PendingProposal<E>],
    traffic: Traffic,
) -> BytesMut {
    let can_wait =
        !traffic.has_waiting_client && batch.iter().all(|it| it.level <= CommitLevel::Committed);
    let flags = if can_wait { CAN_WAIT | (HAS_FLEET * u32::from(traffic.has_fleet)) } else { 0 };
    let bytes: usize = batch.iter().map(|proposal| proposal.items.len()).sum();
    let mut body = BytesMut::with_capacity(size_of::<u32>() + bytes);
    body.put_u32_le(flags | batch.iter().map(|proposal| proposal.count).sum::<usize>() as u32);
    for proposal in batch {
        body.put_slice(&proposal.items);
    }
    body
}

/// Commands that can't be read must not enter the log: no node could apply them.
fn decode_forwarded(mut body: Bytes) -> Option<(Bytes, usize, u32)> {
    let header = body.try_get_u32_le().ok()?;
    let count = (header & !(CAN_WAIT | HAS_FLEET)) as usize;
    let commands = CommandBatch::decode_items(body.clone()).ok()?;
    (commands.len() == count).then_some((body, count, header))
}
