//! Messages on their way to the far side. They stay in the feed until it has them.

use std::collections::VecDeque;

use broker_core::feed::Queued;
use broker_core::types::Millis;
use mqtt_client::{Ack, AckKind, PacketId, QoS, ReasonCode};

use super::arrivals::Receipt;
use super::{HELD_BYTES_MAX, Halt, OUT, RETRY_MILLISECONDS, Relay};
use crate::DIRECT;
use crate::profile::{self, WINDOW_MAX};

/// The Packet Identifiers in use: enough for a window and for all subscriptions.
const PACKET_IDS: u16 = 2048;
/// No PUBLISH is added to this much unwritten output.
const OUTPUT_BYTES_MAX: usize = 256 << 10;
/// After so many failures a message travels alone, so that the next failure is its own.
const FAILURES_IN_COMPANY: u8 = 2;
/// After so many failures a message is a dead letter.
const FAILURES_MAX: u8 = 5;

pub(super) struct Outgoing {
    pub(super) queued: Queued,
    pub(super) topic: String,
    pub(super) qos: QoS,
    /// Whether the bridge made the message. It is not in the feed then.
    pub(super) is_notification: bool,
    /// The identifier of an exchange that has begun.
    pub(super) packet_id: Option<PacketId>,
    is_released: bool,
    failures: u8,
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
            failures: 0,
        }
    }

    fn is_suspect(&self) -> bool {
        self.failures >= FAILURES_IN_COMPANY
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    waiting: VecDeque<Outgoing>,
    in_flight: VecDeque<Outgoing>,
    bytes: usize,
    pub(super) free_ids: VecDeque<PacketId>,
    /// Whether the far side may hold messages of QoS 2 under free identifiers, from an earlier run.
    /// It would take a new message with such an identifier for a duplicate, and drop it.
    has_stale_ids: bool,
    /// The unanswered PUBRELs that free those identifiers.
    releasing: usize,
    pub(super) paused_until: Millis,
    /// Why the far side refused the last message for now.
    pub(super) refusal: Option<ReasonCode>,
}

impl Outbox {
    /// How many messages and bytes may be read from the feed. Reads are large, and so rare.
    pub(super) fn room(&self) -> Option<(usize, usize)> {
        let window = usize::from(WINDOW_MAX);
        (self.waiting.len() < window && self.bytes < HELD_BYTES_MAX)
            .then(|| (window, HELD_BYTES_MAX - self.bytes))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && !self.awaits_answer()
    }

    pub(super) fn awaits_answer(&self) -> bool {
        !self.in_flight.is_empty() || self.releasing > 0
    }

    pub(super) fn push(&mut self, item: Outgoing) {
        self.bytes += item.queued.message.bytes();
        self.waiting.push_back(item);
    }

    /// Queues a notification before all messages that were never sent.
    pub(super) fn announce(&mut self, item: Outgoing) {
        if !self.waiting.iter().any(|item| item.is_notification && item.packet_id.is_none()) {
            self.bytes += item.queued.message.bytes();
            let at = self.waiting.iter().take_while(|item| item.packet_id.is_some()).count();
            self.waiting.insert(at, Outgoing { is_notification: true, ..item });
        }
    }

    /// The far side does not have the session of the last connection. It may have another.
    pub(super) fn forget_session(&mut self, has_other: bool) {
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

    /// The next message, if its turn has come.
    fn next(&mut self, limits: &profile::Limits, out: &mut Vec<u8>) -> Option<Outgoing> {
        let item = self.waiting.front_mut()?;
        item.qos = item.qos.min(limits.qos_max);
        if item.qos == QoS::ExactlyOnce && item.packet_id.is_none() && self.has_stale_ids {
            self.release_stale_ids(out);
            return None;
        }
        let is_careful = item.is_suspect()
            || self.refusal.is_some()
            || self.in_flight.front().is_some_and(Outgoing::is_suspect);
        let window = if is_careful { 1 } else { limits.window(item.qos) };
        let has_id = item.packet_id.is_some() || !self.free_ids.is_empty();
        let may_go = has_id && self.releasing == 0 && self.in_flight.len() < window;
        self.waiting.pop_front_if(|_| may_go)
    }

    /// Sends PUBREL for each identifier that no exchange of QoS 2 has. It waits for the open
    /// exchanges first, since those of QoS 1 may be using stale identifiers.
    fn release_stale_ids(&mut self, out: &mut Vec<u8>) {
        if self.awaits_answer() {
            return;
        }
        let of_qos_1 = self.waiting.iter_mut().filter(|item| item.qos != QoS::ExactlyOnce);
        self.free_ids.extend(of_qos_1.filter_map(|item| item.packet_id.take()));
        self.free_ids.iter().for_each(|&id| Ack::new(AckKind::PubRel, id).encode(out));
        (self.releasing, self.has_stale_ids) = (self.free_ids.len(), false);
    }
}

impl Relay<'_> {
    /// Appends as many messages as the far side takes now.
    pub(super) fn send(&mut self, now: Millis, out: &mut Vec<u8>) {
        while out.len() < OUTPUT_BYTES_MAX
            && self.outbox.paused_until <= now
            && let Some(mut item) = self.outbox.next(&self.far.limits, out)
        {
            if let Some(id) = item.packet_id.filter(|_| item.is_released) {
                Ack::new(AckKind::PubRel, id).encode(out);
                self.outbox.in_flight.push_back(item);
                continue;
            }
            let id = item.packet_id.or(self.outbox.free_ids.front().copied());
            let (id, start) = (id.filter(|_| item.qos != QoS::AtMostOnce), out.len());
            let outcome = self.encode(now, &item, id, out);
            if outcome.is_ok() {
                let gap = profile::gap(self.bridge.spec.remote.profile, out.len() - start);
                self.outbox.paused_until = now.plus(gap);
            }
            if outcome.is_ok() && id.is_some() {
                item.packet_id = item.packet_id.or_else(|| self.outbox.free_ids.pop_front());
                self.outbox.in_flight.push_back(item);
            } else {
                self.finish(item, outcome);
            }
        }
    }

