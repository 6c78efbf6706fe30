//! A client that publishes one QoS 1 message to check that a node accepts messages.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::{PacketId, QoS};
use mqtt_client::{Ack, AckKind};
use openraft::AsyncRuntime;

use super::connection::{Connection, Identity, Numbers, Outgoing};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::event::{Event, MessageId};
use crate::node::Node;
use crate::random::Random;
use crate::runtime::SimRuntime;

/// A topic that durable sessions subscribe to.
const TOPIC: &str = "t/probe";

/// How long the PUBACK may take.
const PUBACK_MAX: Duration = Duration::from_secs(5);

/// Publishes the numbered message to a node.
///
/// # Errors
/// The node did not acknowledge it.
pub(crate) async fn probe(
    cluster: &Cluster,
    node: &Node,
    seq: u64,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<MessageId, String> {
    let client = Arc::from("probe");
    let identity = Identity { client: Arc::clone(&client), expiry_seconds: None };
    let opened = Connection::open_at(cluster, node, &identity, random, numbers).await;
    let Some(mut connection) = opened else {
        return Err(format!("{} lets nobody publish", node.id));
    };
    let message = MessageId { topic: Arc::from(TOPIC), seq };
    let (qos, packet_id) = (QoS::AtLeastOnce, PacketId::MIN);
    let sent = Event::Sent { client: Arc::clone(&client), message: message.clone(), qos };
    cluster.history.note(sent);
    let (is_retained, dup) = (false, false);
    connection.publish(&Outgoing { topic: TOPIC, seq, qos, is_retained, dup, packet_id });
    match SimRuntime::timeout(PUBACK_MAX, answer(&mut connection)).await {
        Ok(Some(0..0x80)) => {
            cluster.history.note(Event::Acknowledged { client, message: message.clone() });
            Ok(message)
        }
        Ok(Some(reason)) => {
            let answer = Event::Refused { client, message: message.clone(), reason };
            cluster.history.note(answer);
            Err(format!("{} refuses {message} (0x{reason:02x})", node.id))
        }
        Ok(None) => Err(format!("{} closes the connection of who publishes", node.id)),
        Err(_) => Err(format!("{} has no answer to {message}", node.id)),
    }
}

/// The PUBACK's Reason Code; `None` if the connection closes first.
pub(super) async fn answer(connection: &mut Connection) -> Option<u8> {
    loop {
        if let Incoming::Ack(Ack { kind: AckKind::PubAck, reason, .. }) =
            connection.receive().await?
        {
            return Some(reason.as_u8());
        }
    }
}
