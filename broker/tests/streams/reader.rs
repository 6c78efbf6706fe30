//! A client that reads numbered messages from a stream.

use std::collections::BTreeMap;
use std::ops::Range;

use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Ack, Inbox, Options, Packet, PacketId, QoS, ReasonCode, request};

use super::rig::{Link, Listening, connect};

#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) topic: String,
    pub(crate) number: u64,
    properties: BTreeMap<String, String>,
    ack: Option<Ack>,
}

impl Delivery {
    /// A User Property such as `stream-id`.
    pub(crate) fn property(&self, name: &str) -> Option<u64> {
        self.properties.get(name).map(|value| value.parse().unwrap())
    }
}

pub(crate) struct Reader {
    pub(super) link: Link,
    inbox: Inbox,
}

impl Reader {
    /// A clean session that has subscribed with QoS 1.
    #[track_caller]
    pub(crate) fn of(broker: &impl Listening, client_id: &str, filter: &str) -> Self {
        Self::connect(broker, Options::new(client_id)).subscribed(filter, 1)
    }

    pub(crate) fn connect(broker: &impl Listening, options: Options<'_>) -> Self {
        Self { link: connect(broker, options), inbox: Inbox::default() }
    }

    #[track_caller]
    pub(crate) fn subscribed(mut self, filter: &str, qos: u8) -> Self {
        let (code, reason) = self.subscribe(filter, qos);
        assert_eq!(code, qos, "{filter}: {reason}");
        self
    }

    /// The SUBACK's reason code, and the whole packet as text.
    pub(crate) fn subscribe(&mut self, filter: &str, qos: u8) -> (u8, String) {
        let qos = QoS::from_u8(qos).unwrap();
        request::subscribe(V5, PacketId::MIN, &[filter], qos, self.link.output()).unwrap();
        let frame = self.link.receive().unwrap();
        let code = frame.suback().unwrap().iter().next().unwrap();
        (code.as_u8(), String::from_utf8_lossy(frame.bytes()).into_owned())
    }

    /// The next message, which is not acknowledged yet.
    pub(crate) fn take(&mut self) -> Delivery {
        loop {
            let ack = match self.link.receive().unwrap().packet().unwrap() {
                Packet::Publish(it) if self.inbox.receive(it.qos, it.packet_id) => {
                    let properties = it.properties.user_properties.iter();
                    return Delivery {
                        topic: it.topic.to_owned(),
                        number: String::from_utf8_lossy(it.payload).trim().parse().unwrap(),
                        properties: properties.map(|(a, b)| (a.to_owned(), b.to_owned())).collect(),
                        ack: Ack::for_publish(it.qos, it.packet_id),
                    };
                }
                Packet::Publish(known) => Ack::for_publish(known.qos, known.packet_id).unwrap(),
                Packet::PubRel(release) => self.inbox.release(release.packet_id),
                Packet::SubAck(ack) if ack.reason_codes.iter().all(|it| !it.is_error()) => continue,
                other => panic!("unexpected {other:?}"),
            };
            ack.encode(self.link.output());
        }
    }

    /// The next message, answered with this reason.
    pub(crate) fn answer(&mut self, reason: ReasonCode) -> Delivery {
        let delivery = self.take();
        if let Some(ack) = delivery.ack {
            Ack { reason, ..ack }.encode(self.link.output());
        }
        self.link.flush().unwrap();
        delivery
    }

    /// The next message, acknowledged.
    pub(crate) fn read(&mut self) -> Delivery {
        self.answer(ReasonCode::Success)
    }

    /// The numbers of the next messages.
    pub(crate) fn numbers(&mut self, count: usize) -> Vec<u64> {
        (0..count).map(|_| self.read().number).collect()
    }

    /// Exactly these numbers come next.
    #[track_caller]
    pub(crate) fn expect(&mut self, numbers: Range<u64>) {
        for number in numbers {
            assert_eq!(self.read().number, number);
        }
    }
}
