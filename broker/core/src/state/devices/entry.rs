//! One device's entry, and its compact encoding in memory and in snapshots. Pure.

use std::sync::Arc;

use broker_admin_api::RefusalKind;
use broker_config::Devices;
use serde::{Deserialize, Serialize};

use super::ConnectionInfo;
use crate::types::Millis;

/// The memory of an entry besides its encoding: reference counts and both indexes.
const OVERHEAD_BYTES: u64 = 64;

/// A decoded entry. Persisted. The client ID must stay first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry<'a> {
    pub(super) client_id: &'a str,
    pub(super) username: Option<&'a str>,
    /// The number of the worker that has the connection; `None` while offline.
    pub(super) owner: Option<u64>,
    /// Whether it is safe from eviction.
    pub(super) is_established: bool,
    /// The latest connection.
    pub(super) connection: ConnectionInfo,
    pub(super) last_seen: Millis,
    pub(super) sequence: u64,
    /// The time and reason of the last disconnect.
    #[serde(borrow)]
    pub(super) disconnect: Option<(Millis, &'a str)>,
    #[serde(borrow)]
    pub(super) refusal: Option<Refusal<'a>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Refusal<'a> {
    pub(super) at: Millis,
    pub(super) kind: RefusalKind,
    pub(super) topic: Option<&'a str>,
    pub(super) rule: &'a str,
}

impl Entry<'_> {
    /// When the device went online or offline.
    pub(super) const fn since(&self) -> Millis {
        match (self.owner, self.disconnect) {
            (None, Some((at, _))) => at,
            _ => self.connection.connected_at,
        }
    }

    pub(super) fn has_current_refusal(&self) -> bool {
        self.refusal.is_some_and(|it| {
            it.kind.is_current(it.at.0, self.connection.connected_at.0, self.last_seen.0)
        })
    }

    pub(super) fn pack(&self) -> Packed {
        Packed(postcard::to_extend(self, Vec::with_capacity(128)).unwrap_or_default().into())
    }
}

/// An encoded entry in one allocation, which indexes and snapshots share.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Packed(Arc<[u8]>);

impl Packed {
    pub(super) fn client_id(&self) -> &[u8] {
        postcard::take_from_bytes::<&[u8]>(&self.0).map_or(&[], |it| it.0)
    }

    pub(super) fn entry(&self) -> Option<Entry<'_>> {
        postcard::from_bytes(&self.0).ok()
    }

    /// How many entries it counts as.
    pub(super) fn weight(&self) -> u64 {
        (self.0.len() as u64 + OVERHEAD_BYTES).div_ceil(Devices::ENTRY_BYTES)
    }
}
