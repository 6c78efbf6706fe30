//! A subscriber: counts and acknowledges messages, and frees slots in publishers' windows. Pure.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::Result;
use mqtt_client::{Ack, AckKind, Error, Frame, Packet};

use crate::payload_header::Stamp;
use crate::tally::Tally;
use crate::template::{Delivery, PublishTemplate};
use crate::window::Window;

/// The windows of a group's publishers, in the order of their numbers.
pub type Windows = Rc<[RefCell<Window>]>;

/// A subscriber's state.
#[derive(Debug)]
pub struct Receiver {
    template: PublishTemplate,
    windows: Windows,
    /// The sequence number that each publisher's next message has.
    expected: Vec<u64>,
}

impl Receiver {
    /// A subscriber of a group whose publishers send `template`.
    #[must_use]
    pub fn new(template: PublishTemplate, windows: Windows) -> Self {
        Self { template, expected: vec![0; windows.len()], windows }
    }

    /// Handles a packet. Returns 1 for a message of this run, otherwise 0. Records the latency if
    /// `now`, in nanoseconds since the run's start, is set.
    ///
    /// # Errors
    /// The packet is malformed or unexpected.
    #[inline]
    pub fn handle(
        &mut self,
        frame: Frame<'_>,
        now: Option<u64>,
        tally: &mut Tally,
        out: &mut Vec<u8>,
    ) -> Result<u64> {
        let delivery = if let Some(delivery) = self.template.recognize(frame.bytes()) {
            delivery
        } else if let Ok(Ack { kind: AckKind::PubRel, packet_id, .. }) = frame.ack() {
            Ack::new(AckKind::PubComp, packet_id).encode(out);
            return Ok(0);
        } else {
            match frame.packet()? {
                Packet::Publish(publish) => Delivery {
                    qos: publish.qos,
                    packet_id: publish.packet_id,
                    payload: publish.payload,
                },
                Packet::PingResp => return Ok(0),
                other => return Err(Error::unexpected(&other).into()),
            }
        };
        if let Some(ack) = Ack::for_publish(delivery.qos, delivery.packet_id) {
            ack.encode(out);
        }
        Ok(self.count(delivery, now, tally))
    }

    #[inline]
    fn count(&mut self, delivery: Delivery<'_>, now: Option<u64>, tally: &mut Tally) -> u64 {
        let stamp = Stamp::read(delivery.payload);
        let ours = stamp.and_then(|stamp| {
            let publisher = stamp.publisher as usize;
            Some((stamp, self.expected.get_mut(publisher)?, self.windows.get(publisher)?))
        });
        let Some((stamp, expected, window)) = ours else {
            tally.foreign += 1;
            return 0;
        };
        if stamp.sequence < *expected {
            tally.duplicates += 1;
            return 0;
        }
        let mut window = window.borrow_mut();
        // A publisher's messages are ordered, so a sequence gap is a loss.
        window.missed(*expected, stamp.sequence);
        window.received(stamp.sequence);
        *expected = stamp.sequence + 1;
        if let Some(now) = now {
            tally.record(now.saturating_sub(stamp.sent_nanos));
        }
        1
    }
}
