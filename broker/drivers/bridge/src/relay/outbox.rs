//! The bridge's outbound queue. Messages stay in the feed until the remote broker accepts them.

use std::collections::VecDeque;

use broker_core::feed::Queued;
use broker_core::poison_message::PoisonDetector;
use broker_core::types::Millis;
use mqtt_client::{Ack, AckKind, PacketId, QoS, ReasonCode};

use super::inbound::Receipt;
use super::resync::is_retained_copy;
use super::{HELD_BYTES_MAX, NotForwarded, OUT, RETRY_MILLISECONDS, Relay};
use crate::DIRECT;
use crate::remote_limits::{self, WINDOW_MAX};

/// The Packet Identifiers in use: enough for a window and for all subscriptions.
const PACKET_IDS: u16 = 2048;
/// No PUBLISH is appended once the output buffer reaches this size.
const OUTPUT_BYTES_MAX: usize = 256 << 10;
/// After this many failures a message is sent alone, so the next failure is attributable to it.
const FAILURES_IN_COMPANY: u8 = 2;
/// Isolated failures that identify a poison message, if another message succeeded in between.
const TRIES: u8 = 3;
/// The same threshold for deterministic rejections.
const FIRM_TRIES: u8 = 2;

pub(super) struct Outgoing {
    pub(super) queued: Queued,
    pub(super) topic: String,
    pub(super) qos: QoS,
    /// Whether the bridge generated the message, in which case it is not in the feed.
    pub(super) is_notification: bool,
    /// Set once the exchange has started.
    pub(super) packet_id: Option<PacketId>,
    is_released: bool,
    /// How often the connection closed while the message was in flight.
    disconnects: u8,
    detector: PoisonDetector,
}

impl Outgoing {
    pub(super) fn new(queued: Queued, topic: String, qos: QoS) -> Self {
        Self {
            queued,
            topic,
            qos,
            is_notification: false,
            packet_id: None,
            is_released: false,
            disconnects: 0,
            detector: PoisonDetector::default(),
        }
    }

    fn must_send_alone(&self) -> bool {
        self.disconnects >= FAILURES_IN_COMPANY || self.is_poison_suspect()
    }

    fn is_poison_suspect(&self) -> bool {
        self.detector.failures() > 0
    }

    fn can_be_probe(&self) -> bool {
        !self.is_poison_suspect() && !self.is_notification
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    waiting: VecDeque<Outgoing>,
    in_flight: VecDeque<Outgoing>,
    bytes: usize,
    pub(super) free_ids: VecDeque<PacketId>,
    /// Whether the remote broker may still hold QoS 2 packet identifiers from an earlier run. It
    /// would drop a new message with such an identifier as a duplicate.
    has_stale_ids: bool,
    /// The unanswered PUBRELs that free those identifiers.
    releasing: usize,
    pub(super) paused_until: Millis,
    /// The reason code of the last temporary rejection.
    pub(super) refusal: Option<ReasonCode>,
    /// The number of messages that the remote broker has acknowledged.
    acked_count: u64,
    /// Failures of the oldest suspected poison message since it was last overtaken.
    head_failures: u8,
}

impl Outbox {
    /// How many messages and bytes may be read from the feed. Reads are large and infrequent.
    pub(super) fn read_capacity(&self) -> Option<(usize, usize)> {
        let window = usize::from(WINDOW_MAX);
        (self.waiting.len() < window && self.bytes < HELD_BYTES_MAX)
            .then(|| (window, HELD_BYTES_MAX - self.bytes))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && !self.awaits_ack()
    }

    pub(super) fn awaits_ack(&self) -> bool {
        !self.in_flight.is_empty() || self.releasing > 0
    }

    pub(super) fn push(&mut self, item: Outgoing) {
        self.bytes += item.queued.message.bytes();
        self.waiting.push_back(item);
    }

