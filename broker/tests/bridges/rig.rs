//! Brokers for both ends of a bridge, and a client that watches them.

use std::net::SocketAddr;

use broker_core::codec::packet::{Publish, PublishProperties};
use mqtt_client::{Options, PacketId, ProtocolVersion::V5, QoS};
use test_kit::Launcher;

use crate::support::peer::{Peer, shown};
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
    let mut peer = Peer::until_accepted(broker, &Options::new(""));
    for message in messages {
        peer.write(|out| message.encode(V5, out).unwrap());
        if message.packet_id.is_some() {
            peer.acknowledgement();
        }
    }
}

pub(crate) struct Seen {
    /// The topic, a space and the payload.
    pub(crate) text: String,
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
    pub(crate) properties: String,
}

pub(crate) struct Watcher(Peer);

impl Watcher {
    pub(crate) fn new(broker: SocketAddr, filter: &str) -> Self {
        let mut peer = Peer::until_accepted(broker, &Options::new(""));
        let (code, reason) = peer.subscribe(filter);
        assert!(code < 0x80, "{filter}: {reason}");
        Self(peer)
    }

    pub(crate) fn next(&mut self) -> Seen {
        self.0.message_with(|it| {
            let properties = format!("{:?}", it.properties);
            Seen { text: shown(it), qos: it.qos, retain: it.retain, properties }
        })
    }

    /// Skips retained copies, which a new subscription may receive as well as the live message.
    pub(crate) fn next_live(&mut self) -> Seen {
        std::iter::repeat_with(|| self.next()).find(|seen| !seen.retain).unwrap()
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
