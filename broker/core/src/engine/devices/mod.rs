//! Reports connections and refusals to the device registry (ADR 29). No client waits for a report.

mod activity;
mod reconcile;
pub(super) mod refusals;

use std::sync::Arc;

use broker_admin_api::PLUGIN_CLIENT_ID;
use broker_policy::realm::login_name;

use super::durable::{CommitLevel, Completion, ProposalResult, RaftAccess, needs_retry};
use super::split_borrows::{Devices, Lookups};
use super::{Engine, EngineConfig};
use crate::connection::{Connection, PendingConnect};
use crate::connection_history::truncate;
use crate::retained::RetainedSource;
use crate::session::{Session, SessionSlot};
use crate::state::{
    AlertDelays, ConnectOptions, ConnectionInfo, DeviceChange, DeviceLimits, DeviceOperation,
    DeviceReport, Operation, Presence, ReplicatedState, is_presence_filter,
};
use crate::types::{ClientId, ConnectionId, Millis};

/// The minimum interval between a worker's proposals, unless a rule waits for them.
const BATCH_MILLIS: u64 = 250;
/// Reports per operation. A full batch does not wait.
const REPORTS_MAX: usize = 256;
/// Above this many pending retries, a disconnect is retried only if its device counts as online.
const RETRIES_MAX: usize = 65_536;

