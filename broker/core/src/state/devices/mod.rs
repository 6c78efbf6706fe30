//! The device registry: presence, activity, alerts and the last refusal of each client ID (ADR 29). Pure.
//!
//! Workers report their connections (`engine/devices`). Only log entries publish presence, so every
//! observer sees connects and disconnects alternate, also when a broker fails.

mod apply;
mod entry;
mod operation;
mod presence;
mod query;
mod table;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use broker_admin_api::RefusalKind;

pub use operation::{AlertDelays, DeviceLimits, DeviceOperation, DeviceReport};
pub(crate) use operation::{ConnectOptions, ConnectionInfo, DeviceChange};
pub(crate) use presence::{
    CONNECTED_TOPIC, DISCONNECTED_TOPIC, PRESENCE_PREFIX, Presence, is_presence_filter,
};
pub use query::{DevicePaging, LiveActivity, update_device};
pub(super) use table::DeviceTable;

use super::{ReplicatedState, lock};
use crate::types::{Millis, NodeId};

/// This broker's replica of the registry.
#[derive(Debug, Default)]
pub struct DeviceStore {
    table: Mutex<DeviceTable>,
    /// Whether a client of this process has subscribed to presence.
    is_watched: AtomicBool,
    /// Local counts of failed brokers and of installed snapshots.
    failures: AtomicU64,
    snapshots: AtomicU64,
}

/// The parts of an entry that a worker compares with its connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Registered {
    pub(crate) connection: ConnectionInfo,
    /// Whether that connection is online on a live worker.
    pub(crate) is_live: bool,
    pub(crate) last_seen: Millis,
    pub(crate) refusal: Option<(RefusalKind, Millis)>,
    pub(crate) silent_from: Millis,
    /// Whether the alert for silence is firing.
    pub(crate) is_silent: bool,
}

impl DeviceStore {
    /// The number of entries.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.lock().len() as u64
    }

    /// The client's entry, if it belongs to this user.
    pub(crate) fn registration(
        &self,
        client_id: &str,
        username: Option<&str>,
    ) -> Option<Registered> {
        let table = self.lock();
        let entry = table.get(client_id)?.entry().filter(|it| it.username == username)?;
        Some(Registered {
            connection: entry.connection,
            is_live: table.is_live(&entry),
            last_seen: entry.last_seen,
            refusal: entry.refusal.map(|it| (it.kind, it.at)),
            silent_from: entry.silent_from(),
            is_silent: entry.activity.firing[entry::Alert::Silent as usize],
        })
    }

    /// Whether the user's client is online on a live worker.
    pub(crate) fn is_live(&self, client_id: &str, username: Option<&str>) -> bool {
        self.registration(client_id, username).is_some_and(|it| it.is_live)
    }

    /// Whether any device counts as connected to a live broker.
    #[must_use]
    pub fn has_online(&self) -> bool {
        self.lock().live_workers().next().is_some()
    }

    /// The number of devices that are online on a worker.
    pub(crate) fn online_on(&self, node: NodeId, worker: u8) -> u64 {
        self.lock().count_online(|it| (it.node, it.worker) == (node, worker)) as u64
    }

    /// Records that 0.4.0 would register devices by default.
    pub(super) fn mark_as_default(&self) {
        self.lock().head.is_default = true;
    }

    /// Makes presence changes reach this broker's workers. Does not affect replicated state.
    pub(crate) fn watch_presence(&self) {
        self.is_watched.store(true, Ordering::SeqCst);
    }

    /// How many brokers have failed, and how many snapshots were installed, in this process.
    pub(crate) fn disruptions(&self) -> (u64, u64) {
        (self.failures.load(Ordering::Acquire), self.snapshots.load(Ordering::Acquire))
    }

    /// Installs a snapshot's table, and returns the old one.
    pub(super) fn replace(&self, table: DeviceTable) -> DeviceTable {
        let old = std::mem::replace(&mut *self.lock(), table);
        self.snapshots.fetch_add(1, Ordering::Release);
        old
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, DeviceTable> {
        lock(&self.table)
    }
}

impl ReplicatedState {
    /// The device registry.
    #[must_use]
    pub const fn devices(&self) -> &DeviceStore {
        &self.devices
    }
}
