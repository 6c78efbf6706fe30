//! A blocking client connection whose socket may stall at any moment.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mqtt_bench::target::Login;
use mqtt_client::{BlockingConnection, Frame, Options, Packet, ProtocolVersion, Session, request};

/// The connect timeout.
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// The client sends PINGREQ after this much silence.
const PING_AFTER: Duration = Duration::from_secs(1);
/// The client closes the connection after this much silence.
const SILENT_MAX: Duration = Duration::from_secs(4);
/// Sessions outlive every fault.
const SESSION_SECONDS: u32 = 86_400;
/// Keep Alive in seconds.
const KEEP_ALIVE: u16 = 30;

/// An established connection.
#[derive(Debug)]
pub(super) struct Link {
    connection: BlockingConnection<TcpStream>,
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
        let tcp = TcpStream::connect_timeout(&address, CONNECTS_WITHIN)?;
        tcp.set_nodelay(true)?;
        tcp.set_write_timeout(Some(CONNECTS_WITHIN))?;
        tcp.set_read_timeout(Some(SILENT_MAX))?;
        let mut connection = BlockingConnection::new(tcp, ProtocolVersion::V5);
        let accepted = connection.connect(&login.add_to(options.keep_alive(KEEP_ALIVE)))?;
        Ok(Self {
            connection,
            heard_at: Instant::now(),
            pings: VecDeque::new(),
            answered: None,
            is_session_present: accepted.session_present,
        })
    }

    /// The bytes that [`Self::answer`] or [`Self::poll`] writes next.
    pub(super) const fn output(&mut self) -> &mut Vec<u8> {
        self.connection.output()
    }

    /// Waits for one packet. Later packets stay buffered.
    pub(super) fn answer(&mut self) -> Result<Frame<'_>> {
        self.connection.stream().set_read_timeout(Some(SILENT_MAX))?;
        let frame = self.connection.receive()?;
        self.heard_at = Instant::now();
        Ok(frame)
    }

    /// Handles the packets that arrive within `wait`, and writes the responses. Pings when idle.
    pub(super) fn poll(
        &mut self,
        wait: Duration,
        mut handle: impl FnMut(&Packet<'_>, &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        // A socket refuses a timeout of zero.
        self.connection.stream().set_read_timeout(Some(wait.max(Duration::from_millis(1))))?;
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
        ensure!(silent < SILENT_MAX, "the broker is silent");
        if silent > PING_AFTER && self.pings.is_empty() {
            self.ping()?;
        }
        Ok(())
    }

    /// Sends PINGREQ.
    pub(super) fn ping(&mut self) -> Result<()> {
        self.output().extend(request::PINGREQ);
        self.connection.flush()?;
        self.pings.push_back(Instant::now());
        Ok(())
    }
}
