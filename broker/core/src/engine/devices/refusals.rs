//! Reports refusals to the device registry, at a bounded rate.

use std::sync::Arc;

use broker_admin_api::RefusalKind;
use broker_policy::Action;

use super::{DeviceReporter, device_report};
use crate::codec::ReasonCode;
use crate::connection_history::truncate;
use crate::engine::RejectedClient;
use crate::engine::split_borrows::Devices;
use crate::session::{Session, SessionSlot};
use crate::state::{DeviceChange, DeviceReport};
use crate::types::{ClientId, ConnectionId, Millis};

/// Refusals per batch. Over the limit, a device's next refusal is reported instead.
const BATCH_MAX: usize = 256;
/// The interval between reports of a device's rejected connections.
const REPEAT_MILLIS: u64 = 60_000;

/// Limits each session to one report of each kind per minute and connection.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The reported kinds as bits, by session slot.
    reported: Vec<u16>,
    in_batch: usize,
}

impl Throttle {
    pub(super) fn reset(&mut self, slot: SessionSlot) {
        if let Some(kinds) = self.reported.get_mut(slot as usize) {
            *kinds = 0;
        }
    }

    pub(super) fn next_minute(&mut self) {
        self.reported.clear();
        self.next_batch();
    }

    pub(super) const fn next_batch(&mut self) {
        self.in_batch = 0;
    }

    /// Strangers and healthy fleets can cause these kinds, so they get only half of a batch.
    const fn has_capacity(&self, kind: RefusalKind) -> bool {
        let is_common = matches!(kind, RefusalKind::Connect | RefusalKind::NoSubscribers);
        self.in_batch < if is_common { BATCH_MAX / 2 } else { BATCH_MAX }
    }

    #[inline]
    fn allows(&self, slot: SessionSlot, kind: RefusalKind) -> bool {
        self.reported.get(slot as usize).is_none_or(|kinds| kinds & (1 << kind as u16) == 0)
            && self.has_capacity(kind)
    }

    fn mark_reported(&mut self, slot: SessionSlot, kind: RefusalKind) {
        self.reported.resize(self.reported.len().max(slot as usize + 1), 0);
        self.reported[slot as usize] |= 1 << kind as u16;
    }
}

fn refusal_change(
    at: Option<Millis>,
    kind: RefusalKind,
    topic: Option<&str>,
    rule: &str,
) -> DeviceChange {
    let (topic, rule) = (topic.map(|it| truncate(it).to_owned()), truncate(rule).to_owned());
    DeviceChange::Refused { at, kind, topic, rule }
}

impl DeviceReporter {
    fn push_refusal(&mut self, report: DeviceReport) {
        self.refusals.in_batch += 1;
        self.pending.push(report);
    }
}

impl Devices<'_> {
    /// Reports a refusal of a session. `rule` must not reveal a payload.
    #[inline]
    pub(in crate::engine) fn report_refusal(
        &mut self,
        slot: SessionSlot,
        kind: RefusalKind,
        topic: Option<&str>,
        rule: impl FnOnce(&Session) -> String,
    ) {
        if self.durable.device_registry(self.config).is_some_and(|it| !it.is_disk_low())
            && self.durable.devices.refusals.allows(slot, kind)
            && let Some(session) = self.sessions.get(slot)
        {
            self.durable.devices.refusals.mark_reported(slot, kind);
            let is_delivery = matches!(kind, RefusalKind::Receive | RefusalKind::QueueFull);
            let at = self
                .connections
                .of_session(session)
                .filter(|_| !is_delivery)
                .map(|it| it.last_received);
            if let Some(report) =
                device_report(session, refusal_change(at, kind, topic, &rule(session)))
            {
                self.durable.devices.push_refusal(report);
            }
        }
    }

    /// Reports a message that exceeds the session's Maximum Packet Size.
    #[cold]
    pub(in crate::engine) fn report_too_large(&mut self, slot: SessionSlot, topic: &str) {
        let rule = |_: &_| "the message exceeds the client's Maximum Packet Size".to_owned();
        self.report_refusal(slot, RefusalKind::PacketSize, Some(topic), rule);
    }

    /// Reports an authorisation failure, with the deciding ACL.
    #[cold]
    pub(in crate::engine) fn report_denied(
        &mut self,
        slot: SessionSlot,
        action: Action,
        topic: &str,
    ) {
        let kind = match action {
            Action::Publish => RefusalKind::Publish,
            Action::Receive => RefusalKind::Receive,
            _ => RefusalKind::Subscribe,
        };
        self.report_refusal(slot, kind, Some(topic), |session| {
            let explanation = session.authorizer.explain(action, topic);
            // The topic is reserved, or an identity provider has decided.
            if explanation.is_allowed { String::new() } else { explanation.to_string() }
        });
    }

    /// Reports a rejected connection, if it claims to be a registered device with that device's user.
    pub(in crate::engine) fn report_rejected(
        &mut self,
        now: Millis,
        who: RejectedClient<'_>,
        reason: &str,
    ) {
        let kind = RefusalKind::Connect;
        if let Some(store) = self.durable.device_registry(self.config).filter(|it| !it.is_disk_low())
            && self.durable.devices.refusals.has_capacity(kind)
            // A failed TLS handshake reveals only the certificate's name.
            && let Some(client_id) = who.client_id.or(who.username)
            && let Some(entry) = store.devices().registration(client_id, who.username)
            && entry.refusal.is_none_or(|(last, at)| {
                last != kind || at < entry.connection.connected_at || now.since(at) >= REPEAT_MILLIS
            })
        {
            let (client_id, username) = (ClientId::new(client_id), who.username.map(Arc::from));
            let change = refusal_change(Some(now), kind, None, reason);
            let report = DeviceReport { client_id, username, change, event_fields: None };
            self.durable.devices.push_refusal(report);
        }
    }

    /// Reports the error for which the broker closes a connection.
    pub(in crate::engine) fn report_fault(
        &mut self,
        id: ConnectionId,
        code: ReasonCode,
        text: &str,
    ) {
        let kind = match code {
            ReasonCode::PacketTooLarge => RefusalKind::PacketSize,
            ReasonCode::QuotaExceeded | ReasonCode::MessageRateTooHigh => RefusalKind::Quota,
            // Rebalancing and draining are no fault of the device.
            ReasonCode::UseAnotherServer | ReasonCode::ServerMoved => return,
            _ => RefusalKind::Closed,
        };
        if let Some(slot) = self.connections.get(id).and_then(|it| it.session) {
            self.report_refusal(slot, kind, None, |_| text.to_owned());
        }
    }

    /// Reports a durable session whose full queue has started to drop messages.
    pub(in crate::engine) fn report_queue_overflow(&mut self, client_id: &ClientId) {
        let kind = RefusalKind::QueueFull;
        if let Some(store) =
            self.durable.device_registry(self.config).filter(|it| !it.is_disk_low())
            && self.durable.devices.refusals.has_capacity(kind)
            && let Some(device) = store.device(client_id.as_str())
        {
            let (client_id, username) = (client_id.clone(), device.username.map(Arc::from));
            let change = refusal_change(None, kind, None, "");
            let report = DeviceReport { client_id, username, change, event_fields: None };
            self.durable.devices.push_refusal(report);
        }
    }
}