/// An engine's unproposed reports and timers.
#[derive(Debug, Default)]
pub(super) struct DeviceReporter {
    pending: Vec<DeviceReport>,
    /// Whether they are proposed with the next events.
    is_urgent: bool,
    proposed_at: Millis,
    /// Disconnects whose proposals failed.
    retries: Vec<DeviceReport>,
    /// Connections since this time were not reported, because the disks are full.
    disk_low_since: Option<Millis>,
    /// The time of the last erasure of a user.
    erased_at: Option<Millis>,
    pub(super) activity: activity::Activities,
    refusals_in_batch: usize,
    /// Proposed batches without an outcome.
    batches_in_flight: usize,
    /// Whether a connected device may have a problem, from which it could recover.
    has_problems: bool,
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
        self.store().filter(|_| config.devices.enabled == Some(true))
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

/// A session's client ID and username. `None` for an HTTP caller, or if a name is too long.
fn registered_names(session: &Session) -> Option<(ClientId, Option<Arc<str>>)> {
    let (client_id, stored) = (&session.client_id, session.identity.username.as_ref());
    let name = login_name(stored.map(|it| &**it));
    if client_id.is_http()
        || [name, Some(client_id.as_str())].iter().flatten().any(|it| truncate(it) != *it)
    {
        return None;
    }
    let shared = stored.filter(|it| name == Some(&***it)).cloned();
    Some((client_id.clone(), shared.or_else(|| name.map(Arc::from))))
}

fn device_report(session: &Session, change: DeviceChange) -> Option<DeviceReport> {
    let (client_id, username) = registered_names(session)?;
    Some(DeviceReport { client_id, username, change, event_fields: None })
}

impl super::Inspector<'_> {
    /// Whether reports to the device registry wait for their commit.
    #[must_use]
    pub const fn has_device_reports(&self) -> bool {
        self.0.durable.devices.batches_in_flight > 0
    }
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
                reporter.refusals_in_batch = 0;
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
        let activity = self.durable.devices.activity.get(connection.session?);
        let is_assigned = activity.is_some_and(|it| it.has_assigned_id);
        let info = ConnectionInfo {
            claim: session.claim,
            connected_at: connection.connected_at,
            address: self.connections.address(id),
            protocol_level: connection.version.level()
                | rotated
                | (u8::from(is_assigned) * ConnectionInfo::ASSIGNED),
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
        let Some(slot) = self.connections.get(id).and_then(|it| it.session) else { return false };
        self.durable.devices.activity.reset(slot);
        if self.durable.device_registry(self.config).is_none() {
            return false;
        }
        self.start_reconciling(now);
        let is_plugin = pending
            .client_id
            .as_str()
            .rsplit_once(PLUGIN_CLIENT_ID)
            .is_some_and(|it| it.1.len() == 8);
        // With a persistent session, a client can return under its assigned ID.
        self.durable.devices.activity.of(slot).has_assigned_id =
            (pending.is_client_id_assigned || is_plugin) && pending.session_expiry_seconds == 0;
        let Some((_, session, connection)) = self.device_info(id) else {
            return false;
        };
        let expiry_seconds =
            pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds);
        let options = Some(ConnectOptions { clean_start: pending.clean_start, expiry_seconds });
        let change = DeviceChange::Connected { connection, last_seen: now, options };
        let Some(report) = device_report(session, change) else { return false };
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
        let reason = reason.to_owned();
        // The process may exit before the next batch.
        let is_shutdown = reason == "server_shutting_down";
        let change =
            DeviceChange::Disconnected { connection, last_seen, at, reason, may_be_unknown: false };
        let Some(mut report) = device_report(session, change) else { return false };
        let (client_id, username) = (report.client_id.as_str(), report.username.as_deref());
        if self.durable.devices.disk_low_since.is_some_and(|since| since <= connection.connected_at)
            && self.durable.store().is_some_and(|it| !it.devices().is_live(client_id, username))
        {
            return true;
        }
        if let Some(slot) = slot {
            self.report_recovery(at, slot, at);
            let published_at = self.durable.devices.activity.published_at(slot);
            if published_at.is_some() || self.config.devices.silent_alert_seconds > 0 {
                self.report_published(slot, connection.connected_at);
            }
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

    /// Reports when a session's connection last published.
    fn report_published(&mut self, slot: SessionSlot, connected_at: Millis) {
        let at = self.durable.devices.activity.published_at(slot);
        let session = self.sessions.get(slot);
        let change = DeviceChange::Published { connected_at, at };
        self.durable.devices.pending.extend(session.and_then(|it| device_report(it, change)));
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
        let (worker, config) = (self.config.worker, self.config.devices);
        let limits = DeviceLimits {
            entries_max: config.entries_max,
            age_max_seconds: config.age_max_seconds,
        };
        let delays = AlertDelays {
            offline: config.offline_alert_seconds,
            silent: config.silent_alert_seconds,
        };
        let wait = Completion::Devices(reports.clone());
        self.durable.devices.batches_in_flight += 1;
        let operation = Operation::Devices(if delays != AlertDelays::default() {
            DeviceOperation::ReportWithAlerts { worker, limits, delays, reports }
        } else {
            DeviceOperation::Report { worker, limits, reports }
        });
        self.durable.push_operation(&operation, wait, CommitLevel::Later);
    }

    /// Handles the outcome of a batch of reports.
    pub(super) fn on_reports_result(
        &mut self,
        now: Millis,
        reports: Vec<DeviceReport>,
        result: ProposalResult,
    ) {
        self.durable.devices.batches_in_flight =
            self.durable.devices.batches_in_flight.saturating_sub(1);
        // A report can fire an alert late, or follow one that fired while the device counted as offline.
        for report in reports.iter().filter(|_| self.config.devices.silent_alert_seconds > 0) {
            if let Some(slot) = self.sessions.slot_of(report.client_id.as_str()) {
                self.durable.devices.activity.of(slot).has_no_alert = false;
            }
        }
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
                // The device repeats it, or it no longer matters.
                DeviceChange::Refused { .. } | DeviceChange::Lost { .. } => {}
                change if needs_retry(result) => {
                    if let DeviceChange::Disconnected { may_be_unknown, .. } = change {
                        *may_be_unknown = true;
                    }
                    let is_disconnect = matches!(change, DeviceChange::Disconnected { .. });
                    let is_online = |store: &Arc<ReplicatedState>| {
                        let (id, name) = (report.client_id.as_str(), report.username.as_deref());
                        store.devices().is_live(id, name)
                    };
                    if self.durable.devices.retries.len() < RETRIES_MAX
                        || is_disconnect && self.durable.store().is_some_and(is_online)
                    {
                        self.durable.devices.retries.push(report);
                        self.start_reconciling(now);
                    }
                }
                _ => {}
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
