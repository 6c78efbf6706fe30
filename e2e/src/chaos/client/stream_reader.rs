//! Reads a stream, individually or in a group, and moves between brokers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mqtt_bench::payload_header::Stamp;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Ack, Error, Inbox, Options, Packet, PacketId, QoS, request};
use test_kit::stream_checker::{Role, StreamPosition};

use super::link::Link;
use super::{Identity, RETRY_PAUSE, Shared};
use crate::chaos::history::Event;
use crate::chaos::random::Random;

/// The read timeout between timer checks.
const TURN: Duration = Duration::from_millis(20);
/// A group member ignores one in this many messages, without acknowledging it.
const IGNORES_ONE_IN: usize = 200;

pub(super) struct Replayer<'a> {
    identity: Identity<'a>,
    role: Role,
    is_durable: bool,
    /// Its name in the history. A visitor has a new one for each connection.
    reader: String,
    last_id: Option<u64>,
    inbox: Inbox,
}

impl<'a> Replayer<'a> {
    pub(super) fn new(shared: &'a Shared, random: Random, role: Role, number: usize) -> Self {
        let (reader, is_durable) = (role.name(number), role.is_durable(number));
        let identity = Identity::new(shared, random, reader.clone());
        Self { identity, role, is_durable, reader, last_id: None, inbox: Inbox::default() }
    }

    /// Reads from broker `only`, or from any broker, until the run stops.
    pub(super) fn run(mut self, only: Option<usize>) {
        let shared = self.identity.shared;
        for visit in (0..).take_while(|_| !shared.is_stopped()) {
            if self.role == Role::Visitor {
                self.reader = self.role.name(visit);
            }
            let node = only.unwrap_or(self.identity.random.below(shared.addresses.len()));
            if self.visit(node).is_err() {
                std::thread::sleep(RETRY_PAUSE);
            } else if self.role == Role::Overtaken {
                shared.pause(self.identity.random.millis(2_000..15_000));
            }
        }
    }

    /// Returns `Ok` when it is time to switch brokers or stop.
    fn visit(&mut self, node: usize) -> Result<()> {
        let shared = self.identity.shared;
        let mut link = if self.is_durable {
            self.identity.try_connect(node).context("no CONNACK")?.0
        } else {
            let options = Options::new(&self.identity.client);
            Link::open_with(shared.addresses[node], options, &shared.login)?
        };
        let (filter, qos) = (self.role.prefix(self.last_id) + "#", QoS::from_u8(self.role.qos()));
        request::subscribe(V5, PacketId::MIN, &[filter], qos.context("a QoS")?, link.output())?;
        let until = Instant::now() + self.identity.random.millis(1_000..8_000);
        while !shared.is_stopped() && Instant::now() < until {
            link.poll(TURN, |packet, out| {
                self.take(packet)?.into_iter().for_each(|ack| ack.encode(out));
                Ok(())
            })?;
        }
        Ok(())
    }

    fn take(&mut self, packet: &Packet<'_>) -> Result<Option<Ack>> {
        let publish = match packet {
            Packet::Publish(publish) => publish,
            Packet::PubRel(release) => return Ok(Some(self.inbox.release(release.packet_id))),
            Packet::SubAck(ack) => {
                ensure!(ack.reason_codes.iter().all(|code| !code.is_error()), "{ack:?}");
                return Ok(None);
            }
            _ => return Err(Error::unexpected(packet).into()),
        };
        if self.role == Role::Member && self.identity.random.once_in(IGNORES_ONE_IN) {
            return Ok(None);
        }
        if self.inbox.receive(publish.qos, publish.packet_id) {
            let place = StreamPosition::of(publish.properties.user_properties.iter());
            let StreamPosition { id, missed } = place.context("no stream-id")?;
            let stamp = Stamp::read(publish.payload).context("a message of another test")?;
            let (reader, flow, number) = (self.reader.clone(), stamp.publisher, stamp.sequence);
            self.identity.shared.history.record(Event::Read { reader, id, missed, flow, number });
            self.last_id = Some(id);
        }
        Ok(Ack::for_publish(publish.qos, publish.packet_id))
    }
}
