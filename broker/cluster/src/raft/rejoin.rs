//! Restricts a node that may have lost entries until it has caught up. See ADR 26.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::TermStart;
use broker_core::types::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, Instant};
use tokio::sync::watch;

use super::encoding::{Layout, LogIdForm, decode, decode_trailer, encode};
use super::open_storage::Stores;
use super::proposals::InstantOf;
use super::read_lease::ReadLeases;
use super::rpc_client::kind;
use super::sessions::SessionProposer;
use super::status::StatusReader;
use super::type_config::{LogId, Raft, TypeConfig, Vote};
use super::vote_eligibility::{AbstainReason, PollResult, Voting};
use super::{Leadership, RaftTiming};
use crate::link_types::LinkError;
use crate::runtime_traits::{Environment, PeerLinks, spawn};
use crate::storage::{DataDirectory, Marker};
use crate::storage_health::Part;

/// How long a starting node waits for unreachable voters, in maximum election timeouts.
const POLL_TIMEOUT_ELECTIONS: u32 = 3;

/// How long [`AbstainReason::Restarted`] lasts at most once another voter responds, because the longest log
/// may be unelectable.
const RESTARTED_ELECTIONS: u32 = 10;

/// Ends the reason for a rebuild that the next process also reports as a loss.
pub(super) const LOG_CONFLICT_SUFFIX: &str = "contradicts this broker's applied log";

/// Whether a request skips log entries.
fn has_gap<E: Environment>(request: &AppendEntriesRequest<TypeConfig<E>>) -> bool {
    let next = super::open_storage::index_after(request.prev_log_id);
    request.entries.iter().zip(next..).any(|(entry, index)| entry.log_id.index != index)
}

/// The state of a node that has just opened its storage.
pub(super) fn initial_voting(directory: &DataDirectory, is_pristine: bool) -> io::Result<Voting> {
    let abstain_reason = if directory.is_rebuilding() {
        AbstainReason::Damaged
    } else if directory.checkpoint.get(|it| it.is_only_voter) {
        AbstainReason::None
    } else if directory.is_copy() {
        AbstainReason::Copied
    } else if is_pristine {
        AbstainReason::None
    } else {
        AbstainReason::Restarted
    };
    if abstain_reason < AbstainReason::Copied {
        directory.accept_copy()?;
    }
    Ok(Voting { abstain_reason, ..Voting::default() })
}

/// Keeps a replica that may have lost entries from voting, and stops one that is damaged or has
/// diverged. Clones share state.
#[derive(Clone)]
pub(super) struct ReplicaGuard<E: Environment> {
    raft: Raft<E>,
    links: E::Links,
    stores: Arc<Stores<E>>,
    leadership: watch::Receiver<Leadership>,
    voting: watch::Sender<Voting>,
    /// Why this node must restart, once it is ready to.
    stopped: watch::Sender<Option<String>>,
}

impl<E: Environment> ReplicaGuard<E> {
    pub(super) fn new(
        raft: Raft<E>,
        links: E::Links,
        stores: Arc<Stores<E>>,
        leadership: watch::Receiver<Leadership>,
        voting: Voting,
    ) -> Self {
        let (voting, stopped) = (watch::Sender::new(voting), watch::Sender::default());
        Self { raft, links, stores, leadership, voting, stopped }
    }

    pub(super) fn is_abstaining(&self) -> bool {
        self.voting.borrow().abstain_reason >= AbstainReason::Copied
    }

    /// Declares this node's log complete, so that it votes and campaigns again.
    pub(super) async fn trust_own_log(&self) -> io::Result<()> {
        if self.is_abstaining() {
            let voters = self.voters();
            self.stores
                .on_disk(move |directory| {
                    directory.set_rebuilding(false)?;
                    directory.accept_copy()?;
                    directory.checkpoint.update(|it| it.skipped_starts = Default::default())?;
                    directory.checkpoint.set_voters(&voters)
                })
                .await?;
            Part::ALL.into_iter().for_each(|part| self.stores.health.report_repaired(part, ""));
            self.stores.health.report_all_repaired(Part::Snapshot);
        }
        if !self.is_restarting() {
            self.voting.send_modify(|it| it.abstain_reason = AbstainReason::None);
            self.raft.runtime_config().elect(true);
        }
        Ok(())
    }

