//! Publishes numbered messages at a steady rate, and retransmits each until the broker responds.
//! Spec: MQTT 5.0 section 4.4.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use mqtt_bench::payload_header::Stamp;
use mqtt_client::{Ack, Error, InFlightMessages, Message, Outcome, Packet, PacketId, QoS, request};

use super::link::Link;
use super::{Identity, Shared};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// Maximum in-flight messages per flow.
const WINDOW: usize = 20;
/// Between two messages of one flow.
const PACE: Duration = Duration::from_millis(20);
const PAYLOAD_BYTES: usize = 128;

/// What a flow asks of the broker besides delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handling {
    Plain,
    Retained,
    /// Published a second later.
    Delayed,
}

/// A message. Its flow has one topic and one QoS.
#[derive(Clone, Copy)]
struct Numbered {
    flow: u32,
    qos: QoS,
    handling: Handling,
    number: u64,
}

impl Numbered {
    fn append(self, packet_id: PacketId, dup: bool, link: &mut Link) -> Result<()> {
        let prefix = if self.handling == Handling::Delayed { "$delayed/1/" } else { "" };
        let (topic, mut payload) = (format!("{prefix}chaos/{}", self.flow), [b'x'; PAYLOAD_BYTES]);
        Stamp { sent_nanos: 0, sequence: self.number, publisher: self.flow }.write(&mut payload);
        let retain = self.handling == Handling::Retained;
        let message = Message { dup, retain, ..Message::new(&topic, &payload, self.qos) };
        Ok(request::publish(link.version, packet_id, message, link.output())?)
    }
}

/// The next message of a flow, and its time.
struct Flow {
    next: Numbered,
    due: Instant,
}

pub(super) struct Publisher<'a> {
    identity: Identity<'a>,
    flows: Vec<Flow>,
    pace: Duration,
    outbox: InFlightMessages<Numbered>,
}

/// Publishes until the run ends and all messages have a response.
pub(super) fn run(shared: &Shared, random: Random, number: u32) {
    let identity = Identity::new(shared, random, format!("publisher-{number}"));
    let flows = [(QoS::AtLeastOnce, Handling::Plain), (QoS::ExactlyOnce, Handling::Plain)];
    let mut publisher = Publisher::new(identity, number, &flows, PACE);
    while let Some((mut link, _)) = publisher.identity.connect() {
        // After any connection error, reconnect and resume.
        if publisher.serve(&mut link).is_ok() {
            return;
        }
    }
}

impl<'a> Publisher<'a> {
    /// Publisher `number` of those with these flows, each of which sends a message per `pace`.
    pub(super) fn new(
        identity: Identity<'a>,
        number: u32,
        flows: &[(QoS, Handling)],
        pace: Duration,
    ) -> Self {
        let flows = (number * flows.len() as u32..).zip(flows).map(|(flow, &(qos, handling))| {
            Flow { next: Numbered { flow, qos, handling, number: 0 }, due: Instant::now() }
        });
        Self { identity, flows: flows.collect(), pace, outbox: InFlightMessages::default() }
    }

    /// `Ok` when the work is done.
    pub(super) fn serve(&mut self, link: &mut Link) -> Result<()> {
        for sent in self.outbox.iter() {
            match sent.release() {
                Some(release) => release.encode(link.output()),
                None => sent.message.append(sent.packet_id, true, link)?,
            }
        }
        let shared = self.identity.shared;
        loop {
            if !shared.is_healed() {
                self.fill(link)?;
            } else if self.outbox.is_empty() {
                return Ok(());
            }
            if shared.is_stopped() {
                return Ok(());
            }
            link.poll(self.pace / 4, |packet, out| self.take(packet, out))?;
        }
    }

    fn fill(&mut self, link: &mut Link) -> Result<()> {
        let Identity { shared, node, .. } = self.identity;
        let now = Instant::now();
        for Flow { next, due } in &mut self.flows {
            let Numbered { flow, qos, number, .. } = *next;
            let in_flight = self.outbox.iter().filter(|sent| sent.message.flow == flow);
            if *due > now || in_flight.count() >= WINDOW {
                continue;
            }
            // A flow that is late does not catch up.
            *due = (*due + self.pace).max(now);
            shared.history.record(Event::Sent { flow, number, qos: qos.as_u8(), node });
            next.append(self.outbox.push(qos, *next)?, false, link)?;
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
