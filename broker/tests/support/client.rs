//! An MQTT 5.0 client for tests, over any transport, that waits for each answer.
//!
//! `mqtt_client` encodes the requests. Answers stay bytes and are never read ahead, so tests can
//! check the wire and the socket without the broker's own decoder.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use broker_core::codec::packet::{Will, WillProperties};
use broker_core::codec::packet_bytes;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Message, Options, PacketId, QoS, Session, request};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::DEADLINE;

/// One packet: its first byte and its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) first: u8,
    pub(crate) body: Vec<u8>,
}

impl Packet {
    /// The packet type. Spec: MQTT 5.0 section 2.1.2.
    pub(crate) fn kind(&self) -> u8 {
        self.first >> 4
    }
}

pub(crate) const CONNACK: u8 = 2;
pub(crate) const PUBLISH: u8 = 3;
pub(crate) const PUBACK: u8 = 4;
pub(crate) const PUBREC: u8 = 5;
pub(crate) const PUBREL: u8 = 6;
pub(crate) const PUBCOMP: u8 = 7;
pub(crate) const SUBACK: u8 = 9;
pub(crate) const PINGRESP: u8 = 13;
pub(crate) const DISCONNECT: u8 = 14;

/// The session of a client that does not start clean.
const FOR_AN_HOUR: Session = Session::Resumed { seconds: 3600 };

/// Any other byte transport.
pub(crate) trait Channel: Read + Write + Send {}

impl<T: Read + Write + Send> Channel for T {}

pub(crate) enum Client {
    Plain(TcpStream),
    Other(Box<dyn Channel>),
    Secure(Box<StreamOwned<ClientConnection, TcpStream>>),
}

pub(crate) fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    test_kit::http::connect_tcp(address, DEADLINE)
}

/// A broker opens its listeners one by one.
fn once_it_listens(address: SocketAddr) -> TcpStream {
    super::eventually(&format!("{address} listens"), || match connect_tcp(address) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => None,
        connected => Some(connected.unwrap()),
    })
}

impl Client {
    pub(crate) fn plain(address: SocketAddr) -> Self {
        Self::Plain(once_it_listens(address))
    }

    pub(crate) fn try_plain(address: SocketAddr) -> io::Result<Self> {
        connect_tcp(address).map(Self::Plain)
    }

    /// Sends this CONNECT, which the broker must accept. Also returns Session Present.
    #[track_caller]
    pub(crate) fn open_session(address: SocketAddr, connect: &[u8]) -> (Self, bool) {
        let mut client = Self::plain(address);
        client.send(connect);
        let connack = client.expect(CONNACK).body;
        assert_eq!(connack[1], 0, "{connack:?}");
        (client, connack[0] == 1)
    }

    /// The same, but returns `None` if the broker is down or refuses the client.
    pub(crate) fn try_open_session(address: SocketAddr, connect: &[u8]) -> Option<(Self, bool)> {
        let mut client = Self::try_plain(address).ok()?;
        client.try_send(connect).ok()?;
        let answer = client.receive()?;
        (answer.kind() == CONNACK && answer.body[1] == 0).then(|| (client, answer.body[0] == 1))
    }

    /// As [`Self::open_session`], without Session Present.
    #[track_caller]
    pub(crate) fn accepted(address: SocketAddr, connect: &[u8]) -> Self {
        Self::open_session(address, connect).0
    }

    /// Connects and completes the TLS handshake.
    pub(crate) fn try_secure(address: SocketAddr, config: &Arc<ClientConfig>) -> io::Result<Self> {
        Self::try_secure_over(connect_tcp(address)?, config)
    }

    /// Completes the TLS handshake on an existing connection.
    pub(crate) fn try_secure_over(
        mut tcp: TcpStream,
        config: &Arc<ClientConfig>,
    ) -> io::Result<Self> {
        let name = ServerName::try_from("localhost").unwrap();
        let mut tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        while tls.is_handshaking() {
            tls.complete_io(&mut tcp)?;
        }
        Ok(Self::Secure(Box::new(StreamOwned::new(tls, tcp))))
    }

    pub(crate) fn secure(address: SocketAddr, config: &Arc<ClientConfig>) -> Self {
        Self::try_secure_over(once_it_listens(address), config).unwrap()
    }

