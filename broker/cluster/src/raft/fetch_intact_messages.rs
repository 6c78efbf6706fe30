//! Obtains intact copies of damaged messages from peers or the Raft log, and serves peers. IO.
//!
//! A [`kind::COPIES`] request has one of two forms. A stream's name and a chunk's metadata return the
//! chunk's body, or nothing if it is corrupt. [`LIST_MARK`] and a list of
//! addresses return a [`MessageCopy`] for each.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::ClusterState;
use broker_core::message_store::Health;
use broker_core::router::Message;
use broker_core::state::{DamagedMessage, MessageAddress, ReplicatedState};
use broker_core::types::{Millis, NodeId, QoS};
use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{AsyncRuntime, EntryPayload, RaftLogReader};
use serde::{Deserialize, Serialize};

use super::encoding::{decode_form, encode_form};
use super::open_storage::Stores;
use super::rpc_client::kind;
use crate::runtime_traits::{Environment, PeerLinks};

/// No stream has an empty name, so this tells the two forms apart.
const LIST_MARK: u8 = 0;

/// Messages up to this size, including their address, share requests. A block has at most 1,024
/// messages, so that both request and response fit in a frame.
const SMALL_BYTES: usize = 4 << 10;

/// Timeout for fetching a peer's copies.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker's copy of a message.
#[derive(Serialize, Deserialize)]
enum MessageCopy {
    Intact(Arc<Message>),
    Corrupt,
    /// The broker lags, has removed the message, or may be able to read it later.
    Unknown,
}

/// Blocks.
fn find_local_copy(state: &ReplicatedState, address: &MessageAddress) -> MessageCopy {
    let Some(stored) = state.message_at(address) else { return MessageCopy::Unknown };
    match stored.load() {
        Ok(message) => MessageCopy::Intact(message),
        Err(_) if stored.is_corrupt() => MessageCopy::Corrupt,
        Err(_) => MessageCopy::Unknown,
    }
}

/// Handles [`kind::COPIES`]. Blocks.
pub(super) fn handle_copies_request(state: &ReplicatedState, request: &[u8]) -> io::Result<Bytes> {
    if let [LIST_MARK, list @ ..] = request {
        let addresses: Vec<MessageAddress> =
            postcard::from_bytes(list).map_err(io::Error::other)?;
        return encode_form(&Vec::from_iter(
            addresses.iter().map(|address| find_local_copy(state, address)),
        ));
    }
    let (stream, head) = postcard::from_bytes(request).map_err(io::Error::other)?;
    match find_local_copy(state, &MessageAddress::Chunk(stream, head)) {
        MessageCopy::Intact(body) => Ok(Bytes::copy_from_slice(body.frame())),
        MessageCopy::Corrupt => Ok(Bytes::new()),
        MessageCopy::Unknown => Err(io::ErrorKind::NotFound.into()),
    }
}

async fn fetch_copies(
    links: &impl PeerLinks,
    peer: NodeId,
    batch: &[DamagedMessage],
) -> Option<Vec<MessageCopy>> {
    if let [DamagedMessage { address: MessageAddress::Chunk(stream, head), .. }] = batch {
        let request = postcard::to_vec(&(stream, head)).ok()?;
        let body = links.request(peer, kind::COPIES, &request).await.ok()?;
        let chunk = Message::from_frame(QoS::AtMostOnce, false, Millis::NEVER, &body[..]);
        return Some(vec![if body.is_empty() {
            MessageCopy::Corrupt
        } else {
            MessageCopy::Intact(chunk.into())
        }]);
    }
    let addresses = Vec::from_iter(batch.iter().map(|it| &it.address));
    let request = postcard::to_vec(&(LIST_MARK, addresses)).ok()?;
    decode_form("message copies", &links.request(peer, kind::COPIES, &request).await.ok()?).ok()
}

fn can_share_request(first: &DamagedMessage, second: &DamagedMessage) -> bool {
    [first, second].iter().all(|DamagedMessage { address, stored }| {
        !matches!(address, MessageAddress::Chunk(..))
            && address.name().len() + stored.bytes() <= SMALL_BYTES
    })
}

fn is_damaged(message: &DamagedMessage) -> bool {
    message.stored.health() == Health::Damaged
}

