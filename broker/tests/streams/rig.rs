//! Brokers with streams, and numbered messages for them.

use std::net::{SocketAddr, TcpStream};
use std::ops::Range;

use anyhow::Result;
use broker_admin_api::IntegrationState::Running;
use broker_integration_spec::StreamRecord;
use broker_policy::{Acl, AclType, Policy, Record};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{
    BlockingConnection, InFlightMessages, Message, Options, Outcome, QoS, Session, request,
};

pub(crate) use super::reader::Reader;
use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::client::connect_tcp;
use crate::support::eventually;
use crate::support::node::policy;

/// A retention that no test reaches.
pub(crate) const ROOMY: &str = "retention.bytes = 67108864";
/// A payload is its number, padded to this size. A few hundred of them fill a chunk.
pub(crate) const PAYLOAD_BYTES: usize = 1_000;
/// A persistent session.
pub(crate) const DURABLE: Session = Session::Resumed { seconds: 3_600 };
/// Messages that a publisher has in flight.
const WINDOW: usize = 20;

pub(super) type Link = BlockingConnection<TcpStream>;

/// A `[[stream]]` table for the topics below its name.
pub(crate) fn table(name: &str, keys: &str) -> String {
    format!("[[stream]]\nname = {name:?}\ntopics = [\"{name}/#\"]\n{keys}\n")
}

/// A stand-alone broker whose clients may replay.
pub(crate) fn single(tables: &str) -> Single {
    let mut single = Single::new("");
    single.replace("[policy]", "[policy]\nallow_replay = true");
    single.write(tables);
    single.start();
    single
}

/// A cluster with the streams of these tables. Its user `pump` may replay.
pub(crate) fn cluster(size: usize, tables: &str) -> Vec<Broker> {
    let brokers = Broker::cluster(size);
    add_streams(&brokers, tables);
    brokers
}

/// Adds the streams and the replay permission to a new cluster, and returns its policy.
pub(crate) fn add_streams(brokers: &[Broker], tables: &str) -> Policy {
    let (before, tables) = (policy(&["pump"]), tables.parse::<toml::Table>().unwrap());
    let specs = tables["stream"].as_array().unwrap();
    let record = |spec: &toml::Value| Record::of(&StreamRecord(spec.clone().try_into().unwrap()));
    let mut records: Vec<_> = specs.iter().map(|spec| record(spec).unwrap()).collect();
    for record in before.records().records() {
        if let Record::Role(mut role) = (**record).clone() {
            role.acls.push(Acl::new(AclType::Replay, "#", true));
            records.push(Record::Role(role));
        }
    }
    let after = brokers[0].upsert(&before, records);
    for broker in brokers {
        broker.until_enforced(&after.revision().to_string());
        eventually("the broker stores the streams", || {
            let all = broker.status().integrations;
            all.iter().filter(|it| it.state == Running).count() == specs.len()
        });
    }
    after
}

/// A stand-alone broker, or one of a cluster.
pub(crate) trait Listening {
    /// Its listener without TLS, and the user who logs in there.
    fn listener(&self) -> (SocketAddr, Option<&'static str>);
}

impl Listening for Single {
    fn listener(&self) -> (SocketAddr, Option<&'static str>) {
        (self.alone.address, None)
    }
}

impl Listening for Broker {
    fn listener(&self) -> (SocketAddr, Option<&'static str>) {
        (self.process.listener("plain"), Some("pump"))
    }
}

/// Connects with MQTT 5.0, retrying during an election.
pub(super) fn connect(broker: &impl Listening, options: Options<'_>) -> Link {
    eventually("the broker lets a client in", || {
        let (address, user) = broker.listener();
        let mut link = Link::new(connect_tcp(address)?, V5);
        link.connect(&options.login(user, user.map(|_| &b"secret"[..])))?;
        anyhow::Ok(link)
    })
}

/// Publishes the numbers with QoS 1 as the client `pump`, and waits for their acknowledgements.
pub(crate) fn publish(broker: &impl Listening, topic: &str, numbers: Range<u64>) {
    send(&mut connect(broker, Options::new("pump")), topic, numbers).unwrap();
}

/// A reader of the stream `plant`, from its first message.
pub(crate) fn replay(broker: &impl Listening) -> Reader {
    Reader::of(broker, "reader", "$stream/plant/@first/#")
}

fn send(link: &mut Link, topic: &str, mut numbers: Range<u64>) -> Result<()> {
    let (mut in_flight, qos) = (InFlightMessages::default(), QoS::AtLeastOnce);
    while !numbers.is_empty() || !in_flight.is_empty() {
        for number in numbers.by_ref().take(WINDOW - in_flight.len()) {
            let payload = format!("{number:<PAYLOAD_BYTES$}");
            let message = Message::new(topic, payload.as_bytes(), qos);
            request::publish(V5, in_flight.push(qos, number)?, message, link.output())?;
        }
        let ack = link.receive()?.ack()?;
        anyhow::ensure!(matches!(in_flight.acknowledge(ack), Outcome::Accepted(_)), "{ack:?}");
    }
    Ok(())
}
