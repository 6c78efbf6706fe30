//! Two clients that exchange numbered QoS 2 messages over connections that may break at any moment.
//!
//! Both keep their session state between connections, so a duplicate is the broker's fault. Other
//! client libraries may discard that state when a connection breaks.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    Ack, Connection, Error, Frame, InFlightMessages, Inbox, Message, Options, Outcome, Packet,
    PacketId, QoS, ReasonCode, Session, request,
};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::device::ANSWER_WITHIN;

/// Keep Alive, in seconds; the receiver pings twice within it.
const KEEP_ALIVE: u16 = 20;

/// An open connection.
pub struct Link {
    connection: Connection<TcpStream>,
    /// CONNACK's Session Present flag.
    pub session_present: bool,
}

impl Link {
    /// Connects to a plain loopback listener, with the given session expiry in seconds.
    ///
    /// # Errors
    /// The connection was not accepted.
    pub async fn open(
        port: u16,
        client_id: &str,
        login: Option<(&str, &str)>,
        session_expiry_seconds: u32,
    ) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        let mut connection = Connection::new(stream, V5);
        let (username, password) = login.unzip();
        let options = Options::new(client_id)
            .keep_alive(KEEP_ALIVE)
            .session(Session::Resumed { seconds: session_expiry_seconds })
            .login(username, password.map(str::as_bytes));
        let accepted = timeout(ANSWER_WITHIN, connection.connect(&options)).await;
        let session_present = accepted.context("no answer in time")??.session_present;
        Ok(Self { connection, session_present })
    }

    /// Writes the output and waits for the next packet.
    async fn answer(&mut self) -> Result<Frame<'_>> {
        let received = timeout(ANSWER_WITHIN, self.connection.receive()).await;
        Ok(received.context("no answer in time")??)
    }
}

/// Publishes 1, 2, 3, … one after the other.
#[derive(Debug, Default)]
pub struct Sender {
    /// Completed QoS 2 exchanges.
    completed: u64,
    /// The next message, once it is sent.
    outbox: InFlightMessages<u64>,
    /// Whether a session has been established.
    has_session: bool,
}

impl Sender {
    /// Resumes publishing until the connection fails, and counts the completed exchanges.
    ///
    /// # Errors
    /// The reason that the connection ended.
    pub async fn run(
        &mut self,
        link: &mut Link,
        topic: &str,
        pause: Duration,
        completed: &AtomicU64,
    ) -> Result<()> {
        ensure!(link.session_present || !self.has_session, "{SESSION_LOST} of the publisher");
        self.has_session = true;
        loop {
            self.send(topic, link.connection.output())?;
            let ack = link.answer().await?.ack()?;
            // An unknown identifier means that the exchange had ended, and its PUBCOMP was lost.
            let is_repeated = ack.reason == ReasonCode::PacketIdentifierNotFound;
            // A refused message stays in the outbox for the next connection.
            ensure!(is_repeated || !ack.reason.is_error(), "refused: {ack:?}");
            match self.outbox.acknowledge(ack) {
                Outcome::Accepted(_) => {}
                Outcome::Completed(number) => {
                    self.completed = number;
                    completed.store(number, Ordering::Relaxed);
                    tokio::time::sleep(pause).await;
                }
                _ => bail!("an unexpected answer: {ack:?}"),
            }
        }
    }

    /// Appends the next packet: a new PUBLISH, its retransmission, or its PUBREL.
    fn send(&mut self, topic: &str, out: &mut Vec<u8>) -> Result<()> {
        let (number, dup) = (self.completed + 1, !self.outbox.is_empty());
        if !dup {
            self.outbox.push(QoS::ExactlyOnce, number)?;
        }
        let payload = number.to_string();
        let message = Message { dup, ..Message::new(topic, payload.as_bytes(), QoS::ExactlyOnce) };
        for sent in self.outbox.iter() {
            match sent.release() {
                Some(release) => release.encode(out),
                None => request::publish(V5, sent.packet_id, message, out)?,
            }
        }
        Ok(())
    }
}

/// The error text for a session that was lost before its expiry.
pub const SESSION_LOST: &str = "the session is lost";

/// Receives what a [`Sender`] publishes.
#[derive(Debug, Default)]
pub struct Receiver {
    /// The received message numbers.
    pub received: BTreeSet<u64>,
    /// The numbers received more than once.
    pub twice: Vec<u64>,
    inbox: Inbox,
    has_session: bool,
}

impl Receiver {
    /// Subscribes if the broker has no session yet.
    ///
    /// # Errors
    /// The subscription was rejected, or an existing session was lost.
    pub async fn begin(&mut self, link: &mut Link, filter: &str) -> Result<()> {
        ensure!(link.session_present || !self.has_session, "{SESSION_LOST} of the subscriber");
        if self.has_session {
            return Ok(());
        }
        let out = link.connection.output();
        request::subscribe(V5, PacketId::MIN, &[filter], QoS::ExactlyOnce, out)?;
        let codes = link.answer().await?.suback()?;
        ensure!(codes.iter().eq([ReasonCode::GrantedQoS2]), "not granted QoS 2");
        self.has_session = true;
        Ok(())
    }

    /// Handles the next packet, or pings if none arrives within half the Keep Alive.
    ///
    /// # Errors
    /// Why the connection ended.
    pub async fn step(&mut self, link: &mut Link) -> Result<()> {
        let pause = Duration::from_secs(u64::from(KEEP_ALIVE) / 2);
        let connection = &mut link.connection;
        match timeout(pause, connection.receive()).await {
            Ok(frame) => {
                if let Some(ack) = self.take(&frame?.packet()?)? {
                    ack.encode(connection.output());
                }
            }
            Err(_) => connection.output().extend(request::PINGREQ),
        }
        Ok(connection.flush().await?)
    }

    /// Records a packet, and returns its answer.
    fn take(&mut self, packet: &Packet<'_>) -> Result<Option<Ack>> {
        match packet {
            Packet::Publish(publish) => {
                ensure!(publish.qos == QoS::ExactlyOnce, "a message of another QoS than 2");
                if self.inbox.receive(publish.qos, publish.packet_id) {
                    let number: u64 = std::str::from_utf8(publish.payload)?.parse()?;
                    if !self.received.insert(number) {
                        self.twice.push(number);
                    }
                }
                Ok(Ack::for_publish(publish.qos, publish.packet_id))
            }
            Packet::PubRel(release) => Ok(Some(self.inbox.release(release.packet_id))),
            Packet::Disconnect(_) => bail!(Error::unexpected(packet)),
            _ => Ok(None),
        }
    }
}
