//! Counts dormant subscriptions after each policy change, and logs expired durable sessions.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_cluster::raft::RaftRole;
use broker_process::blocking::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::api_error::ApiError;
use super::{AdminContext, worker_queries};

/// The interval between checks while the policy stays the same.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// The time in which stream readers notice a new policy, and edits in a row become one.
const SETTLE: Duration = Duration::from_millis(500);
/// A count reads every session, so a pause of this many times its duration follows it.
const PAUSE_FACTOR: u32 = 20;

pub(super) async fn watch(context: AdminContext) {
    let (mut enforced, mut counted) = (context.hub.watch_enforced(), None);
    let (dormant, mut expired) =
        (&context.dormant_subscriptions, context.raft.state().totals().expired);
    while !matches!(timeout(CHECK_EVERY, enforced.changed()).await, Ok(Err(_))) {
        sleep(SETTLE).await;
        let (began, is_leader) = (Instant::now(), context.raft.status().role == RaftRole::Leader);
        let inputs = Some((context.records.current().serial(), is_leader));
        if (inputs != counted || dormant.load(Ordering::Relaxed) > 0)
            && let Ok(count) = count_dormant(&context, is_leader).await
        {
            dormant.store(count, Ordering::Relaxed);
            counted = inputs;
        }
        let earlier = std::mem::replace(&mut expired, context.raft.state().totals().expired);
        if expired > earlier && is_leader {
            tracing::info!(count = expired - earlier, "durable sessions have expired");
        }
        sleep(began.elapsed() * PAUSE_FACTOR).await;
    }
}

/// Only the leader counts durable sessions, so that the brokers' counts add up.
async fn count_dormant(context: &AdminContext, is_leader: bool) -> Result<u64, ApiError> {
    let (state, policy) = (context.raft.state(), context.records.current());
    let durable =
        if is_leader { spawn_blocking(move || state.count_dormant(&policy)).await? } else { 0 };
    worker_queries::fold(context, durable, 0, |it, _, count, from| it.count_dormant(from, count))
        .await
}
