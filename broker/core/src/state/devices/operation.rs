//! The operations of the device registry. Persisted: never change a type, and only append variants.

use std::net::SocketAddr;
use std::sync::Arc;

use broker_admin_api::RefusalKind;
use serde::{Deserialize, Serialize};

use crate::loss_reason::LossReason;
use crate::types::{Claim, ClientId, Millis};

/// A change to the device registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceOperation {
    /// A worker's reports, which also show that it is alive. The outcome is `Stale` if a newer
    /// connection hides one that it reports.
    Report {
        /// The worker.
        worker: u8,
        /// Its broker's limits, which replace the previous ones.
        limits: DeviceLimits,
        /// The reports, in order.
        reports: Vec<DeviceReport>,
    },
    /// Erases these entries.
    Forget(Vec<ClientId>),
    /// Erases the refusals of these entries, which name an erased user's topics.
    ForgetRefusals(Vec<ClientId>),
    /// As [`Self::Report`], from a broker that has alerts. Requires feature level 10.
    ReportWithAlerts {
        /// The worker.
        worker: u8,
        /// Its broker's limits.
        limits: DeviceLimits,
        /// The delays for the devices in these reports.
        delays: AlertDelays,
        /// The reports, in order.
        reports: Vec<DeviceReport>,
    },
}

/// After how many seconds a device counts as offline or silent; 0 for never.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertDelays {
    pub(crate) offline: u32,
    pub(crate) silent: u32,
}

/// The limits of `[devices]`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceLimits {
    pub(crate) entries_max: u64,
    pub(crate) age_max_seconds: u32,
}

/// What a worker has observed about a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceReport {
    pub(crate) client_id: ClientId,
    /// Without realm or identity provider.
    pub(crate) username: Option<Arc<str>>,
    pub(crate) change: DeviceChange,
    /// Further fields of its event as a JSON object, if a rule receives client events.
    pub(crate) event_fields: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DeviceChange {
    /// The connection is open. A repeated report only updates `last_seen`.
    Connected { connection: ConnectionInfo, last_seen: Millis, options: Option<ConnectOptions> },
    /// The connection has closed.
    Disconnected {
        connection: ConnectionInfo,
        last_seen: Millis,
        at: Millis,
        reason: String,
        /// Whether to create a missing entry, because `Connected` may not have been committed.
        /// Otherwise the entry was erased.
        may_be_unknown: bool,
    },
    /// Something was refused. Ignored unless the entry exists and has this user.
    Refused {
        /// `None` for the time of the batch.
        at: Option<Millis>,
        kind: RefusalKind,
        topic: Option<String>,
        rule: String,
    },
    /// As [`Self::Refused`]. This and the following variants require feature level 10.
    Lost { at: Option<Millis>, reason: LossReason, topic: Option<String>, rule: String },
    /// A refusal for this reason, until this time, no longer applies.
    Recovered { reason: LossReason, until: Millis },
    /// When the connection of this time last published, if it has.
    Published { connected_at: Millis, at: Option<Millis> },
}

/// An accepted connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConnectionInfo {
    pub(crate) claim: Claim,
    pub(crate) connected_at: Millis,
    pub(crate) address: Option<SocketAddr>,
    /// The protocol level, possibly with [`Self::ROTATED`] and [`Self::ASSIGNED`].
    pub(crate) protocol_level: u8,
    pub(crate) keep_alive_seconds: u16,
    pub(crate) is_bridge: bool,
}

/// The fields of a connect event that the registry does not store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConnectOptions {
    pub(crate) clean_start: bool,
    pub(crate) expiry_seconds: u32,
}

/// A longer Keep Alive, or none, says too little about when a client was last seen.
const KEEP_ALIVE_SECONDS_MAX: u16 = 600;

impl ConnectionInfo {
    /// Marks a login with the new password during a rotation, which requires feature level 10.
    pub(crate) const ROTATED: u8 = 0x80;

    /// Marks a client ID that the broker has assigned, which also requires feature level 10.
    pub(crate) const ASSIGNED: u8 = 0x40;

    pub(crate) const fn level(&self) -> u8 {
        self.protocol_level & !(Self::ROTATED | Self::ASSIGNED)
    }

    pub(crate) const fn has_assigned_id(&self) -> bool {
        self.protocol_level & Self::ASSIGNED != 0
    }

    /// Orders the connections of one client ID.
    pub(crate) const fn order(&self) -> (Claim, Millis) {
        (self.claim, self.connected_at)
    }

    /// The longest silence of this connection while it is open, in milliseconds. `None` if its
    /// worker must report when it was last seen.
    pub(crate) fn silence_max(&self) -> Option<u64> {
        let seconds = self.keep_alive_seconds;
        (1..=KEEP_ALIVE_SECONDS_MAX).contains(&seconds).then_some(u64::from(seconds) * 1_500)
    }
}
