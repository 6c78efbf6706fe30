//! The Raft RPC client, on top of the peer links.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_core::types::NodeId;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream, StreamExt as _};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, OptionalSend, RPCTypes, RaftMetrics};

use super::encoding::{
    AppendResponse, Layout, SnapshotMetaForm, VoteForm, decode, decode_form, encode, encode_form,
};
use super::refusal::Refusal;
use super::state_machine::StateMachine;
use super::type_config::{Entry, MemberNode, Snapshot, TypeConfig, Vote};
use crate::frame::FRAME_BODY_BYTES_MAX;
use crate::link_types::LinkError;
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{SegmentRef, SnapshotContent};

/// Raft frame kinds.
pub(super) mod kind {
    use crate::frame::FrameKind;

    /// With an empty body, it asks whether the follower would accept entries.
    pub(in crate::raft) const APPEND: u8 = FrameKind::CONSENSUS_FIRST;
    pub(in crate::raft) const VOTE: u8 = APPEND + 1;
    pub(in crate::raft) const PRE_VOTE: u8 = APPEND + 2;
    pub(in crate::raft) const SNAPSHOT: u8 = FrameKind::SNAPSHOT_PART;
    pub(in crate::raft) const TRANSFER: u8 = APPEND + 4;
    pub(in crate::raft) const PROPOSE: u8 = APPEND + 5;
    /// Answered when the entry of this index is applied. Without an index, returns one that follows
    /// the node's pending retained messages, and whether they have arrived.
    pub(in crate::raft) const APPLIED: u8 = APPEND + 6;
    /// Requests a read lease. The leader returns the index that the requester must apply.
    pub(in crate::raft) const CONFIRM: u8 = APPEND + 7;
    /// Answered by the leader once a node has applied this index or its read lease has expired.
    pub(in crate::raft) const APPLIED_BY: u8 = APPEND + 8;
    /// Answered when all workers enforce the policy of this serial.
    pub(in crate::raft) const ENFORCED: u8 = APPEND + 9;
    /// `[u64 segment][u64 offset][bytes]`. Returns the length of the peer's copy of the segment.
    pub(in crate::raft) const SEGMENT: u8 = APPEND + 10;
    /// Returns the node's newest state checksum.
    pub(in crate::raft) const CHECKSUM: u8 = APPEND + 11;
    /// Answered when the node's wills up to this index have reached its peers.
    pub(in crate::raft) const ROUTED: u8 = APPEND + 12;
    /// Requests copies of damaged messages (`fetch_intact_messages.rs`).
    pub(in crate::raft) const COPIES: u8 = APPEND + 13;
    /// Returns the system clock and the cluster time, eight bytes each.
    pub(in crate::raft) const TIME: u8 = APPEND + 15;
    /// One-way: the follower lacks an entry that it acknowledged.
    pub(in crate::raft) const REVERTED: u8 = APPEND + 14;
}

/// Content bytes of one part of a snapshot.
const SNAPSHOT_PART_BYTES: usize = 1 << 20;

/// Timeout per snapshot part. The last part includes installing and syncing the snapshot.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for a follower to append and sync entries. A closed link fails immediately, and a
/// shorter timeout would only resend entries to a slow disk.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Encoded bytes of entries in one request, roughly; one entry always fits.
const APPEND_BYTES_MAX: usize = 4 << 20;

/// Term starts in a heartbeat's trailer. A snapshot part has all.
const HEARTBEAT_TERMS: usize = 4;

/// One part of a snapshot transfer.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) struct SnapshotPart {
    /// The sender's vote: the leader on whose behalf it is sent.
    pub(super) vote: VoteForm,
    pub(super) meta: SnapshotMetaForm,
    /// Total snapshot size.
    pub(super) total_bytes: u64,
    /// This part's offset; 0 restarts the transfer.
    pub(super) offset: u64,
    /// Length of the content that follows the encoded part.
    pub(super) content_bytes: u32,
}

type AppendResults<'s, E> =
    BoxStream<'s, Result<AppendResult<TypeConfig<E>>, RPCError<TypeConfig<E>>>>;

/// Set once Raft has started.
type Metrics<E> = Arc<OnceLock<WatchReceiverOf<TypeConfig<E>, RaftMetrics<TypeConfig<E>>>>>;

/// Creates openraft's per-node RPC clients.
pub(super) struct NetworkFactory<E: Environment> {
    pub(super) links: E::Links,
    pub(super) machine: StateMachine<E>,
    pub(super) metrics: Metrics<E>,
    pub(super) heartbeat_timeout: Duration,
}

impl<E: Environment> RaftNetworkFactory<TypeConfig<E>> for NetworkFactory<E> {
    type Network = Network<E>;

    async fn new_client(&mut self, target: u64, _node: &MemberNode) -> Network<E> {
        Network {
            links: self.links.clone(),
            machine: self.machine.clone(),
            metrics: Arc::clone(&self.metrics),
            heartbeat_timeout: self.heartbeat_timeout,
            target: NodeId(target),
            is_probing: false,
        }
    }
}