    /// See [`RaftGroup::rebuild`](super::RaftGroup::rebuild).
    pub(super) fn rebuild(&self, part: Part, reason: &str) {
        if !self.stores.directory.checkpoint.get(|it| it.is_only_voter) {
            self.restart_empty(part, reason, matches!(part, Part::State));
        }
    }

    /// Like [`Self::rebuild`], for a replica that may be ahead, even if it was the only voter.
    pub(super) fn discard_replica(&self, part: Part, reason: &str) {
        self.restart_empty(part, reason, true);
    }

    fn restart_empty(&self, part: Part, reason: &str, has_diverged: bool) {
        let erased_at = self.stores.machine.trail.borrow().last_erasure().unwrap_or(0);
        self.stores.health.report_damage(part, "", reason);
        let note = format!("{} {reason}", part.as_str());
        self.restart(reason, move |directory| {
            let flagged = directory.set_rebuilding(true);
            let marked = if has_diverged { directory.mark_diverged(erased_at) } else { Ok(()) };
            directory.set_marker(Marker::Discard, true)?;
            // The next process reports the reason again, unless the disk is too full for it.
            let _ = directory.marker_path(Marker::Discard).write_atomically(note.as_bytes());
            flagged.and(marked)
        });
    }

    pub(super) fn is_restarting(&self) -> bool {
        self.voting.borrow().restart.is_some()
    }