    pub(crate) fn server_certificate(&self) -> CertificateDer<'static> {
        let Self::Secure(stream) = self else { panic!("no TLS") };
        stream.conn.peer_certificates().unwrap()[0].clone().into_owned()
    }

    pub(crate) fn is_resumed(&self) -> bool {
        let Self::Secure(stream) = self else { panic!("no TLS") };
        stream.conn.handshake_kind() == Some(rustls::HandshakeKind::Resumed)
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.try_send(bytes).unwrap();
    }

    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.write_all(bytes),
            Self::Other(channel) => channel.write_all(bytes).and_then(|()| channel.flush()),
            Self::Secure(stream) => stream.write_all(bytes).and_then(|()| stream.flush()),
        }
    }

    /// Writes raw bytes to the socket, bypassing TLS.
    pub(crate) fn send_beneath_tls(&mut self, bytes: &[u8]) {
        let Self::Secure(stream) = self else { panic!("no TLS") };
        stream.sock.write_all(bytes).unwrap();
    }

    /// Reads until the broker has closed the connection, in whatever way.
    pub(crate) fn until_closed(&mut self) {
        let mut sink = [0; 1024];
        loop {
            let read = match self {
                Self::Plain(tcp) => tcp.read(&mut sink),
                Self::Other(channel) => channel.read(&mut sink),
                Self::Secure(stream) => stream.read(&mut sink),
            };
            match read {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => {
                    assert!(!is_timeout(&error), "the connection is still open");
                    return;
                }
            }
        }
    }

    /// Whether the broker has closed the connection. Discards pending input.
    pub(crate) fn is_closed(&mut self) -> bool {
        let Self::Secure(stream) = self else { panic!("no TLS") };
        stream.sock.set_nonblocking(true).unwrap();
        let mut sink = [0; 1024];
        let end = loop {
            match stream.read(&mut sink) {
                Ok(0) => break true,
                Ok(_) => {}
                Err(error) => break error.kind() != io::ErrorKind::WouldBlock,
            }
        };
        stream.sock.set_nonblocking(false).unwrap();
        end
    }

    fn read_exact(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.read_exact(bytes),
            Self::Other(channel) => channel.read_exact(bytes),
            Self::Secure(stream) => stream.read_exact(bytes),
        }
    }

    /// The next packet; `None` when the broker has closed the connection.
    pub(crate) fn receive(&mut self) -> Option<Packet> {
        let mut byte = [0];
        match self.read_exact(&mut byte) {
            Ok(()) => {}
            Err(error) if is_close(&error) => return None,
            Err(error) => panic!("reading from the broker: {error}"),
        }
        let mut header = byte.to_vec();
        let length = loop {
            self.read_exact(&mut byte).unwrap();
            header.extend(byte);
            if let Some(length) = packet_bytes(&header).unwrap() {
                break length;
            }
        };
        let mut body = vec![0; length - header.len()];
        self.read_exact(&mut body).unwrap();
        Some(Packet { first: header[0], body })
    }

    pub(crate) fn expect(&mut self, kind: u8) -> Packet {
        let packet = self.receive().expect("the broker has closed the connection");
        assert_eq!(packet.kind(), kind, "{packet:?}");
        packet
    }

    /// Sends CONNECT, and returns the CONNACK reason code.
    pub(crate) fn connect(
        &mut self,
        client_id: &str,
        username: Option<&str>,
        password: &[u8],
    ) -> u8 {
        self.send(&connect(client_id, username, password, true));
        self.expect(CONNACK).body[1]
    }

    /// Connects as `pump`.
    pub(crate) fn log_in(mut self, client_id: &str) -> Self {
        assert_eq!(self.connect(client_id, Some("pump"), b"secret"), 0);
        self
    }

    pub(crate) fn subscribe(&mut self, filter: &str, qos: u8) {
        self.send(&subscribe_to(filter, qos));
        assert_eq!(self.expect(SUBACK).body, [0, 1, 0, qos]);
    }

    /// QoS 0.
    pub(crate) fn publish(&mut self, topic: &str, payload: &[u8]) {
        self.send(&publish(topic, payload));
    }

    /// Publishes with QoS 1, and returns the PUBACK reason code.
    pub(crate) fn publish_acknowledged(&mut self, topic: &str, payload: &[u8]) -> u8 {
        self.send(&publish_qos1(topic, payload, false));
        self.puback_reason()
    }

    /// The same with RETAIN.
    pub(crate) fn publish_retained(&mut self, topic: &str, payload: &[u8]) -> u8 {
        self.send(&publish_qos1(topic, payload, true));
        self.puback_reason()
    }

    /// The reason code of the next packet, which must be a PUBACK.
    pub(crate) fn puback_reason(&mut self) -> u8 {
        // Spec: MQTT 5.0 section 3.4.2.1: Success may be left out.
        self.expect(PUBACK).body.get(2).copied().unwrap_or(0)
    }

    /// Acknowledges a QoS 1 PUBLISH, and returns its payload.
    pub(crate) fn acknowledged_message(&mut self) -> Vec<u8> {
        let packet = self.expect(PUBLISH);
        assert_eq!(packet.first & 0x06, 0x02, "QoS 1: {packet:?}");
        let topic = 2 + usize::from(u16::from_be_bytes([packet.body[0], packet.body[1]]));
        self.send(&[0x40, 2, packet.body[topic], packet.body[topic + 1]]);
        let properties = usize::from(packet.body[topic + 2]);
        assert!(properties < 128, "the Property Length must fit in one byte");
        packet.body[topic + 3 + properties..].to_vec()
    }

    /// A PUBLISH of QoS 0 as topic and payload.
    pub(crate) fn message(&mut self) -> (String, Vec<u8>) {
        message_of(&self.expect(PUBLISH))
    }

    /// The next message without RETAIN. A new subscriber of a slow cluster can get a retained copy too.
    pub(crate) fn live_message(&mut self) -> (String, Vec<u8>) {
        loop {
            let packet = self.expect(PUBLISH);
            if packet.first & 1 == 0 {
                return message_of(&packet);
            }
        }
    }

    /// Sends PINGREQ, and returns the next message if it precedes the PINGRESP.
    pub(crate) fn message_before_ping(&mut self) -> Option<(String, Vec<u8>)> {
        self.send(&request::PINGREQ);
        let packet = self.receive()?;
        (packet.kind() == PUBLISH).then(|| message_of(&packet))
    }

    /// Sends PINGREQ, and skips packets until the PINGRESP.
    pub(crate) fn ping_behind_messages(&mut self) {
        self.send(&request::PINGREQ);
        loop {
            let packet = self.receive().expect("the broker has closed the connection");
            match packet.kind() {
                PUBLISH => {}
                PINGRESP => return,
                _ => panic!("unexpected {packet:?}"),
            }
        }
    }

    pub(crate) fn ping(&mut self) {
        self.send(&request::PINGREQ);
        self.expect(PINGRESP);
    }
}