/// The RPC client for one node. It survives reconnections.
#[derive(Clone)]
pub(super) struct Network<E: Environment> {
    links: E::Links,
    machine: StateMachine<E>,
    metrics: Metrics<E>,
    /// Longer than the heartbeat interval, because a late response still renews the leader's lease.
    heartbeat_timeout: Duration,
    target: NodeId,
    /// Whether the last entries were not accepted. No more are sent until a probe succeeds.
    is_probing: bool,
}

impl<E: Environment> Network<E> {
    /// The outer error is a timeout.
    async fn try_call(
        &self,
        kind: u8,
        body: &[u8],
        timeout: Duration,
        action: RPCTypes,
    ) -> Result<Result<Bytes, LinkError>, RPCError<TypeConfig<E>>> {
        let response = self.links.request(self.target, kind, body);
        let (id, target) = (self.links.node_id().0, self.target.0);
        let error = |_| RPCError::Timeout(Timeout { action, id, target, timeout });
        E::Runtime::timeout(timeout, response).await.map_err(error)
    }

    async fn call(
        &self,
        kind: u8,
        body: &[u8],
        timeout: Duration,
        action: RPCTypes,
    ) -> Result<Bytes, RPCError<TypeConfig<E>>> {
        self.try_call(kind, body, timeout, action).await?.map_err(unreachable_error)
    }

    /// An abstention counts as a vote if all other voters grant theirs, because one of them has
    /// each committed entry. Otherwise two voters could not elect a leader to repair one of them.
    async fn request_vote(
        &self,
        kind: u8,
        request: &VoteRequest<TypeConfig<E>>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        let body = encode(request).map_err(unreachable_error)?;
        let response = self.try_call(kind, &body, option.soft_ttl(), RPCTypes::Vote).await?;
        let abstains = Refusal::of(&response) == Some(Refusal::Abstains);
        let response = response.map_err(unreachable_error).and_then(decode_response);
        let Some(metrics) = self.metrics.get().filter(|_| abstains) else { return response };
        let mut others = Vec::from_iter(metrics.borrow_watched().membership_config.voter_ids());
        others.retain(|voter| ![self.target.0, self.links.node_id().0].contains(voter));
        for voter in others {
            let other = Self { target: NodeId(voter), ..self.clone() };
            let vote: VoteResponse<TypeConfig<E>> =
                decode_response(other.call(kind, &body, option.soft_ttl(), RPCTypes::Vote).await?)?;
            if !vote.vote_granted {
                return response;
            }
        }
        Ok(VoteResponse::new(request.vote, None, true))
    }

    /// Fails unless the target would accept entries.
    async fn probe(&self) -> Result<(), RPCError<TypeConfig<E>>> {
        let response =
            self.try_call(kind::APPEND, &[], APPEND_TIMEOUT, RPCTypes::AppendEntries).await?;
        match response {
            Err(LinkError::Refused { .. }) if Refusal::of(&response) != Some(Refusal::Stalled) => {
                Ok(())
            }
            response => response.map(drop).map_err(unreachable_error),
        }
    }

