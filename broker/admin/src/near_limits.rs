//! Watches the limits that clients share, and names the largest users of those that are nearly reached.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use broker_admin_api::{Fill, LimitUser, NearLimit};
use broker_core::admin_scan::{DelayedKey, DelayedMessageInfo};
use broker_core::budget::{Budget, Holding, LargestUsers, Load, SUBSCRIPTION_BYTES, SessionLoad};
use broker_core::loss_reason::LossReason;
use broker_core::types::Millis;
use broker_policy::team::TeamId;
use tokio::time::Instant;

use super::api_error::ApiError;
use super::{AdminContext, worker_queries};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long the names of a limit's users are reused, since finding them reads a whole store.
const NAMES_KEPT: Duration = Duration::from_secs(30);
/// How often a limit is logged while it stays in the same state.
const LOG_EVERY: Duration = Duration::from_secs(600);
const FIRST_DELAYED: DelayedKey = (Millis(0), 0);
const QUEUE: SessionLoad = |queue, _| queue;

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
    /// One session's queue, which is shared with all its publishers if it refuses them.
    RefusingQueue,
    Retained,
    DurableDelayed,
    MemoryDelayed,
    Wills,
    Subscriptions,
    Groups,
}

impl Store {
    /// The names of its limits in items and in bytes.
    const fn limit_names(self) -> [&'static str; 2] {
        match self {
            Self::Sessions => ["durable sessions"; 2],
            Self::DurableQueues | Self::MemoryQueues => ["queued messages", "queued bytes"],
            Self::RefusingQueue => ["session queue"; 2],
            Self::Retained => ["retained messages", "retained bytes"],
            Self::DurableDelayed | Self::MemoryDelayed => ["delayed messages", "delayed bytes"],
            Self::Wills => ["will bytes"; 2],
            Self::Subscriptions => ["subscription bytes"; 2],
            Self::Groups => ["consumer groups"; 2],
        }
    }
}

/// A store, whether the limit is in bytes, and the team if it is a quota.
type Limit = (Store, bool, Option<TeamId>);

fn queue_limit(context: &AdminContext) -> Load {
    let sessions = context.config.sessions;
    Load { count: sessions.queued_messages_max.into(), bytes: sessions.queued_bytes_max }
}

/// How much of its limit the fullest queue of a session uses, in percent. Durable sessions count only
/// with `reads_durable`, because that reads all of them.
async fn fullest_queue(context: &AdminContext, reads_durable: bool) -> u64 {
    let percents = context.workers.iter().map(|it| it.counters.read().engine.queue_used_percent[0]);
    let mut fullest = percents.max().unwrap_or(0);
    if !reads_durable {
        return fullest;
    }
    let (state, limit) = (context.raft.state(), queue_limit(context));
    let scan = move || {
        state.visit_session_usage(QUEUE, |Holding { load, .. }| {
            let percent = |used, max| Fill { used, max }.percent().unwrap_or(0);
            fullest =
                fullest.max(percent(load.count, limit.count)).max(percent(load.bytes, limit.bytes));
        });
        fullest
    };
    tokio::task::spawn_blocking(scan).await.unwrap_or(0)
}

/// Each store's use and limit. A limit of 0 does not apply.
fn store_usage(context: &AdminContext, fullest_queue: u64) -> [(Store, Load, Load); 10] {
    let (config, state) = (&context.config, context.raft.state());
    let (sessions, totals, kept) =
        (config.sessions, state.totals(), context.raft.retained().totals());
    let load = |count, bytes| Load { count, bytes };
    let engines = context.workers.iter().map(|worker| worker.counters.read().engine);
    let delayed =
        engines.fold(Load::default(), |sum, it| sum + load(it.delayed_messages, it.delayed_bytes));
    let queued_max = |bytes| load(sessions.queued_messages_total_max, bytes);
    let delayed_max = load(config.delayed.messages_max.into(), config.delayed.bytes_max);
    let (half, groups) = (load(0, sessions.queued_bytes_total_max / 2), state.undeclared_groups());
    let subscribed = sessions
        .subscriptions_max
        .is_none()
        .then(|| context.budgets.subscription_bytes(Some(&state)));
    let in_memory = super::resource_usage::in_memory_load(context);
    let retained_max = load(config.retained.messages_max, config.retained.bytes_max);
    [
        (Store::Sessions, load(totals.sessions, 0), load(sessions.durable_max, 0)),
        (Store::DurableQueues, state.queue_use(), queued_max(sessions.durable_bytes_max)),
        (Store::MemoryQueues, in_memory, queued_max(sessions.queued_bytes_total_max)),
        (Store::RefusingQueue, load(fullest_queue, 0), load(100, 0)),
        (Store::Retained, load(kept.messages, kept.bytes), retained_max),
        (Store::DurableDelayed, load(totals.delayed_messages, totals.delayed_bytes), delayed_max),
        (Store::MemoryDelayed, delayed, delayed_max),
        (Store::Wills, load(0, state.wills().totals().1), half),
        (Store::Subscriptions, load(0, subscribed.unwrap_or(0)), half),
        (Store::Groups, groups.used, groups.limit),
    ]
}

