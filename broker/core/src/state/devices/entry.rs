//! One device's entry, and its compact encoding in memory and in snapshots. Pure.

use std::sync::Arc;

use broker_admin_api::RefusalKind;
use broker_config::Devices;
use serde::{Deserialize, Serialize};

use super::{AlertDelays, ConnectionInfo};
use crate::loss_reason::LossReason;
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
    /// Encoded after the other fields, unless it has its default value.
    #[serde(skip)]
    pub(super) activity: Activity,
}

/// The fields of feature level 10. Persisted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Activity {
    pub(super) published_at: Option<Millis>,
    /// See [`Entry::silent_from`].
    pub(super) silent_from: Option<Millis>,
    /// When this connection took over one whose worker has not reported its last message yet.
    pub(super) unreported_until: Option<Millis>,
    /// The reason for the refusal, and whether the device has recovered from it.
    pub(super) reason: Option<LossReason>,
    pub(super) has_recovered: bool,
    pub(super) delays: AlertDelays,
    /// Whether each [`Alert`] is firing.
    pub(super) firing: [bool; 2],
}

/// The alerts about a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alert {
    Offline,
    Silent,
}

impl Alert {
    pub(super) const ALL: [Self; 2] = [Self::Offline, Self::Silent];

    pub(super) const fn name(self) -> &'static str {
        ["offline", "silent"][self as usize]
    }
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

    /// The time since which it has certainly not published: its last message, its first connection
    /// or the failure of its broker.
    pub(super) fn silent_from(&self) -> Millis {
        let known = self.activity.silent_from.unwrap_or(self.connection.connected_at);
        known.max(self.activity.unreported_until.unwrap_or_default())
    }

    /// The time from which an alert's condition holds, unless the device acts.
    pub(super) fn due_at(&self, alert: Alert) -> Option<Millis> {
        let (from, seconds) = match alert {
            Alert::Offline if self.owner.is_some() => return None,
            Alert::Offline => (self.since(), self.activity.delays.offline),
            Alert::Silent => (self.silent_from(), self.activity.delays.silent),
        };
        (seconds > 0 && !self.connection.has_assigned_id()).then(|| from.plus_seconds(seconds))
    }

    /// When the next alert fires. The worker of an online device reports its silence instead.
    pub(super) fn next_alert_at(&self) -> Option<Millis> {
        let pending = Alert::ALL.into_iter().filter(|it| !self.activity.firing[*it as usize]);
        pending.filter(|_| self.owner.is_none()).filter_map(|it| self.due_at(it)).min()
    }

    pub(super) fn refusal_reason(&self) -> Option<LossReason> {
        self.refusal.map(|it| self.activity.reason.unwrap_or_else(|| LossReason::of_kind(it.kind)))
    }

    /// Part of the state machine, so changing the result requires a feature level.
    pub(super) fn has_current_refusal(&self) -> bool {
        !self.activity.has_recovered
            && self.refusal.is_some_and(|it| {
                it.kind.is_current(it.at.0, self.connection.connected_at.0, self.last_seen.0)
            })
    }

    pub(super) fn pack(&self) -> Packed {
        let mut bytes = Vec::with_capacity(128);
        // Writing to a vector can't fail.
        let _ = postcard::to_extend(self, &mut bytes);
        if self.activity != Activity::default() {
            let _ = postcard::to_extend(&self.activity, &mut bytes);
        }
        Packed(bytes.into())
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
        let (mut entry, rest): (Entry<'_>, _) = postcard::take_from_bytes(&self.0).ok()?;
        if !rest.is_empty() {
            entry.activity = postcard::from_bytes(rest).ok()?;
        }
        Some(entry)
    }

    /// How many entries it counts as.
    pub(super) fn weight(&self) -> u64 {
        (self.0.len() as u64 + OVERHEAD_BYTES).div_ceil(Devices::ENTRY_BYTES)
    }
}