    /// Waits until Raft stops or this node is ready to restart, and returns the reason.
    pub(super) async fn wait_for_failure(&self) -> String {
        // The full metrics would wake this thread on every log entry. The server metrics channel
        // also closes whenever Raft stops.
        let mut server = self.raft.server_metrics();
        let mut stopped = self.stopped.subscribe();
        tokio::select! {
            biased;
            Ok(reason) = stopped.wait_for(Option::is_some) => return reason.clone().unwrap_or_default(),
            () = async { while server.changed().await.is_ok() {} } => {}
        }
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "it has panicked".to_owned(),
        }
    }

    fn restart(
        &self,
        reason: &str,
        prepare: impl FnOnce(&DataDirectory) -> io::Result<()> + Send + 'static,
    ) {
        if self.is_restarting() {
            return;
        }
        self.voting.send_modify(|it| it.restart = Some(reason.to_owned()));
        self.abstain();
        let (this, reason) = (self.clone(), reason.to_owned());
        spawn::<E>(async move {
            if let Err(error) = this.stores.on_disk(prepare).await {
                tracing::error!(%error, "cannot record the need for a repair");
            }
            this.stopped.send_replace(Some(reason));
            let _ = this.raft.shutdown().await;
        });
    }

    pub(super) fn abstain(&self) {
        self.raft.runtime_config().elect(false);
        self.voting.send_modify(|it| {
            (it.abstain_reason, it.has_matched) = (AbstainReason::Damaged, false)
        });
    }

    fn voters(&self) -> Vec<u64> {
        self.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    fn discard_conflicting_log(&self, index: u64) {
        self.discard_replica(
            Part::State,
            &format!("the leader's entry {index} {LOG_CONFLICT_SUFFIX}"),
        );
    }

    /// Stops this replica if a leader's terms began differently, so that [`Self::check_leader`] fails.
    pub(super) fn check_terms(&self, vote: Vote, terms: &[TermStart]) {
        let ids = terms.iter().flat_map(|it| LogId::from_form(LogIdForm::new(it.term, it.index)));
        if let Some(id) = self.stores.log.find_conflict(vote, ids) {
            self.discard_conflicting_log(id.index);
        } else if let Some(start) = terms.iter().find(|it| self.stores.machine.conflicts_with(it))
            && Some(vote) >= self.stores.log.vote()
        {
            self.discard_conflicting_log(start.index);
        }
    }

    /// Checks a leader's vote, and the IDs of the entries that it sends or refers to.
    pub(super) fn check_leader(
        &self,
        vote: Vote,
        ids: impl IntoIterator<Item = LogId>,
    ) -> io::Result<()> {
        if let Some(id) = self.stores.log.find_conflict(vote, ids) {
            self.discard_conflicting_log(id.index);
        } else if self.stores.directory.checkpoint.get(|it| it.is_only_voter)
            && self.raft.is_leader()
            && vote.leader_id.term > self.leadership.borrow().term
        {
            self.discard_replica(
                Part::State,
                "the data directory predates the cluster's other voters",
            );
        }
        let voting = self.voting.borrow();
        voting.restart.clone().map_or(Ok(()), |reason| Err(io::Error::other(reason)))?;
        voting.check_can_follow(vote.leader_id.term).map_err(io::Error::other)
    }

    /// Polls have term 0, and a leader checks its successor's log itself.
    pub(super) fn check_candidate(&self, request: &VoteRequest<TypeConfig<E>>) -> io::Result<()> {
        let voting = self.voting.borrow();
        let is_exempt =
            request.vote.leader_id.term == 0 || request.leadership_transfer_from.is_some();
        match is_exempt && voting.abstain_reason != AbstainReason::Damaged {
            true => Ok(()),
            false => voting.check_can_elect(request.last_log_id).map_err(io::Error::other),
        }
    }

    pub(super) async fn append_entries(
        &self,
        request: AppendEntriesRequest<TypeConfig<E>>,
    ) -> io::Result<AppendResult<TypeConfig<E>>> {
        let (vote, ids) = (request.vote, request.entries.iter().map(|entry| entry.log_id));
        // Such entries would leave a hole in the log.
        if has_gap(&request) {
            return Err(io::Error::other("the leader sent entries that are not consecutive"));
        }
        self.check_leader(vote, request.prev_log_id.into_iter().chain(ids))?;
        let new_term = || Err(AppendError::HigherVote(Vote::new(vote.leader_id.term + 1, 0)));
        // A rolled-back voter has elected a second leader for this term.
        if self.stores.log.vote().is_some_and(|own| own.partial_cmp(&vote).is_none()) {
            return Ok(new_term());
        }
        let response = self.raft.append_entries(request).await.map_err(io::Error::other)?;
        self.voting.send_if_modified(|it| {
            response.is_ok() && !std::mem::replace(&mut it.has_matched, true)
        });
        Ok(response)
    }

    /// Ends each abstention once this node has caught up.
    pub(super) async fn resolve_abstentions(
        self,
        status: Arc<StatusReader<E>>,
        read_leases: ReadLeases<E>,
        timing: RaftTiming,
    ) {
        let mut voting = self.voting.subscribe();
        loop {
            let _ = voting
                .wait_for(|it| it.abstain_reason != AbstainReason::None && it.restart.is_none())
                .await;
            let reason = voting.borrow().abstain_reason;
            if reason == AbstainReason::Damaged {
                self.stores.health.report_damage(
                    Part::Log,
                    "",
                    "entries are missing: catching up with the leader",
                );
                let _ = self.stores.on_disk(|directory| directory.set_rebuilding(true)).await;
            } else if reason == AbstainReason::Copied {
                let detail =
                    "the data directory may be stale: waiting for a leader or for all voters";
                self.stores.health.report_damage(Part::Log, "", detail);
                let _ = self.stores.on_disk(DataDirectory::mark_as_copy).await;
            }
            tokio::select! {
                biased;
                () = async { drop(voting.wait_for(|it| it.abstain_reason != reason).await) } => continue,
                () = self.poll_voters(&status, reason, timing) => {}
                () = self.wait_caught_up(&read_leases, timing.heartbeat) => {}
            }
            if let Err(error) = self.trust_own_log().await {
                tracing::warn!(%error, "cannot record the end of a repair");
                E::Runtime::sleep(timing.election_max).await;
            }
        }
    }

    async fn wait_caught_up(&self, read_leases: &ReadLeases<E>, pause: Duration) {
        loop {
            let has_matched = self.voting.borrow().has_matched;
            if has_matched || self.raft.is_leader() {
                read_leases.catch_up().await;
                if self.stores.log.wait_synced().await.is_ok() {
                    return;
                }
            }
            E::Runtime::sleep(pause).await;
        }
    }

    /// Returns only when [`AbstainReason::Restarted`] expires.
    async fn poll_voters(
        &self,
        status: &StatusReader<E>,
        reason: AbstainReason,
        timing: RaftTiming,
    ) {
        let started = InstantOf::<E>::now();
        let has_passed = |elections: u32| started.elapsed() >= timing.election_max * elections;
        let mut has_warned = reason == AbstainReason::Restarted;
        let (mut unreachable_at, limit) = (started, timing.election_max * RESTARTED_ELECTIONS);
        while reason != AbstainReason::Restarted || unreachable_at.elapsed() < limit {
            if !has_warned
                && has_passed(2 * POLL_TIMEOUT_ELECTIONS)
                && !status.get().has_leader_contact
            {
                has_warned = true;
                tracing::warn!(
                    "waiting for a leader to catch up with: start the other brokers or, if they \
                     are lost, recover the quorum"
                );
            }
            let has_timed_out = has_passed(POLL_TIMEOUT_ELECTIONS);
            let mut poll =
                PollResult { has_timed_out, ..self.poll_peers(reason, timing.election_max).await };
            // The first voter to return may know of a rollback, however late it is.
            if reason == AbstainReason::Restarted
                && !poll.has_any_responded
                && self.voters().len() > 1
            {
                (unreachable_at, poll.has_timed_out) = (InstantOf::<E>::now(), false);
            }
            let proven =
                if poll.proves_rollback { AbstainReason::Copied } else { AbstainReason::None };
            self.voting.send_modify(|it| {
                (it.poll, it.abstain_reason) = (poll, it.abstain_reason.max(proven))
            });
            let may_campaign =
                self.voting.borrow().check_can_elect(self.stores.log.last_id()).is_ok();
            self.raft.runtime_config().elect(may_campaign);
            E::Runtime::sleep(timing.heartbeat).await;
        }
    }

    /// A pre-vote for term 0 changes nothing, and returns a peer's vote and last entry.
    async fn poll_peers(&self, reason: AbstainReason, timeout: Duration) -> PollResult {
        let this = self.links.node_id();
        let mut voters: Vec<_> = self.voters().into_iter().map(NodeId).collect();
        // A truncated log may end with an early, smaller membership.
        let knows_voters = voters.len() > if reason == AbstainReason::Damaged { 2 } else { 1 };
        if !knows_voters {
            voters = self.links.live();
        }
        let request = VoteRequest::<TypeConfig<E>>::new(Vote::new(0, this.0), None);
        let body = encode(&request).unwrap_or_default();
        let mut requests = Vec::new();
        for node in voters.into_iter().filter(|node| *node != this) {
            requests.push(E::Runtime::timeout(
                timeout,
                self.links.request(node, kind::PRE_VOTE, &body),
            ));
        }
        let mut poll = PollResult { have_all_responded: knows_voters, ..PollResult::default() };
        for response in futures::future::join_all(requests).await {
            let decoded =
                response.map(|it| it.map(|body| (decode("pre-vote response", &body), body)));
            match decoded {
                Ok(Ok((Ok(VoteResponse::<TypeConfig<E>> { vote, last_log_id, .. }), body))) => {
                    let start =
                        decode_trailer::<<VoteResponse<TypeConfig<E>> as Layout>::Form, u64>(&body);
                    let has_led = vote.committed && vote.leader_id.voted_for == this.0;
                    let own_term = self.stores.log.vote().map_or(0, |own| own.leader_id.term);
                    poll.proves_rollback |= self.stores.directory.is_rolled_back(start)
                        || has_led && vote.leader_id.term > own_term;
                    poll.has_any_responded = true;
                    poll.highest_term = poll.highest_term.max(vote.leader_id.term);
                    poll.longest_log = poll.longest_log.max(last_log_id);
                }
                Ok(Err(LinkError::Refused { .. })) => poll.has_any_responded = true,
                _ => poll.have_all_responded = false,
            }
        }
        poll
    }

    /// Restarts if an earlier process used this start counter or a higher one, as after a volume
    /// rollback. The cluster would discard this process's proposals as duplicates.
    pub(super) async fn check_start_counter(
        self,
        proposer: SessionProposer<E>,
        read_leases: ReadLeases<E>,
    ) {
        let (state, applied) = (self.stores.machine.state(), self.stores.machine.watch_applied());
        let last = || state.last_proposal_of(self.links.node_id());
        let is_stale = || last() > (proposer.start(), proposer.last_seq());
        tokio::select! {
            biased;
            () = applied.wait_until(is_stale) => {}
            () = read_leases.catch_up() => {}
        }
        if is_stale() {
            let (start, _) = last();
            let raise = move |it: &DataDirectory| it.checkpoint.update(|it| it.start = start);
            self.restart("the start counter is stale", raise);
        }
    }
}
