//! A counter that wakes waiting tasks when it changes. Pure.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};

use crate::state::store::lock;

/// Cancelled tasks leave stale wakers. At this count, all are woken.
const WAKERS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Signal {
    count: AtomicU64,
    wakers: Mutex<Vec<Waker>>,
}

impl Signal {
    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    pub(super) fn raise(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
        let wakers = std::mem::take(&mut *lock(&self.wakers));
        wakers.into_iter().for_each(Waker::wake);
    }

    /// The count, once it differs from `seen`.
    pub(super) fn poll(&self, seen: u64, waker: &Waker) -> Poll<u64> {
        let mut wakers = lock(&self.wakers);
        if self.count() != seen {
            return Poll::Ready(self.count());
        }
        if !wakers.iter().any(|known| known.will_wake(waker)) {
            if wakers.len() >= WAKERS_MAX {
                wakers.drain(..).for_each(Waker::wake);
            }
            wakers.push(waker.clone());
        }
        Poll::Pending
    }
}
