//! Checks that a spec's memory and disk can hold its queues at their limits. Pure.
//!
//! The result depends only on the spec and the pods' memory limit, not on traffic or benchmarks.

use broker_config::{BUDGET_PERCENT, Config, Durability};
use k8s_openapi::api::core::v1::Pod;
use operator_api::{Condition, measure};

use super::USABLE_PERCENT;
use super::quantity::{Bytes, GIB, MIB};
use crate::cluster::{Platform, ValidatedCluster, configuration};
use crate::condition::Finding;

/// The condition type. It is a warning and does not affect `Ready`.
pub const QUEUES_FIT: &str = "QueuesFit";

/// The memory of a durable message whose bytes are on disk.
pub(super) const MESSAGE_MEMORY_BYTES: u64 = 32;
/// The per-message overhead in a segment file.
const MESSAGE_SEGMENT_BYTES: u64 = 30;
/// The size of a queue entry in a snapshot.
const MESSAGE_SNAPSHOT_BYTES: u64 = 20;
/// A practical lower bound for a packet's size.
const MESSAGE_BYTES_MIN: u64 = 16;
/// Segment files hold up to twice their live bytes before compaction, and two snapshots exist at once.
const QUEUE_COPIES: u64 = 2;
/// Other state can be in the log, the last snapshot and the next one at once.
const STATE_COPIES: u64 = 3;
/// The log that a broker keeps even with empty queues, and its reserve.
const LOG_BYTES: u64 = 256 * MIB;

/// The volume size for these queue limits plus `state` bytes of retained messages and sessions.
pub(super) fn disk_needed(bytes_max: u64, messages_max: u64, state: u64) -> u64 {
    let messages = messages_max.min(bytes_max / MESSAGE_BYTES_MIN);
    let index = messages.saturating_mul(MESSAGE_SEGMENT_BYTES + MESSAGE_SNAPSHOT_BYTES);
    let queues = bytes_max.saturating_add(index).saturating_mul(QUEUE_COPIES);
    queues.saturating_add(state.saturating_mul(STATE_COPIES)).saturating_add(LOG_BYTES)
}

/// The disk space for `bytes` of streams, which share the queues' segment files.
pub(crate) const fn stream_disk(bytes: u64) -> u64 {
    bytes.saturating_mul(QUEUE_COPIES)
}

/// How long a broker may take to load the state that fits its memory limit: a minute for each 2 GiB.
pub(crate) fn startup_minutes(limit: Option<u64>) -> i32 {
    limit.unwrap_or(0).div_ceil(2 * GIB).clamp(5, 60) as i32
}

/// The budget that a broker derives from its container's limit.
pub(super) const fn default_budget(limit: u64) -> u64 {
    limit / 100 * BUDGET_PERCENT
}

/// The condition [`QUEUES_FIT`]; `None` if the brokers' configuration is invalid.
#[must_use]
pub fn queues_fit(cluster: &ValidatedCluster) -> Option<Finding> {
    queues_fit_limit(cluster, memory_limit(cluster))
}

/// As [`queues_fit`], for a memory limit that only the pod has, such as from a LimitRange. `None`
/// in every other case.
#[must_use]
pub fn queues_fit_in_pod(cluster: &ValidatedCluster, pod: &Pod) -> Option<Finding> {
    if memory_limit(cluster).is_some() {
        return None;
    }
    let broker =
        pod.spec.as_ref()?.containers.iter().find(|container| container.name == "broker")?;
    let limit = broker.resources.as_ref()?.limits.as_ref()?.get("memory")?;
    queues_fit_limit(cluster, Some(parse_bytes(&limit.0)?))
}

fn queues_fit_limit(cluster: &ValidatedCluster, limit: Option<u64>) -> Option<Finding> {
    let config = configuration::effective_config(cluster)?;
    // Without Kubernetes, `resources` and `storage.size` have no effect.
    let is_kubernetes = cluster.platform != Platform::Local;
    let limit = limit.filter(|_| is_kubernetes);
    let configured = Some(config.limits.memory_bytes_max).filter(|bytes| *bytes > 0);
    let budget = configured.or(limit.map(default_budget));
    let usable =
        budget.map(|budget| (budget / 100 * USABLE_PERCENT).min(limit.unwrap_or(u64::MAX)));
    let memory_key = match configured {
        Some(budget) if limit.is_none_or(|limit| budget <= limit) => {
            "brokerConfig.limits.memory_bytes_max"
        }
        _ => "resources.limits.memory",
    };
    let allowed = Allowed::of(&config, budget);
    let problems = [
        ("MemoryTooSmall", usable.and_then(|usable| allowed.memory_warning(usable, memory_key))),
        (
            "DiskTooSmall",
            allowed.disk_warning(cluster.storage.size_bytes).filter(|_| is_kubernetes),
        ),
        ("QueueAboveTotal", allowed.total_limit_warning()),
    ];
    let (reasons, messages): (Vec<_>, Vec<_>) =
        problems.into_iter().filter_map(|(reason, message)| Some((reason, message?))).unzip();
    let message = match (reasons.first(), budget) {
        (Some(reason), _) => {
            return Some(Finding::new(QUEUES_FIT, false, *reason, messages.join("; ")));
        }
        (None, Some(_)) => "the brokers have capacity for full queues",
        (None, None) => "no memory limit is set, so limits derived from it are not checked",
    };
    Some(Finding::new(QUEUES_FIT, true, "WithinResources", message))
}