    /// Queues a notification before all messages that were never sent.
    pub(super) fn push_notification(&mut self, item: Outgoing) {
        let is_same = |other: &Outgoing| {
            other.is_notification && other.packet_id.is_none() && other.topic == item.topic
        };
        if !self.waiting.iter().any(is_same) {
            self.bytes += item.queued.message.bytes();
            let at = self.waiting.iter().take_while(|item| item.packet_id.is_some()).count();
            self.waiting.insert(at, Outgoing { is_notification: true, ..item });
        }
    }

    /// Handles the loss of the previous remote session. The remote broker may have a different one.
    pub(super) fn on_session_lost(&mut self, has_other: bool) {
        self.has_stale_ids = has_other;
        let mut is_free = vec![true; usize::from(PACKET_IDS) + 1];
        for item in &mut self.waiting {
            item.is_released = false;
            item.packet_id = item.packet_id.filter(|_| !has_other);
            is_free[usize::from(item.packet_id.map_or(0, PacketId::get))] = false;
        }
        let free = (1..=PACKET_IDS).filter(|&id| is_free[usize::from(id)]);
        self.free_ids = free.filter_map(PacketId::new).collect();
    }

    /// Returns the next message, if it may be sent now.
    fn next_to_send(
        &mut self,
        limits: &remote_limits::Limits,
        out: &mut Vec<u8>,
    ) -> Option<Outgoing> {
        let at = self.probe_index().unwrap_or(0);
        let item = self.waiting.get_mut(at)?;
        item.qos = item.qos.min(limits.qos_max);
        if item.qos == QoS::ExactlyOnce && item.packet_id.is_none() && self.has_stale_ids {
            self.release_stale_ids(out);
            return None;
        }
        let is_careful = item.must_send_alone()
            || at > 0
            || self.refusal.is_some()
            || self.in_flight.front().is_some_and(Outgoing::must_send_alone);
        let window = if is_careful { 1 } else { limits.in_flight_max(item.qos) };
        let has_id = item.packet_id.is_some() || !self.free_ids.is_empty();
        let may_go = has_id && self.releasing == 0 && self.in_flight.len() < window;
        let mut item = may_go.then(|| self.waiting.remove(at)).flatten()?;
        if at > 0 {
            // Attribute the next disconnection to this message.
            item.disconnects = item.disconnects.max(FAILURES_IN_COMPANY);
            // QoS 0 is not acknowledged, so keep looking for a probe.
            self.head_failures *= u8::from(item.qos == QoS::AtMostOnce);
        }
        Some(item)
    }

    /// The index of a probe: a message that overtakes the suspects to test the remote broker. The
    /// oldest suspect gets two attempts per probe, so that it is likely to be first after a
    /// recovery.
    fn probe_index(&self) -> Option<usize> {
        let is_due = self.head_failures >= TRIES - 1
            && self.waiting.front()?.detector.needs_other_success(self.acked_count);
        is_due.then(|| self.waiting.iter().position(Outgoing::can_be_probe))?
    }

    /// Whether the outbox is full and no message can serve as a probe. One message is in flight.
    fn is_full_of_suspects(&self) -> bool {
        let is_full = self.waiting.len() + 1 >= WINDOW_MAX.into() || self.bytes >= HELD_BYTES_MAX;
        is_full && self.in_flight.is_empty() && !self.waiting.iter().any(Outgoing::can_be_probe)
    }

    /// Attributes a failure to the message. Returns whether it is a confirmed poison message.
    fn record_failure(&mut self, item: &mut Outgoing, tries: u8) -> bool {
        let is_first = self
            .waiting
            .front()
            .is_none_or(|it| item.queued.number < it.queued.number || !it.is_poison_suspect());
        self.head_failures = self.head_failures.saturating_add(is_first.into());
        item.detector.record_failure(self.acked_count);
        // Notifications are expendable and must not block other messages.
        item.detector.is_poison(tries)
            || (item.is_notification && item.detector.failures() >= tries)
    }

