//! The workloads for instruction counts. Rounds do not overlap and each is sent in one write, so
//! the broker processes the same batches regardless of its speed.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    Ack, BlockingConnection, Error, Message, Options, Packet, PacketId, QoS, ReasonCode, Session,
    request,
};

const MESSAGES_PER_ROUND: u32 = 50;
/// A round of large messages has fewer, so that the broker drops none.
const BYTES_PER_ROUND_MAX: usize = 500_000;
const CONNECTIONS_PER_ROUND: u32 = 5;
pub(crate) const TOPIC: &str = "bench/a";
/// Far more topics than a worker's route cache holds.
const MANY_TOPICS: u32 = 100_000;
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(crate) type Connection = BlockingConnection<TcpStream>;

/// The operation that a row measures.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    Messages { qos: QoS, is_durable: bool },
    Connections,
}

/// A publisher's messages.
#[derive(Clone, Debug)]
pub(crate) struct Traffic {
    payload: Vec<u8>,
    /// The number of the next topic below [`TOPIC`]; `None`: that is the only topic.
    next_topic: Option<u32>,
}

/// The clients of a row.
pub(crate) enum Clients {
    Pair { publisher: Box<Connection>, subscriber: Box<Connection>, qos: QoS, traffic: Traffic },
    Visitors(SocketAddr),
}

impl Default for Traffic {
    fn default() -> Self {
        Self::of(vec![b'x'; 64])
    }
}

impl Traffic {
    pub(crate) const fn of(payload: Vec<u8>) -> Self {
        Self { payload, next_topic: None }
    }

    /// Traffic in which every message misses the route cache.
    pub(super) fn uncached() -> Self {
        Self { next_topic: Some(0), ..Self::default() }
    }

    /// Writes one round at once, and returns the number of its messages.
    pub(crate) fn publish_round(&mut self, publisher: &mut Connection, qos: QoS) -> Result<u32> {
        let count = MESSAGES_PER_ROUND.min((BYTES_PER_ROUND_MAX / self.payload.len()) as u32);
        let mut id = PacketId::MIN;
        for _ in 0..count {
            let topic = self.next_topic.map(|number| format!("{TOPIC}/{number}"));
            self.next_topic = self.next_topic.map(|number| (number + 1) % MANY_TOPICS);
            let message = Message::new(topic.as_deref().unwrap_or(TOPIC), &self.payload, qos);
            request::publish(V5, id, message, publisher.output())?;
            id = id.next();
        }
        publisher.flush()?;
        Ok(count)
    }
}

impl Work {
    pub(crate) fn connect(self, address: SocketAddr, traffic: Traffic) -> Result<Clients> {
        let Self::Messages { qos, is_durable } = self else {
            return Ok(Clients::Visitors(address));
        };
        let session = if is_durable { Session::Resumed { seconds: 3_600 } } else { Session::Clean };
        let subscriber = Box::new(subscribed(address, session, qos)?);
        let publisher = Box::new(connect(address, "publisher", Session::Clean)?);
        Ok(Clients::Pair { publisher, subscriber, qos, traffic })
    }
}

impl Clients {
    /// Runs rounds, and returns the number of messages or connections.
    pub(crate) fn run(&mut self, rounds: u32) -> Result<u32> {
        match self {
            Self::Pair { publisher, subscriber, qos, traffic } => {
                (0..rounds).map(|_| exchange(publisher, subscriber, *qos, traffic)).sum()
            }
            Self::Visitors(address) => {
                let count = rounds * CONNECTIONS_PER_ROUND;
                (0..count).try_for_each(|number| visit(*address, number))?;
                Ok(count)
            }
        }
    }
}

/// A subscriber to [`TOPIC`] and the topics below it.
pub(crate) fn subscribed(address: SocketAddr, session: Session, qos: QoS) -> Result<Connection> {
    subscribe(connect(address, "subscriber", session)?, qos)
}

pub(super) fn subscribe(mut subscriber: Connection, qos: QoS) -> Result<Connection> {
    request::subscribe(V5, PacketId::MIN, &[&format!("{TOPIC}/#")], qos, subscriber.output())?;
    let code = subscriber.receive()?.suback()?.iter().next();
    ensure!(code.is_some_and(|code| !code.is_error()), "the broker refused the subscription");
    Ok(subscriber)
}

/// Fails unless a schema validates the topic, which the measurement requires.
pub(crate) fn ensure_checked(address: SocketAddr, topic: &str) -> Result<()> {
    ensure!(probe(address, topic)?.is_error(), "no schema validates {topic}");
    Ok(())
}

/// Fails if the broker reports no matching subscribers.
pub(super) fn ensure_wanted(address: SocketAddr, topic: &str) -> Result<()> {
    ensure!(probe(address, topic)? == ReasonCode::Success, "no subscriber for {topic}");
    Ok(())
}

fn probe(address: SocketAddr, topic: &str) -> Result<ReasonCode> {
    acknowledged(&mut connect(address, "probe", Session::Clean)?, topic, b"\xff")
}

/// Publishes at QoS 1, and returns the response.
pub(crate) fn acknowledged(
    client: &mut Connection,
    topic: &str,
    payload: &[u8],
) -> Result<ReasonCode> {
    let message = Message::new(topic, payload, QoS::AtLeastOnce);
    request::publish(V5, PacketId::MIN, message, client.output())?;
    Ok(client.receive()?.ack()?.reason)
}

pub(crate) fn connect(
    address: SocketAddr,
    client_id: &str,
    session: Session,
) -> Result<Connection> {
    open(address, &Options::new(client_id).session(session))
}

pub(super) fn open(address: SocketAddr, options: &Options<'_>) -> Result<Connection> {
    let stream = TcpStream::connect(address).context("connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    let mut connection = BlockingConnection::new(stream, V5);
    connection.connect(options)?;
    Ok(connection)
}

fn visit(address: SocketAddr, number: u32) -> Result<()> {
    let mut connection = connect(address, &format!("visitor-{number}"), Session::Clean)?;
    connection.output().extend(request::DISCONNECT);
    connection.flush()?;
    connection.stream().read_to_end(&mut Vec::new()).context("wait for the close").map(drop)
}

/// Exchanges one round of messages with acknowledgements, and returns their number.
fn exchange(
    publisher: &mut Connection,
    subscriber: &mut Connection,
    qos: QoS,
    traffic: &mut Traffic,
) -> Result<u32> {
    let count = traffic.publish_round(publisher, qos)?;
    // How many packets each side gets for one message.
    let (to_publisher, to_subscriber) = match qos {
        QoS::AtMostOnce => (0, 1),
        QoS::AtLeastOnce => (1, 1),
        QoS::ExactlyOnce => (2, 2),
    };
    answer(publisher, to_publisher * count)?;
    answer(subscriber, to_subscriber * count)?;
    Ok(count)
}

/// Reads `packets` packets, and acknowledges them as required.
fn answer(connection: &mut Connection, packets: u32) -> Result<()> {
    for _ in 0..packets {
        let packet = connection.receive()?.packet()?;
        let reply = match (&packet, Ack::from_packet(&packet)) {
            (Packet::Publish(publish), _) => Ack::for_publish(publish.qos, publish.packet_id),
            (_, Some(ack)) if !ack.reason.is_error() => ack.reply(),
            _ => bail!(Error::unexpected(&packet)),
        };
        if let Some(reply) = reply {
            reply.encode(connection.output());
        }
    }
    Ok(connection.flush()?)
}
