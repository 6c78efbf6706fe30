//! The traffic that is counted. Each round ends before the next begins, and is written at once, so
//! the broker meets the same batches however slow it is.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    Ack, BlockingConnection, Error, Message, Options, Packet, PacketId, QoS, Session, request,
};

const MESSAGES_PER_ROUND: u32 = 50;
const CONNECTIONS_PER_ROUND: u32 = 5;
pub(super) const TOPIC: &str = "bench/a";
const SILENCE_MAX: Duration = Duration::from_secs(60);

type Connection = BlockingConnection<TcpStream>;

/// What a row counts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    Messages { qos: QoS, is_durable: bool },
    Connections,
}

/// The clients of a row.
pub(super) enum Clients {
    Pair { publisher: Box<Connection>, subscriber: Box<Connection>, qos: QoS },
    Visitors(SocketAddr),
}

impl Work {
    pub(super) fn connect(self, address: SocketAddr) -> Result<Clients> {
        let Self::Messages { qos, is_durable } = self else {
            return Ok(Clients::Visitors(address));
        };
        let session = if is_durable { Session::Resumed { seconds: 3_600 } } else { Session::Clean };
        let mut subscriber = Box::new(connect(address, "subscriber", session)?);
        request::subscribe(V5, PacketId::MIN, &[TOPIC], qos, subscriber.output())?;
        let code = subscriber.receive()?.suback()?.iter().next();
        ensure!(code.is_some_and(|code| !code.is_error()), "the broker refused the subscription");
        let publisher = Box::new(connect(address, "publisher", Session::Clean)?);
        Ok(Clients::Pair { publisher, subscriber, qos })
    }
}

impl Clients {
    /// Runs rounds, and returns how many messages or connections they were.
    pub(super) fn run(&mut self, rounds: u32) -> Result<u32> {
        match self {
            Self::Pair { publisher, subscriber, qos } => {
                (0..rounds).try_for_each(|_| exchange(publisher, subscriber, *qos))?;
                Ok(rounds * MESSAGES_PER_ROUND)
            }
            Self::Visitors(address) => {
                let count = rounds * CONNECTIONS_PER_ROUND;
                (0..count).try_for_each(|number| visit(*address, number))?;
                Ok(count)
            }
        }
    }
}

fn connect(address: SocketAddr, client_id: &str, session: Session) -> Result<Connection> {
    let stream = TcpStream::connect(address).context("connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    let mut connection = BlockingConnection::new(stream, V5);
    connection.connect(&Options::new(client_id).session(session))?;
    Ok(connection)
}

fn visit(address: SocketAddr, number: u32) -> Result<()> {
    let mut connection = connect(address, &format!("visitor-{number}"), Session::Clean)?;
    connection.output().extend(request::DISCONNECT);
    connection.flush()?;
    connection.stream().read_to_end(&mut Vec::new()).context("the broker closes").map(drop)
}

/// One round of messages, with all their acknowledgements.
fn exchange(publisher: &mut Connection, subscriber: &mut Connection, qos: QoS) -> Result<()> {
    let mut id = PacketId::MIN;
    for _ in 0..MESSAGES_PER_ROUND {
        request::publish(V5, id, Message::new(TOPIC, &[b'x'; 64], qos), publisher.output())?;
        id = id.next();
    }
    publisher.flush()?;
    // How many packets each side gets for one message.
    let (to_publisher, to_subscriber) = match qos {
        QoS::AtMostOnce => (0, 1),
        QoS::AtLeastOnce => (1, 1),
        QoS::ExactlyOnce => (2, 2),
    };
    answer(publisher, to_publisher * MESSAGES_PER_ROUND)?;
    answer(subscriber, to_subscriber * MESSAGES_PER_ROUND)
}

/// Takes so many packets, and answers those that need it.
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
