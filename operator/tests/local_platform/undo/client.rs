//! A client that keeps its first credentials, and subscribes once for each session.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use mqtt_client::{
    Ack, BlockingConnection, Frame, Message, Options, Packet, PacketId, ProtocolVersion, QoS,
    Session, request,
};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use test_kit::{DEADLINE, certificates::tls_client, http::connect_tcp};

use crate::local_platform::support::LocalFixture;

pub(super) const TOPIC: &str = "plant/data";
const ID: PacketId = PacketId::new(1).unwrap();

/// What a client subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Topic,
    Shared,
    Stream,
    Group,
    Rule,
}

/// When a client is connected. All but `Clean` have a persistent session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Clean,
    Connected,
    /// Offline until the edit has been applied.
    Returning,
    /// Offline until the edit has been reverted.
    Offline,
}

pub(super) struct Client {
    pub(super) id: String,
    pub(super) username: &'static str,
    pub(super) source: Source,
    pub(super) presence: Presence,
    pub(super) version: ProtocolVersion,
    pub(super) received: BTreeSet<u32>,
    pub(super) expected: BTreeSet<u32>,
    pub(super) forbidden: BTreeSet<u32>,
    /// Whether a session has ended after it subscribed.
    pub(super) has_lost_session: bool,
    pub(super) is_subscribed: bool,
    pub(super) password: String,
    pub(super) tls: Arc<ClientConfig>,
    connection: Option<BlockingConnection<StreamOwned<ClientConnection, TcpStream>>>,
}

/// The password in a user's Secret, which is empty if it has a certificate, and the TLS settings.
pub(super) fn credentials(env: &LocalFixture, username: &str) -> (String, Arc<ClientConfig>) {
    let [ca, chain, key, password] = ["ca.crt", "tls.crt", "tls.key", "password"]
        .map(|file| env.read(&format!("secrets/{}-mqtt/{file}", username.replace('.', "_"))));
    let identity = password.is_empty().then_some((chain.as_bytes(), key.as_bytes()));
    (password, tls_client(ca.as_bytes(), identity).unwrap())
}

impl Client {
    pub(super) fn new(
        env: &LocalFixture,
        username: &'static str,
        source: Source,
        presence: Presence,
    ) -> Self {
        let (password, tls) = credentials(env, username);
        Self {
            id: format!("{username}-{source:?}-{presence:?}").to_lowercase(),
            username,
            source,
            presence,
            version: ProtocolVersion::V5,
            received: BTreeSet::new(),
            expected: BTreeSet::new(),
            forbidden: BTreeSet::new(),
            has_lost_session: false,
            is_subscribed: false,
            password,
            tls,
            connection: None,
        }
    }

    pub(super) fn topic(&self) -> &'static str {
        if self.source == Source::Rule { "plant/copy" } else { TOPIC }
    }

    pub(super) fn reads_stream(&self) -> bool {
        matches!(self.source, Source::Stream | Source::Group)
    }

    /// Connects to one of the brokers, unless it is still connected.
    pub(super) fn connect(&mut self, ports: &[u16]) -> Result<()> {
        if self.ping() {
            return Ok(());
        }
        let port = crate::controllers::generated::pick(ports, &self.id).context("no listener")?;
        let tcp = connect_tcp((Ipv4Addr::LOCALHOST, *port).into(), DEADLINE)?;
        let tls = ClientConnection::new(Arc::clone(&self.tls), "localhost".try_into()?)?;
        let mut connection = BlockingConnection::new(StreamOwned::new(tls, tcp), self.version);
        let mut options = Options::new(&self.id);
        if self.presence != Presence::Clean {
            options = options.session(Session::Resumed { seconds: 3600 });
        }
        if !self.password.is_empty() {
            options = options.login(Some(self.username), Some(self.password.as_bytes()));
        }
        if !connection.connect(&options)?.session_present {
            self.has_lost_session |= std::mem::take(&mut self.is_subscribed);
            self.expected.clear();
        }
        self.connection = Some(connection);
        Ok(())
    }

    /// Connects, and subscribes if the session is new.
    pub(super) fn resume(&mut self, ports: &[u16]) -> Result<()> {
        self.connect(ports)?;
        if !self.is_subscribed {
            let prefix = match self.source {
                Source::Topic | Source::Rule => String::new(),
                Source::Shared => format!("$share/{}/", self.id),
                Source::Stream => "$stream/plant/@first/".to_owned(),
                Source::Group => format!("$share/{}/$stream/plant/", self.id),
            };
            let (filters, mut packet) = ([prefix + self.topic()], Vec::new());
            request::subscribe(self.version, ID, &filters, QoS::AtLeastOnce, &mut packet)?;
            let code = self.request(&packet, |frame| frame.suback().ok()?.iter().next())?;
            ensure!(!code.is_error(), "SUBACK has {code:?}");
            self.is_subscribed = true;
        }
        Ok(())
    }

    /// Publishes at QoS 1, and fails unless the broker accepts the message.
    pub(super) fn publish(&mut self, ports: &[u16], number: u32) -> Result<()> {
        let payload = number.to_string();
        self.connect(ports)?;
        let (message, mut packet) =
            (Message::new(TOPIC, payload.as_bytes(), QoS::AtLeastOnce), Vec::new());
        request::publish(self.version, ID, message, &mut packet)?;
        let code = self.request(&packet, |frame| frame.ack().ok())?.reason;
        ensure!(!code.is_error(), "PUBACK has {code:?}");
        Ok(())
    }

    /// Receives what has arrived, and returns whether the connection is open.
    pub(super) fn ping(&mut self) -> bool {
        let pong = |frame: Frame<'_>| matches!(frame.packet(), Ok(Packet::PingResp)).then_some(());
        self.request(&request::PINGREQ, pong).is_ok()
    }

    /// Disconnects, and waits for the broker to close the connection.
    pub(super) fn disconnect(&mut self) {
        let _ = self.request(&request::DISCONNECT, |_| None::<()>);
    }

    /// Sends a packet, and acknowledges messages until the response. An error ends the connection.
    fn request<T>(&mut self, packet: &[u8], parse: fn(Frame<'_>) -> Option<T>) -> Result<T> {
        let mut connection = self.connection.take().context("not connected")?;
        connection.output().extend(packet);
        loop {
            let frame = connection.receive()?;
            let Packet::Publish(message) = frame.packet()? else {
                let response = parse(frame).with_context(|| format!("{:?}", frame.packet()))?;
                connection.flush()?;
                self.connection = Some(connection);
                return Ok(response);
            };
            self.received.extend(String::from_utf8_lossy(message.payload).parse::<u32>());
            if let Some(ack) = Ack::for_publish(message.qos, message.packet_id) {
                ack.encode(connection.output());
            }
        }
    }
}
