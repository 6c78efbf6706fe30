//! A blocking client connection whose socket may stall at any moment.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use mqtt_bench::target::Login;
use mqtt_client::{
    BlockingConnection, Frame, Message, Options, Packet, PacketId, ProtocolVersion, QoS,
    ReasonCode, Session, request,
};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The client sends PINGREQ after this much silence.
const PING_AFTER: Duration = Duration::from_secs(1);
/// Sessions outlive every fault.
const SESSION_SECONDS: u32 = 86_400;
/// Keep Alive in seconds.
const KEEP_ALIVE: u16 = 30;

/// How a client connects.
#[derive(Clone)]
pub(in crate::chaos) struct Transport {
    pub(in crate::chaos) version: ProtocolVersion,
    /// `None` for a plaintext listener.
    pub(in crate::chaos) tls: Option<Arc<ClientConfig>>,
    /// The client closes the connection after this much silence. Connecting and each write may
    /// take half as long.
    pub(in crate::chaos) silent_max: Duration,
}

/// Clients under faults leave a silent broker early.
const UNDER_FAULTS: Transport =
    Transport { version: ProtocolVersion::V5, tls: None, silent_max: Duration::from_secs(4) };

trait Stream: Read + Write + Send + Sync {}
impl<S: Read + Write + Send + Sync> Stream for S {}

/// An established connection.
pub(in crate::chaos) struct Link {
    connection: BlockingConnection<Box<dyn Stream>>,
    /// The connection's socket, for its timeouts.
    tcp: TcpStream,
    silent_max: Duration,
    pub(in crate::chaos) version: ProtocolVersion,
    heard_at: Instant,
    /// The send times of unanswered pings.
    pings: VecDeque<Instant>,
    /// The send time of the last answered ping, until the caller takes it.
    pub(super) answered: Option<Instant>,
    /// CONNACK's Session Present flag.
    pub(super) is_session_present: bool,
}

impl Link {
    /// Connects with a persistent session.
    pub(super) fn open(address: SocketAddr, client_id: &str, login: &Login) -> Result<Self> {
        let session = Session::Resumed { seconds: SESSION_SECONDS };
        Self::open_with(address, Options::new(client_id).session(session), login)
    }

    /// Connects with any session and will.
    pub(super) fn open_with(
        address: SocketAddr,
        options: Options<'_>,
        login: &Login,
    ) -> Result<Self> {
        Self::open_over(UNDER_FAULTS, address, options, login)
    }

    /// Connects with any protocol version, and optionally TLS.
    pub(in crate::chaos) fn open_over(
        Transport { version, tls, silent_max }: Transport,
        address: SocketAddr,
        options: Options<'_>,
        login: &Login,
    ) -> Result<Self> {
        let tcp = test_kit::http::connect_tcp(address, silent_max / 2)?;
        tcp.set_read_timeout(Some(silent_max))?;
        let stream: Box<dyn Stream> = match tls {
            None => Box::new(tcp.try_clone()?),
            Some(config) => {
                let tls = ClientConnection::new(config, "localhost".try_into()?)?;
                Box::new(StreamOwned::new(tls, tcp.try_clone()?))
            }
        };
        let mut connection = BlockingConnection::new(stream, version);
        let accepted = connection.connect(&login.add_to(options.keep_alive(KEEP_ALIVE)))?;
        Ok(Self {
            connection,
            tcp,
            silent_max,
            version,
            heard_at: Instant::now(),
            pings: VecDeque::new(),
            answered: None,
            is_session_present: accepted.session_present,
        })
    }

    /// The bytes that [`Self::answer`] or [`Self::poll`] writes next.
    pub(in crate::chaos) const fn output(&mut self) -> &mut Vec<u8> {
        self.connection.output()
    }

    /// Reads one packet, skipping the PINGRESPs that a paused client gets. Later ones stay buffered.
    pub(in crate::chaos) fn answer<T>(&mut self, read: fn(Frame<'_>) -> Result<T>) -> Result<T> {
        self.tcp.set_read_timeout(Some(self.silent_max))?;
        let asked = Instant::now();
        loop {
            ensure!(asked.elapsed() < self.silent_max, "the broker sends only PINGRESP");
            let frame = self.connection.receive()?;
            self.heard_at = Instant::now();
            if !matches!(frame.packet()?, Packet::PingResp) {
                return read(frame);
            }
        }
    }

    /// Subscribes, and fails unless every filter is granted at this QoS.
    pub(in crate::chaos) fn subscribe(&mut self, to: &[impl AsRef<str>], qos: QoS) -> Result<()> {
        request::subscribe(self.version, PacketId::MIN, to, qos, self.output())?;
        let codes: Vec<_> = self.answer(|frame| Ok(frame.suback()?.iter().collect()))?;
        let refusal = codes.iter().find(|code| code.as_u8() != qos.as_u8());
        refusal.map_or(Ok(()), |code| bail!("SUBACK {:#04x}", code.as_u8()))
    }

    /// Publishes and waits for PUBACK, on a connection without subscriptions. Returns its code.
    pub(in crate::chaos) fn publish(&mut self, message: Message<'_>) -> Result<ReasonCode> {
        request::publish(self.version, PacketId::MIN, message, self.output())?;
        self.answer(|frame| Ok(frame.ack()?.reason))
    }

    /// Handles the packets that arrive within `wait`, and writes the responses. Pings when idle.
    pub(in crate::chaos) fn poll(
        &mut self,
        wait: Duration,
        mut handle: impl FnMut(&Packet<'_>, &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        // A socket refuses a timeout of zero.
        self.tcp.set_read_timeout(Some(wait.max(Duration::from_millis(1))))?;
        let has_heard = self.connection.handle_frames(|frame, out| match frame.packet()? {
            Packet::PingResp => {
                self.answered = self.pings.pop_front();
                Ok(())
            }
            packet => handle(&packet, out),
        })?;
        if has_heard {
            self.heard_at = Instant::now();
        }
        let silent = self.heard_at.elapsed();
        ensure!(silent < self.silent_max, "the broker is silent");
        if silent > PING_AFTER && self.pings.is_empty() {
            self.ping()?;
        }
        Ok(())
    }

    /// Sends PINGREQ.
    pub(in crate::chaos) fn ping(&mut self) -> Result<()> {
        self.output().extend(request::PINGREQ);
        self.connection.flush()?;
        self.pings.push_back(Instant::now());
        Ok(())
    }
}
