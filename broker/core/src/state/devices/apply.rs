//! Applies operations to the device registry. Deterministic.
//!
//! Reports from different workers may be committed in any order. Claims order a client ID's
//! connections, so a late report never hides a newer connection.

use std::sync::atomic::Ordering;

use broker_admin_api::RefusalKind;

use super::entry::{Activity, Alert, Entry, Refusal};
use super::{
    AlertDelays, ConnectOptions, ConnectionInfo, DeviceChange, DeviceLimits, DeviceOperation,
    DeviceReport,
};
use crate::cluster_state::Feature;
use crate::loss_reason::LossReason;
use crate::state::apply_cost::CHANGE;
use crate::state::{Applier, BatchOrigin, OperationOutcome, SessionHolder};
use crate::types::Millis;

/// For this long, a current refusal is not replaced by one with a lower priority.
const PRECEDENCE_MILLIS: u64 = 3_600_000;

/// Evictions per report. A large entry may displace several small ones.
const EVICTIONS_MAX: usize = 8;

/// Disconnect reasons that no worker reports.
const BROKER_DOWN: &str = "broker_down";
const TAKEN_OVER: &str = "takenover";
const KICKED: &str = "kicked";

/// A connection to register.
#[derive(Clone, Copy)]
struct Arrival<'a> {
    report: &'a DeviceReport,
    owner: u64,
    delays: AlertDelays,
    connection: ConnectionInfo,
    last_seen: Millis,
    options: Option<ConnectOptions>,
}

