//! Repairs corrupt stream chunks from peers, and serves their repair requests. IO. See ADR 23.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_core::message_store::{MessageStore, is_damage};
use broker_core::state::ReplicatedState;
use broker_core::state::streams::{AwaitRepair, Chunk, Health};
use broker_core::types::NodeId;
use bytes::Bytes;
use openraft::AsyncRuntime;

use super::RaftGroup;
use super::network::kind;
use crate::environment::{Environment, PeerLinks};

/// Delay between repair rounds while a chunk is corrupt or lost.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Timeout for fetching a peer's copy.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// A backup's timeout per chunk, and its polling interval.
const BACKUP_WAIT_MAX: Duration = Duration::from_secs(15);
const BACKUP_LOOK: Duration = Duration::from_millis(10);

/// Runs for as long as the broker does.
pub(super) async fn repair_chunks<E: Environment>(meta: RaftGroup<E>) {
    let (state, mut seen, mut known) = (meta.state(), 0, 0);
    let store = state.streams();
    loop {
        let doubt = poll_fn(move |context| store.poll_doubts(seen, context.waker()));
        seen = match store.damaged() {
            0 => doubt.await,
            _ => E::Runtime::timeout(ROUND_PAUSE, doubt).await.unwrap_or(seen),
        };
        let own = Arc::clone(&state);
        let found = E::blocking(move || Ok(own.streams().find_damaged())).await;
        let Ok(mut damaged) = found else { return };
        damaged.retain(|chunk| chunk.health() == Health::Damaged);
        if damaged.len() > known {
            let (stream, chunks) = (damaged[0].stream(), damaged.len());
            tracing::warn!(
                stream,
                chunks,
                "cannot read stream chunks on this broker: check the disk"
            );
        }
        let (before, mut silent) = (store.repaired(), Vec::new());
        for chunk in &damaged {
            if let Some(segment) = chunk.take_damaged_segment() {
                meta.messages().suspect(segment);
            }
            // Fetched copies stay in memory until they are written to disk.
            if meta.messages.is_behind() {
                break;
            }
            repair(&meta, chunk, &mut silent).await;
        }
        known = damaged.iter().filter(|chunk| chunk.health() == Health::Damaged).count();
        if store.repaired() > before {
            tracing::info!(
                chunks = store.repaired() - before,
                "repaired damaged chunks from peers"
            );
            meta.messages().ask_for_snapshot();
        }
    }
}

/// Tries each member in turn. Members that time out are added to `silent` and skipped.
async fn repair<E: Environment>(meta: &RaftGroup<E>, chunk: &Arc<Chunk>, silent: &mut Vec<NodeId>) {
    let (state, own) = (meta.state(), Arc::clone(chunk));
    // The I/O error may have been transient.
    if E::blocking(move || state.streams().load(&own).map_err(io::Error::other)).await.is_ok() {
        return;
    }
    let (state, status, key) = (meta.state(), meta.status(), chunk.key());
    let mut is_nowhere = status.is_caught_up;
    for member in &status.members {
        if member.node == meta.node_id() {
            continue;
        }
        if silent.contains(&member.node) {
            is_nowhere = false;
            continue;
        }
        let asked = meta.links.request(member.node, kind::CHUNK, &key);
        match E::Runtime::timeout(FETCH_TIMEOUT, asked).await {
            Ok(Ok(body)) if body.is_empty() => {}
            Ok(Ok(body)) if state.streams().repair(chunk, &body, &meta.messages) => return,
            answer => {
                is_nowhere = false;
                silent.extend(answer.is_err().then_some(member.node));
            }
        }
    }
    if is_nowhere && state.streams().give_up(chunk) {
        let (first_id, last_id) = chunk.ids().into_inner();
        tracing::error!(
            stream = chunk.stream(),
            messages = chunk.messages(),
            first_id,
            last_id,
            "messages of a stream are lost: their file is damaged, and no other broker has them"
        );
    }
}

/// Handles [`kind::CHUNK`]. Blocks.
pub(super) fn serve_chunk(state: &ReplicatedState, key: &[u8]) -> io::Result<Bytes> {
    let chunk = state.streams().chunk(key).ok_or(io::ErrorKind::NotFound)?;
    match state.streams().load(&chunk) {
        Ok(body) => Ok(Bytes::copy_from_slice(body.bytes())),
        Err(lost) if is_damage(&lost.source) => Ok(Bytes::new()),
        Err(lost) => Err(lost.source),
    }
}

/// Lets a backup thread wait for [`repair_chunks`].
#[derive(Debug)]
pub(super) struct Repairs(pub(super) Arc<ReplicatedState>);

impl AwaitRepair for Repairs {
    fn await_repair(&self, chunk: &Chunk) {
        self.0.streams().look_for_damage();
        let started = Instant::now();
        while chunk.health() == Health::Damaged && started.elapsed() < BACKUP_WAIT_MAX {
            std::thread::sleep(BACKUP_LOOK);
        }
    }
}
