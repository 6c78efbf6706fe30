//! Starts, restarts and stops an integration's thread.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::IntegrationState;
use broker_backoff::Backoff;
use broker_core::feed::{FeedError, FeedMember as _};
use futures::FutureExt as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::IntegrationEnv;
use super::health::Health;
use crate::STACK_BYTES;
use broker_cluster::feeds::Member;
use broker_process::critical_tasks::panic_message;

/// The grace period for work in progress after a stop request.
const FINISH_TIMEOUT: Duration = Duration::from_millis(3_200);
/// How long the last acknowledgements may take.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The total time to wait for the thread after a stop request.
const END_TIMEOUT: Duration = Duration::from_millis(4_500);
/// The backoff between attempts.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), PAUSE_MAX);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The work of a thread.
pub(super) trait Work: Send + 'static {
    /// Runs to completion. It is called again after an error or a panic.
    async fn run(&mut self, context: &Context) -> Result<(), Interruption>;
}

/// The supervisor's handle of a thread.
#[derive(Clone, Default)]
pub(super) struct Thread(watch::Sender<bool>);

impl Thread {
    /// Starts the thread. Its work begins when the `previous` one has ended.
    pub(super) fn start(
        &self,
        env: Arc<IntegrationEnv>,
        health: Arc<Health>,
        previous: Option<Self>,
        work: impl Work,
    ) -> std::io::Result<()> {
        let builder = std::thread::Builder::new().name(health.key.feed()).stack_size(STACK_BYTES);
        let context = Context { env, health, stop: self.0.subscribe() };
        builder.spawn(move || context.main(previous, work)).map(drop)
    }

    pub(super) fn stop(&self) {
        self.0.send_replace(true);
    }

    pub(super) fn is_running(&self) -> bool {
        !self.0.is_closed()
    }

    /// Waits for the thread to exit, with a timeout.
    pub(super) async fn wait_for_exit(&self) {
        let _ = timeout(END_TIMEOUT, self.0.closed()).await;
    }
}

/// The runtime context of an integration.
pub(super) struct Context {
    pub(super) env: Arc<IntegrationEnv>,
    pub(super) health: Arc<Health>,
    stop: watch::Receiver<bool>,
}

impl Context {
    fn main(self, previous: Option<Thread>, mut work: impl Work) {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                return self.health.set_failed(format!("cannot start its thread: {error}"));
            }
        };
        runtime.block_on(async {
            if let Some(previous) = previous {
                previous.wait_for_exit().await;
            }
            restart_on_failure(&self.health, &self.stop, async || work.run(&self).await).await;
        });
        // The look-up of a host name may hang.
        runtime.shutdown_background();
    }

    /// Waits for the request to stop.
    pub(super) async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }

    /// Returns `None` if a stop is requested first.
    pub(super) async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopped() => None,
            value = future => Some(value),
        }
    }

    /// Joins the integration's feed, and runs until the membership or the work ends. With
    /// `takes_turns`, it stays on standby while another broker is active.
    pub(super) async fn run_as_member(
        &self,
        takes_turns: bool,
        work: impl AsyncFnOnce(&Member) -> Result<(), FeedError>,
    ) -> Result<(), Interruption> {
        let feed = self.health.key.feed();
        let joined = self.unless_stopped(self.env.feeds.join(&feed)).await;
        let Some(member) = joined.transpose().map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let serve = async {
            if takes_turns {
                self.health.set_state(IntegrationState::Standby);
                let Some(turn) = self.unless_stopped(member.turn()).await else { return Ok(()) };
                turn?;
            }
            self.health.set_state(IntegrationState::Running);
            tracing::info!(integration = feed, "integration started");
            work(&member).await
        };
        let result = tokio::select! {
            biased;
            () = member.lost() => Err(FeedError::Lost),
            result = serve => result,
            () = self.stopped().then(|()| sleep(FINISH_TIMEOUT)) => Ok(()),
        };
        let _ = timeout(LEAVE_TIMEOUT, member.leave()).await;
        result.map_err(|error| match error {
            FeedError::Lost => Interruption::Evicted,
            error => error.to_string().into(),
        })
    }
}

/// Why work has ended without being stopped.
pub(super) enum Interruption {
    /// Other brokers have taken over its messages, for example because this one was slow. It rejoins.
    Evicted,
    Failed(String),
}

impl From<String> for Interruption {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Runs the work again after each error or panic, until it ends or is told to `stop`.
async fn restart_on_failure(
    health: &Health,
    stop: &watch::Receiver<bool>,
    mut work: impl AsyncFnMut() -> Result<(), Interruption>,
) {
    let is_stopped = || *stop.borrow() || stop.has_changed().is_err();
    let mut backoff = BACKOFF;
    while !is_stopped() {
        let started = Instant::now();
        match AssertUnwindSafe(work()).catch_unwind().await {
            Ok(Ok(())) => return,
            Ok(Err(_)) if is_stopped() => return,
            Ok(Err(Interruption::Evicted)) => {
                tracing::info!(integration = health.key.feed(), "rejoining an integration's queue");
                health.set_state(IntegrationState::Starting);
            }
            Ok(Err(Interruption::Failed(reason))) => health.set_failed(reason),
            Err(panic) => {
                health
                    .set_failed(format!("panicked and is restarting: {}", panic_message(&*panic)));
            }
        }
        if started.elapsed() > PAUSE_MAX {
            backoff = BACKOFF;
        }
        let _ = timeout(backoff.next_delay(), stop.clone().wait_for(|stop| *stop)).await;
    }
}

#[cfg(test)]
mod tests {
    use broker_admin_api::IntegrationKind;

    use super::*;
    use crate::integrations::plan::Key;

    #[tokio::test(start_paused = true)]
    async fn work_restarts_after_a_panic_and_the_status_reports_it() {
        let health = Health::new(Key::new(IntegrationKind::Rule, "r"), None);
        let (thread, mut runs) = (Thread::default(), 0);
        let work = async || {
            runs += 1;
            assert!(runs > 2, "run {runs}");
            thread.stop();
            Err("stopped".to_owned().into())
        };
        restart_on_failure(&health, &thread.0.subscribe(), work).await;
        assert_eq!(runs, 3);
        assert_eq!(health.status().problem.unwrap(), "panicked and is restarting: run 2");
    }

    #[tokio::test(start_paused = true)]
    async fn an_evicted_member_rejoins_without_reporting_a_problem() {
        let health = Health::new(Key::new(IntegrationKind::Rule, "r"), None);
        let (thread, mut runs) = (Thread::default(), 0);
        let work = async || {
            runs += 1;
            if runs == 1 { Err(Interruption::Evicted) } else { Ok(()) }
        };
        restart_on_failure(&health, &thread.0.subscribe(), work).await;
        assert_eq!((runs, health.status().problem), (2, None));
    }
}