    /// Applies a PUBACK, PUBREC or PUBCOMP.
    pub(super) fn answered(&mut self, now: Millis, ack: Ack, out: &mut Vec<u8>) {
        let outbox = &mut self.outbox;
        let found = outbox.in_flight.iter().position(|item| item.packet_id == Some(ack.packet_id));
        let Some(at) = found else {
            if ack.kind == AckKind::PubComp {
                outbox.releasing = outbox.releasing.saturating_sub(1);
            }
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
        match ack.reason {
            reason if item.is_released || !reason.is_error() => return self.finish(item, Ok(())),
            ReasonCode::QuotaExceeded => {}
            // Dunlin answers so while it has no quorum. Others may mean the message itself.
            ReasonCode::ImplementationSpecificError if self.far.is_dunlin => {}
            ReasonCode::UnspecifiedError
            | ReasonCode::ImplementationSpecificError
            | ReasonCode::PacketIdentifierInUse => item.failures += 1,
            _ => item.failures = FAILURES_MAX,
        }
        if item.failures >= FAILURES_MAX || item.is_notification {
            let reason = format!("the far side refused the message: {:?}", ack.reason);
            return self.finish(item, Err(Halt::Refuse(reason)));
        }
        (outbox.refusal, outbox.paused_until) = (Some(ack.reason), now.plus(RETRY_MILLISECONDS));
        let older =
            outbox.waiting.iter().take_while(|other| other.queued.number < item.queued.number);
        outbox.waiting.insert(older.count(), item);
        self.counts.retries += 1;
    }

    /// Takes back what was in flight when the connection ended. `blame` is the cause, if a message
    /// may be behind it: closing is the only way to refuse one in MQTT 3.
    pub(super) fn recall(&mut self, blame: Option<&str>) {
        self.outbox.has_stale_ids |= std::mem::take(&mut self.outbox.releasing) > 0;
        while let Some(mut item) = self.outbox.in_flight.pop_back() {
            item.failures += u8::from(blame.is_some());
            match blame {
                Some(cause) if item.failures >= FAILURES_MAX => {
                    let reason = format!(
                        "the connection ended {FAILURES_MAX} times at this message: {cause}"
                    );
                    self.finish(item, Err(Halt::Refuse(reason)));
                }
                _ => self.outbox.waiting.push_front(item),
            }
        }
    }

    fn finish(&mut self, item: Outgoing, outcome: Result<(), Halt>) {
        self.outbox.bytes -= item.queued.message.bytes();
        self.outbox.free_ids.extend(item.packet_id);
        self.outbox.has_stale_ids |= item.packet_id.is_some() && item.qos == QoS::ExactlyOnce;
        if !item.is_notification {
            self.settle(item.queued, outcome);
        } else if outcome.is_err() && item.packet_id.is_some() {
            // The far side closes the connection at each notification.
            self.remote_notification_topic = None;
        }
    }

    /// Lets a message leave the feed. A refused one leaves when its dead letter is stored.
    pub(super) fn settle(&mut self, queued: Queued, outcome: Result<(), Halt>) {
        match outcome {
            Ok(()) => self.counts.sent += 1,
            Err(Halt::Skip) => self.counts.skipped += 1,
            Err(Halt::Refuse(reason)) => {
                let action =
                    if queued.stamp.note.as_deref() == Some(DIRECT) { DIRECT } else { OUT };
                return self.bury(Receipt::Feed(queued.number), queued, action, reason);
            }
        }
        self.settled.push(queued.number);
    }
}
