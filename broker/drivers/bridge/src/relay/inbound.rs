//! The bridge's inbound queue: remote messages, dead letters and notifications to publish locally.
//!
//! Only one batch is in flight at a time, so retries preserve order.

use std::collections::VecDeque;

use broker_core::codec::packet::Publish;
use broker_core::feed::{FeedError, Publication, PublishOutcome, Queued, Stamp};
use broker_core::router::Message;
use broker_core::types::Millis;
use broker_redact::Sensitive;
use mqtt_client::{Ack, Error, QoS};

use super::translate::plain_publish;
use super::{HELD_BYTES_MAX, IN, NotForwarded, RETRY_MILLISECONDS, Relay};

/// Per-entry memory overhead, which bounds the number of entries.
const ENTRY_BYTES: usize = 512;
/// A batch ends at the message that reaches this size.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The acknowledgement to send once the cluster has accepted a message.
#[derive(Clone, Copy)]
pub(super) enum Receipt {
    Nobody,
    Far(Ack),
    Feed(u64),
}

enum Work {
    Deliver { original: Queued, local: Message },
    Bury { original: Queued, action: &'static str, reason: Sensitive },
    Notify(Queued),
    Done,
}

struct Entry {
    work: Work,
    receipt: Receipt,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct InboundQueue {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// For each entry of the in-flight batch, the index of the publication that decides its result.
    batch: Vec<Option<usize>>,
    pub(super) paused_until: Millis,
    /// Why the last batch failed.
    pub(super) failure: Option<FeedError>,
    /// Whether further messages on this connection are left unacknowledged in the remote session.
    pub(super) is_deferring: bool,
}

impl InboundQueue {
    /// Backpressure doubles the capacity, since the queue may fill before the failure is detected.
    pub(super) fn has_capacity(&self) -> bool {
        self.bytes < HELD_BYTES_MAX * if self.is_backed_up() { 2 } else { 1 }
    }

    fn is_backed_up(&self) -> bool {
        matches!(
            self.failure,
            Some(FeedError::DiskFull | FeedError::QueueFull | FeedError::NoVerdict)
        )
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn push(&mut self, work: Work, receipt: Receipt) {
        let bytes = ENTRY_BYTES
            + match &work {
                Work::Deliver { original, .. } | Work::Bury { original, .. } => {
                    original.message.bytes()
                }
                Work::Notify(_) | Work::Done => 0,
            };
        self.bytes += bytes;
        self.entries.push_back(Entry { work, receipt, bytes });
    }

    /// Queues a notification, replacing a pending one at the tail.
    pub(super) fn push_notification(&mut self, state: Queued) {
        match self.entries.iter_mut().skip(self.batch.len()).next_back() {
            Some(Entry { work: Work::Notify(waiting), .. }) => *waiting = state,
            _ => self.push(Work::Notify(state), Receipt::Nobody),
        }
    }

    /// The next connection may reuse packet identifiers for other messages.
    pub(super) fn on_disconnected(&mut self) {
        self.is_deferring = false;
        for entry in &mut self.entries {
            if let Receipt::Far(_) = entry.receipt {
                entry.receipt = Receipt::Nobody;
            }
        }
    }
}

impl Relay<'_> {
    /// Stamps a message with this bridge as its publisher.
    pub(super) fn stamp_message(&self, now: Millis, message: Message) -> Queued {
        let feed = Some(self.bridge.feed.to_owned());
        let stamp =
            Stamp { feed, from_bridge: true, hops: 1, ..Stamp::of(now, &self.client_id, None) };
        Queued { number: 0, stamp, message }
    }

    /// Handles a PUBLISH from the remote broker.
    pub(super) fn handle_publish(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
    ) -> Result<(), Error> {
        let expiry = publish.properties.message_expiry_seconds;
        let message = Message::new(publish, expiry.map_or(Millis::NEVER, |s| now.plus_seconds(s)))?;
        let receipt =
            Ack::for_publish(publish.qos, publish.packet_id).map_or(Receipt::Nobody, Receipt::Far);
        // Keep reading past a stuck message: later acknowledgements free disk space.
        let is_stuck = self.inbound.failure.is_some() && self.inbound.bytes > HELD_BYTES_MAX / 2;
        if publish.qos != QoS::AtMostOnce {
            self.inbound.is_deferring |=
                is_stuck && self.inbound.is_backed_up() && self.remote.limits.keeps_session;
            if self.inbound.is_deferring {
                return Ok(());
            }
        }
        if !self.inbox.receive(publish.qos, publish.packet_id) && publish.dup {
            // A duplicate's PUBREC is queued behind the first copy.
            self.inbound.push(Work::Done, receipt);
        } else if is_stuck && publish.qos == QoS::AtMostOnce {
            self.counts.skipped += 1;
        } else {
            self.enqueue_inbound(now, receipt, self.stamp_message(now, message));
        }
        Ok(())
    }

