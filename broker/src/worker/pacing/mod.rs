//! Limits how often a worker wakes while many connections each send a little, because waking costs
//! more than handling a message. Other workers and commits end the pause, except during a series of
//! peers' messages.

mod schedule;

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use broker_cluster::inter_thread::Traffic;
use mio::{Events, Token};

use schedule::Schedule;

thread_local! {
    static SCHEDULE: RefCell<Schedule> = RefCell::new(Schedule::new(Instant::now()));
}

/// Lets socket events accumulate before the worker's runtime waits for them.
pub(super) fn before_park() {
    if let Some(pause) = SCHEDULE.with_borrow(|it| it.pause_duration(Instant::now())) {
        thread::park_timeout(pause);
    }
}

pub(super) fn after_park() {
    // The coming iteration handles whatever would have ended a pause. Setting the token first
    // lets it be cleared without a system call.
    thread::current().unpark();
    thread::park_timeout(Duration::ZERO);
    SCHEDULE.with_borrow_mut(|it| it.on_wake(Instant::now()));
}

pub(super) fn record_input(events: &Events) {
    SCHEDULE.with_borrow_mut(|it| events.iter().for_each(|event| it.record_input(event.token().0)));
}

pub(super) fn record_proposal(connection: Token) {
    SCHEDULE.with_borrow_mut(|it| it.record_proposal(connection.0));
}

pub(super) fn traffic() -> Traffic {
    SCHEDULE.with_borrow(|it| it.traffic)
}

struct Interrupter(Waker, Thread);

impl Wake for Interrupter {
    fn wake(self: Arc<Self>) {
        self.0.wake_by_ref();
        self.1.unpark();
    }
}

/// Awaits a future whose wake-up also ends this thread's pause.
pub(super) async fn await_ending_pause<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        let interrupter = Interrupter(context.waker().clone(), thread::current());
        future.as_mut().poll(&mut Context::from_waker(&Arc::new(interrupter).into()))
    })
    .await
}