    /// Whether the target has acknowledged the entry that a request builds on.
    fn has_acknowledged(&self, request: &AppendEntriesRequest<TypeConfig<E>>) -> bool {
        let Some(metrics) = self.metrics.get().map(|it| it.borrow_watched()) else { return false };
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&self.target.0)?);
        metrics.vote == request.vote && matched >= request.prev_log_id
    }

    /// Sends the part of a segment that the peer is missing.
    async fn send_segment(&self, segment: &SegmentRef) -> io::Result<()> {
        let (mut offset, mut part) = (0u64, Vec::new());
        loop {
            let body = [&segment.id.to_le_bytes(), &offset.to_le_bytes(), &part[..]].concat();
            let response = self.links.request(self.target, kind::SEGMENT, &body);
            let response = E::Runtime::timeout(SNAPSHOT_PART_TIMEOUT, response).await;
            let response = response.or(Err(io::ErrorKind::TimedOut))?.map_err(io::Error::other)?;
            offset = decode_form("segment length", &response)?;
            if offset >= segment.range.bytes() {
                return Ok(());
            }
            let (segment, segments) = (segment.clone(), Arc::clone(&self.machine.segments));
            part = E::blocking(move || {
                // Corrupt data must not replace a peer's good copy.
                if part.is_empty() && !segments.is_intact(&segment) {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                segment.range.read(offset, SNAPSHOT_PART_BYTES)
            })
            .await?;
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        for segment in snapshot.snapshot.segments.iter() {
            self.send_segment(segment).await.map_err(unreachable_error)?;
        }
        let content = snapshot.snapshot.range();
        let (initial, expected) = snapshot.snapshot.crcs;
        let (mut offset, mut crc) = (0, crc32fast::Hasher::new_with_initial(initial));
        loop {
            let range = content.clone();
            let read = E::blocking(move || range.read(offset, SNAPSHOT_PART_BYTES)).await;
            // The receiver computes a new checksum, which would hide any damage.
            let read = read.ok().filter(|read| {
                crc.update(read);
                offset + (read.len() as u64) < content.bytes() || crc.clone().finalize() == expected
            });
            let Some(read) = read else {
                self.machine.replace_damaged_snapshot();
                return Err(unreachable_error("the snapshot is damaged"));
            };
            let part = SnapshotPart {
                vote: vote.to_form(),
                meta: snapshot.meta.to_form(),
                total_bytes: content.bytes(),
                offset,
                content_bytes: read.len() as u32,
            };
            let header = encode_form(&(part, self.machine.terms(usize::MAX)));
            let mut body = header.map_err(unreachable_error)?.to_vec();
            body.extend_from_slice(&read);
            let timeout = SNAPSHOT_PART_TIMEOUT;
            let response: Option<SnapshotResponse<TypeConfig<E>>> = decode_response(
                self.call(kind::SNAPSHOT, &body, timeout, RPCTypes::InstallSnapshot).await?,
            )?;
            offset += read.len() as u64;
            // A response before the last part rejects the snapshot because of its vote.
            match response {
                Some(response) => return Ok(response),
                None if offset < content.bytes() => {}
                None => return Err(unreachable_error("snapshot was received but not installed")),
            }
        }
    }
}

fn unreachable_error<E: Environment>(reason: impl ToString) -> RPCError<TypeConfig<E>> {
    RPCError::Unreachable(Unreachable::from_string(reason.to_string()))
}

fn decode_response<E: Environment, T: Layout>(body: Bytes) -> Result<T, RPCError<TypeConfig<E>>> {
    decode("response", &body).map_err(unreachable_error)
}

/// Truncates `entries` to fit one frame.
fn truncate_to_frame(entries: &mut Vec<Entry>) {
    let mut bytes = 0;
    for (position, entry) in entries.iter().enumerate() {
        bytes += match &entry.payload {
            openraft::EntryPayload::Normal(batch) => batch.as_bytes().len() + 64,
            openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => 1024,
        };
        if bytes > APPEND_BYTES_MAX && position > 0 {
            return entries.truncate(position);
        }
    }
}

impl<E: Environment> RaftNetworkV2<TypeConfig<E>> for Network<E> {
    type SnapshotData = SnapshotContent;

    /// Sends the commit index that follows a batch of entries without awaiting a response, which
    /// would only repeat the last one. If it is lost, the next heartbeat carries it.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s, E>, RPCError<TypeConfig<E>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<E>>> + OptionalSend + Unpin + 'static,
    {
        // The next request is taken only after the follower has accepted the previous one.
        let (links, target, mut accepted) = (self.links.clone(), self.target, None);
        let requests = requests.filter(move |request| {
            let is_sent = request.entries.is_empty()
                && accepted.is_some()
                && request.prev_log_id == accepted
                && encode(request).is_ok_and(|it| links.send(target, kind::APPEND, &it).is_ok());
            accepted = request.entries.last().map(|entry| entry.log_id).or(accepted);
            std::future::ready(!is_sent)
        });
        stream_append_sequential(self, requests, option)
    }

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<TypeConfig<E>>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        truncate_to_frame(&mut request.entries);
        if !request.entries.is_empty() && std::mem::replace(&mut self.is_probing, true) {
            self.probe().await?;
        }
        let (body, timeout) = match request.entries.is_empty() {
            false => (encode(&request), APPEND_TIMEOUT),
            true => {
                let terms = self.machine.terms(HEARTBEAT_TERMS);
                (encode_form(&(request.to_form(), terms)), self.heartbeat_timeout)
            }
        };
        let body = body.map_err(unreachable_error)?;
        debug_assert!(body.len() <= FRAME_BODY_BYTES_MAX);
        let response = self.call(kind::APPEND, &body, timeout, RPCTypes::AppendEntries).await?;
        self.is_probing = false;
        let response = decode_form("response", &response).map_err(unreachable_error)?;
        if matches!(response, AppendResponse::Conflict) && self.has_acknowledged(&request) {
            let _ = self.links.send(self.target, kind::REVERTED, &[]);
        }
        response.into_result(&request).map_err(unreachable_error)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig<E>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        self.request_vote(kind::VOTE, &request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig<E>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        self.request_vote(kind::PRE_VOTE, &request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<E>>, StreamingError<TypeConfig<E>>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => sent.map_err(|error| match error {
                RPCError::Timeout(error) => StreamingError::Timeout(error),
                RPCError::Unreachable(error) => StreamingError::Unreachable(error),
                RPCError::Network(error) => StreamingError::Network(error),
                RPCError::RemoteError(error) => {
                    StreamingError::Unreachable(Unreachable::from_string(error.to_string()))
                }
            }),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig<E>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<E>>, RPCError<TypeConfig<E>>> {
        let (body, timeout) = (encode(&request).map_err(unreachable_error)?, option.soft_ttl());
        decode_response(self.call(kind::TRANSFER, &body, timeout, RPCTypes::TransferLeader).await?)
    }
}
