//! A synchronous MQTT 3.1.1 client over a blocking socket.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::ProtocolVersion::V311;
use mqtt_client::{
    Ack, BlockingConnection, Error, Message, Options, Packet, PacketId, QoS, Session, request,
};

use crate::load::check_puback;
use crate::payload_header::Stamp;
use crate::target::Login;

/// How long the broker may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Maximum in-flight messages.
pub(crate) const WINDOW: u16 = 1000;
/// Bytes gathered for one write.
const WRITE_BYTES: usize = 64 << 10;

pub(crate) struct Client {
    connection: BlockingConnection<TcpStream>,
    payload: Vec<u8>,
    next_id: PacketId,
    unacknowledged: u16,
}

impl Client {
    /// Connects, and resumes a persistent session if `is_kept`.
    pub(crate) fn connect(address: SocketAddr, client_id: &str, is_kept: bool) -> Result<Self> {
        Self::log_in(address, client_id, is_kept, None)
    }

    /// Connects with credentials.
    pub(crate) fn log_in(
        address: SocketAddr,
        client_id: &str,
        is_kept: bool,
        login: Option<&Login>,
    ) -> Result<Self> {
        let stream = TcpStream::connect(address).context("connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        let mut connection = BlockingConnection::new(stream, V311);
        let session = if is_kept { Session::Resumed { seconds: 0 } } else { Session::Clean };
        let options = Options::new(client_id).session(session).keep_alive(0);
        connection.connect(&login.map_or(options, |login| login.add_to(options)))?;
        Ok(Self { connection, payload: Vec::new(), next_id: PacketId::MIN, unacknowledged: 0 })
    }

    pub(crate) fn subscribe(&mut self, filter: &str) -> Result<()> {
        let out = self.connection.output();
        request::subscribe(V311, PacketId::MIN, &[filter], QoS::AtLeastOnce, out)?;
        let code = self.connection.receive()?.suback()?.iter().next();
        ensure!(code.is_some_and(|code| !code.is_error()), "the broker refused the subscription");
        Ok(())
    }

    /// Publishes a message of QoS 1 with a number; waits while the window is full.
    pub(crate) fn publish(&mut self, topic: &str, bytes: usize, number: u64) -> Result<()> {
        self.payload.resize(bytes.max(Stamp::BYTES), b'x');
        Stamp { sent_nanos: 0, sequence: number, publisher: 0 }.write(&mut self.payload);
        self.send(topic, false)
    }

    /// Publishes a given payload at QoS 1.
    pub(crate) fn publish_text(&mut self, topic: &str, payload: String) -> Result<()> {
        self.payload = payload.into_bytes();
        self.send(topic, false)
    }

    /// Replaces the topic's retained message.
    pub(crate) fn retain(&mut self, topic: &str, bytes: usize) -> Result<()> {
        self.payload.resize(bytes, b'x');
        self.send(topic, true)
    }

    fn send(&mut self, topic: &str, retain: bool) -> Result<()> {
        while self.unacknowledged >= WINDOW {
            self.take_acknowledgement()?;
        }
        let message = Message { retain, ..Message::new(topic, &self.payload, QoS::AtLeastOnce) };
        request::publish(V311, self.next_id, message, self.connection.output())?;
        self.next_id = self.next_id.next();
        self.unacknowledged += 1;
        if self.connection.output().len() >= WRITE_BYTES {
            self.connection.flush()?;
        }
        Ok(())
    }

    pub(crate) fn wait_for_acknowledgements(&mut self) -> Result<()> {
        while self.unacknowledged > 0 {
            self.take_acknowledgement()?;
        }
        Ok(())
    }

    fn take_acknowledgement(&mut self) -> Result<()> {
        while !check_puback(self.connection.receive()?)? {}
        self.unacknowledged -= 1;
        Ok(())
    }

    /// Receives a QoS 0 message, and returns its topic.
    pub(crate) fn next_topic(&mut self) -> Result<String> {
        let packet = self.connection.receive()?.packet()?;
        let Packet::Publish(publish) = packet else { bail!(Error::unexpected(&packet)) };
        Ok(publish.topic.to_string())
    }

    /// Receives a session's messages `0..count`, and checks their order.
    pub(crate) fn fetch(&mut self, count: usize, bytes: usize) -> Result<()> {
        for expected in 0..count as u64 {
            let packet = self.connection.receive()?.packet()?;
            let Packet::Publish(publish) = packet else { bail!(Error::unexpected(&packet)) };
            let number = Stamp::read(publish.payload).context("unexpected payload")?.sequence;
            let found = publish.payload.len();
            if number != expected {
                bail!("expected message {expected}, received {number}");
            }
            ensure!(found == bytes.max(Stamp::BYTES), "message {number} has {found} bytes");
            if let Some(ack) = Ack::for_publish(publish.qos, publish.packet_id) {
                ack.encode(self.connection.output());
            }
        }
        Ok(self.connection.flush()?)
    }

    pub(super) fn disconnect(mut self) -> Result<()> {
        self.connection.output().extend(request::DISCONNECT);
        self.connection.flush()?;
        // The session is offline only once the broker has closed its side too.
        let mut rest = Vec::new();
        let _ = self.connection.stream().read_to_end(&mut rest);
        ensure!(rest.is_empty(), "received {} unexpected bytes", rest.len());
        Ok(())
    }
}
