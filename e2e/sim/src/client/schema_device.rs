//! Clients for schema validation: devices that publish by every available path, and a subscriber.

use std::sync::Arc;
use std::time::Duration;

use broker_core::codec::packet::{Will, WillProperties};
use broker_core::types::{PacketId, QoS};
use mqtt_client::Ack;
use openraft::AsyncRuntime;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers, Outgoing};
use super::packet::Incoming;
use super::probe::answer;
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::random::Random;
use crate::runtime::SimRuntime;
use crate::schemas::{Ledger, PREFIX};

/// How long a device waits for a PUBACK.
const PUBACK_MAX: Duration = Duration::from_secs(3);

/// Each entry point's name, topic prefix and QoS. The last one goes through the replicated state.
const ENTRIES: [(&str, &str, QoS); 4] = [
    ("a PUBLISH of QoS 0", "", QoS::AtMostOnce),
    ("a delayed message of QoS 0", "$delayed/1/", QoS::AtMostOnce),
    ("a PUBLISH of QoS 1", "", QoS::AtLeastOnce),
    ("a delayed message of QoS 1", "$delayed/1/", QoS::AtLeastOnce),
];

/// Repeatedly connects with a will, publishes through each entry point and drops the connection.
pub(crate) async fn report(
    cluster: Cluster,
    ledger: Ledger,
    is_durable: bool,
    mut random: Random,
    numbers: Numbers,
) {
    let (client, entry) = match is_durable {
        true => ("durable-device", "the will of a durable session"),
        false => ("device", "a will"),
    };
    let identity =
        Identity { client: client.into(), expiry_seconds: is_durable.then_some(FOREVER_SECONDS) };
    while !cluster.is_ending() {
        sleep(random.millis(100, 1200)).await;
        let Some(node) = cluster.node(random.place(cluster.size())) else { continue };
        let message = ledger.offer(entry, &mut random);
        let payload = message.seq.to_string();
        let will = Will {
            topic: &message.topic,
            payload: payload.as_bytes(),
            qos: QoS::AtLeastOnce,
            retain: false,
            properties: WillProperties::default(),
        };
        let opening =
            Connection::open_with(&cluster, &node, &identity, Some(will), &mut random, &numbers);
        if let Some(connection) = opening.await {
            use_entries(connection, &ledger, &mut random).await;
        }
    }
}

async fn use_entries(mut connection: Connection, ledger: &Ledger, random: &mut Random) {
    for (entry, prefix, qos) in ENTRIES {
        let message = ledger.offer(entry, random);
        let (topic, seq) = (&format!("{prefix}{}", message.topic), message.seq);
        let (is_retained, dup, packet_id) = (false, false, PacketId::MIN);
        connection.publish(&Outgoing { topic, seq, qos, is_retained, dup, packet_id });
        if qos != QoS::AtMostOnce {
            match SimRuntime::timeout(PUBACK_MAX, answer(&mut connection)).await {
                Ok(Some(0..0x80)) => ledger.acknowledged(&message),
                Ok(Some(_)) => {}
                _ => return,
            }
        }
    }
}

/// Records all messages on the schemas' topics until cancelled.
pub(crate) async fn inspect(
    cluster: Cluster,
    ledger: Ledger,
    mut random: Random,
    numbers: Numbers,
) {
    let identity =
        Identity { client: Arc::from("inspector"), expiry_seconds: Some(FOREVER_SECONDS) };
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        connection.subscribe(&[PREFIX], QoS::AtLeastOnce);
        while let Some(packet) = connection.receive().await {
            match packet {
                Incoming::Publish { message, qos, packet_id, .. } => {
                    ledger.arrived(message);
                    connection.acknowledge(Ack::for_publish(qos, packet_id));
                }
                Incoming::SubAck { is_granted: true } => ledger.subscribed(),
                _ => {}
            }
        }
    }
}
