//! Messages between the workers and the thread that serves `$CONTROL`.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use broker_core::engine::ControlMessage;
use broker_core::types::ConnectionId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::WorkerHandle;

/// Maximum queued messages. Further senders are told that the broker is busy.
const QUEUE_MESSAGES_MAX: usize = 16_384;
/// Maximum queued bytes, enforced in the same way.
const QUEUE_BYTES_MAX: usize = 32 << 20;

/// Connections, each with its user and its address. A Unix socket has no address.
pub type UserAddresses = Vec<(String, Option<IpAddr>)>;

/// An instruction from the control thread to a worker. Usernames are as stored in sessions; an
/// empty one means anonymous clients.
#[derive(Debug)]
pub enum ControlAction {
    /// Defers a kick of this connection until the next response.
    Spare(ConnectionId),
    /// Publishes a response.
    Answer {
        /// The response topic.
        topic: String,
        /// The JSON text.
        payload: Vec<u8>,
        /// The only connection that may get it.
        only: Option<ConnectionId>,
    },
    /// Disconnects these users. The reply is empty.
    Kick(Arc<HashSet<String>>, oneshot::Sender<UserAddresses>),
    /// Lists the connections of these users.
    Locate(Arc<HashSet<String>>, oneshot::Sender<UserAddresses>),
}

/// A message that waits for the control thread.
#[derive(Debug)]
pub struct ControlRequest {
    /// The worker with the sender's connection.
    pub worker: WorkerHandle,
    /// The sender's address.
    pub address: Option<IpAddr>,
    /// The message.
    pub message: ControlMessage,
    _bytes: OwnedSemaphorePermit,
}

/// The workers' end of the queue to the control thread.
#[derive(Debug, Clone)]
pub struct ControlQueue {
    requests: mpsc::Sender<ControlRequest>,
    bytes: Arc<Semaphore>,
}

impl ControlQueue {
    /// Both ends of a new queue.
    #[must_use]
    pub fn new() -> (Self, mpsc::Receiver<ControlRequest>) {
        let (requests, receiver) = mpsc::channel(QUEUE_MESSAGES_MAX);
        (Self { requests, bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)) }, receiver)
    }

    /// Queues the message; `false` if the queue is full.
    pub fn try_enqueue(
        &self,
        worker: &WorkerHandle,
        address: Option<IpAddr>,
        message: ControlMessage,
    ) -> bool {
        // A message above the limit enters an empty queue, and is then refused for its size.
        let bytes = (message.topic.len() + message.payload.len()).min(QUEUE_BYTES_MAX);
        Arc::clone(&self.bytes).try_acquire_many_owned(bytes as u32).is_ok_and(|_bytes| {
            let request = ControlRequest { worker: worker.clone(), address, message, _bytes };
            self.requests.try_send(request).is_ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_refuses_messages_until_one_is_served() {
        let worker = WorkerHandle::create_queues(1).0[0].clone();
        for (bytes, capacity) in [(1, QUEUE_MESSAGES_MAX), (QUEUE_BYTES_MAX / 4, 4)] {
            let (queue, mut requests) = ControlQueue::new();
            let message = ControlMessage {
                connection: ConnectionId(1),
                client_id: "c".into(),
                username: None,
                topic: "".into(),
                payload: vec![0; bytes].into(),
            };
            let offer = || queue.try_enqueue(&worker, None, message.clone());
            assert_eq!((0..capacity + 2).filter(|_| offer()).count(), capacity);
            drop(requests.try_recv().unwrap());
            assert!(offer());
        }
    }
}
