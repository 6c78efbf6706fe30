//! The Raft RPC server, on top of the peer links.

use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::types::NodeId;
use bytes::{Buf, Bytes};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest};
use openraft::{AsyncRuntime, Instant};

use super::RaftGroup;
use super::encoding::{
    AppendForm, AppendResponse, Layout, VoteForm, decode, decode_form, decode_trailer, encode,
    encode_form,
};
use super::fetch_intact_messages::handle_copies_request;
use super::leadership_transfer::has_quorum_links;
use super::proposals::InstantOf;
use super::proposer::wait_for_spill;
use super::read_lease::APPLIED_TIMEOUT;
use super::refusal::Refusal;
use super::rpc_client::{SnapshotPart, kind};
use super::state_machine::StateMachine;
use super::type_config::{Snapshot, SnapshotMeta, TypeConfig, Vote};
use crate::link_types::{LinkEvent, PeerHandler};
use crate::replier::Replier;
use crate::runtime_traits::{Environment, spawn};
use crate::storage::{GroupId, NewSnapshot, Segments, SnapshotStore};
use broker_process::poison_free_lock::lock;

/// A larger AppendEntries contains entries and may wait for the disk. Heartbeats never wait.
const ENTRIES_BYTES_MIN: usize = 1024;

/// Delays the rejection of a snapshot part, because the leader then sends it again.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Dispatches the requests of other nodes to the parts of the group.
pub(super) struct RaftService<E: Environment> {
    group: Arc<RaftGroup<E>>,
    incoming: Arc<IncomingSnapshots<E>>,
}

impl<E: Environment> RaftService<E> {
    pub(super) fn new(group: RaftGroup<E>) -> Self {
        Self { incoming: IncomingSnapshots::new(&group.machine), group: Arc::new(group) }
    }
}

/// Which node last sent log entries or a heartbeat, and when.
#[derive(Debug, Clone, Default)]
pub(super) struct LeaderContact<E: Environment>(Arc<Mutex<LastContact<E>>>);

type LastContact<E> = Option<(NodeId, InstantOf<E>)>;

impl<E: Environment> LeaderContact<E> {
    pub(super) fn record(&self, from: NodeId) {
        *lock(&self.0) = Some((from, InstantOf::<E>::now()));
    }

    /// Whether the last contact was from `node`, at most `within` ago. A removed or partitioned
    /// node still remembers its last leader, but receives nothing from it.
    pub(super) fn is_recent(&self, node: NodeId, within: Duration) -> bool {
        lock(&self.0).is_some_and(|(from, at)| from == node && at.elapsed() <= within)
    }
}

impl<E: Environment> PeerHandler for RaftService<E> {
    fn peer_frame(&self, from: NodeId, kind: u8, body: Bytes, replier: Replier) {
        let group = &self.group;
        match kind {
            kind::PROPOSE => group.proposals.enqueue_forwarded(&group.raft, body, replier),
            kind::APPLIED => group.handle_applied_request(from, &body, replier),
            kind::ENFORCED => group.policy_barrier.handle_enforced_request(&body, replier),
            kind::ROUTED => group.handle_routed_request(&body, replier),
            kind::TIME => group.time.handle_time_request(replier),
            kind::CONFIRM => group.read_leases.handle_confirm_request(from, replier),
            kind::APPLIED_BY => group.read_leases.handle_applied_by_request(&body, replier),
            kind::CHECKSUM => reply(replier, group.machine.checksums.handle_checksum_request()),
            kind::REVERTED => group.guard.abstain(),
            kind::SEGMENT | kind::SNAPSHOT if group.stores.writer.is_hung() => {
                spawn::<E>(reject_snapshot_part(Arc::clone(group), replier));
            }
            kind::SEGMENT => {
                let segments = Arc::clone(group.messages());
                let receive = move || receive_segment(&segments, &body);
                spawn::<E>(async move { reply(replier, E::blocking(receive).await) });
            }
            kind::COPIES => {
                let state = group.state();
                let serve = move || handle_copies_request(&state, &body);
                spawn::<E>(async move { reply(replier, E::blocking(serve).await) });
            }
            kind::SNAPSHOT => {
                group.status.record_contact(from);
                let (group, incoming) = (Arc::clone(group), Arc::clone(&self.incoming));
                spawn::<E>(async move {
                    reply(replier, receive_snapshot(&group, &incoming, from, &body).await);
                });
            }
            // These wait for the disk, so their retries would pile up in memory.
            kind::APPEND | kind::VOTE | kind::TRANSFER
                if group.stores.writer.is_stalled() && !is_needed_heartbeat(group, kind, &body) =>
            {
                replier.fail(Refusal::Stalled.encode());
            }
            kind::APPEND if body.is_empty() => replier.reply(&[]),
            _ => {
                if kind == kind::APPEND {
                    group.status.record_contact(from);
                }
                let group = Arc::clone(group);
                // The runtime polls new tasks in spawn order, so a link's requests reach openraft
                // in order.
                spawn::<E>(async move {
                    reply(replier, handle_request(&group, from, kind, &body).await);
                });
            }
        }
    }

