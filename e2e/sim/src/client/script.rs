//! A client for scenarios that check their own messages, one request at a time.

use std::time::Duration;

use broker_core::types::{PacketId, QoS};
use mqtt_client::Ack;
use openraft::AsyncRuntime;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers, Outgoing};
use super::packet::Incoming;
use super::probe::answer;
use crate::cluster::Cluster;
use crate::random::Random;
use crate::runtime::SimRuntime;

/// How long the next packet may take.
const PATIENCE: Duration = Duration::from_secs(5);

pub(crate) struct Script(Connection);

impl Script {
    pub(crate) async fn connect(
        cluster: &Cluster,
        place: usize,
        client: &str,
        is_durable: bool,
        random: &mut Random,
        numbers: &Numbers,
    ) -> Result<Self, String> {
        let refused = || format!("place {place} does not accept {client}");
        let node = cluster.node(place).ok_or_else(refused)?;
        let expiry_seconds = is_durable.then_some(FOREVER_SECONDS);
        let identity = Identity { client: client.into(), expiry_seconds };
        let opened = Connection::open_at(cluster, &node, &identity, random, numbers).await;
        opened.map(Self).ok_or_else(refused)
    }

    /// Publishes a number, padded to `bytes`, with QoS 1. Returns the PUBACK's Reason Code.
    pub(crate) async fn publish(
        &mut self,
        topic: &str,
        seq: u64,
        bytes: usize,
        is_retained: bool,
    ) -> Result<u8, String> {
        let (qos, packet_id) = (QoS::AtLeastOnce, PacketId::MIN);
        self.0.publish_padded(
            &Outgoing { topic, seq, qos, is_retained, dup: false, packet_id },
            bytes,
        );
        let answer = SimRuntime::timeout(PATIENCE, answer(&mut self.0)).await;
        answer
            .ok()
            .flatten()
            .ok_or_else(|| format!("{} has no answer to {topic}:{seq}", self.0.node))
    }

    /// Publishes a message that must be accepted.
    pub(crate) async fn store(
        &mut self,
        topic: &str,
        seq: u64,
        bytes: usize,
        is_retained: bool,
    ) -> Result<(), String> {
        match self.publish(topic, seq, bytes, is_retained).await? {
            0..0x80 => Ok(()),
            reason => Err(format!("{} refuses {topic}:{seq} (0x{reason:02x})", self.0.node)),
        }
    }

    pub(crate) fn subscribe(&mut self, prefix: &str) {
        self.0.subscribe(&[prefix], QoS::AtLeastOnce);
    }

    /// Waits for the SUBACK.
    #[cfg(test)]
    pub(crate) async fn subscribed(&mut self) {
        while !matches!(self.0.receive().await, None | Some(Incoming::SubAck { .. })) {}
    }

    /// Returns the numbers of the next `count` messages, or of as many as arrive.
    pub(crate) async fn collect(&mut self, count: u64) -> Vec<u64> {
        let mut found = Vec::new();
        while (found.len() as u64) < count
            && let Ok(Some(packet)) = SimRuntime::timeout(PATIENCE, self.0.receive()).await
        {
            if let Incoming::Publish { message, qos, packet_id, .. }
            | Incoming::Streamed { message, qos, packet_id, .. } = packet
            {
                found.push(message.seq);
                self.0.acknowledge(Ack::for_publish(qos, packet_id));
            }
        }
        found
    }
}
