//! Forwards messages from local workers to peers, and from peers to local workers.

use broker_core::client_id_claims::WorkerIndex;
use broker_core::cluster_state::Feature;
use broker_core::forward_batch_format::{
    NUMBERS_LEVEL, is_shared_batch, push_record_at, read_batch, read_records, without_numbers,
};
use broker_core::interest::Destination;
use broker_core::types::{NodeId, QoS};
use bytes::Bytes;

use super::super::counters::HubCounters;
use super::super::peers::SendOutcome;
use super::super::wire;
use super::Core;
use crate::Environment;
use crate::inter_thread::ToWorker;

impl<E: Environment> Core<E> {
    /// Forwards a batch to a peer. If the peer lags, QoS 0 is dropped and the rest is queued until
    /// the link fails. Without a link, shared subscription messages go to other group members.
    pub(super) fn forward(&mut self, destination: Destination, batch: Vec<u8>) {
        let Some(node) = self.interest.node(destination) else {
            HubCounters::add(&self.counters.dropped_no_link, 1);
            return;
        };
        let batch = match self.transport.knows(node, NUMBERS_LEVEL) {
            true => batch,
            false => without_numbers(&batch),
        };
        let carried = match self.transport.send_unless_behind(node, wire::PUBLISHES, &batch) {
            SendOutcome::Behind if needs_acknowledgement(&batch) => {
                if self.transport.send(node, wire::PUBLISHES, &batch) {
                    SendOutcome::Queued
                } else {
                    SendOutcome::NoLink
                }
            }
            carried => carried,
        };
        match carried {
            SendOutcome::Queued => {
                HubCounters::add(&self.counters.forwarded_batches, 1);
                HubCounters::add(&self.counters.forwarded_bytes, batch.len());
            }
            SendOutcome::Behind => HubCounters::add(&self.counters.dropped_slow_peer, 1),
            // A worker picks another group member. It learns of the lost link shortly, if it has
            // not already.
            SendOutcome::NoLink if is_shared_batch(&batch) => {
                self.deliver_to(0, None, batch.into())
            }
            SendOutcome::NoLink => HubCounters::add(&self.counters.dropped_no_link, 1),
        }
    }

    /// Sends a peer's batch to every worker with subscriptions. The workers match it in parallel.
    pub(super) fn deliver(&mut self, from: NodeId, batch: Bytes) {
        HubCounters::add(&self.counters.received_batches, 1);
        HubCounters::add(&self.counters.received_bytes, batch.len());
        if is_shared_batch(&batch) {
            let exchanges = self.transport.knows(from, Feature::TurnExchange.level());
            return self
                .deliver_shared(self.interest.destination(from).filter(|_| exchanges), &batch);
        }
        for worker in 0..self.outboxes.len() {
            if !self.interest.has_filters(WorkerIndex(worker as u8)) {
                continue;
            }
            self.deliver_to(worker, None, batch.clone());
        }
    }

    /// Sends each shared subscription message to the worker of one group member.
    fn deliver_shared(&mut self, from: Option<Destination>, batch: &[u8]) {
        let mut batches = vec![Vec::new(); self.outboxes.len()];
        for record in read_records(batch) {
            let (shared, qos, record) = match record {
                Ok((forwarded, record)) => (forwarded.shared, forwarded.publish.qos, record),
                Err(_) => (None, QoS::AtMostOnce, &[][..]),
            };
            let Some(shared) = shared else {
                HubCounters::add(&self.counters.malformed_frames, 1);
                break;
            };
            // If no local member remains, a worker forwards the message.
            let (worker, position) = self
                .interest
                .find_member(shared.filter, shared.position, qos)
                .unwrap_or((WorkerIndex(0), shared.position));
            if let Some(batch) = batches.get_mut(usize::from(worker.0)) {
                push_record_at(record, position, batch);
            }
        }
        for (worker, batch) in batches.into_iter().enumerate() {
            if !batch.is_empty() {
                self.deliver_to(worker, from, batch.into());
            }
        }
    }

    fn deliver_to(&mut self, worker: usize, from: Option<Destination>, batch: Bytes) {
        if self.outboxes.get(worker).is_some_and(|outbox| outbox.is_slow()) {
            HubCounters::add(&self.counters.dropped_slow_worker, 1);
        } else {
            self.send_to_worker(worker, ToWorker::Deliver { from, batch });
        }
    }
}

/// Whether a batch contains a QoS 1 or 2 message.
fn needs_acknowledgement(batch: &[u8]) -> bool {
    read_batch(batch).map_while(Result::ok).any(|message| message.publish.qos != QoS::AtMostOnce)
}
