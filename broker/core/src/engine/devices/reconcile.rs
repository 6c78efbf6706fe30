//! Compares the registry with this engine's connections, and repairs the differences.
//!
//! They differ after a lost proposal, after the leader has declared this broker failed, when a
//! connection outlives a newer one across a partition, and when the registry is enabled while
//! clients are connected. The same scan reports recoveries and silence, so messages need no timers.

use super::{REPORTS_MAX, device_report, registered_names};
use crate::connection::ConnectionSlot;
use crate::engine::split_borrows::Devices;
use crate::session::{RetainedCursor, SessionSlot, Sessions};
use crate::state::{DeviceChange, DeviceReport, is_presence_filter};
use crate::types::Millis;

/// How often the engine checks whether a scan is needed. The check needs no proposal.
const CHECK_MILLIS: u64 = 2_000;
/// How often a worker with clients shows that it is alive, and scans for outdated entries.
const HEARTBEAT_MILLIS: u64 = 60_000;
/// How far `last_seen` may lag for a connection whose Keep Alive does not bound it.
const LAST_SEEN_MILLIS: u64 = 15 * 60_000;
/// The size of a scan's steps, and the pause between them.
const STEP_SLOTS: usize = 2_048;
const STEP_MILLIS: u64 = 10;
/// Limits the average cost of looking for recoveries and silence: a million connections take a minute.
const REVIEWED_PER_MILLI: u64 = 16;

#[derive(Debug, Default)]
pub(super) struct Reconciler {
    /// `None` while the engine has no clients.
    pub(super) due_at: Option<Millis>,
    heartbeat_at: Millis,
    /// When to look for recoveries and silence again.
    review_at: Millis,
    /// The registry's counts of failures and snapshots at the last check.
    disruptions: (u64, u64),
    /// The next scan checks the connections that were accepted until this time.
    suspect_until: Option<Millis>,
    scan: Option<ConnectionScan>,
}

#[derive(Debug, Clone, Copy)]
struct ConnectionScan {
    next_slot: usize,
    /// Whether it also compares each connection with its entry.
    compares: bool,
    suspect_until: Option<Millis>,
    /// Whether presence subscribers get the current state again, as a snapshot has skipped changes.
    resends_presence: bool,
}

impl Reconciler {
    /// Requests a check of the connections that were accepted until this time.
    pub(super) fn request_check(&mut self, until: Millis) {
        self.suspect_until = self.suspect_until.max(Some(until));
    }
}

