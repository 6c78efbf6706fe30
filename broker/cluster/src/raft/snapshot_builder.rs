//! Writes a Raft snapshot to disk while entries continue to be applied.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::StateSnapshot;
use openraft::storage::RaftStateMachine;
use openraft::{AsyncRuntime, RaftSnapshotBuilder};

use super::encoding::encode;
use super::state_machine::{LogGrowth, StateMachine};
use super::type_config::{Snapshot, SnapshotMeta, TypeConfig};
use crate::runtime_traits::Environment;
use crate::storage::{SnapshotContent, Watermark, into_io, is_full};

/// Retry delay after a snapshot fails on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(2);

/// A snapshot whose state has been captured, but not yet encoded or written.
pub(super) struct SnapshotBuilder<E: Environment> {
    pub(super) machine: StateMachine<E>,
    /// The entries that this snapshot will make superfluous.
    pub(super) replaced: LogGrowth,
    pub(super) meta: SnapshotMeta,
    /// Dropped on the writing thread, because it may hold the last reference to a lot of data.
    pub(super) state: Option<StateSnapshot>,
    pub(super) watermark: Watermark,
}

impl<E: Environment> RaftSnapshotBuilder<TypeConfig<E>> for SnapshotBuilder<E> {
    type SnapshotData = SnapshotContent;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let built = self.build().await;
        self.machine.on_snapshot_ended();
        built
    }
}

impl<E: Environment> SnapshotBuilder<E> {
    async fn build(&mut self) -> io::Result<Snapshot> {
        let content = self.write().await?;
        let snapshot = Snapshot { meta: self.meta.clone(), snapshot: content.clone() };
        let _file = self.machine.file.lock().await;
        if self.machine.newest_snapshot() > self.meta.last_log_id {
            return Ok(snapshot);
        }
        let (last, bytes) = (self.meta.last_log_id.map(|last| last.index), content.range().bytes());
        let segments = Arc::clone(&self.machine.segments);
        E::blocking(move || segments.commit(&content)).await?;
        self.machine.on_snapshot_replaced(&self.meta).await?;
        self.machine.replace_snapshot(snapshot.clone(), self.replaced);
        tracing::info!(log_index = last, bytes, "snapshot written");
        Ok(snapshot)
    }

    /// Writes the state to a temporary file. Waits while the disk is full, because only a snapshot
    /// allows the log to be purged.
    async fn write(&mut self) -> io::Result<SnapshotContent> {
        let mut has_warned = false;
        while let Some(state) = self.state.take() {
            let (machine, meta, watermark) =
                (self.machine.clone(), encode(&self.meta)?, self.watermark);
            let written = E::blocking(move || {
                let file = machine.store.begin(machine.group, &meta).map_err(into_io);
                match file.and_then(|file| machine.segments.write_snapshot(&state, watermark, file))
                {
                    Err(error) if is_full(&error) => {
                        Ok(Err("not enough disk space for a snapshot"))
                    }
                    Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                        Ok(Err("a snapshot needs a message that is being repaired"))
                    }
                    written => written.map(Ok),
                }
            });
            let reason = match written.await? {
                Ok(content) => return Ok(content),
                Err(reason) => reason,
            };
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!("{reason}: waiting");
            }
            E::Runtime::sleep(DISK_FULL_RETRY_DELAY).await;
            // Data may have been deleted meanwhile, so that a newer state fits.
            *self = self.machine.get_snapshot_builder().await;
        }
        Err(io::Error::other("the snapshot is already written"))
    }
}