impl Applier<'_> {
    pub(in crate::state) fn change_devices(
        &mut self,
        operation: DeviceOperation,
    ) -> OperationOutcome {
        let mut is_hidden = false;
        match operation {
            DeviceOperation::Report { worker, limits, reports } => {
                is_hidden = !self.apply_reports(worker, limits, AlertDelays::default(), &reports);
            }
            DeviceOperation::ReportWithAlerts { worker, limits, delays, reports } => {
                is_hidden = !self.apply_reports(worker, limits, delays, &reports);
            }
            DeviceOperation::Forget(client_ids) => {
                for client_id in client_ids {
                    self.mark_offline(client_id.as_str(), KICKED, self.now, None);
                    self.store.devices.lock().remove(client_id.as_str().as_bytes());
                }
            }
            DeviceOperation::ForgetRefusals(client_ids) => {
                let mut table = self.store.devices.lock();
                for client_id in client_ids {
                    let packed = table.get(client_id.as_str()).cloned();
                    if let Some(entry) = packed.as_ref().and_then(|it| it.entry()) {
                        table.put(&Entry { refusal: None, ..entry });
                    }
                }
            }
        }
        self.store.devices.lock().prune_owners();
        if is_hidden { OperationOutcome::Stale } else { OperationOutcome::Done }
    }

    /// Returns false if a newer connection hides a reported one.
    fn apply_reports(
        &mut self,
        worker: u8,
        limits: DeviceLimits,
        delays: AlertDelays,
        reports: &[DeviceReport],
    ) -> bool {
        let BatchOrigin { node, start, .. } = self.origin;
        let mut table = self.store.devices.lock();
        table.head.limits = limits;
        let owner = table.register_owner(SessionHolder { node, start, worker }, self.now);
        drop(table);
        let mut is_visible = true;
        for report in reports {
            is_visible &= self.apply_report(report, owner, delays);
            self.bookkeeping.work.total += CHANGE;
            let mut table = self.store.devices.lock();
            let _ = (0..EVICTIONS_MAX).all(|_| table.evict(self.now));
        }
        is_visible
    }

    fn apply_report(&mut self, report: &DeviceReport, owner: u64, delays: AlertDelays) -> bool {
        let client_id = report.client_id.as_str();
        let packed = self.store.devices.lock().get(client_id).cloned();
        let known = packed.as_ref().and_then(|it| it.entry());
        let own = known.filter(|it| it.username == report.username.as_deref());
        match report.change {
            DeviceChange::Connected { connection, last_seen, options } => {
                return self.mark_online(
                    Arrival { report, owner, delays, connection, last_seen, options },
                    known,
                );
            }
            DeviceChange::Disconnected {
                connection,
                last_seen,
                at,
                ref reason,
                may_be_unknown,
            } => {
                let order = known.map(|it| connection.order().cmp(&it.connection.order()));
                if order.map_or(may_be_unknown, |it| it.is_gt()) {
                    let options = None;
                    self.mark_online(
                        Arrival { report, owner, delays, connection, last_seen, options },
                        known,
                    );
                } else if order.is_none_or(|it| it.is_lt()) {
                    // The next connection was committed first, and looked like a takeover.
                    if let Some(entry) = known.filter(|it| {
                        it.disconnect == Some((it.connection.connected_at, TAKEN_OVER))
                    }) {
                        let disconnect = Some((at, reason.as_str()));
                        self.store.devices.lock().put(&Entry { disconnect, ..entry });
                    }
                    return true;
                }
                self.mark_offline(client_id, reason, at, Some((last_seen, report)));
            }
            DeviceChange::Refused { at, kind, ref topic, ref rule } => {
                self.record_refusal(own, at, LossReason::of_kind(kind), topic.as_deref(), rule);
            }
            DeviceChange::Lost { at, reason, ref topic, ref rule } => {
                self.record_refusal(own, at, reason, topic.as_deref(), rule);
            }
            DeviceChange::Recovered { reason, until } => {
                if let Some(mut entry) = own.filter(|it| it.refusal_reason() == Some(reason))
                    && entry.refusal.is_some_and(|it| it.at <= until)
                {
                    entry.activity.has_recovered = true;
                    self.store.devices.lock().put(&entry);
                }
            }
            DeviceChange::Published { connected_at, at } => {
                let Some(mut entry) = own else { return true };
                let is_latest = connected_at == entry.connection.connected_at;
                entry.activity.unreported_until =
                    entry.activity.unreported_until.filter(|_| is_latest);
                entry.activity.silent_from =
                    Some(entry.activity.silent_from.unwrap_or(entry.connection.connected_at))
                        .max(at);
                entry.activity.published_at = entry.activity.published_at.max(at);
                entry.activity.delays = delays;
                // An earlier connection does not know whether the device is silent now.
                self.put_with_alerts(entry, is_latest);
            }
        }
        true
    }

    fn record_refusal(
        &mut self,
        entry: Option<Entry<'_>>,
        at: Option<Millis>,
        reason: LossReason,
        topic: Option<&str>,
        rule: &str,
    ) {
        let Some(mut entry) = entry else { return };
        if let Some((last, since)) =
            entry.refusal_reason().zip(entry.refusal.map(|it| self.now.since(it.at)))
            && entry.has_current_refusal()
        {
            use RefusalKind::{Connect, QueueFull, TakenOver};
            let is_exact = self.store.has_feature(Feature::DeviceActivity);
            // These three kinds can end without a report.
            let may_be_over = is_exact && matches!(last.kind(), Connect | QueueFull | TakenOver);
            let lasts = if may_be_over { PRECEDENCE_MILLIS / 60 } else { PRECEDENCE_MILLIS };
            if last.priority() > reason.priority() && since < lasts {
                return;
            }
        }
        // The brokers' clocks differ slightly.
        let at = at.unwrap_or_else(|| self.now.max(entry.connection.connected_at));
        let kind = reason.kind();
        entry.activity.reason = Some(reason).filter(|it| *it != LossReason::of_kind(kind));
        entry.activity.has_recovered = false;
        let refusal = Some(Refusal { at, kind, topic, rule });
        self.store.devices.lock().put(&Entry { refusal, ..entry });
    }

    /// Stores an entry. Resolves the alerts whose conditions no longer hold and, with `may_fire`,
    /// fires the others.
    fn put_with_alerts(&mut self, mut entry: Entry<'_>, may_fire: bool) {
        for alert in Alert::ALL {
            let is_due = entry.due_at(alert).is_some_and(|at| at <= self.now);
            if entry.activity.firing[alert as usize] != is_due && (may_fire || !is_due) {
                entry.activity.firing[alert as usize] = is_due;
                self.announce_alert(&entry, alert);
            }
        }
        self.store.devices.lock().put(&entry);
    }

    fn mark_online(&mut self, arrival: Arrival<'_>, known: Option<Entry<'_>>) -> bool {
        let Arrival { report, owner, delays, connection, last_seen, options } = arrival;
        let (client_id, username) = (report.client_id.as_str(), report.username.as_deref());
        let is_older = |it: Entry<'_>| {
            connection.claim < it.connection.claim
                && connection.connected_at <= it.connection.connected_at
        };
        // If this connection has outlived the newer one, its worker reports it again.
        if options.is_some() && known.is_some_and(is_older) {
            return false;
        }
        let mut disconnect = known.and_then(|it| it.disconnect);
        let is_takeover = known.is_some_and(|it| it.owner.is_some());
        if let Some(online) = known.filter(|it| it.owner.is_some()) {
            let order = connection.order().cmp(&online.connection.order());
            if order.is_eq() {
                self.store.devices.lock().put(&Entry { owner: Some(owner), last_seen, ..online });
                return true;
            }
            let is_live = self.store.devices.lock().is_live(&online);
            if is_live && order.is_lt() {
                return false;
            }
            let reason = if is_live { TAKEN_OVER } else { BROKER_DOWN };
            self.mark_offline(client_id, reason, connection.connected_at, None);
            disconnect = Some((connection.connected_at, reason));
        }
        let packed = self.store.devices.lock().get(client_id).cloned();
        let known = packed.as_ref().and_then(|it| it.entry());
        let mut table = self.store.devices.lock();
        table.head.sequence += 1;
        // A random client ID does not return, and is not a username.
        let is_regular = known.is_some() || username == Some(client_id);
        // Another user must not see the previous one's topics.
        let refusal = known.filter(|it| it.username == username).and_then(|it| it.refusal);
        let mut activity = Activity { delays, ..known.map(|it| it.activity).unwrap_or_default() };
        if self.store.has_feature(Feature::DeviceActivity) {
            activity.silent_from = known.map(|it| it.silent_from());
            // That worker may have crashed.
            let is_unreported =
                is_takeover && delays.silent > 0 && !activity.firing[Alert::Silent as usize];
            activity.unreported_until = is_unreported.then_some(connection.connected_at);
        }
        let entry = Entry {
            activity,
            client_id,
            username,
            owner: Some(owner),
            is_established: known.is_some_and(|it| it.is_established)
                || is_regular && table.has_capacity(),
            connection,
            last_seen,
            sequence: table.head.sequence,
            disconnect,
            refusal,
        };
        drop(table);
        self.announce_presence(&entry, options, options.and(report.event_fields.as_deref()));
        self.put_with_alerts(entry, false);
        true
    }

    /// Does nothing unless the device is online.
    fn mark_offline(
        &mut self,
        client_id: &str,
        reason: &str,
        at: Millis,
        reported: Option<(Millis, &DeviceReport)>,
    ) {
        let mut table = self.store.devices.lock();
        let packed = table.get(client_id).cloned();
        let online = packed.as_ref().and_then(|it| it.entry()).filter(|it| it.owner.is_some());
        let Some(online) = online else { return };
        table.head.sequence += 1;
        let last_seen = reported.map_or_else(|| table.last_seen(&online).min(at), |(seen, _)| seen);
        let mut entry = Entry {
            owner: None,
            last_seen,
            sequence: table.head.sequence,
            disconnect: Some((at, reason)),
            ..online
        };
        // Its worker has taken the time of its last message with it.
        if reason == BROKER_DOWN
            && self.store.has_feature(Feature::DeviceActivity)
            && !entry.activity.firing[Alert::Silent as usize]
        {
            entry.activity.silent_from = Some(at);
        }
        if entry.connection.has_assigned_id() {
            // The ID does not return, so only the last connection of each user is kept.
            let key = format!("(assigned to {})", entry.username.unwrap_or("anonymous"));
            table.remove(client_id.as_bytes());
            // An erasure is the only kick that no worker reports.
            if reason != KICKED || reported.is_some() {
                table.put(&Entry { client_id: &key, ..entry });
            }
        } else {
            table.put(&entry);
        }
        drop(table);
        self.announce_presence(
            &entry,
            None,
            reported.and_then(|(_, it)| it.event_fields.as_deref()),
        );
    }

    /// Schedules the disconnect of these workers' devices.
    pub(in crate::state) fn fail_devices(&self, is_match: impl Fn(&SessionHolder) -> bool) {
        if self.store.devices.lock().mark_failed(is_match) {
            self.store.devices.failures.fetch_add(1, Ordering::Release);
        }
    }

    /// Takes a batch of failed workers' devices offline, fires due alerts, and removes old entries.
    pub(in crate::state) fn expire_devices(&mut self) {
        let end = self.bookkeeping.work.total + self.store.batch_budget() / 2;
        while self.bookkeeping.work.total < end {
            let table = self.store.devices.lock();
            let alert = table.next_alert().filter(|it| it.0 <= self.now).map(|it| it.1);
            let due = table.next_orphan().or(alert).cloned();
            drop(table);
            match due.as_ref().and_then(|it| it.entry()) {
                Some(entry) if entry.owner.is_none() => self.put_with_alerts(entry, true),
                Some(entry) => self.mark_offline(entry.client_id, BROKER_DOWN, self.now, None),
                None if self.store.devices.lock().evict(self.now) => {}
                None => break,
            }
            self.bookkeeping.work.total += CHANGE;
        }
        self.store.devices.lock().prune_owners();
    }
}
