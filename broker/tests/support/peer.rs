//! A test client for all MQTT versions that decodes reason codes and properties.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpStream};

use broker_core::codec::packet::{Publish, Will, WillProperties};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    Ack, BlockingConnection, Error, Frame, Message, Options, Packet, PacketId, ProtocolVersion,
    QoS, Session, request,
};

use super::broker::Broker;
use super::client::connect_tcp;
use super::eventually;

/// A reason code, and the Reason String or nothing.
pub(crate) type Reply = (u8, String);

pub(crate) struct Peer {
    link: BlockingConnection<TcpStream>,
    version: ProtocolVersion,
    last_id: u16,
    /// The bytes of the current packet.
    last: Vec<u8>,
    /// The messages that have preceded a SUBACK, as MQTT allows.
    early: VecDeque<Vec<u8>>,
}

/// A client with a persistent session.
pub(crate) fn durable(client_id: &str) -> Options<'_> {
    Options::new(client_id).session(Session::Resumed { seconds: 3_600 })
}

/// A will of QoS 1.
pub(crate) fn will<'a>(topic: &'a str, payload: &'a str, delay_seconds: u32) -> Will<'a> {
    let properties = WillProperties { delay_seconds: Some(delay_seconds), ..Default::default() };
    Will { topic, payload: payload.as_bytes(), qos: QoS::AtLeastOnce, retain: false, properties }
}

pub(crate) fn reply(code: u8, reason: &str) -> Reply {
    (code, reason.to_owned())
}

/// Topic and payload, with a space between them.
pub(crate) fn shown(publish: &Publish<'_>) -> String {
    format!("{} {}", publish.topic, String::from_utf8_lossy(publish.payload))
}

pub(crate) fn reply_of(packet: &Packet<'_>) -> Reply {
    let (code, reason) = match packet {
        Packet::ConnAck(it) => (it.reason_code, it.properties.reason_string),
        Packet::PubAck(it) | Packet::PubRec(it) | Packet::PubComp(it) => {
            (it.reason_code, it.reason_string)
        }
        Packet::SubAck(it) => (it.reason_codes.iter().next().unwrap(), it.reason_string),
        Packet::UnsubAck(it) => (it.reason_codes.iter().next().unwrap(), it.reason_string),
        Packet::Disconnect(it) => (it.reason_code, it.reason_string),
        other => panic!("unexpected {other:?}"),
    };
    reply(code.as_u8(), reason.unwrap_or_default())
}

impl Peer {
    /// A connection for MQTT 5.0 that has sent nothing yet.
    pub(crate) fn open(address: SocketAddr) -> Self {
        Self::open_as(address, V5)
    }

    pub(crate) fn open_as(address: SocketAddr, version: ProtocolVersion) -> Self {
        let tcp = eventually("the broker listens", || connect_tcp(address).ok());
        let (last, early) = Default::default();
        Self { link: BlockingConnection::new(tcp, version), version, last_id: 0, last, early }
    }

    /// Logs in to a cluster as `pump`, retrying during an election.
    pub(crate) fn pump(broker: &Broker, options: Options<'_>) -> Self {
        let options = options.login(Some("pump"), Some(b"secret"));
        Self::until_accepted(broker.process.listener("plain"), &options)
    }

    /// Connects, retrying until the broker accepts the client.
    pub(crate) fn until_accepted(address: SocketAddr, options: &Options<'_>) -> Self {
        eventually("the broker lets the client in", || {
            let mut peer = Self::open(address);
            peer.link.connect(options)?;
            anyhow::Ok(peer)
        })
    }

    /// Sends what `encode` appends.
    pub(crate) fn write(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        encode(self.link.output());
        self.link.flush().unwrap();
    }

    /// Sends CONNECT, and does not wait.
    pub(crate) fn begin(&mut self, options: &Options<'_>) {
        let version = self.version;
        self.write(|out| options.encode(version, out).unwrap());
    }

    pub(crate) fn connect(&mut self, options: &Options<'_>) -> Reply {
        self.begin(options);
        self.reply()
    }

    #[track_caller]
    pub(crate) fn accepted(mut self, options: &Options<'_>) -> Self {
        assert_eq!(self.connect(options), reply(0, ""));
        self
    }

