//! A single-threaded async runtime with virtual time. The clock advances only when no task can run.

mod watch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::{LocalPool, LocalSpawner};
use futures::task::LocalSpawnExt as _;
use openraft::{AsyncRuntime, Instant};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;

/// The clock's first reading. It leaves room to subtract timeouts.
const START: SimInstant = SimInstant(Duration::from_secs(86_400));

thread_local! {
    /// Set while [`SimRuntime::block_on`] runs.
    static CURRENT: RefCell<Option<State>> = const { RefCell::new(None) };
}

/// A deadline, and a serial number that orders timers with the same one.
type TimerKey = (SimInstant, u64);

#[derive(Debug)]
struct State {
    now: SimInstant,
    timers: BTreeMap<TimerKey, Waker>,
    timer_count: u64,
    random: SmallRng,
    spawner: LocalSpawner,
}

/// `None` outside the runtime, as when its tasks are dropped.
fn with_state<T>(action: impl FnOnce(&mut State) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|state| state.as_mut().map(action))
}

/// Runs tasks in the order in which they become ready.
#[derive(Debug)]
pub(crate) struct SimRuntime {
    tasks: LocalPool,
    state: Option<State>,
}

/// Records whether the future of `block_on` must be polled.
struct MainWaker(AtomicBool);

impl Wake for MainWaker {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl SimRuntime {
    pub(crate) fn with_seed(seed: u64) -> Self {
        let (tasks, random) = (LocalPool::new(), SmallRng::seed_from_u64(seed));
        let (timers, spawner) = (BTreeMap::new(), tasks.spawner());
        Self { tasks, state: Some(State { now: START, timers, timer_count: 0, random, spawner }) }
    }
}

/// Advances the clock to the next timer, and wakes its task.
fn fire_next_timer() {
    let waker = with_state(|state| {
        let ((deadline, _), waker) = state.timers.pop_first()?;
        state.now = deadline;
        Some(waker)
    });
    waker.flatten().expect("deadlock: every task waits, and none for a timer").wake();
}

impl AsyncRuntime for SimRuntime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: Send + 'static> = oneshot::Receiver<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = &'static str;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = TokioMpsc;
    type Watch = watch::OrderedWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: Send + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> oneshot::Receiver<T::Output>
    where
        T: Future<Output: Send + 'static> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind();
        let task = task.map(|result| drop(result.map(|output| sender.send(output))));
        if let Some(spawner) = with_state(|state| state.spawner.clone()) {
            let _ = spawner.spawn_local(task);
        }
        receiver
    }

    fn sleep(duration: Duration) -> Sleep {
        Self::sleep_until(SimInstant::now() + duration)
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep { deadline, timer: None }
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(SimInstant::now() + duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep_until(deadline) }
    }

    /// Nothing else ends a task early.
    fn is_panic(_: &Self::JoinError) -> bool {
        true
    }

    fn thread_rng() -> SmallRng {
        with_state(|state| SmallRng::from_rng(&mut state.random)).expect("a running simulation")
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        CURRENT.set(self.state.take());
        let is_woken = Arc::new(MainWaker(AtomicBool::new(true)));
        let (waker, mut future) = (Waker::from(Arc::clone(&is_woken)), pin!(future));
        loop {
            if !is_woken.0.swap(false, Ordering::Relaxed) {
                fire_next_timer();
            } else if let Poll::Ready(output) =
                future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                self.state = CURRENT.take();
                return output;
            }
            self.tasks.run_until_stalled();
        }
    }
}

/// A reading of the virtual clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SimInstant(Duration);

impl SimInstant {
    /// `None` once the simulation has ended.
    pub(crate) fn try_now() -> Option<Self> {
        with_state(|state| state.now)
    }

    pub(crate) fn elapsed_since_start(self) -> Duration {
        self - START
    }
}

impl Instant for SimInstant {
    fn now() -> Self {
        Self::try_now().unwrap_or(START)
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// Completes at a virtual time.
#[derive(Debug)]
pub(crate) struct Sleep {
    deadline: SimInstant,
    /// The serial number of its timer, after the first poll.
    timer: Option<u64>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let is_due = with_state(|state| {
            if state.now < self.deadline {
                state.timer_count += 1;
                let key = (self.deadline, *self.timer.get_or_insert(state.timer_count));
                state.timers.insert(key, context.waker().clone());
            }
            state.now >= self.deadline
        });
        if is_due == Some(true) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(timer) = self.timer {
            with_state(|state| state.timers.remove(&(self.deadline, timer)));
        }
    }
}

/// A future with a deadline in virtual time.
pub(crate) struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, &'static str>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.poll_unpin(context) {
            return Poll::Ready(Ok(output));
        }
        ready!(self.sleep.poll_unpin(context));
        Poll::Ready(Err("timed out"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runtime_passes_the_suite_of_openraft() {
        openraft::rt::testing::Suite::<SimRuntime>::test_all();
    }
}
