//! Ordered, lossless sending from a worker to another thread. Messages queue here while the channel
//! is full, and the worker reads no sockets until they are sent.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use futures::task::AtomicWaker;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::wake_flag::Signal;

/// An overflow queue for a bounded channel. It holds at most one iteration's output, because the
/// next iteration reads nothing.
#[derive(Debug)]
pub(super) struct Outbox<T> {
    channel: mpsc::Sender<T>,
    /// Wakes a receiver that is not watching its channel.
    receiver_waker: Option<Arc<AtomicWaker>>,
    waiting: RefCell<VecDeque<T>>,
    has_work: Signal,
}

impl<T> Outbox<T> {
    pub(super) fn new(channel: mpsc::Sender<T>) -> Self {
        Self {
            channel,
            receiver_waker: None,
            waiting: RefCell::default(),
            has_work: Signal::default(),
        }
    }

    pub(super) fn with_waker(self, doorbell: Arc<AtomicWaker>) -> Self {
        Self { receiver_waker: Some(doorbell), ..self }
    }

    /// Sends the message, or queues it behind pending ones.
    pub(super) fn push(&self, message: T) {
        self.push_quietly(message);
        self.wake_receiver();
    }

    fn wake_receiver(&self) {
        self.receiver_waker.iter().for_each(|doorbell| doorbell.wake());
    }

    /// Like [`Self::push`], without the doorbell.
    pub(super) fn push_quietly(&self, message: T) {
        let mut waiting = self.waiting.borrow_mut();
        if !waiting.is_empty() {
            waiting.push_back(message);
            return;
        }
        match self.channel.try_send(message) {
            // The receiver closes only at shutdown, so the message can be dropped.
            Ok(()) | Err(TrySendError::Closed(_)) => {}
            Err(TrySendError::Full(message)) => {
                waiting.push_back(message);
                self.has_work.set();
            }
        }
    }

    /// The number of queued messages.
    pub(super) fn queued_count(&self) -> usize {
        self.waiting.borrow().len()
    }

    /// Sends queued messages as capacity allows; calls `emptied` whenever the queue empties.
    pub(super) async fn run(&self, emptied: impl Fn()) {
        loop {
            self.has_work.wait().await;
            self.wake_receiver();
            while self.queued_count() > 0 {
                let Ok(permit) = self.channel.reserve().await else {
                    self.waiting.borrow_mut().clear();
                    break;
                };
                let next = self.waiting.borrow_mut().pop_front();
                if let Some(message) = next {
                    permit.send(message);
                    self.wake_receiver();
                }
            }
            emptied();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_is_sent_later_in_order() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (sender, mut receiver) = mpsc::channel(1);
            let outbox = Outbox::new(sender);
            (0..5).for_each(|n| outbox.push(n));
            assert_eq!(outbox.queued_count(), 4);
            let receive = async {
                let mut seen = Vec::new();
                while seen.len() < 5 {
                    seen.extend(receiver.recv().await);
                }
                seen
            };
            let emptied = std::cell::Cell::new(0);
            let seen = tokio::select! {
                () = outbox.run(|| emptied.set(emptied.get() + 1)) => unreachable!(),
                seen = receive => seen,
            };
            assert_eq!((seen, outbox.queued_count()), (vec![0, 1, 2, 3, 4], 0));
        });
    }

    #[test]
    fn a_stopped_receiver_leaves_nothing_waiting() {
        let (sender, receiver) = mpsc::channel(1);
        let outbox = Outbox::new(sender);
        drop(receiver);
        outbox.push(1);
        assert_eq!(outbox.queued_count(), 0);
    }
}