    pub(crate) fn packet(&mut self) -> Packet<'_> {
        self.link.receive().unwrap().packet().unwrap()
    }

    /// The next packet, which must be an acknowledgement or DISCONNECT.
    pub(crate) fn reply(&mut self) -> Reply {
        reply_of(&self.packet())
    }

    pub(crate) fn next_id(&mut self) -> PacketId {
        self.last_id = self.last_id % u16::MAX + 1;
        PacketId::new(self.last_id).unwrap()
    }

    /// Sends SUBSCRIBE with QoS 2, and does not wait.
    pub(crate) fn ask_for(&mut self, filters: &[&str]) {
        let (version, id) = (self.version, self.next_id());
        self.write(|out| request::subscribe(version, id, filters, QoS::ExactlyOnce, out).unwrap());
    }

    pub(crate) fn subscribe(&mut self, filter: &str) -> Reply {
        self.ask_for(&[filter]);
        loop {
            let frame = self.link.receive().unwrap();
            match frame.packet().unwrap() {
                Packet::Publish(_) => self.early.push_back(frame.bytes().to_vec()),
                other => return reply_of(&other),
            }
        }
    }

    #[track_caller]
    pub(crate) fn subscribed(mut self, filter: &str) -> Self {
        assert_eq!(self.subscribe(filter), reply(2, ""));
        self
    }

    pub(crate) fn unsubscribe(&mut self, filter: &str) -> Reply {
        let (version, id) = (self.version, self.next_id());
        self.write(|out| request::unsubscribe(version, id, &[filter], out).unwrap());
        self.reply()
    }

    /// Sends PUBLISH, and does not wait.
    pub(crate) fn send(&mut self, topic: &str, payload: &str, qos: u8) {
        self.send_message(Message::new(topic, payload.as_bytes(), QoS::from_u8(qos).unwrap()));
    }

    fn send_message(&mut self, message: Message<'_>) {
        let (version, id) = (self.version, self.next_id());
        self.write(|out| request::publish(version, id, message, out).unwrap());
    }

    /// Publishes with QoS 1. "No matching subscribers" counts as 0.
    pub(crate) fn publish(&mut self, topic: &str, payload: &str) -> Reply {
        self.send(topic, payload, 1);
        self.acknowledgement()
    }

    /// Completes the oldest QoS 1 or 2 exchange, with a result like [`Self::publish`].
    pub(crate) fn acknowledgement(&mut self) -> Reply {
        let packet = self.packet();
        let (release, answer) = (Ack::from_packet(&packet).and_then(Ack::reply), reply_of(&packet));
        if let Some(release) = release {
            release.encode(self.link.output());
            assert_eq!(self.reply().0, 0);
        }
        if answer.0 == 0x10 { reply(0, "") } else { answer }
    }

    /// Publishes a message, and waits until the broker has accepted it.
    #[track_caller]
    pub(crate) fn pass(&mut self, topic: &str, payload: &str, qos: u8) {
        self.send(topic, payload, qos);
        match qos {
            0 => self.assert_quiet(),
            _ => assert_eq!(self.acknowledgement(), reply(0, ""), "{topic} {payload}"),
        }
    }

    #[track_caller]
    pub(crate) fn retain(&mut self, topic: &str, payload: &str) {
        let message = Message::new(topic, payload.as_bytes(), QoS::AtLeastOnce);
        self.send_message(Message { retain: true, ..message });
        assert_eq!(self.acknowledgement(), reply(0, ""));
    }

    /// Acknowledges the next message, and passes it to `look`.
    pub(crate) fn message_with<T>(&mut self, look: impl FnOnce(&Publish<'_>) -> T) -> T {
        let (seen, ack) = match self.packet_after_releases() {
            Packet::Publish(it) => (look(&it), Ack::for_publish(it.qos, it.packet_id)),
            other => panic!("unexpected {other:?}"),
        };
        self.write(|out| ack.into_iter().for_each(|ack| ack.encode(out)));
        seen
    }

    /// The next message, formatted by [`shown`].
    pub(crate) fn message(&mut self) -> String {
        self.message_with(shown)
    }

    pub(crate) fn messages<const N: usize>(&mut self) -> [String; N] {
        std::array::from_fn(|_| self.message())
    }

    /// The same for messages that may come in any order.
    pub(crate) fn sorted_messages<const N: usize>(&mut self) -> [String; N] {
        let mut all = self.messages();
        all.sort();
        all
    }

    /// Asserts that no packet precedes the PINGRESP.
    #[track_caller]
    pub(crate) fn assert_quiet(&mut self) {
        self.link.output().extend(request::PINGREQ);
        assert_eq!(self.packet_after_releases(), Packet::PingResp);
    }

    /// The broker closes the connection, and sends nothing before.
    #[track_caller]
    pub(crate) fn assert_closed(&mut self) {
        match self.link.receive() {
            Err(Error::Closed) => {}
            Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::ConnectionReset => {}
            other => panic!("unexpected {other:?}"),
        }
    }

    /// Sends DISCONNECT, and waits until the broker closes the connection.
    pub(crate) fn leave(mut self) {
        self.assert_quiet();
        self.link.output().extend(request::DISCONNECT);
        while self.link.receive().is_ok() {}
    }

    /// Acknowledges any PUBRELs, and returns the next other packet.
    fn packet_after_releases(&mut self) -> Packet<'_> {
        let early = self.early.pop_front();
        let mut bytes = early.unwrap_or_else(|| self.link.receive().unwrap().bytes().to_vec());
        while let [0x62, _, high, low, ..] = bytes[..] {
            self.write(|out| out.extend([0x70, 2, high, low]));
            bytes = self.link.receive().unwrap().bytes().to_vec();
        }
        self.last = bytes;
        Frame::take(&mut &self.last[..], self.version).unwrap().unwrap().packet().unwrap()
    }
}