/// The message of [`QUEUES_FIT`], if it is False.
#[must_use]
pub fn queue_warning(conditions: &[Condition]) -> Option<&str> {
    let found = conditions.iter().find(|condition| condition.type_ == QUEUES_FIT)?;
    (found.status == "False").then_some(&found.message)
}

/// The limit of the broker's container. `podTemplate` overrides `resources`.
pub(crate) fn memory_limit(cluster: &ValidatedCluster) -> Option<u64> {
    let containers =
        cluster.pod_template.get("spec").and_then(|spec| spec["containers"].as_array());
    let broker = containers.into_iter().flatten().find(|container| container["name"] == "broker");
    let text = match broker.and_then(|broker| broker.pointer("/resources/limits/memory")) {
        Some(value) => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
        None => cluster.resources.limits.get("memory")?.0.clone(),
    };
    parse_bytes(&text)
}

fn parse_bytes(quantity: &str) -> Option<u64> {
    u64::try_from(measure::quantity(quantity)? / 1_000_000_000).ok().filter(|bytes| *bytes > 0)
}

/// The bytes that a configuration allows. A share of an unknown budget is 0.
struct Allowed {
    is_durable: bool,
    one_queue: u64,
    live_queues: u64,
    durable_queues: u64,
    durable_messages: u64,
    durable_in_memory: u64,
    retained: u64,
}

impl Allowed {
    fn of(config: &Config, budget: Option<u64>) -> Self {
        let budget = budget.or(Some(0));
        let sessions = config.sessions.with_budget(budget);
        let is_durable = config.durability != Durability::Memory;
        let durable = |limit: u64| if is_durable { limit } else { 0 };
        let index =
            durable(sessions.queued_messages_total_max).saturating_mul(MESSAGE_MEMORY_BYTES);
        Self {
            is_durable,
            one_queue: sessions.queued_bytes_max,
            live_queues: sessions.queued_bytes_total_max,
            durable_queues: durable(sessions.durable_bytes_max),
            durable_messages: durable(sessions.queued_messages_total_max),
            durable_in_memory: durable(sessions.durable_cache_bytes).saturating_add(index),
            retained: config.retained.with_budget(budget).bytes_max,
        }
    }

    fn memory_warning(&self, usable: u64, memory_key: &str) -> Option<String> {
        let needed =
            self.live_queues.saturating_add(self.durable_in_memory).saturating_add(self.retained);
        let [live, durable, retained] =
            [self.live_queues, self.durable_in_memory, self.retained].map(Bytes);
        (needed > usable).then(|| {
            format!(
                "full queues need {} of memory, but a broker can use {}: raise {memory_key}, or lower \
                 retained.bytesMax ({retained}), or in brokerConfig.sessions queued_bytes_total_max ({live}) or \
                 queued_messages_total_max and durable_cache_bytes (together {durable})",
                Bytes(needed),
                Bytes(usable)
            )
        })
    }

    fn disk_warning(&self, size: u64) -> Option<String> {
        let (key, queues) = match self.durable_queues {
            // The total is unknown, but one queue must fit.
            0 if self.is_durable => ("sessions.queuedBytesMax", self.one_queue),
            total => ("brokerConfig.sessions.durable_bytes_max", total),
        };
        let needed = disk_needed(queues, self.durable_messages, self.retained);
        (needed > size).then(|| {
            let [needed, size, queues, retained] = [needed, size, queues, self.retained].map(Bytes);
            format!(
                "full queues need {needed} of disk with log and snapshots, but storage.size is {size}: \
                 raise it, or lower {key} ({queues}) or retained.bytesMax ({retained})"
            )
        })
    }

    fn total_limit_warning(&self) -> Option<String> {
        let (key, total) = match self.is_durable {
            true => ("durable_bytes_max", self.durable_queues),
            false => ("queued_bytes_total_max", self.live_queues),
        };
        (total > 0 && self.one_queue > total).then(|| {
            format!(
                "sessions.queuedBytesMax allows one session {}, but all sessions together may queue {}: \
                 lower it, or raise brokerConfig.sessions.{key}, which by default grows with the memory",
                Bytes(self.one_queue),
                Bytes(total)
            )
        })
    }
}
