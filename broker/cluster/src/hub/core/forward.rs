//! Forwards messages from local workers to peers, and from peers to local workers.

use broker_core::client_id_claims::WorkerIndex;
use broker_core::forward_batch_format::{
    is_shared_batch, push_record, push_record_at, read_batch, read_records,
};
use broker_core::interest::{Destination, FilterTable};
use broker_core::types::{Millis, NodeId, QoS};
use bytes::Bytes;

use super::super::channel::{BUFFER_BYTES_MAX, Undelivered};
use super::super::counters::HubCounters;
use super::HubState;
use crate::Environment;
use crate::inter_thread::ToWorker;

/// The largest batch that the `cluster` thread matches. A larger one is worth a wake-up of each worker.
const MATCHED_MESSAGES_MAX: usize = 64;

impl<E: Environment> HubState<E> {
    /// Forwards a batch to a peer, and keeps it until it is acknowledged. QoS 0 is dropped if the peer
    /// lags or has no link.
    pub(super) fn forward(&mut self, destination: Destination, batch: Vec<u8>) {
        let Some(node) = self.interest.node(destination) else {
            HubCounters::add(&self.counters.dropped_no_link, 1);
            return;
        };
        let Some(channel) = self.channels.get_mut(&node).filter(|it| !it.is_given_up()) else {
            return self.drop_batch(node, batch);
        };
        let keeps_up = channel.bytes() < BUFFER_BYTES_MAX / 2;
        if !(channel.is_linked() && keeps_up || needs_acknowledgement(&batch)) {
            return self.drop_batch(node, batch);
        }
        channel.push(&batch);
        self.count_forwarded(&batch);
        self.send_kept(node);
    }

    fn count_forwarded(&self, batch: &[u8]) {
        HubCounters::add(&self.counters.forwarded_batches, 1);
        HubCounters::add(&self.counters.forwarded_bytes, batch.len());
    }

    /// Drops a batch that was never sent. Without a link, a group's messages go to other members.
    fn drop_batch(&mut self, node: NodeId, batch: Vec<u8>) {
        if self.linked.contains(&node)
            && self.channels.get(&node).is_none_or(|it| !it.is_given_up())
        {
            HubCounters::add(&self.counters.dropped_slow_peer, 1);
        } else if is_shared_batch(&batch) {
            self.deliver_to(0, None, batch.into());
        } else {
            HubCounters::add(&self.counters.dropped_no_link, 1);
        }
    }

    /// Gives up batches for a peer. A group's messages go to other members, except QoS 2 messages
    /// that may have arrived. [MQTT-4.8.2-5]
    pub(super) fn discard(&mut self, node: NodeId, had_clients: bool, batches: &[Undelivered]) {
        for Undelivered { batch, may_have_arrived } in
            batches.iter().filter(|it| is_shared_batch(&it.batch))
        {
            let (records, mut returned) = (read_records(batch).map_while(Result::ok), Vec::new());
            for (_, record) in
                records.filter(|(it, _)| !may_have_arrived || it.publish.qos == QoS::AtLeastOnce)
            {
                push_record(record, &mut returned);
            }
            self.deliver_to(0, None, returned.into());
        }
        if !batches.is_empty() && had_clients {
            HubCounters::add(&self.counters.dropped_no_link, batches.len());
            tracing::warn!(node_id = %node, batches = batches.len(), "gave up forwarding messages to a peer");
        }
    }

    /// Delivers a batch from a peer's channel, unless it is a duplicate.
    pub(super) fn deliver_numbered(&mut self, now: Millis, from: NodeId, frame: Bytes) {
        let Some(channel) = self.channels.get_mut(&from) else { return };
        let Some(batch) = channel.receive(frame) else { return };
        let is_due = channel.is_acknowledgement_due();
        self.deliver(from, batch);
        if is_due {
            self.send_heartbeat(now, from);
        }
    }

    /// Sends a peer's batch to the workers that may have a subscriber.
    fn deliver(&mut self, from: NodeId, batch: Bytes) {
        HubCounters::add(&self.counters.received_batches, 1);
        HubCounters::add(&self.counters.received_bytes, batch.len());
        if is_shared_batch(&batch) {
            return self.deliver_shared(self.interest.destination(from), &batch);
        }
        let workers = 0..self.outboxes.len();
        let subscribed =
            workers.clone().filter(|it| self.interest.has_filters(WorkerIndex(*it as u8)));
        let subscribed = subscribed.fold(0, |set, worker| set | 1 << worker);
        let matching = matching_workers(self.interest.table(), subscribed, &batch);
        for worker in workers.filter(|it| matching >> it & 1 != 0) {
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
        if self.outboxes.get(worker).is_some_and(|outbox| outbox.is_slow())
            && !needs_acknowledgement(&batch)
        {
            HubCounters::add(&self.counters.dropped_slow_worker, 1);
        } else {
            self.send_to_worker(worker, ToWorker::Deliver { from, batch });
        }
    }
}

/// Narrows a bit set of workers to those with a filter that matches a message of the batch. With two
/// workers, that would save less than it costs.
fn matching_workers(table: &FilterTable, workers: u64, batch: &[u8]) -> u64 {
    if workers.count_ones() <= 2 {
        return workers;
    }
    let mut matching = 0;
    for (count, message) in read_batch(batch).enumerate() {
        match message {
            Ok(message) if count < MATCHED_MESSAGES_MAX && matching != workers => {
                matching |= table.interested_in(0, message.publish.topic).all & workers;
            }
            _ => return workers,
        }
    }
    matching
}

/// Whether a batch contains a QoS 1 or 2 message.
fn needs_acknowledgement(batch: &[u8]) -> bool {
    read_batch(batch).map_while(Result::ok).any(|message| message.publish.qos != QoS::AtMostOnce)
}

#[cfg(test)]
mod tests {
    use broker_core::interest::RemoteInterest;

    use super::super::super::core_test::{batch, batch_for};
    use super::*;

    #[test]
    fn a_small_batch_goes_only_to_the_workers_whose_filters_match() {
        let table = FilterTable::new(4, 0);
        for (worker, filter) in (0..).zip(["b", "a", "c/#", "+"]) {
            table.apply(&[RemoteInterest::AddedQoS0(
                Destination::new(worker).unwrap(),
                filter.into(),
            )]);
        }
        assert_eq!(matching_workers(&table, 0b1111, &batch(QoS::AtLeastOnce)), 0b1010);
        let large = batch_for(QoS::AtMostOnce, [None; MATCHED_MESSAGES_MAX + 1]);
        assert_eq!(matching_workers(&table, 0b1111, &large), 0b1111);
        assert_eq!(matching_workers(&table, 0b1111, b"malformed"), 0b1111);
    }
}
