//! Background tasks that call an extension's timer and event hooks.

use std::sync::Arc;
use std::time::Duration;

use broker_core::feed::{FeedError, FeedMember as _, Queued};
use broker_core::hook_retry::FailureKind;
use broker_extension::{Event, Hook};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::extension::{Extension, Outcome};

const TIMER_SECONDS_DEFAULT: u32 = 60;
/// Maximum events and bytes per read.
const BATCH: (usize, usize) = (256, 1 << 20);
/// The retry interval while the queue or the extension is unavailable.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long an event waits for a failing web service before it is dead-lettered.
const OUTAGE_MAX: Duration = Duration::from_mins(5);

/// Starts a version's background tasks. Dropping the set stops them.
pub(super) fn start(extension: &Arc<Extension>) -> JoinSet<()> {
    let (mut tasks, threads) = (JoinSet::new(), &extension.platform.threads);
    if extension.has_hook(Hook::Timer) {
        tasks.spawn_on(run_timer(Arc::clone(extension)), threads);
    }
    if extension.has_hook(Hook::Event) {
        let extension = Arc::clone(extension);
        let read = async move {
            loop {
                extension.platform.env.gate.clone().wait_for(true).await;
                // The queue may not be declared yet, or this broker may be partitioned.
                let _ = read_events(&extension).await;
                sleep(RETRY_PAUSE).await;
            }
        };
        tasks.spawn_on(read, threads);
    }
    tasks
}

async fn run_timer(extension: Arc<Extension>) {
    let seconds = extension.setup.spec.timer_seconds.unwrap_or(TIMER_SECONDS_DEFAULT);
    let period = Duration::from_secs(seconds.into());
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        if extension.platform.env.gate.is_open() {
            extension.call(&mut Event::new(Hook::Timer), None, None).await;
        }
    }
}

/// Events stay in order, so no later one can show whether a failing event is poison.
async fn read_events(extension: &Arc<Extension>) -> Result<(), FeedError> {
    let member = extension.platform.env.feeds.join(&extension.provider_name()).await?;
    let mut event = Event::new(Hook::Event);
    loop {
        for Queued { number, stamp, message } in member.read(BATCH.0, BATCH.1).await? {
            let since = Instant::now();
            while let Some(publish) = message.as_publish() {
                event.reset(Hook::Event);
                event.set_message(&publish);
                event.hops = stamp.hops;
                match extension.call(&mut event, None, None).await {
                    Outcome::Answered(_) | Outcome::Poison => break,
                    Outcome::Failed(FailureKind::External) if since.elapsed() < OUTAGE_MAX => {}
                    Outcome::Failed(_) => {
                        let why = extension
                            .setup
                            .shared_state
                            .last_error()
                            .map(|it| it.message)
                            .unwrap_or_default();
                        // Nobody was promised the event, so it must not block the queue.
                        extension.dead_letter(&event, &why.into()).await;
                        break;
                    }
                    Outcome::Unavailable => {}
                }
                sleep(RETRY_PAUSE).await;
            }
            member.acknowledge(&[number]);
            // Short calls never yield on their own.
            tokio::task::yield_now().await;
        }
    }
}
