//! Schedules TLS handshakes in small batches of steps.
//!
//! A step costs up to 1 ms of CPU, so a connection storm could starve connected clients. After each
//! batch the worker serves sockets, inter-thread messages and timers, then continues in [`queue`]
//! order. Waiting for client data is free, so a slow client delays no others.
//!
//! A queued client receives nothing, and its connect timeout is paused. If it disconnects, it costs
//! no cryptography. No handshake starts while the broker is busy with earlier logins.

mod connect_timeout;
mod queue;

#[cfg(test)]
mod scheduler_test;

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

pub(super) use self::connect_timeout::ConnectTimer;
use self::queue::{Place, Queue, SourcePrefix};
use super::state::Worker;
use super::wake_flag::Signal;
use broker_cluster::inter_thread::Admission;

/// Handshake steps per batch, which bounds the delay for connected clients.
const STEPS_PER_TURN: u32 = 4;

/// Follow-up steps that take priority over new handshakes. A handshake needs one to three; a client
/// that trickles bytes is requeued with the new ones.
const STEPS_PREFERRED: u32 = 8;

/// Poll interval while the broker is busy with logins.
const BUSY_PAUSE: Duration = Duration::from_millis(1);

/// A client that disconnects after waiting this long has probably timed out.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// A handshake ended without the client's fault.
#[derive(Debug, thiserror::Error)]
pub(super) enum Abandoned {
    #[error("the client disconnected while queued")]
    Left,
    #[error("too many handshakes are queued for the client's address")]
    NoRoom,
}

/// Whether a handshake ended with `error` because the broker kept its client waiting.
pub(super) fn is_abandoned(error: &io::Error, time: &ConnectTimer) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let has_left = matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof);
    error.get_ref().is_some_and(|inner| inner.is::<Abandoned>())
        || (has_left && time.time_queued() >= LONG_WAIT)
}

/// The client of a pending handshake.
pub(super) struct PendingClient<'a> {
    pub(super) address: Option<IpAddr>,
    pub(super) time: &'a ConnectTimer,
}

/// The current batch's remaining steps, and the queued handshakes.
#[derive(Debug)]
pub(super) struct Handshakes {
    steps_left: Cell<u32>,
    queue: RefCell<Queue<Waker>>,
    /// Set when a handshake is queued.
    has_queued: Signal,
    /// The process-wide admission control, set by the first client.
    admission: OnceCell<Arc<Admission>>,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self {
            steps_left: Cell::new(STEPS_PER_TURN),
            queue: RefCell::default(),
            has_queued: Signal::default(),
            admission: OnceCell::new(),
        }
    }
}

/// A queue entry, removed on drop.
struct Held<'a> {
    handshakes: &'a Handshakes,
    position: Place,
    time: &'a ConnectTimer,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.handshakes.queue.borrow_mut().remove(self.position);
        self.time.resume();
    }
}

impl Handshakes {
    /// Waits until the handshake may take its first step. `left` is ready when the client has gone.
    ///
    /// # Errors
    /// [`Abandoned`].
    pub(super) async fn wait_to_begin(
        &self,
        who: &PendingClient<'_>,
        admission: &Arc<Admission>,
        left: impl Future<Output = ()>,
    ) -> io::Result<()> {
        self.admission.get_or_init(|| Arc::clone(admission));
        tokio::select! {
            biased;
            () = left => Err(io::Error::other(Abandoned::Left)),
            turn = self.wait_for_step(Some(SourcePrefix::of(who.address)), who.time) => turn,
        }
    }

    /// Drives an admitted handshake step by step; `step_taken` schedules the flush.
    ///
    /// # Errors
    /// The handshake's error, or [`Abandoned`].
    pub(super) async fn drive<T>(
        &self,
        who: &PendingClient<'_>,
        handshake: impl Future<Output = io::Result<T>>,
        step_taken: impl Fn(),
    ) -> io::Result<T> {
        let mut handshake = pin!(handshake);
        let mut steps = 0u32;
        loop {
            step_taken();
            let step = poll_fn(|context| Poll::Ready(handshake.as_mut().poll(context))).await;
            if let Poll::Ready(ended) = step {
                return ended;
            }
            // The handshake wakes this task when its socket is ready.
            let mut is_woken = false;
            poll_fn(|_| match std::mem::replace(&mut is_woken, true) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
            steps = steps.saturating_add(1);
            let site = (steps > STEPS_PREFERRED).then(|| SourcePrefix::of(who.address));
            self.wait_for_step(site, who.time).await?;
        }
    }

    /// Waits for one step: as a new handshake from `site`, or with priority if `None`.
    async fn wait_for_step(
        &self,
        site: Option<SourcePrefix>,
        time: &ConnectTimer,
    ) -> io::Result<()> {
        let is_next = match site {
            Some(_) => self.queue.borrow().is_empty() && self.may_begin(),
            None => !self.queue.borrow().has_in_progress(),
        };
        if is_next && let Some(left) = self.steps_left.get().checked_sub(1) {
            self.steps_left.set(left);
            return Ok(());
        }
        let position = self.queue.borrow_mut().push(site, Waker::noop().clone());
        let position = position.ok_or_else(|| io::Error::other(Abandoned::NoRoom))?;
        let _held = Held { handshakes: self, position, time };
        time.pause();
        self.has_queued.set();
        poll_fn(|context| match self.queue.borrow_mut().get_mut(position) {
            Some(waker) => {
                waker.clone_from(context.waker());
                Poll::Pending
            }
            None => Poll::Ready(Ok(())),
        })
        .await
    }

    fn may_begin(&self) -> bool {
        self.admission.get().is_none_or(|admission| !admission.is_busy(0))
    }

    /// Starts a batch and assigns its steps. Returns whether any was assigned.
    fn begin_batch(&self) -> bool {
        let (mut left, may_begin) = (STEPS_PER_TURN, self.may_begin());
        while left > 0
            && let Some(next) = self.queue.borrow_mut().pop(may_begin)
        {
            next.wake();
            left -= 1;
        }
        self.steps_left.set(left);
        left < STEPS_PER_TURN
    }

    /// Schedules batches until dropped, and reports the queued handshakes that count as load.
    async fn schedule_batches(&self, tell_load: impl Fn(usize)) {
        loop {
            self.has_queued.wait().await;
            while !self.queue.borrow().is_empty() {
                tell_load(self.queue.borrow().load());
                // Resumes after other ready tasks have run and IO has been polled.
                tokio::task::yield_now().await;
                if !self.begin_batch() {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
            }
            tell_load(0);
        }
    }
}

/// Runs the handshake scheduler until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    worker
        .handshakes
        .schedule_batches(|load| worker.handle.counters.set_handshakes_waiting(load))
        .await;
}