/// A team's use and limit in a store with this total limit.
fn quota(
    context: &AdminContext,
    (team, percent): (TeamId, u8),
    store: Store,
    total: Load,
) -> Option<Budget> {
    let state = context.raft.state();
    let ([sessions, wills, delayed], [queued, waiting]) =
        (state.team_loads(team), context.budgets.team_usage(team));
    let used = match store {
        Store::DurableQueues => {
            return Some(Budget::of_team(state.team_uses().get(&team)?.load(), total, percent));
        }
        Store::MemoryQueues => return Some(Budget::of_team(queued, total, percent)),
        Store::Sessions => sessions,
        Store::Retained => context.raft.retained().team_load(team),
        Store::DurableDelayed => delayed,
        Store::MemoryDelayed => waiting,
        Store::Wills => wills,
        Store::RefusingQueue | Store::Subscriptions | Store::Groups => return None,
    };
    Some(Budget { used, limit: total.percent(percent) })
}

/// The limits and quotas that are nearly reached, without their users.
fn near_limits(context: &AdminContext, fullest_queue: u64) -> Vec<(Limit, NearLimit)> {
    let (policy, mut near) = (context.records.current(), Vec::new());
    for (store, used, limit) in store_usage(context, fullest_queue) {
        let quotas = policy.team_quotas().iter().filter_map(|(id, it)| {
            Some((
                Some((id, it.namespace.as_str())),
                quota(context, (id, it.percent), store, limit)?,
            ))
        });
        for (team, Budget { used, limit }) in
            [(None, Budget { used, limit })].into_iter().chain(quotas)
        {
            let (id, namespace) = team.unzip();
            for (is_in_bytes, used, max) in
                [(false, used.count, limit.count), (true, used.bytes, limit.bytes)]
            {
                let (name, usage) =
                    (store.limit_names()[usize::from(is_in_bytes)], Fill { used, max });
                if usage.percent() >= Some(NearLimit::PERCENT) {
                    near.push((
                        (store, is_in_bytes, id),
                        NearLimit::new(name, namespace, usage, Vec::new()),
                    ));
                }
            }
        }
    }
    near
}

struct Finding {
    near: NearLimit,
    named_at: Instant,
    logged_at: Instant,
}

