//! Watches the limits that clients share, and names the largest users of those that are nearly reached.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use broker_admin_api::{Fill, LimitUser, NearLimit};
use broker_core::admin_scan::{DelayedKey, HeldMessage};
use broker_core::budget::{Holding, LargestUsers, Load};
use broker_core::engine::Inspector;
use broker_core::types::Millis;
use tokio::time::Instant;

use super::api_error::ApiError;
use super::{AdminContext, worker_queries};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long the names of a limit's users are reused, since finding them reads a whole store.
const NAMES_KEPT: Duration = Duration::from_secs(30);
/// How often a limit is logged while it stays in the same state.
const LOG_EVERY: Duration = Duration::from_secs(600);
const FIRST_DELAYED: DelayedKey = (Millis(0), 0);

/// The limits that were nearly reached at the latest check.
#[derive(Default)]
pub(super) struct NearLimits(Mutex<Vec<NearLimit>>);

impl NearLimits {
    pub(super) fn read(&self) -> Vec<NearLimit> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Store {
    Sessions,
    DurableQueues,
    MemoryQueues,
    Retained,
    DurableDelayed,
    MemoryDelayed,
    Wills,
}

/// Each limit's store, whether it is in bytes, its name and its use.
fn limits(context: &AdminContext) -> Vec<(Store, bool, &'static str, Fill)> {
    let (config, state) = (&context.config, context.meta.state());
    let (sessions, totals, kept) =
        (config.sessions, state.totals(), context.meta.retained().totals());
    let load = |count, bytes| Load { count, bytes };
    let engines = context.workers.iter().map(|worker| worker.counters.read().engine);
    let delayed =
        engines.fold(Load::default(), |sum, it| sum + load(it.delayed_messages, it.delayed_bytes));
    let queued_max = |bytes| load(sessions.queued_messages_total_max, bytes);
    let delayed_max = load(config.delayed.messages_max.into(), config.delayed.bytes_max);
    let (queues, delays) =
        (["queued messages", "queued bytes"], ["delayed messages", "delayed bytes"]);
    let stores = [
        (
            Store::Sessions,
            ["durable sessions"; 2],
            load(totals.sessions, 0),
            load(sessions.durable_max, 0),
        ),
        (Store::DurableQueues, queues, state.queue_use(), queued_max(sessions.durable_bytes_max)),
        (
            Store::MemoryQueues,
            queues,
            super::resource_usage::in_memory(context),
            queued_max(sessions.queued_bytes_total_max),
        ),
        (
            Store::Retained,
            ["retained messages", "retained bytes"],
            load(kept.messages, kept.bytes),
            load(config.retained.messages_max, config.retained.bytes_max),
        ),
        (
            Store::DurableDelayed,
            delays,
            load(totals.delayed_messages, totals.delayed_bytes),
            delayed_max,
        ),
        (Store::MemoryDelayed, delays, delayed, delayed_max),
        (
            Store::Wills,
            ["will bytes"; 2],
            load(0, state.wills().totals().1),
            load(0, sessions.queued_bytes_total_max / 2),
        ),
    ];
    let both =
        |(store, [of_count, of_bytes], used, max): (Store, [&'static str; 2], Load, Load)| {
            [
                (store, false, of_count, Fill { used: used.count, max: max.count }),
                (store, true, of_bytes, Fill { used: used.bytes, max: max.bytes }),
            ]
        };
    stores.into_iter().flat_map(both).collect()
}

struct Finding {
    near: NearLimit,
    named_at: Instant,
    logged_at: Instant,
}

/// Keeps [`NearLimits`] up to date, and logs them.
pub(super) async fn watch(context: AdminContext) {
    let mut findings = BTreeMap::<(Store, bool), Finding>::new();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let mut earlier = std::mem::take(&mut findings);
        for (store, is_in_bytes, limit, usage) in limits(&context) {
            if usage.percent() < Some(NearLimit::PERCENT) {
                continue;
            }
            let (now, known) = (Instant::now(), earlier.remove(&(store, is_in_bytes)));
            let is_reached = |usage: Fill| usage.used >= usage.max;
            let known = known.filter(|it| is_reached(it.near.usage) >= is_reached(usage));
            let logged_at =
                known.as_ref().map(|it| it.logged_at).filter(|at| now - *at < LOG_EVERY);
            let (largest, named_at) = match known.filter(|it| now - it.named_at < NAMES_KEPT) {
                Some(known) => (known.near.largest, known.named_at),
                None => (largest(&context, store, is_in_bytes).await.unwrap_or_default(), now),
            };
            let near = NearLimit::new(limit, usage, largest);
            if logged_at.is_none() {
                tracing::warn!(
                    limit,
                    used = usage.used,
                    max = usage.max,
                    largest_users = %near.largest_text(),
                    "a shared limit is {}: at the limit, its largest users are refused first",
                    if is_reached(usage) { "reached" } else { "nearly reached" },
                );
            }
            let logged_at = logged_at.unwrap_or(now);
            findings.insert((store, is_in_bytes), Finding { near, named_at, logged_at });
        }
        *context.near_limits.0.lock().unwrap_or_else(PoisonError::into_inner) =
            findings.values().map(|it| it.near.clone()).collect();
    }
}

fn held(message: HeldMessage<'_>) -> Holding<'_> {
    Holding::of(message.client_id, message.username, Load::one(message.message.bytes() as u64))
}

async fn largest(
    context: &AdminContext,
    store: Store,
    is_in_bytes: bool,
) -> Result<Vec<LimitUser>, ApiError> {
    let (state, retained) = (context.meta.state(), context.meta.retained());
    let policy = context.records.current();
    let scan = move || {
        let mut users = LargestUsers::new(is_in_bytes);
        match store {
            Store::Sessions => state.show_sessions(|_| Load::one(0), |it| users.add(it)),
            Store::DurableQueues => state.show_sessions(|queue| queue, |it| users.add(it)),
            Store::Retained => {
                retained.show_holdings(|it| users.add(it));
                for name in policy.clients().map(|it| it.username.as_str()) {
                    users.identify(Holding::of(name, Some(name), Load::default()));
                }
                state.show_sessions(|queue| queue, |it| users.identify(it));
            }
            Store::DurableDelayed => {
                let mut next = Some(FIRST_DELAYED);
                while let Some(first) = next {
                    next = state.show_delayed(first, &mut |it| users.add(held(it)));
                }
            }
            Store::Wills => state.wills().show_holdings(|it| users.add(it)),
            Store::MemoryQueues | Store::MemoryDelayed => {}
        }
        users
    };
    let Ok(users) = tokio::task::spawn_blocking(scan).await else { return Ok(Vec::new()) };
    let users = match store {
        Store::MemoryQueues => {
            on_workers(context, users, 0, |it, _, users, from| {
                it.show_queues(from, |it| users.add(it))
            })
            .await?
        }
        Store::Retained => {
            on_workers(context, users, 0, |it, _, users, from| {
                it.show_queues(from, |it| users.identify(it))
            })
            .await?
        }
        Store::MemoryDelayed => {
            on_workers(context, users, FIRST_DELAYED, |it, _, users, from| {
                it.show_delayed(from, &mut |it| users.add(held(it)))
            })
            .await?
        }
        _ => users,
    };
    Ok(users.finish())
}

/// Passes the count through all workers, one after the other.
async fn on_workers<C: Copy + Send + 'static>(
    context: &AdminContext,
    mut users: LargestUsers,
    first: C,
    batch: fn(Inspector<'_>, Millis, &mut LargestUsers, C) -> Option<C>,
) -> Result<LargestUsers, ApiError> {
    for worker in context.workers.iter() {
        let mut next = Some(first);
        while let Some(from) = next {
            let step = move |it: Inspector<'_>, now| (batch(it, now, &mut users, from), users);
            (next, users) = worker_queries::inspect(worker, |it, now, _| step(it, now)).await?;
        }
    }
    Ok(users)
}