impl Devices<'_> {
    pub(super) fn start_reconciling(&mut self, now: Millis) {
        let Some(store) = self.durable.store() else { return };
        let disruptions = store.devices().disruptions();
        let reconciler = &mut self.durable.devices.reconciler;
        if reconciler.due_at.is_none() {
            reconciler.due_at = Some(now.plus(CHECK_MILLIS));
            reconciler.heartbeat_at = now.plus(HEARTBEAT_MILLIS);
            reconciler.disruptions = disruptions;
        }
    }

    /// Runs one step. Returns the sessions that may have missed presence changes.
    pub(super) fn reconcile_devices(&mut self, now: Millis) -> Vec<SessionSlot> {
        let mut outdated = Vec::new();
        self.start_reconciling(now);
        let is_needed = self.counters.clients_connected > 0;
        let is_paused = self.is_reporting_paused(now);
        if let Some(store) = self.durable.device_registry(self.config) {
            let disruptions = store.devices().disruptions();
            let reporter = &mut self.durable.devices;
            reporter.pending.append(&mut reporter.retries);
            if is_needed && !is_paused && reporter.reconciler.scan.is_none() {
                self.schedule_device_scan(now, disruptions);
            }
            self.scan_device_connections(now, &mut outdated);
        }
        let reconciler = &mut self.durable.devices.reconciler;
        reconciler.due_at = match reconciler.scan {
            Some(_) => Some(now.plus(STEP_MILLIS)),
            None => is_needed.then(|| now.plus(CHECK_MILLIS)),
        };
        outdated
    }

    fn schedule_device_scan(&mut self, now: Millis, disruptions: (u64, u64)) {
        let is_heartbeat = self.durable.devices.reconciler.heartbeat_at <= now;
        let (config, connected) = (self.config, self.counters.clients_connected);
        let counts_differ = is_heartbeat
            && self
                .durable
                .store()
                .is_some_and(|it| it.devices().online_on(config.node, config.worker) != connected);
        let (reconciler, has_problems) =
            (&mut self.durable.devices.reconciler, &mut self.durable.devices.has_problems);
        let earlier = std::mem::replace(&mut reconciler.disruptions, disruptions);
        if earlier != disruptions || counts_differ {
            reconciler.request_check(now);
        }
        let (suspect_until, resends_presence) =
            (reconciler.suspect_until.take(), earlier.1 != disruptions.1);
        let compares = is_heartbeat || suspect_until.is_some();
        let needs_review = *has_problems || config.devices.silent_alert_seconds > 0;
        if compares || needs_review && reconciler.review_at <= now {
            *has_problems = false;
            reconciler.review_at =
                now.plus(self.connections.slot_count() as u64 / REVIEWED_PER_MILLI);
            reconciler.scan =
                Some(ConnectionScan { next_slot: 0, compares, suspect_until, resends_presence });
        }
        if is_heartbeat {
            reconciler.heartbeat_at = now.plus(HEARTBEAT_MILLIS);
            self.durable.devices.refusals_in_batch = 0;
            self.propose_device_batch(Vec::new());
        }
    }

    fn scan_device_connections(&mut self, now: Millis, outdated: &mut Vec<SessionSlot>) {
        let Some(mut scan) = self.durable.devices.reconciler.scan.take() else { return };
        let (end, earlier) = (self.connections.slot_count(), self.durable.devices.pending.len());
        let step_end = end.min(scan.next_slot + STEP_SLOTS);
        while scan.next_slot < step_end
            && self.durable.devices.pending.len() < earlier + REPORTS_MAX
        {
            let slot = scan.next_slot as ConnectionSlot;
            scan.next_slot += 1;
            if scan.compares
                && let Some((report, is_missing)) = self.outdated_entry(slot, scan.suspect_until)
            {
                self.durable.devices.pending.push(report);

                if let Some(until) = scan.suspect_until.filter(|_| is_missing) {
                    // Scans repeat until one finds no difference.
                    self.durable.devices.reconciler.request_check(until);
                }
            }
            self.review_activity(now, slot);
            if scan.resends_presence {
                outdated.extend(self.connections.at(slot).and_then(|it| it.session));
            }
        }
        self.durable.devices.reconciler.scan = Some(scan).filter(|it| it.next_slot < end);
    }

    /// Reports that a connected device has recovered, has become silent, or publishes again.
    fn review_activity(&mut self, now: Millis, slot: ConnectionSlot) -> Option<()> {
        let connection = self.connections.at(slot).filter(|it| it.is_open())?;
        let (slot, settled) = (connection.session?, Millis(now.0.saturating_sub(CHECK_MILLIS)));
        if self.durable.devices.activity.of(slot).problem.is_some() {
            self.durable.devices.has_problems |= !self.report_recovery(now, slot, settled);
        }
        let seconds = Some(self.config.devices.silent_alert_seconds).filter(|it| *it > 0)?;
        let is_quiet =
            |since: Option<Millis>| since.is_none_or(|it| it.plus_seconds(seconds) <= now);
        let activity = self.durable.devices.activity.get(slot).filter(|it| !it.has_assigned_id)?;
        let published_at = activity.published_at();
        if activity.has_no_alert && !is_quiet(published_at) {
            return None;
        }
        let (client_id, username) = registered_names(self.sessions.get(slot)?)?;
        let entry =
            self.durable.store()?.devices().registration(client_id.as_str(), username.as_deref());
        let entry = entry
            .filter(|it| it.is_live && it.connection.connected_at == connection.connected_at)?;
        let is_silent = is_quiet(published_at.max(Some(entry.silent_from)));
        self.durable.devices.activity.of(slot).has_no_alert = !is_silent && !entry.is_silent;
        // The worker of its previous connection may not have reported yet.
        if is_silent != entry.is_silent && (!is_silent || connection.connected_at <= settled) {
            self.report_published(slot, connection.connected_at);
        }
        None
    }

    /// A report for a connection whose entry is outdated, and whether the registry lacks it.
    fn outdated_entry(
        &self,
        slot: ConnectionSlot,
        suspect_until: Option<Millis>,
    ) -> Option<(DeviceReport, bool)> {
        let (state, session, connection) = self.device_info(self.connections.at(slot)?.id)?;
        let is_suspect = suspect_until.is_some_and(|until| connection.connected_at <= until);
        let is_behind = |seen: Millis| {
            connection.silence_max().is_none()
                && state.last_received.since(seen) >= LAST_SEEN_MILLIS
        };
        if !is_suspect && !is_behind(connection.connected_at) {
            return None;
        }
        let (last_seen, options) = (state.last_received, None);
        let report =
            device_report(session, DeviceChange::Connected { connection, last_seen, options })?;
        let devices = self.durable.store()?.devices();
        let entry = devices.registration(report.client_id.as_str(), report.username.as_deref());
        let entry = entry.filter(|it| it.is_live && it.connection.order() == connection.order());
        entry.is_none_or(|it| is_behind(it.last_seen)).then_some((report, entry.is_none()))
    }
}

/// Makes a session receive the current presence again. False if it does not subscribe to it.
pub(super) fn restart_presence_lookups(sessions: &mut Sessions, slot: SessionSlot) -> bool {
    let Some(session) = sessions.get_mut(slot) else { return false };
    let watching = session.subscriptions.iter().filter(|it| is_presence_filter(&it.filter));
    let cursors = Vec::from_iter(watching.cloned().map(RetainedCursor::new));
    if cursors.is_empty() {
        return false;
    }
    session.retained_cursors.retain(|it| !is_presence_filter(&it.filter));
    session.retained_cursors.extend(cursors);
    true
}
