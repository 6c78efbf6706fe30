//! Coalesces cross-thread wake-ups.
//!
//! A receiver woken by the first message often preempts the sender, handles that message and sleeps
//! again, which costs two context switches per message. This module defers the wake-up until the
//! sender's ready tasks have run. It uses no timer.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

thread_local! {
    /// `None` on a thread that does not run [`flush_wakes`].
    static GATHERED: RefCell<Option<Gathered>> = const { RefCell::new(None) };
}

/// The receivers that this thread has yet to wake. Dropping it wakes them.
struct Gathered {
    receivers: Vec<Arc<Receiver>>,
    task: Waker,
}

impl Drop for Gathered {
    fn drop(&mut self) {
        self.receivers.iter().for_each(|receiver| receiver.0.wake_by_ref());
    }
}

struct Receiver(Waker);

impl Wake for Receiver {
    fn wake(self: Arc<Self>) {
        let task = GATHERED.try_with(|gathered| {
            let mut gathered = gathered.borrow_mut();
            let gathered = gathered.as_mut()?;
            gathered.receivers.push(Arc::clone(&self));
            Some(gathered.task.clone())
        });
        match task {
            Ok(Some(task)) => task.wake(),
            _ => self.0.wake_by_ref(),
        }
    }
}

/// Awaits a channel whose senders may [`flush_wakes`] their wake-ups. Other senders wake it at once.
pub async fn with_batched_wakes<F: Future>(receive: F) -> F::Output {
    let mut receive = pin!(receive);
    poll_fn(|context| {
        let waker = Waker::from(Arc::new(Receiver(context.waker().clone())));
        receive.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

/// Performs this thread's deferred wake-ups of [`with_batched_wakes`] receivers until dropped. Spawn it once,
/// on a single-threaded runtime. That thread must never block on such a receiver.
pub async fn flush_wakes() {
    struct End;

    impl Drop for End {
        fn drop(&mut self) {
            drop(GATHERED.try_with(RefCell::take));
        }
    }

    let _end = End;
    poll_fn(|context| {
        let next = Gathered { receivers: Vec::new(), task: context.waker().clone() };
        drop(GATHERED.replace(Some(next)));
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Polls a future, and returns a function that reads its wake-up count.
    fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> impl Fn() -> usize + use<F> {
        let count = Arc::<Count>::default();
        assert!(future.poll(&mut Context::from_waker(&Arc::clone(&count).into())).is_pending());
        move || count.0.load(Ordering::Relaxed)
    }

    #[test]
    fn a_receiver_is_woken_when_the_batching_task_runs_or_ends_and_immediately_without_one() {
        let send = || {
            let (sender, receiver) = oneshot::channel();
            let mut receive = pin!(with_batched_wakes(receiver));
            let woken = poll(receive.as_mut());
            sender.send(()).unwrap();
            woken
        };
        let mut task = Box::pin(flush_wakes());
        let (task_woken, first) = (poll(task.as_mut()), send());
        assert_eq!((task_woken(), first()), (1, 0));
        let (_, second) = (poll(task.as_mut()), send());
        assert_eq!((first(), second()), (1, 0));
        drop(task);
        assert_eq!((second(), send()()), (1, 1));
    }
}
