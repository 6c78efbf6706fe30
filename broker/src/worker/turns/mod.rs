//! TLS handshakes take turns, a few steps at a time.
//!
//! A step costs up to a millisecond of arithmetic. In a storm of connects they would otherwise fill
//! the thread and starve the clients who are in. So after some steps sockets, messages of other threads
//! and timers have their turn, and then the next steps, in the order of [`queue`]. Waiting for a client
//! costs nothing, so one that dawdles takes nobody's place.
//!
//! A client that waits is told nothing, and its connect timeout stands still. One that leaves meanwhile
//! costs no arithmetic. No handshake begins while the broker is busy with the logins of earlier ones.

mod client_time;
mod queue;

#[cfg(test)]
mod turns_test;

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

pub(super) use self::client_time::ClientTime;
use self::queue::{Place, Queue, Site};
use super::signal::Signal;
use super::state::Worker;
use broker_cluster::threads::Admission;

/// Handshake steps in one turn: what a message of a client who is in waits for at most.
const STEPS_PER_TURN: u32 = 4;

/// Steps after the first that go before new handshakes. A handshake needs one to three; a client that
/// sends its bytes one by one queues again among the new ones.
const STEPS_PREFERRED: u32 = 8;

/// Wait before the next look at a broker that is busy with logins.
const BUSY_PAUSE: Duration = Duration::from_millis(1);

/// A client that leaves after it has waited this long has most likely lost patience.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// A handshake ended without the client's fault.
#[derive(Debug, thiserror::Error)]
pub(super) enum Abandoned {
    #[error("the client left before its turn")]
    Left,
    #[error("too many handshakes of the client's address wait")]
    NoRoom,
}

/// Whether a handshake ended with `error` because the broker kept its client waiting.
pub(super) fn is_abandoned(error: &io::Error, time: &ClientTime) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let has_left = matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof);
    error.get_ref().is_some_and(|inner| inner.is::<Abandoned>())
        || (has_left && time.waited() >= LONG_WAIT)
}

/// Whose handshake it is.
pub(super) struct Newcomer<'a> {
    pub(super) address: Option<IpAddr>,
    pub(super) time: &'a ClientTime,
}

/// What is left of this turn, and who waits for the next ones.
#[derive(Debug)]
pub(super) struct Handshakes {
    steps_left: Cell<u32>,
    queue: RefCell<Queue<Waker>>,
    /// Somebody waits.
    is_waited_for: Signal,
    /// That of the process; the first client brings it.
    admission: OnceCell<Arc<Admission>>,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self {
            steps_left: Cell::new(STEPS_PER_TURN),
            queue: RefCell::default(),
            is_waited_for: Signal::default(),
            admission: OnceCell::new(),
        }
    }
}

/// A place in the queue, given up when dropped.
struct Held<'a> {
    handshakes: &'a Handshakes,
    place: Place,
    time: &'a ClientTime,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.handshakes.queue.borrow_mut().remove(self.place);
        self.time.go_on();
    }
}

impl Handshakes {
    /// Waits until the handshake may take its first step. `left` is ready when the client has gone.
    ///
    /// # Errors
    /// [`Abandoned`].
    pub(super) async fn begin(
        &self,
        who: &Newcomer<'_>,
        admission: &Arc<Admission>,
        left: impl Future<Output = ()>,
    ) -> io::Result<()> {
        self.admission.get_or_init(|| Arc::clone(admission));
        tokio::select! {
            biased;
            () = left => Err(io::Error::other(Abandoned::Left)),
            turn = self.turn(Some(Site::of(who.address)), who.time) => turn,
        }
    }

    /// Drives a handshake that may begin, a step at a time; `step_taken` sees to it that the pass ends.
    ///
    /// # Errors
    /// That of the handshake, or [`Abandoned`].
    pub(super) async fn drive<T>(
        &self,
        who: &Newcomer<'_>,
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
            let site = (steps > STEPS_PREFERRED).then(|| Site::of(who.address));
            self.turn(site, who.time).await?;
        }
    }

    /// Waits for one step: among the new handshakes of a site or, without one, before them.
    async fn turn(&self, site: Option<Site>, time: &ClientTime) -> io::Result<()> {
        let is_next = match site {
            Some(_) => self.queue.borrow().is_empty() && self.may_begin(),
            None => !self.queue.borrow().has_begun(),
        };
        if is_next && let Some(left) = self.steps_left.get().checked_sub(1) {
            self.steps_left.set(left);
            return Ok(());
        }
        let place = self.queue.borrow_mut().push(site, Waker::noop().clone());
        let place = place.ok_or_else(|| io::Error::other(Abandoned::NoRoom))?;
        let _held = Held { handshakes: self, place, time };
        time.stop();
        self.is_waited_for.set();
        poll_fn(|context| match self.queue.borrow_mut().get_mut(place) {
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

    /// Begins a new turn, and gives its steps to those who are next. Whether anybody got one.
    fn begin_turn(&self) -> bool {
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

    /// Gives turns for as long as it is polled, and tells how many wait as far as they count as load.
    async fn give_turns(&self, tell_load: impl Fn(usize)) {
        loop {
            self.is_waited_for.wait().await;
            while !self.queue.borrow().is_empty() {
                tell_load(self.queue.borrow().load());
                // Back when nothing else is ready, and the system has been asked what is new.
                tokio::task::yield_now().await;
                if !self.begin_turn() {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
            }
            tell_load(0);
        }
    }
}

/// Gives the handshakes that wait their turns, for as long as it is polled.
pub(super) async fn run(worker: Rc<Worker>) {
    worker.handshakes.give_turns(|load| worker.handle.counters.set_handshakes_waiting(load)).await;
}