/// Keeps [`NearLimits`] up to date, and logs them.
pub(super) async fn watch(context: AdminContext) {
    let mut findings = BTreeMap::<Limit, Finding>::new();
    let mut refusals = 0;
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let mut earlier = std::mem::take(&mut findings);
        let engines = context.workers.iter().map(|it| it.counters.read().engine);
        let before = refusals;
        refusals = engines.map(|it| it.problems[LossReason::LimitReached as usize]).sum();
        // Only a refusal is worth reading all sessions, and then until the queue has drained.
        let is_suspect = refusals > before || earlier.keys().any(|it| it.0 == Store::RefusingQueue);
        let fullest = match context.config.sessions.rejects_when_full() {
            true => fullest_queue(&context, is_suspect).await,
            false => 0,
        };
        for (limit, mut near) in near_limits(&context, fullest) {
            let (now, known, usage) = (Instant::now(), earlier.remove(&limit), near.usage);
            let is_reached = |usage: Fill| usage.used >= usage.max;
            let known = known.filter(|it| is_reached(it.near.usage) >= is_reached(usage));
            let logged_at =
                known.as_ref().map(|it| it.logged_at).filter(|at| now - *at < LOG_EVERY);
            let (largest, named_at) = match known.filter(|it| now - it.named_at < NAMES_KEPT) {
                Some(known) => (known.near.largest, known.named_at),
                None => (top_users(&context, limit).await.unwrap_or_default(), now),
            };
            near.largest = largest;
            if logged_at.is_none() {
                tracing::warn!(
                    limit = near.limit,
                    team = near.team,
                    used = usage.used,
                    max = usage.max,
                    largest_users = %near.largest_text(),
                    "a shared limit is {}: the cluster's status says what to do",
                    if is_reached(usage) { "reached" } else { "nearly reached" },
                );
            }
            let logged_at = logged_at.unwrap_or(now);
            findings.insert(limit, Finding { near, named_at, logged_at });
        }
        *context.near_limits.0.lock().unwrap_or_else(PoisonError::into_inner) =
            findings.values().map(|it| it.near.clone()).collect();
    }
}

fn delayed_holding(message: DelayedMessageInfo<'_>) -> Holding<'_> {
    Holding::of_client(
        message.client_id,
        message.username,
        Load::one(message.message.bytes() as u64),
    )
}

async fn top_users(
    context: &AdminContext,
    (store, is_in_bytes, team): Limit,
) -> Result<Vec<LimitUser>, ApiError> {
    const SUBSCRIPTIONS: SessionLoad = |_, count| Load { count, bytes: count * SUBSCRIPTION_BYTES };
    let (state, retained) = (context.raft.state(), context.raft.retained());
    let policy = context.records.current();
    let mut users = LargestUsers::new(is_in_bytes, team);
    if store == Store::RefusingQueue {
        users.ignored_below = queue_limit(context).percent(NearLimit::PERCENT as u8);
    }
    let scan = move || {
        match store {
            Store::Sessions => state.visit_session_usage(|_, _| Load::one(0), |it| users.add(it)),
            Store::DurableQueues | Store::RefusingQueue => {
                state.visit_session_usage(QUEUE, |it| users.add(it))
            }
            Store::Subscriptions => state.visit_session_usage(SUBSCRIPTIONS, |it| users.add(it)),
            Store::Retained | Store::Groups => {
                match store {
                    Store::Groups => state.visit_group_usage(|it| users.add(it)),
                    _ => retained.visit_usage(|it| users.add(it)),
                }
                for name in policy.clients().map(|it| it.username.as_str()) {
                    users.record_names(Holding::of_client(name, Some(name), Load::default()));
                }
                state.visit_session_usage(QUEUE, |it| users.record_names(it));
            }
            Store::DurableDelayed => {
                let mut next = Some(FIRST_DELAYED);
                while let Some(first) = next {
                    next = state.visit_delayed(first, &mut |it| users.add(delayed_holding(it)));
                }
            }
            Store::Wills => state.wills().visit_usage(|it| users.add(it)),
            Store::MemoryQueues | Store::MemoryDelayed => {}
        }
        users
    };
    let Ok(users) = tokio::task::spawn_blocking(scan).await else { return Ok(Vec::new()) };
    let users = match store {
        Store::MemoryQueues | Store::RefusingQueue => {
            worker_queries::fold(context, users, 0, |it, _, users, from| {
                it.visit_sessions(from, QUEUE, |it| users.add(it))
            })
            .await?
        }
        Store::Subscriptions => {
            worker_queries::fold(context, users, 0, |it, _, users, from| {
                it.visit_sessions(from, SUBSCRIPTIONS, |it| users.add(it))
            })
            .await?
        }
        Store::Retained | Store::Groups => {
            worker_queries::fold(context, users, 0, |it, _, users, from| {
                it.visit_sessions(from, QUEUE, |it| users.record_names(it))
            })
            .await?
        }
        Store::MemoryDelayed => {
            worker_queries::fold(context, users, FIRST_DELAYED, |it, _, users, from| {
                it.visit_delayed(from, &mut |it| users.add(delayed_holding(it)))
            })
            .await?
        }
        _ => users,
    };
    Ok(users.finish())
}
