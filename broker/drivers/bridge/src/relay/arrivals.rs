//! Messages on their way into this cluster: the far side's, dead letters and notifications.
//!
//! One batch is under way at a time, so a repeated batch keeps the order.

use std::collections::VecDeque;

use broker_core::codec::packet::Publish;
use broker_core::feed::{Accepted, FeedError, Publication, Queued, Stamp};
use broker_core::router::Message;
use broker_core::types::Millis;
use broker_redact::Sensitive;
use mqtt_client::{Ack, Error, QoS};

use super::translate::plain;
use super::{HELD_BYTES_MAX, Halt, IN, RETRY_MILLISECONDS, Relay};

/// The memory of an entry beside its message. It bounds the number of entries.
const ENTRY_BYTES: usize = 512;
/// A batch ends at the message that reaches this size.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Who is told when the cluster has a message.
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
pub(super) struct Arrivals {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// For each entry of the batch under way, the place of the publication that decides its fate.
    batch: Vec<Option<usize>>,
    pub(super) paused_until: Millis,
    /// Why the last batch failed.
    pub(super) failure: Option<FeedError>,
    /// Whether this connection's further messages stay unacknowledged in the far side's session.
    pub(super) is_deferring: bool,
}

impl Arrivals {
    /// A full disk doubles the room, because the usual room may be taken before the failure is known.
    pub(super) fn has_room(&self) -> bool {
        self.bytes < HELD_BYTES_MAX * if self.is_disk_full() { 2 } else { 1 }
    }

    fn is_disk_full(&self) -> bool {
        self.failure == Some(FeedError::DiskFull)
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

    /// Queues a notification. It replaces one that still waits at the end.
    pub(super) fn notify(&mut self, state: Queued) {
        match self.entries.iter_mut().skip(self.batch.len()).next_back() {
            Some(Entry { work: Work::Notify(waiting), .. }) => *waiting = state,
            _ => self.push(Work::Notify(state), Receipt::Nobody),
        }
    }

    /// The next connection may use the same identifiers for other messages.
    pub(super) fn forget_connection(&mut self) {
        self.is_deferring = false;
        for entry in &mut self.entries {
            if let Receipt::Far(_) = entry.receipt {
                entry.receipt = Receipt::Nobody;
            }
        }
    }
}

impl Relay<'_> {
    /// A message that this bridge publishes.
    pub(super) fn stamped(&self, now: Millis, message: Message) -> Queued {
        let feed = Some(self.bridge.feed.to_owned());
        let stamp =
            Stamp { feed, from_bridge: true, hops: 1, ..Stamp::of(now, &self.client_id, None) };
        Queued { number: 0, stamp, message }
    }

    /// Takes a PUBLISH from the far side.
    pub(super) fn receive(&mut self, now: Millis, publish: &Publish<'_>) -> Result<(), Error> {
        let expiry = publish.properties.message_expiry_seconds;
        let message = Message::new(publish, expiry.map_or(Millis::NEVER, |s| now.plus_seconds(s)))?;
        let receipt =
            Ack::for_publish(publish.qos, publish.packet_id).map_or(Receipt::Nobody, Receipt::Far);
        // The acknowledgements behind a stuck message must be read, because they free the disk.
        let is_stuck = self.arrivals.failure.is_some() && self.arrivals.bytes > HELD_BYTES_MAX / 2;
        if publish.qos != QoS::AtMostOnce {
            self.arrivals.is_deferring |=
                is_stuck && self.arrivals.is_disk_full() && self.far.limits.keeps_session;
            if self.arrivals.is_deferring {
                return Ok(());
            }
        }
        if !self.inbox.receive(publish.qos, publish.packet_id) && publish.dup {
            // Its PUBREC waits behind the first copy.
            self.arrivals.push(Work::Done, receipt);
        } else if is_stuck && publish.qos == QoS::AtMostOnce {
            self.counts.skipped += 1;
        } else {
            self.deliver(now, receipt, self.stamped(now, message));
        }
        Ok(())
    }

