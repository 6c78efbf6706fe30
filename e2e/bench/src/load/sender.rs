//! A publisher: fills its in-flight window and handles acknowledgements. Pure.

use anyhow::{Result, bail, ensure};
use mqtt_client::{Ack, AckKind, Frame, Packet, PacketId, QoS};

use crate::payload_header::Stamp;
use crate::template::PublishTemplate;
use crate::window::Window;

/// A publisher's state.
#[derive(Debug)]
pub struct Sender {
    template: PublishTemplate,
    publisher: u32,
    next_id: PacketId,
    unacknowledged: u64,
    unacknowledged_max: u64,
}

impl Sender {
    /// Creates a group's publisher, which respects the broker's Receive Maximum.
    #[must_use]
    pub fn new(template: PublishTemplate, publisher: u32, receive_maximum: u16) -> Self {
        let unacknowledged_max =
            if template.qos() == QoS::AtMostOnce { u64::MAX } else { receive_maximum.into() };
        Self { template, publisher, next_id: PacketId::MIN, unacknowledged: 0, unacknowledged_max }
    }

    /// The number of unacknowledged messages.
    #[must_use]
    pub fn unacknowledged(&self) -> u64 {
        self.unacknowledged
    }

    /// Appends as many messages as window and broker allow, and returns how many; `now` in nanoseconds from the run's start.
    pub fn fill(&mut self, window: &mut Window, now: u64, out: &mut Vec<u8>) -> u64 {
        let count = window.room().min(self.unacknowledged_max - self.unacknowledged);
        for _ in 0..count {
            let (sequence, sent_nanos) = window.send(now);
            let stamp = Stamp { sent_nanos, sequence, publisher: self.publisher };
            self.template.append(self.next_id, stamp, out);
            self.next_id = self.next_id.next();
        }
        if self.template.qos() != QoS::AtMostOnce {
            self.unacknowledged += count;
        }
        count
    }

    /// Handles a packet from the broker.
    ///
    /// # Errors
    /// The broker rejected a message, or sent an unexpected packet.
    pub fn handle(&mut self, frame: Frame<'_>, out: &mut Vec<u8>) -> Result<()> {
        let ack = match frame.ack() {
            Err(_) if matches!(frame.packet(), Ok(Packet::PingResp)) => return Ok(()),
            ack => ack?,
        };
        check_accepted(ack)?;
        match (ack.kind, self.template.qos()) {
            (AckKind::PubAck, QoS::AtLeastOnce) | (AckKind::PubComp, QoS::ExactlyOnce) => {
                ensure!(self.unacknowledged > 0, "unexpected acknowledgement");
                self.unacknowledged -= 1;
            }
            (AckKind::PubRec, QoS::ExactlyOnce) => {
                Ack::new(AckKind::PubRel, ack.packet_id).encode(out)
            }
            _ => bail!("the broker sent an unexpected {ack:?}"),
        }
        Ok(())
    }
}

/// Returns `true` for a PUBACK that accepts its message, and `false` for a PINGRESP, which a paused
/// publisher may receive without a PINGREQ. Fails for any other packet.
pub(crate) fn check_puback(frame: Frame<'_>) -> Result<bool> {
    let ack = match frame.ack() {
        Err(_) if matches!(frame.packet(), Ok(Packet::PingResp)) => return Ok(false),
        ack => ack?,
    };
    ensure!(ack.kind == AckKind::PubAck, "the broker sent an unexpected {ack:?}");
    check_accepted(ack).map(|()| true)
}

#[inline]
fn check_accepted(ack: Ack) -> Result<()> {
    ensure!(!ack.reason.is_error(), Refused(ack.reason.as_u8()));
    Ok(())
}

/// The error of a refused message, with its reason code.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refused(u8);

impl Refused {
    /// The commit's outcome is unknown, as after an election.
    pub(crate) const UNCONFIRMED: Self = Self(0x83);
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the broker refused a message with reason {:#04x}", self.0)
    }
}