/// Repairs the messages of one block, and returns those that are corrupt on every peer. Peers that
/// time out are added to `unresponsive` and skipped.
pub(super) async fn repair_from_peers<E: Environment>(
    links: &E::Links,
    state: &ReplicatedState,
    damaged: &[DamagedMessage],
    peers: &[NodeId],
    unresponsive: &mut Vec<NodeId>,
) -> Vec<DamagedMessage> {
    let mut unrepairable = Vec::new();
    let batches: Vec<_> = damaged.chunk_by(can_share_request).collect();
    for batch in batches {
        let mut corrupt = vec![0; batch.len()];
        for &peer in peers {
            if unresponsive.contains(&peer) || !batch.iter().any(is_damaged) {
                continue;
            }
            let copies = E::Runtime::timeout(FETCH_TIMEOUT, fetch_copies(links, peer, batch)).await;
            unresponsive.extend(copies.is_err().then_some(peer));
            let copies = copies.ok().flatten().unwrap_or_default();
            for ((it, count), copy) in batch.iter().zip(&mut corrupt).zip(copies) {
                match copy {
                    MessageCopy::Intact(copy) if is_damaged(it) => _ = state.repair(it, copy),
                    MessageCopy::Corrupt => *count += 1,
                    MessageCopy::Intact(_) | MessageCopy::Unknown => {}
                }
            }
        }
        let everywhere = batch.iter().zip(corrupt).filter(|(_, count)| *count == peers.len());
        unrepairable.extend(everywhere.map(|(it, _)| it.clone()));
    }
    unrepairable
}

/// A copy of the state from [`replay`]; `None` if the log or snapshot is unreadable too.
pub(super) type Replayed = Option<Arc<ReplicatedState>>;

/// Repairs messages that are newer than the snapshot, and returns those that the log does not
/// contain. `replayed` is reused between calls.
pub(super) async fn repair_from_log<E: Environment>(
    stores: &Stores<E>,
    sessions_at_once: u64,
    replayed: &mut Option<Replayed>,
    mut damaged: Vec<DamagedMessage>,
) -> io::Result<Vec<DamagedMessage>> {
    if replayed.is_none() {
        *replayed = Some(replay(stores, sessions_at_once).await.ok());
    }
    let (Some(Some(replayed)), state) = (replayed.clone(), stores.machine.state()) else {
        return Ok(damaged);
    };
    E::blocking(move || {
        damaged.retain(|it| match find_local_copy(&replayed, &it.address) {
            MessageCopy::Intact(copy) => !state.repair(it, copy),
            // If the address has changed since the scan, the next round has the new one.
            MessageCopy::Corrupt | MessageCopy::Unknown => state.message_at(&it.address).is_some(),
        });
        Ok(damaged)
    })
    .await
}

/// Builds a second state from the snapshot and the applied log entries, as a restart would.
async fn replay<E: Environment>(
    stores: &Stores<E>,
    sessions_at_once: u64,
) -> io::Result<Arc<ReplicatedState>> {
    // A new snapshot would allow the entries to be purged.
    let _file = stores.machine.file.lock().await;
    let (mut machine, mut log, mut seed) = (stores.machine.clone(), stores.log.clone(), [0; 8]);
    E::fill_random(&mut seed)?;
    let messages = Arc::new(stores.messages.clone());
    let mut state =
        ClusterState::with_batch_size(u64::from_le_bytes(seed), messages, sessions_at_once);
    let (mut next, end) = (0, machine.applied_index().map_or(0, |applied| applied + 1));
    if let Some(snapshot) = machine.get_current_snapshot().await? {
        next = snapshot.meta.last_log_id.map_or(0, |last| last.index + 1);
        let install = move || {
            state.install(machine.segments.salvage_state(&snapshot.snapshot)?);
            Ok(state)
        };
        state = E::blocking(install).await?;
    }
    while next < end {
        let entries = log.limited_get_log_entries(next, end).await?;
        if entries.first().is_none_or(|first| first.log_id.index != next) {
            return Err(io::ErrorKind::NotFound.into());
        }
        next += entries.len() as u64;
        let apply = move || {
            for entry in entries {
                if let EntryPayload::Normal(batch) = entry.payload {
                    state.apply(entry.log_id.index, &batch).map_err(io::Error::other)?;
                }
            }
            Ok(state)
        };
        state = E::blocking(apply).await?;
    }
    E::blocking(move || Ok(Arc::clone(state.replicated()))).await
}