    pub(super) fn enqueue_inbound(&mut self, now: Millis, receipt: Receipt, original: Queued) {
        match self.localise(now, &original.message) {
            Ok(local) => self.inbound.push(Work::Deliver { original, local }, receipt),
            Err(NotForwarded::Refuse(reason)) => self.dead_letter(receipt, original, IN, reason),
            Err(NotForwarded::Skip) => {
                self.counts.skipped += 1;
                self.inbound.push(Work::Done, receipt);
            }
        }
    }

    /// Queues a dead letter.
    pub(super) fn dead_letter(
        &mut self,
        receipt: Receipt,
        original: Queued,
        action: &'static str,
        reason: String,
    ) {
        self.inbound.push(Work::Bury { original, action, reason: reason.into() }, receipt);
    }

    /// Returns the next batch to publish locally. Pass its outcome to [`Relay::on_published`].
    pub(crate) fn next_batch(&mut self, now: Millis) -> Option<Vec<Publication>> {
        self.acknowledge_finished();
        let InboundQueue { entries, batch, paused_until, .. } = &mut self.inbound;
        if entries.is_empty() || !batch.is_empty() || now < *paused_until {
            return None;
        }
        let (mut publications, mut bytes) = (Vec::new(), 0);
        for entry in &*entries {
            let start = publications.len();
            batch.push(match &entry.work {
                Work::Deliver { original: Queued { stamp, .. }, local: message }
                | Work::Notify(Queued { stamp, message, .. }) => {
                    publications.push(Publication {
                        feed: None,
                        stamp: stamp.clone(),
                        message: message.clone(),
                    });
                    Some(start)
                }
                Work::Bury { original, action, reason } => {
                    publications.extend((self.bridge.dead_letter)(original, action, reason));
                    (start..publications.len()).find(|&at| publications[at].feed.is_some())
                }
                Work::Done => None,
            });
            bytes += entry.bytes;
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        Some(publications)
    }

    /// Applies the result of publishing the batch.
    pub(crate) fn on_published(
        &mut self,
        now: Millis,
        outcome: Result<Vec<PublishOutcome>, FeedError>,
    ) {
        let InboundQueue { entries, batch, failure, paused_until, .. } = &mut self.inbound;
        let batch = std::mem::take(batch);
        *failure = outcome.as_ref().err().copied();
        if let Ok(answers) = outcome {
            for (entry, at) in entries.iter_mut().zip(batch) {
                let answer =
                    at.and_then(|at| answers.get(at).cloned()).unwrap_or(PublishOutcome::Invalid);
                if let Some(error) = answer.temporary_error() {
                    *failure = Some(error);
                    continue;
                }
                let work = std::mem::replace(&mut entry.work, Work::Done);
                entry.work = work.remaining_after(answer, &mut self.counts);
            }
        }
        if failure.is_some() {
            *paused_until = now.plus(RETRY_MILLISECONDS);
            self.counts.retries += 1;
        }
    }

    /// Acknowledges finished entries in the order of their arrival [MQTT-4.6.0-2].
    pub(super) fn acknowledge_finished(&mut self) {
        while let Some(entry) =
            self.inbound.entries.pop_front_if(|entry| matches!(entry.work, Work::Done))
        {
            self.inbound.bytes -= entry.bytes;
            match entry.receipt {
                Receipt::Nobody => {}
                Receipt::Far(ack) => ack.encode(&mut self.pending_acks),
                Receipt::Feed(number) => self.settled.push(number),
            }
        }
    }
}

impl Work {
    /// Returns the work that remains after the cluster's response.
    fn remaining_after(self, answer: PublishOutcome, counts: &mut crate::Report) -> Self {
        match self {
            Self::Deliver { .. }
                if matches!(answer, PublishOutcome::Yes | PublishOutcome::Marked(_)) =>
            {
                counts.received += 1;
            }
            Self::Deliver { original, .. } => {
                let reason = match answer {
                    PublishOutcome::Refused(reason) => reason,
                    PublishOutcome::StreamFull => PublishOutcome::STREAM_FULL.into(),
                    PublishOutcome::Full => {
                        "the retained message store or the subscriber queues are full".into()
                    }
                    _ => {
                        "the message is too large for this broker, or its topic is reserved".into()
                    }
                };
                return Self::Bury { original, action: IN, reason };
            }
            Self::Bury { original, action, reason } => {
                let bare =
                    plain_publish(original.message.topic(), b"", original.message.qos(), false);
                if answer == PublishOutcome::Invalid
                    && let Ok(message) = Message::new(&bare, Millis::NEVER)
                    && message.bytes() < original.message.bytes()
                {
                    let bytes = original.message.bytes();
                    let reason =
                        reason.map(|it| format!("{it}; too large to store ({bytes} bytes)"));
                    return Self::Bury { original: Queued { message, ..original }, action, reason };
                }
                counts.dead_letters += 1;
            }
            Self::Notify(_) | Self::Done => {}
        }
        Self::Done
    }
}
