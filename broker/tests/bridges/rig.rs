//! Brokers for both ends of a bridge, and a client that watches them.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpStream};

use broker_core::codec::packet::{Publish, PublishProperties};
use mqtt_client::{
    Ack, BlockingConnection, Options, Packet, PacketId, ProtocolVersion::V5, QoS, request,
};
use test_kit::Launcher;

use crate::support::client::connect_tcp;
use crate::support::eventually;
use crate::support::standalone::Standalone;

/// Starts the real Mosquitto with these lines after its first listener, if it is installed.
pub(crate) fn real_mosquitto(lines: &str) -> Option<Launcher> {
    let mut broker = Launcher::new(test_kit::program("mosquitto")?);
    let config = format!(
        "user root\nallow_anonymous true\nmax_queued_messages 1000000\n\
         set_tcp_nodelay true\nlistener PORT 127.0.0.1\n{lines}\n"
    );
    broker.write("m.conf", &config);
    broker.listen(&["-c", "m.conf"]).unwrap();
    Some(broker)
}

/// Gives a broker the bridge `link`, and starts it. `remote` has keys of `[bridge.remote]`.
pub(crate) fn start_with_bridge(broker: &mut Standalone, topics: &str, remote: &str) {
    let bridge = format!(
        "[[bridge]]\nname = 'link'\nnotification_topic = 'state'\ntopics = [{topics}]\n\
         [bridge.remote]\nclient_id = 'plant'\nreconnect_min_milliseconds = 20\n\
         reconnect_max_milliseconds = 100\n{remote}\n"
    );
    broker.append(&bridge);
    broker.start();
}

/// A broker whose bridge is connected.
pub(crate) fn bridged(topics: &str, remote: &str) -> Standalone {
    let mut broker = Standalone::new("");
    start_with_bridge(&mut broker, topics, remote);
    until_state(broker.address, "state", "1");
    broker
}

pub(crate) fn until_state(broker: SocketAddr, topic: &str, state: &str) {
    let mut watcher = Watcher::new(broker, topic);
    while watcher.next().text != format!("{topic} {state}") {}
}

fn connect(broker: SocketAddr) -> BlockingConnection<TcpStream> {
    eventually("the broker takes a client", || {
        let mut connection = BlockingConnection::new(connect_tcp(broker).ok()?, V5);
        connection.connect(&Options::new("")).ok().map(|_| connection)
    })
}

pub(crate) fn message<'a>(topic: &'a str, payload: &'a str) -> Publish<'a> {
    Publish {
        dup: false,
        qos: QoS::ExactlyOnce,
        retain: false,
        topic,
        packet_id: Some(PacketId::MIN),
        properties: PublishProperties::default(),
        payload: payload.as_bytes(),
    }
}

pub(crate) fn retained<'a>(topic: &'a str, payload: &'a str) -> Publish<'a> {
    Publish { retain: true, ..message(topic, payload) }
}

/// Publishes the messages in order, completing each exchange.
pub(crate) fn publish(broker: SocketAddr, messages: &[Publish<'_>]) {
    let mut connection = connect(broker);
    for message in messages {
        message.encode(V5, connection.output()).unwrap();
        while message.packet_id.is_some()
            && let Some(reply) = connection.receive().unwrap().ack().unwrap().reply()
        {
            reply.encode(connection.output());
        }
    }
    connection.flush().unwrap();
}

pub(crate) struct Seen {
    /// The topic, a space and the payload.
    pub(crate) text: String,
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
    pub(crate) properties: String,
}

pub(crate) struct Watcher {
    connection: BlockingConnection<TcpStream>,
    before_suback: VecDeque<Seen>,
}

impl Watcher {
    pub(crate) fn new(broker: SocketAddr, filter: &str) -> Self {
        let mut connection = connect(broker);
        request::subscribe(V5, PacketId::MIN, &[filter], QoS::ExactlyOnce, connection.output())
            .unwrap();
        let mut watcher = Self { connection, before_suback: VecDeque::new() };
        watcher.before_suback = std::iter::from_fn(|| watcher.read()).collect();
        watcher
    }

    pub(crate) fn next(&mut self) -> Seen {
        self.before_suback.pop_front().or_else(|| self.read()).unwrap()
    }

    /// Skips retained copies, which a new subscription may receive as well as the live message.
    pub(crate) fn next_live(&mut self) -> Seen {
        std::iter::repeat_with(|| self.next()).find(|seen| !seen.retain).unwrap()
    }

    /// The next message, or `None` at SUBACK.
    fn read(&mut self) -> Option<Seen> {
        loop {
            let packet = self.connection.receive().unwrap().packet().unwrap();
            if let Packet::SubAck(ack) = packet {
                assert!(ack.reason_codes.iter().all(|code| !code.is_error()));
                return None;
            }
            let Packet::Publish(Publish {
                topic, payload, qos, retain, packet_id, properties, ..
            }) = packet
            else {
                Ack::from_packet(&packet)
                    .unwrap()
                    .reply()
                    .unwrap()
                    .encode(self.connection.output());
                continue;
            };
            let text = format!("{topic} {}", String::from_utf8_lossy(payload));
            let seen = Seen { text, qos, retain, properties: format!("{properties:?}") };
            if let Some(ack) = Ack::for_publish(qos, packet_id) {
                ack.encode(self.connection.output());
            }
            return Some(seen);
        }
    }

    /// All messages before this one.
    #[track_caller]
    pub(crate) fn until(&mut self, last: &str) -> Vec<String> {
        std::iter::repeat_with(|| self.next().text).take_while(|text| text != last).collect()
    }

    #[track_caller]
    pub(crate) fn expect_property(&mut self, text: &str) {
        let properties = self.next().properties;
        assert!(properties.contains(text), "{properties}");
    }
}