    fn link_event(&self, event: &LinkEvent) {
        self.group.policy_barrier.on_link_event(event);
        if let LinkEvent::AcceptedClosed { node, .. } = event {
            self.incoming.drop_from(*node);
        }
    }
}

/// Rejects a snapshot part as soon as the hung disk has recovered, or after a delay.
async fn reject_snapshot_part<E: Environment>(group: Arc<RaftGroup<E>>, replier: Replier) {
    let recovered = async {
        while group.stores.writer.is_hung() {
            E::Runtime::sleep(SNAPSHOT_RETRY_DELAY / 50).await;
        }
    };
    let _ = E::Runtime::timeout(SNAPSHOT_RETRY_DELAY, recovered).await;
    replier.fail("the follower's disk is hung");
}

/// A follower with a hung disk still answers its leader's heartbeats, unless the others commit without
/// it. Otherwise a stall of most disks would also stop the messages that need no log entry.
fn is_needed_heartbeat<E: Environment>(group: &RaftGroup<E>, kind: u8, body: &Bytes) -> bool {
    let is_heartbeat = |it: AppendEntriesRequest<TypeConfig<E>>| {
        it.entries.is_empty() && Some(it.vote) == group.stores.log.vote()
    };
    kind == kind::APPEND
        && group.stores.writer.is_hung()
        && !group.is_replica_stale()
        && decode("AppendEntries", body).is_ok_and(is_heartbeat)
}

fn reply(replier: Replier, response: io::Result<Bytes>) {
    match response {
        Ok(response) => replier.reply(&response),
        Err(error) => replier.fail(&error.to_string()),
    }
}

fn receive_segment(segments: &Segments, mut body: &[u8]) -> io::Result<Bytes> {
    let (id, offset) = (body.try_get_u64_le()?, body.try_get_u64_le()?);
    encode_form(&segments.receive(id, offset, body)?)
}

/// Receives a snapshot part, and installs the snapshot after the last one.
///
/// Everything that the response covers must be durable, because the leader never resends it.
/// openraft skips a snapshot that is already applied or being installed, without syncing.
async fn receive_snapshot<E: Environment>(
    group: &RaftGroup<E>,
    incoming: &IncomingSnapshots<E>,
    from: NodeId,
    body: &Bytes,
) -> io::Result<Bytes> {
    let Some((vote, snapshot)) = incoming.receive_part(from, body).await? else {
        return encode(&None::<SnapshotResponse<TypeConfig<E>>>);
    };
    let last = snapshot.meta.last_log_id.map_or(0, |last| last.index);
    let vote = Vote::from_form(vote)?;
    let part: SnapshotPart = decode_form("snapshot part", body)?;
    let header = &body[..body.len().saturating_sub(part.content_bytes as usize)];
    group.guard.check_terms(vote, &decode_trailer::<SnapshotPart, Vec<_>>(header));
    group.guard.check_leader(vote, snapshot.meta.last_log_id)?;
    let response =
        group.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
    if response.vote == vote {
        group.wait_applied(last).await;
        group.stores.log.wait_synced().await?;
    }
    encode(&Some(response))
}

/// Applies backpressure to the leader while entries arrive faster than they are applied or spilled.
async fn wait_for_room<E: Environment>(group: &RaftGroup<E>) -> io::Result<()> {
    wait_for_spill::<E>(&group.stores.messages).await;
    let applied = group.machine.watch_applied();
    let has_room = applied.wait_until(|| !group.stores.log.is_far_ahead_of(applied.get()));
    let result = E::Runtime::timeout(APPLIED_TIMEOUT, has_room).await;
    result.map_err(|_| io::Error::other("the follower is still applying earlier entries"))
}

