//! Reports connections and refusals to the device registry (ADR 29). No client waits for a report.

mod reconcile;
mod refusals;

use std::sync::Arc;

use broker_admin_api::RefusalKind;
use broker_policy::realm::login_name;

use super::durable::{CommitLevel, Completion, ProposalResult, RaftAccess, needs_retry};
use super::split_borrows::{Devices, Lookups};
use super::{Engine, EngineConfig};
use crate::cluster_state::Feature;
use crate::connection::{Connection, PendingConnect};
use crate::connection_history::truncate;
use crate::retained::RetainedSource;
use crate::session::Session;
use crate::state::{
    ConnectOptions, ConnectionInfo, DeviceChange, DeviceLimits, DeviceOperation, DeviceReport,
    Operation, Presence, ReplicatedState, is_presence_filter,
};
use crate::types::{ConnectionId, Millis};

/// The minimum interval between a worker's proposals, unless a rule waits for them.
const BATCH_MILLIS: u64 = 250;
/// Reports per operation. A full batch does not wait.
const REPORTS_MAX: usize = 256;
/// Above this many pending retries, a disconnect is retried only if its device counts as online.
const RETRIES_MAX: usize = 65_536;
/// A takeover of a connection younger than this suggests that two devices share a client ID.
const TAKEOVER_LOOP_MILLIS: u64 = 60_000;

/// An engine's unproposed reports and timers.
#[derive(Debug, Default)]
pub(super) struct DeviceReporter {
    pending: Vec<DeviceReport>,
    /// Whether they are proposed with the next events.
    is_urgent: bool,
    proposed_at: Millis,
    /// Disconnects whose proposals failed.
    retries: Vec<DeviceReport>,
    /// When this engine first found the registry enabled. Earlier connections were not reported.
    enabled_at: Option<Millis>,
    /// Connections since this time were not reported, because the disks are full.
    disk_low_since: Option<Millis>,
    /// The time of the last erasure of a user.
    erased_at: Option<Millis>,
    refusals: refusals::Throttle,
    reconciler: reconcile::Reconciler,
}

impl DeviceReporter {
    fn batch_due_at(&self) -> Option<Millis> {
        match self.pending.len() {
            0 => None,
            1..REPORTS_MAX => Some(self.proposed_at.plus(BATCH_MILLIS)),
            _ => Some(self.proposed_at),
        }
    }

    pub(super) const fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    pub(super) fn next_timeout(&self) -> Option<Millis> {
        self.batch_due_at().into_iter().chain(self.reconciler.due_at).min()
    }

    /// Keeps earlier connections from recreating the entries of an erased user.
    pub(super) fn record_erasure(&mut self, now: Millis, username: &str) {
        self.erased_at = Some(now);
        self.pending.retain(|it| {
            it.username.as_deref() != Some(username)
                || matches!(it.change, DeviceChange::Disconnected { .. })
        });
    }
}

impl RaftAccess {
    /// The replicated state, if the registry is enabled.
    #[inline]
    pub(super) fn device_registry(&self, config: &EngineConfig) -> Option<&Arc<ReplicatedState>> {
        self.store().filter(|store| store.registers_devices(config.devices.enabled))
    }

    /// Makes presence changes reach this broker if one of these filters receives them.
    pub(super) fn watch_presence<'a>(&self, filters: impl IntoIterator<Item = &'a str>) {
        if let Some(store) = self.store()
            && filters.into_iter().any(is_presence_filter)
        {
            store.devices().watch_presence();
        }
    }
}

/// `None` for an HTTP caller, or if a name is too long for the registry.
fn device_report(session: &Session, change: DeviceChange) -> Option<DeviceReport> {
    let (client_id, stored) = (&session.client_id, session.identity.username.as_ref());
    let name = login_name(stored.map(|it| &**it));
    if client_id.is_http()
        || [name, Some(client_id.as_str())].iter().flatten().any(|it| truncate(it) != *it)
    {
        return None;
    }
    let shared = stored.filter(|it| name == Some(&***it)).cloned();
    Some(DeviceReport {
        client_id: client_id.clone(),
        username: shared.or_else(|| name.map(Arc::from)),
        change,
        event_fields: None,
    })
}