    pub(super) fn deliver(&mut self, now: Millis, receipt: Receipt, original: Queued) {
        match self.localise(now, &original.message) {
            Ok(local) => self.arrivals.push(Work::Deliver { original, local }, receipt),
            Err(Halt::Refuse(reason)) => self.bury(receipt, original, IN, reason),
            Err(Halt::Skip) => {
                self.counts.skipped += 1;
                self.arrivals.push(Work::Done, receipt);
            }
        }
    }

    /// Queues a dead letter.
    pub(super) fn bury(
        &mut self,
        receipt: Receipt,
        original: Queued,
        action: &'static str,
        reason: String,
    ) {
        self.arrivals.push(Work::Bury { original, action, reason: reason.into() }, receipt);
    }

    /// The next batch for this cluster. Its outcome goes to [`Relay::published`].
    pub(crate) fn next_batch(&mut self, now: Millis) -> Option<Vec<Publication>> {
        self.give_receipts();
        let Arrivals { entries, batch, paused_until, .. } = &mut self.arrivals;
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

    /// Applies the cluster's answer to the batch.
    pub(crate) fn published(&mut self, now: Millis, outcome: Result<Vec<Accepted>, FeedError>) {
        let Arrivals { entries, batch, failure, paused_until, .. } = &mut self.arrivals;
        let batch = std::mem::take(batch);
        *failure = outcome.as_ref().err().copied();
        if let Ok(answers) = outcome {
            for (entry, at) in entries.iter_mut().zip(batch) {
                let answer =
                    at.and_then(|at| answers.get(at).cloned()).unwrap_or(Accepted::Invalid);
                if answer == Accepted::NoFeed {
                    *failure = Some(FeedError::Lost);
                    continue;
                }
                let work = std::mem::replace(&mut entry.work, Work::Done);
                entry.work = work.after(answer, &mut self.counts);
            }
        }
        if failure.is_some() {
            *paused_until = now.plus(RETRY_MILLISECONDS);
            self.counts.retries += 1;
        }
    }

    /// Acknowledges finished entries in the order of their arrival [MQTT-4.6.0-2].
    pub(super) fn give_receipts(&mut self) {
        while let Some(entry) =
            self.arrivals.entries.pop_front_if(|entry| matches!(entry.work, Work::Done))
        {
            self.arrivals.bytes -= entry.bytes;
            match entry.receipt {
                Receipt::Nobody => {}
                Receipt::Far(ack) => ack.encode(&mut self.receipts),
                Receipt::Feed(number) => self.settled.push(number),
            }
        }
    }
}

impl Work {
    /// What is left to do after the cluster's answer.
    fn after(self, answer: Accepted, counts: &mut crate::Report) -> Self {
        match self {
            Self::Deliver { .. } if matches!(answer, Accepted::Yes | Accepted::Marked(_)) => {
                counts.received += 1;
            }
            Self::Deliver { original, .. } => {
                let reason = match answer {
                    Accepted::Refused(reason) => reason,
                    Accepted::Full => {
                        "the retained messages or the subscribers' queues are full".into()
                    }
                    _ => {
                        "the message is too large for this broker, or its topic is reserved".into()
                    }
                };
                return Self::Bury { original, action: IN, reason };
            }
            Self::Bury { original, action, reason } => {
                let bare = plain(original.message.topic(), b"", original.message.qos(), false);
                if answer == Accepted::Invalid
                    && let Ok(message) = Message::new(&bare, Millis::NEVER)
                    && message.bytes() < original.message.bytes()
                {
                    let bytes = original.message.bytes();
                    let reason =
                        reason.map(|it| format!("{it}; its {bytes} bytes are too many to keep"));
                    return Self::Bury { original: Queued { message, ..original }, action, reason };
                }
                counts.dead_letters += 1;
            }
            Self::Notify(_) | Self::Done => {}
        }
        Self::Done
    }
}