async fn handle_request<E: Environment>(
    group: &RaftGroup<E>,
    from: NodeId,
    kind: u8,
    body: &Bytes,
) -> io::Result<Bytes> {
    let raft = &group.raft;
    match kind {
        kind::APPEND => {
            if body.len() > ENTRIES_BYTES_MIN {
                wait_for_room(group).await?;
            }
            let request: AppendEntriesRequest<TypeConfig<E>> = decode("AppendEntries", body)?;
            if request.entries.is_empty() {
                group.guard.check_terms(request.vote, &decode_trailer::<AppendForm, Vec<_>>(body));
            }
            encode_form(&AppendResponse::new(&group.guard.append_entries(request).await?))
        }
        kind::VOTE => {
            let mut request: VoteRequest<TypeConfig<E>> = decode("RequestVote", body)?;
            if let Some(leader) = &mut request.leadership_transfer_from {
                let own = group.stores.log.vote();
                *leader =
                    own.filter(|it| it.leader_id.term == leader.leader_id.term).unwrap_or(*leader);
            }
            group.guard.check_candidate(&request)?;
            encode(&raft.vote(request).await.map_err(io::Error::other)?)
        }
        kind::PRE_VOTE => {
            let request = decode("pre-vote", body)?;
            group.guard.check_candidate(&request)?;
            let response = raft.pre_vote(request).await.map_err(io::Error::other)?;
            let (known_start, _) = group.state().last_proposal_of(from);
            encode_form(&(response.to_form(), known_start))
        }
        kind::TRANSFER if group.is_abstaining() => {
            Err(io::Error::other(Refusal::Abstains.encode()))
        }
        kind::TRANSFER if !has_quorum_links(&group.links, &group.status()) => {
            Err(io::Error::other("the follower has no links to a majority of the voters"))
        }
        kind::TRANSFER => {
            let request = decode("TransferLeader", body)?;
            encode(&raft.handle_transfer_leader(request).await.map_err(io::Error::other)?)
        }
        kind => Err(io::Error::other(format!("unknown Raft frame kind {kind}"))),
    }
}

/// Snapshots being received from other nodes, each in its own file.
struct IncomingSnapshots<E: Environment> {
    store: SnapshotStore,
    segments: Arc<Segments>,
    snapshots: Mutex<BTreeMap<NodeId, PartialSnapshot>>,
    environment: PhantomData<E>,
}

struct PartialSnapshot {
    meta: SnapshotMeta,
    file: Box<dyn NewSnapshot>,
    bytes: u64,
}

impl<E: Environment> IncomingSnapshots<E> {
    fn new(machine: &StateMachine<E>) -> Arc<Self> {
        let (store, segments) = (machine.store.clone(), Arc::clone(&machine.segments));
        Arc::new(Self { store, segments, snapshots: Mutex::default(), environment: PhantomData })
    }

    fn drop_from(&self, node: NodeId) {
        lock(&self.snapshots).remove(&node);
    }

    /// Appends a part to the node's incoming snapshot, and returns the snapshot once complete.
    async fn receive_part(
        &self,
        from: NodeId,
        body: &Bytes,
    ) -> io::Result<Option<(VoteForm, Snapshot)>> {
        // The content follows the encoded header; postcard ignores trailing bytes.
        let part: SnapshotPart = decode_form("snapshot part", body)?;
        let SnapshotPart { vote, meta, total_bytes, offset, content_bytes } = part;
        let Some(start) = body.len().checked_sub(content_bytes as usize) else {
            return Err(invalid_data("snapshot part is truncated"));
        };
        let partial = lock(&self.snapshots).remove(&from).filter(|_| offset > 0);
        if offset > 0 && partial.is_none() {
            return Err(invalid_data("earlier snapshot parts are missing"));
        }
        if partial.as_ref().is_some_and(|partial| partial.bytes != offset) {
            return Err(invalid_data("snapshot part is out of order"));
        }
        let (store, meta) = (self.store.clone(), SnapshotMeta::from_form(meta)?);
        let (content, segments) = (body.slice(start..), Arc::clone(&self.segments));
        let is_last = offset + u64::from(content_bytes) >= total_bytes;
        let (incoming, complete) = E::blocking(move || {
            let mut incoming = match partial {
                Some(partial) => partial,
                None => {
                    let encoded = encode(&meta)?;
                    let file = store.begin(GroupId::META, &encoded).map_err(io::Error::other)?;
                    PartialSnapshot { meta, file, bytes: 0 }
                }
            };
            incoming.file.write_all(&content)?;
            incoming.bytes += content.len() as u64;
            if !is_last {
                return Ok((Some(incoming), None));
            }
            let snapshot =
                segments.attach_segments(incoming.file.finish().map_err(io::Error::other)?)?;
            Ok((None, Some(Snapshot { meta: incoming.meta, snapshot })))
        })
        .await?;
        if let Some(incoming) = incoming {
            // A transfer that started meanwhile takes precedence.
            lock(&self.snapshots).entry(from).or_insert(incoming);
        }
        Ok(complete.map(|snapshot| (vote, snapshot)))
    }
}

fn invalid_data(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.to_owned())
}