fn message_of(packet: &Packet) -> (String, Vec<u8>) {
    let length = usize::from(u16::from_be_bytes([packet.body[0], packet.body[1]]));
    let topic = String::from_utf8(packet.body[2..2 + length].to_vec()).unwrap();
    assert_eq!(packet.body[2 + length], 0, "no properties are expected");
    (topic, packet.body[3 + length..].to_vec())
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

fn is_close(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>) -> Result<(), mqtt_client::Error>) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&mut bytes).unwrap();
    bytes
}

pub(crate) fn subscribe_to(filter: &str, qos: u8) -> Vec<u8> {
    let qos = QoS::from_u8(qos).unwrap();
    encoded(|out| request::subscribe(V5, PacketId::MIN, &[filter], qos, out))
}

/// A SUBSCRIBE to a hundred filters.
pub(crate) fn subscribe_to_a_hundred(number: usize) -> Vec<u8> {
    let filters: Vec<_> = (0..100).map(|n| format!("f/{number}/{n}/+")).collect();
    encoded(|out| request::subscribe(V5, PacketId::MIN, &filters, QoS::AtLeastOnce, out))
}

/// A fixed header followed by any bytes. The packet need not be valid.
pub(crate) fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![first];
    let mut length = body.len();
    loop {
        let low = u8::try_from(length % 128).unwrap();
        length /= 128;
        bytes.push(if length > 0 { low | 0x80 } else { low });
        if length == 0 {
            break;
        }
    }
    bytes.extend(body);
    bytes
}

/// CONNECT of MQTT 5.0 with a keep alive of 60 s.
pub(crate) fn connect(
    client_id: &str,
    username: Option<&str>,
    password: &[u8],
    clean: bool,
) -> Vec<u8> {
    let session = if clean { Session::Clean } else { FOR_AN_HOUR };
    let password = (!password.is_empty()).then_some(password);
    connect_with(Options::new(client_id).session(session).login(username, password))
}

/// CONNECT of MQTT 5.0 with these options and a keep alive of 60 s.
pub(crate) fn connect_with(options: Options<'_>) -> Vec<u8> {
    encoded(|out| options.keep_alive(60).encode(V5, out))
}

pub(crate) fn delayed_will(message: Message<'_>, seconds: u32) -> Will<'_> {
    let Message { topic, payload, qos, retain, .. } = message;
    let properties = WillProperties { delay_seconds: Some(seconds), ..WillProperties::default() };
    Will { topic, payload, qos, retain, properties }
}

/// An MQTT 5.0 CONNECT as `pump`, with a persistent session and a QoS 2 will.
pub(crate) fn connect_with_will(
    client_id: &str,
    topic: &str,
    payload: &[u8],
    delay_seconds: u32,
) -> Vec<u8> {
    let will = delayed_will(Message::new(topic, payload, QoS::ExactlyOnce), delay_seconds);
    let options = Options::new(client_id).login(Some("pump"), Some(b"secret"));
    connect_with(options.session(FOR_AN_HOUR).will(will))
}

/// PUBLISH of QoS 0 without properties.
pub(crate) fn publish(topic: &str, payload: &[u8]) -> Vec<u8> {
    let message = Message::new(topic, payload, QoS::AtMostOnce);
    encoded(|out| request::publish(V5, PacketId::MIN, message, out))
}

/// PUBLISH of QoS 1 with Packet Identifier 1 and without properties.
pub(crate) fn publish_qos1(topic: &str, payload: &[u8], retain: bool) -> Vec<u8> {
    let message = Message { retain, ..Message::new(topic, payload, QoS::AtLeastOnce) };
    encoded(|out| request::publish(V5, PacketId::MIN, message, out))
}