impl Engine {
    /// Runs the reporter's timers.
    pub(super) fn run_device_report_timers(&mut self, now: Millis) {
        if self.durable.devices.reconciler.due_at.is_some_and(|at| at <= now) {
            for slot in self.devices().reconcile_devices(now) {
                if reconcile::restart_presence_lookups(&mut self.sessions, slot) {
                    self.send_pending(now, slot);
                }
            }
        }
        let reporter = &mut self.durable.devices;
        if reporter.batch_due_at().is_some_and(|at| at <= now) {
            if reporter.proposed_at.plus(BATCH_MILLIS) <= now {
                reporter.proposed_at = now;
                reporter.refusals.next_batch();
            }
            self.devices().propose_device_reports();
        }
    }
}

impl Devices<'_> {
    /// An open connection with its session.
    fn device_info(&self, id: ConnectionId) -> Option<(&Connection, &Session, ConnectionInfo)> {
        let connection = self.connections.get(id).filter(|it| it.is_open())?;
        let session = self.sessions.get(connection.session?)?;
        let rotated = u8::from(session.identity.has_rotated) * ConnectionInfo::ROTATED;
        let info = ConnectionInfo {
            claim: session.claim,
            connected_at: connection.connected_at,
            address: self.connections.address(id),
            protocol_level: connection.version.level() | rotated,
            keep_alive_seconds: (connection.keep_alive_millis / 1_500) as u16,
            is_bridge: connection.is_bridge,
        };
        Some((connection, session, info))
    }

    /// Whether new connections go unreported, so that they do not use up the disk reserve.
    fn is_reporting_paused(&mut self, now: Millis) -> bool {
        let is_low = self.durable.store().is_some_and(|it| it.is_disk_low());
        let since = &mut self.durable.devices.disk_low_since;
        *since = is_low.then(|| since.unwrap_or(now));
        is_low
    }

    /// Reports an accepted connection. Returns true if the registry emits its event.
    pub(super) fn report_connected(
        &mut self,
        now: Millis,
        id: ConnectionId,
        pending: &PendingConnect,
        event_fields: Option<String>,
    ) -> bool {
        let is_enabled = self.durable.device_registry(self.config).is_some();
        let may_be_enabled = || {
            self.config.devices.enabled != Some(false)
                && self.durable.store().is_some_and(|it| !it.has_feature(Feature::DeviceRegistry))
        };
        if !is_enabled && !may_be_enabled() {
            return false;
        }
        self.start_reconciling(now);
        let Some((state, session, connection)) = self.device_info(id).filter(|_| is_enabled) else {
            return false;
        };
        let expiry_seconds =
            pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds);
        let options = Some(ConnectOptions { clean_start: pending.clean_start, expiry_seconds });
        let change = DeviceChange::Connected { connection, last_seen: now, options };
        let (Some(slot), Some(report)) = (state.session, device_report(session, change)) else {
            return false;
        };
        self.durable.devices.refusals.reset(slot);
        if self.is_reporting_paused(now) {
            self.durable.devices.reconciler.request_check(now);
            return true;
        }
        let has_event = event_fields.is_some();
        self.durable.devices.pending.push(DeviceReport { event_fields, ..report });
        if has_event {
            self.propose_device_reports();
        }
        true
    }

    /// Reports a connection that is about to close. Returns true if the registry emits its event.
    pub(super) fn report_disconnected(
        &mut self,
        at: Millis,
        id: ConnectionId,
        reason: &str,
        event_fields: Option<String>,
    ) -> bool {
        let Some((state, session, connection)) = self.device_info(id) else {
            return false;
        };
        let (slot, last_seen) = (state.session, state.last_received);
        let enabled_at = self.durable.devices.enabled_at;
        let may_be_unknown = enabled_at.is_none_or(|at| connection.connected_at <= at);
        let reason = reason.to_owned();
        let is_loop =
            reason == "takenover" && at.since(connection.connected_at) < TAKEOVER_LOOP_MILLIS;
        // The process may exit before the next batch.
        let is_shutdown = reason == "server_shutting_down";
        let change =
            DeviceChange::Disconnected { connection, last_seen, at, reason, may_be_unknown };
        let Some(mut report) = device_report(session, change) else { return false };
        let (client_id, username) = (report.client_id.as_str(), report.username.as_deref());
        if self.durable.devices.disk_low_since.is_some_and(|since| since <= connection.connected_at)
            && self.durable.store().is_some_and(|it| !it.devices().is_live(client_id, username))
        {
            return true;
        }
        if let Some(slot) = slot.filter(|_| is_loop) {
            self.report_refusal(slot, RefusalKind::TakenOver, None, |_| String::new());
        }
        if event_fields.is_some() {
            report.event_fields = event_fields;
            // This report may wait for the will, and must not delay earlier ones.
            self.propose_device_reports();
            self.durable.devices.is_urgent = true;
        }
        self.durable.devices.pending.push(report);
        if is_shutdown && !self.durable.devices.is_urgent {
            self.propose_device_reports();
        }
        true
    }

    /// Proposes the pending reports.
    #[inline(never)]
    pub(super) fn propose_device_reports(&mut self) {
        let reporter = &mut self.durable.devices;
        reporter.is_urgent = false;
        let mut reports = std::mem::take(&mut reporter.pending).into_iter();
        while reports.len() > 0 {
            self.propose_device_batch(reports.by_ref().take(REPORTS_MAX).collect());
        }
    }

    fn propose_device_batch(&mut self, mut reports: Vec<DeviceReport>) {
        for report in &mut reports {
            if let DeviceChange::Disconnected { connection, may_be_unknown, .. } =
                &mut report.change
            {
                *may_be_unknown &= Some(connection.connected_at) > self.durable.devices.erased_at;
            }
        }
        let broker_config::Devices { entries_max, age_max_seconds, .. } = self.config.devices;
        let (worker, limits) = (self.config.worker, DeviceLimits { entries_max, age_max_seconds });
        let wait = Completion::Devices(reports.clone());
        let operation = Operation::Devices(DeviceOperation::Report { worker, limits, reports });
        self.durable.push_operation(&operation, wait, CommitLevel::Later);
    }

    /// Handles the outcome of a batch of reports.
    pub(super) fn on_reports_result(
        &mut self,
        now: Millis,
        reports: Vec<DeviceReport>,
        result: ProposalResult,
    ) {
        if result == ProposalResult::Done {
            return;
        }
        for mut report in reports {
            match &mut report.change {
                // A retry could follow the disconnect. The next scan reports it if it is still open.
                DeviceChange::Connected { connection, .. } => {
                    let slot = self.sessions.slot_of(report.client_id.as_str());
                    let session = slot.and_then(|slot| self.sessions.get(slot));
                    if session
                        .is_some_and(|it| it.connection.is_some() && it.claim == connection.claim)
                    {
                        self.durable.devices.reconciler.request_check(now);
                    }
                }
                DeviceChange::Disconnected { may_be_unknown, .. } if needs_retry(result) => {
                    *may_be_unknown = true;
                    let is_online = |store: &Arc<ReplicatedState>| {
                        let (id, name) = (report.client_id.as_str(), report.username.as_deref());
                        store.devices().is_live(id, name)
                    };
                    if self.durable.devices.retries.len() < RETRIES_MAX
                        || self.durable.store().is_some_and(is_online)
                    {
                        self.durable.devices.retries.push(report);
                        self.start_reconciling(now);
                    }
                }
                DeviceChange::Disconnected { .. } | DeviceChange::Refused { .. } => {}
            }
        }
    }
}

impl Lookups<'_> {
    /// The store of the retained messages that a filter receives.
    pub(super) fn retained_source(&self, filter: &str) -> Arc<dyn RetainedSource> {
        match self.durable.device_registry(self.config).filter(|_| is_presence_filter(filter)) {
            Some(store) => Arc::new(Presence(Arc::clone(store))),
            None => Arc::clone(self.retained),
        }
    }
}
