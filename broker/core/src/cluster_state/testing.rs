//! Test helpers that serialise the state.

use std::sync::Arc;

use bytes::Bytes;

use super::{ClusterState, SnapshotError, StateSnapshot};
use crate::message_store::FileRange;

pub(super) fn bytes_of(snapshot: &StateSnapshot) -> Bytes {
    let mut out = Vec::new();
    snapshot.write(&mut out).unwrap();
    out.into()
}

/// The encoded state.
pub(super) fn encoded_state(state: &ClusterState) -> Bytes {
    bytes_of(&state.snapshot())
}

/// Decodes a snapshot.
pub(super) fn read(bytes: Bytes) -> Result<StateSnapshot, SnapshotError> {
    let count = bytes.len() as u64;
    StateSnapshot::read(&FileRange::new(Arc::new(bytes), 0, count))
}