    /// Sends PUBREL for every packet identifier not used by a QoS 2 exchange. Waits for open
    /// exchanges first, since QoS 1 exchanges may be using stale identifiers.
    fn release_stale_ids(&mut self, out: &mut Vec<u8>) {
        if self.awaits_ack() {
            return;
        }
        let of_qos_1 = self.waiting.iter_mut().filter(|item| item.qos != QoS::ExactlyOnce);
        self.free_ids.extend(of_qos_1.filter_map(|item| item.packet_id.take()));
        self.free_ids.iter().for_each(|&id| Ack::new(AckKind::PubRel, id).encode(out));
        (self.releasing, self.has_stale_ids) = (self.free_ids.len(), false);
    }
}

impl Relay<'_> {
    /// Appends as many messages as the remote broker's limits allow.
    pub(super) fn send_outbound(&mut self, now: Millis, out: &mut Vec<u8>) {
        while out.len() < OUTPUT_BYTES_MAX
            && self.outbox.paused_until <= now
            && let Some(mut item) = self.outbox.next_to_send(&self.remote.limits, out)
        {
            if self.resync.is_refused(&item.queued) {
                self.finish_outgoing(item, Err(NotForwarded::Skip));
                continue;
            }
            if let Some(id) = item.packet_id.filter(|_| item.is_released) {
                Ack::new(AckKind::PubRel, id).encode(out);
                self.outbox.in_flight.push_back(item);
                continue;
            }
            let id = item.packet_id.or(self.outbox.free_ids.front().copied());
            let (id, start) = (id.filter(|_| item.qos != QoS::AtMostOnce), out.len());
            let outcome = self.encode(now, &item, id, out);
            if outcome.is_ok() {
                let gap = remote_limits::publish_gap_ms(
                    self.bridge.spec.remote.profile,
                    out.len() - start,
                );
                self.outbox.paused_until = now.plus(gap);
            }
            if outcome.is_ok() && id.is_some() {
                item.packet_id = item.packet_id.or_else(|| self.outbox.free_ids.pop_front());
                self.outbox.in_flight.push_back(item);
            } else {
                self.finish_outgoing(item, outcome);
            }
        }
    }

    /// Applies a PUBACK, PUBREC or PUBCOMP.
    pub(super) fn handle_ack(&mut self, now: Millis, ack: Ack, out: &mut Vec<u8>) {
        let outbox = &mut self.outbox;
        let found = outbox.in_flight.iter().position(|item| item.packet_id == Some(ack.packet_id));
        let Some(at) = found else {
            if ack.kind == AckKind::PubComp {
                outbox.releasing = outbox.releasing.saturating_sub(1);
            }
            // The remote broker holds a message from an earlier run until PUBREL.
            ack.reply().into_iter().for_each(|release| release.encode(out));
            return;
        };
        // PUBREC is not enough: Mosquitto passes a message on only at PUBREL.
        if let Some(release) = ack.reply() {
            outbox.in_flight[at].is_released = true;
            return release.encode(out);
        }
        if outbox.in_flight[at].is_released != (ack.kind == AckKind::PubComp) {
            return;
        }
        let Some(mut item) = outbox.in_flight.remove(at) else { return };
        outbox.free_ids.extend(item.packet_id.take());
        outbox.refusal = None;
        let tries = match ack.reason {
            reason if item.is_released || !reason.is_error() => {
                if !item.is_notification {
                    (outbox.acked_count, outbox.head_failures) = (outbox.acked_count + 1, 0);
                }
                return self.finish_outgoing(item, Ok(()));
            }
            _ if item.is_notification => Some(0),
            ReasonCode::TopicNameInvalid
            | ReasonCode::PayloadFormatInvalid
            | ReasonCode::PacketTooLarge => Some(0),
            ReasonCode::QuotaExceeded => None,
            // Dunlin returns this without a quorum. Other brokers may be rejecting the message.
            ReasonCode::ImplementationSpecificError if self.remote.is_dunlin => None,
            ReasonCode::NotAuthorized => Some(FIRM_TRIES),
            _ => Some(TRIES),
        };
        let is_firm = tries == Some(FIRM_TRIES);
        if tries.is_some_and(|tries| tries == 0 || outbox.record_failure(&mut item, tries))
            || is_firm && outbox.is_full_of_suspects()
        {
            let reason = format!("the remote broker refused the message: {:?}", ack.reason);
            return self.finish_outgoing(item, Err(NotForwarded::Refuse(reason)));
        }
        outbox.refusal = Some(ack.reason);
        if is_firm && item.detector.failures() == 1 {
            // Try the next probe immediately.
            outbox.head_failures = TRIES - 1;
        } else {
            outbox.paused_until = now.plus(RETRY_MILLISECONDS);
        }
        let older =
            outbox.waiting.iter().take_while(|other| other.queued.number < item.queued.number);
        outbox.waiting.insert(older.count(), item);
        self.counts.retries += 1;
    }

