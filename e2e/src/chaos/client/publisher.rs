//! Publishes numbered messages at a steady rate, and retransmits each until the broker responds.
//! Spec: MQTT 5.0 section 4.4.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use mqtt_bench::payload_header::Stamp;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Ack, Error, InFlightMessages, Message, Outcome, Packet, PacketId, QoS, request};

use super::link::Link;
use super::{Identity, Shared};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// Maximum in-flight messages per flow.
const WINDOW: usize = 20;
/// Between two messages of one flow.
const PACE: Duration = Duration::from_millis(20);
/// The read timeout between timer checks.
const TURN: Duration = Duration::from_millis(5);
const PAYLOAD_BYTES: usize = 128;

/// A message. Its flow has one topic and one QoS.
#[derive(Clone, Copy)]
struct Numbered {
    flow: u32,
    qos: QoS,
    number: u64,
}

impl Numbered {
    fn append(self, packet_id: PacketId, dup: bool, out: &mut Vec<u8>) -> Result<()> {
        let (topic, mut payload) = (format!("chaos/{}", self.flow), [b'x'; PAYLOAD_BYTES]);
        Stamp { sent_nanos: 0, sequence: self.number, publisher: self.flow }.write(&mut payload);
        let message = Message { dup, ..Message::new(&topic, &payload, self.qos) };
        Ok(request::publish(V5, packet_id, message, out)?)
    }
}

/// The next message of a flow, and its time.
struct Flow {
    next: Numbered,
    due: Instant,
}

struct Publisher<'a> {
    identity: Identity<'a>,
    flows: [Flow; 2],
    outbox: InFlightMessages<Numbered>,
}

/// Publishes until the run ends and all messages have a response.
pub(super) fn run(shared: &Shared, random: Random, number: u32) {
    let identity = Identity::new(shared, random, format!("publisher-{number}"));
    let flows = [QoS::AtLeastOnce, QoS::ExactlyOnce].map(|qos| {
        let flow = 2 * number + u32::from(qos.as_u8()) - 1;
        Flow { next: Numbered { flow, qos, number: 0 }, due: Instant::now() }
    });
    let mut publisher = Publisher { identity, flows, outbox: InFlightMessages::default() };
    while let Some((mut link, _)) = publisher.identity.connect() {
        // After any connection error, reconnect and resume.
        if publisher.serve(&mut link).is_ok() {
            return;
        }
    }
}

impl Publisher<'_> {
    /// `Ok` when the work is done.
    fn serve(&mut self, link: &mut Link) -> Result<()> {
        for sent in self.outbox.iter() {
            match sent.release() {
                Some(release) => release.encode(link.output()),
                None => sent.message.append(sent.packet_id, true, link.output())?,
            }
        }
        let shared = self.identity.shared;
        loop {
            if !shared.is_healed() {
                self.fill(link.output())?;
            } else if self.outbox.is_empty() {
                return Ok(());
            }
            if shared.is_stopped() {
                return Ok(());
            }
            link.poll(TURN, |packet, out| self.take(packet, out))?;
        }
    }

    fn fill(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Identity { shared, node, .. } = self.identity;
        let now = Instant::now();
        for Flow { next, due } in &mut self.flows {
            let Numbered { flow, qos, number } = *next;
            let in_flight = self.outbox.iter().filter(|sent| sent.message.flow == flow);
            if *due > now || in_flight.count() >= WINDOW {
                continue;
            }
            // A flow that is late does not catch up.
            *due = (*due + PACE).max(now);
            shared.history.record(Event::Sent { flow, number, qos: qos.as_u8(), node });
            next.append(self.outbox.push(qos, *next)?, false, out)?;
            next.number += 1;
        }
        Ok(())
    }

    fn take(&mut self, packet: &Packet<'_>, out: &mut Vec<u8>) -> Result<()> {
        let Identity { shared, node, .. } = self.identity;
        let ack = Ack::from_packet(packet).ok_or_else(|| Error::unexpected(packet))?;
        match self.outbox.acknowledge(ack) {
            Outcome::Accepted(Numbered { flow, number, .. }) => {
                shared.history.record(Event::Acknowledged { flow, number, node });
            }
            Outcome::Refused(Numbered { flow, number, .. }) => {
                shared.history.record(Event::Refused { flow, number, code: ack.reason.as_u8() });
            }
            Outcome::Completed(_) | Outcome::Stale => {}
            Outcome::Mismatched => bail!("an answer of the wrong kind: {ack:?}"),
        }
        if let Some(reply) = ack.reply() {
            reply.encode(out);
        }
        Ok(())
    }
}
