//! A client that reads the retained messages of one node through a new subscription.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::QoS;

use super::connection::{Connection, Identity, Numbers};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::{Event, MessageId};
use crate::node::Node;
use crate::policy::DENIED_PREFIX;
use crate::random::Random;
use crate::scenario::RETAINED_PREFIX;

/// The silence after SUBACK that marks the end of the retained messages.
const QUIET: Duration = Duration::from_millis(500);

/// The SUBACK timeout. A SUBACK may have to wait for a broker that has just joined.
const SUBACK_MAX: Duration = Duration::from_secs(2);

/// Reads a node's retained messages. Returns false if connecting or subscribing fails.
pub(crate) async fn read_retained(
    cluster: &Cluster,
    node: &Node,
    random: &mut Random,
    numbers: &Numbers,
) -> bool {
    let client = Arc::from(format!("reader-{}", node.id));
    let identity = Identity { client, expiry_seconds: None };
    let opened = Connection::open_at(cluster, node, &identity, random, numbers).await;
    let Some(mut connection) = opened else { return false };
    connection.subscribe(&[RETAINED_PREFIX, DENIED_PREFIX], QoS::AtMostOnce);
    let mut found: Vec<MessageId> = Vec::new();
    let mut is_subscribed = false;
    loop {
        let timeout = if is_subscribed { QUIET } else { SUBACK_MAX };
        let packet = tokio::select! {
            biased;
            packet = connection.receive() => packet,
            () = sleep(timeout) => break,
        };
        match packet {
            None => return false,
            Some(Incoming::Publish { message, .. }) => found.push(message),
            Some(Incoming::SubAck { is_granted }) => is_subscribed = is_granted,
            Some(_) => {}
        }
    }
    if !is_subscribed {
        return false;
    }
    found.sort();
    cluster.history.note(Event::Retained { node: node.id, found });
    true
}