    /// Requeues in-flight messages after a disconnection. `blame` is the cause if a message may be
    /// responsible: an MQTT 3 broker can reject a message only by disconnecting.
    pub(super) fn requeue_in_flight(&mut self, blame: Option<&str>) {
        self.outbox.has_stale_ids |= std::mem::take(&mut self.outbox.releasing) > 0;
        while let Some(mut item) = self.outbox.in_flight.pop_back() {
            let was_alone = item.must_send_alone();
            item.disconnects = item.disconnects.saturating_add(blame.is_some().into());
            match blame {
                Some(cause) if was_alone && self.outbox.record_failure(&mut item, TRIES) => {
                    let times = item.disconnects;
                    let reason =
                        format!("the connection closed {times} times on this message: {cause}");
                    self.finish_outgoing(item, Err(NotForwarded::Refuse(reason)));
                }
                _ => {
                    let is_overtaken = |other: &&Outgoing| {
                        other.is_poison_suspect() && other.queued.number < item.queued.number
                    };
                    let at = self.outbox.waiting.iter().take_while(is_overtaken).count();
                    self.outbox.waiting.insert(at, item);
                }
            }
        }
    }

    /// Drops messages left from the last connection. A retained message suspected of closing it is
    /// kept until that is confirmed, since every new connection would resend it.
    pub(super) fn drop_outdated(&mut self) {
        for item in std::mem::take(&mut self.outbox.waiting) {
            let is_on_trial = item.disconnects > 0 && is_retained_copy(&item.queued);
            if item.is_notification || is_on_trial || !self.is_outdated(&item.queued) {
                self.outbox.waiting.push_back(item);
            } else {
                self.finish_outgoing(item, Err(NotForwarded::Skip));
            }
        }
    }

    fn finish_outgoing(&mut self, item: Outgoing, outcome: Result<(), NotForwarded>) {
        self.outbox.bytes -= item.queued.message.bytes();
        self.outbox.free_ids.extend(item.packet_id);
        self.outbox.has_stale_ids |= item.packet_id.is_some() && item.qos == QoS::ExactlyOnce;
        if !item.is_notification {
            self.release_from_feed(item.queued, outcome);
        } else if outcome.is_err() && item.packet_id.is_some() {
            // The remote broker disconnects on every notification.
            self.remote_notification_topic.take_if(|topic| *topic == item.topic);
            self.forwarded_state.take_if(|(topic, _)| *topic == item.topic);
        }
    }

    /// Releases a message from the feed; if rejected, only after its dead letter is stored.
    pub(super) fn release_from_feed(&mut self, queued: Queued, outcome: Result<(), NotForwarded>) {
        self.resync.record_outcome(&queued, matches!(outcome, Err(NotForwarded::Refuse(_))));
        match outcome {
            Ok(()) => self.counts.sent += 1,
            Err(NotForwarded::Skip) => self.counts.skipped += 1,
            Err(NotForwarded::Refuse(reason)) => {
                let action =
                    if queued.stamp.note.as_deref() == Some(DIRECT) { DIRECT } else { OUT };
                return self.dead_letter(Receipt::Feed(queued.number), queued, action, reason);
            }
        }
        self.settled.push(queued.number);
    }
}
