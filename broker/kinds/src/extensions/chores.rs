//! The hooks that no client calls: the timer, and the events from the extension's queue.

use std::sync::Arc;
use std::time::Duration;

use broker_core::feed::{FeedError, FeedMember as _, Queued};
use broker_extension::{Event, Hook};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::extension::{Extension, Outcome};

const TIMER_SECONDS_DEFAULT: u32 = 60;
/// The events that are read at a time, and their bytes.
const BATCH: (usize, usize) = (256, 1 << 20);
/// The wait for the queue, or for an extension that is unavailable.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Starts the chores of a version. They end when the set is dropped.
pub(super) fn start(extension: &Arc<Extension>) -> JoinSet<()> {
    let (mut tasks, threads) = (JoinSet::new(), &extension.platform.threads);
    if extension.has(Hook::Timer) {
        tasks.spawn_on(tick(Arc::clone(extension)), threads);
    }
    if extension.has(Hook::Event) {
        let extension = Arc::clone(extension);
        let read = async move {
            loop {
                extension.platform.site.gate.clone().wait_for(true).await;
                // The queue may not be declared yet, or this broker is cut off.
                let _ = read_events(&extension).await;
                sleep(RETRY_PAUSE).await;
            }
        };
        tasks.spawn_on(read, threads);
    }
    tasks
}

async fn tick(extension: Arc<Extension>) {
    let seconds = extension.setup.spec.timer_seconds.unwrap_or(TIMER_SECONDS_DEFAULT);
    let period = Duration::from_secs(seconds.into());
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        if extension.platform.site.gate.is_open() {
            extension.call(&mut Event::new(Hook::Timer), None).await;
        }
    }
}

/// An event waits while the extension is unavailable. One that it fails on is counted and gone.
async fn read_events(extension: &Arc<Extension>) -> Result<(), FeedError> {
    let member = extension.platform.site.feeds.join(&extension.source()).await?;
    let mut event = Event::new(Hook::Event);
    loop {
        for Queued { number, stamp, message } in member.read(BATCH.0, BATCH.1).await? {
            while let Some(publish) = message.publish() {
                event.reset(Hook::Event);
                event.set_message(&publish);
                event.hops = stamp.hops;
                if extension.call(&mut event, None).await != Outcome::Unavailable {
                    break;
                }
                sleep(RETRY_PAUSE).await;
            }
            member.acknowledge(&[number]);
            // Short calls never wait by themselves.
            tokio::task::yield_now().await;
        }
    }
}
