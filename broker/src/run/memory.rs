//! How much memory the process uses, and what it may: read from the system. A task looks at it again
//! and again, the more often the less is free, and tells acceptors and workers when memory becomes
//! scarce. IO.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_config::BUDGET_PERCENT;
use broker_core::cluster_state::RetainedStore;
use broker_core::memory_budget::{MemoryBudget, MemoryUse, Pressure};
use broker_core::state::ReplicatedState;
use tokio::time::sleep;

use broker_cluster::storage::SpillStats;
use broker_cluster::threads::{Admission, MemoryCounters, ToWorker, WorkerHandle};

/// Between two looks when half of the budget is used, and so the shortest time between any two.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Longest time between two looks.
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Bytes that a worker takes in a millisecond at most.
const WORKER_BYTES_PER_MILLI: u64 = 1_000_000;

/// What the process may use, in bytes: as configured (0: a share of what the system lets it have).
/// `None`: neither is known.
pub(super) fn budget(configured: u64) -> Option<u64> {
    match configured {
        0 => system_limit().map(|bytes| bytes / 100 * BUDGET_PERCENT),
        bytes => Some(bytes),
    }
}

/// The least of the machine's memory and the limits of its control group.
fn system_limit() -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| kibibytes(&text, "MemTotal:"));
    // The group of this process, and as a container sees its own.
    let own = read(Path::new("/proc/self/cgroup"));
    let own =
        own.as_deref().and_then(|text| text.lines().find_map(|line| line.strip_prefix("0::")));
    let root = Path::new("/sys/fs/cgroup");
    let folders = own.into_iter().flat_map(|group| Path::new(group).ancestors());
    let files = folders
        .map(|folder| root.join(folder.strip_prefix("/").unwrap_or(folder)).join("memory.max"))
        .chain([root.join("memory.max"), root.join("memory/memory.limit_in_bytes")]);
    let groups = files.filter_map(|path| read(&path)?.trim().parse::<u64>().ok());
    groups.chain(machine).min()
}

/// What the process has in memory, in bytes. `statm` costs the system a tenth of what `status` does.
fn resident() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages = text.split_whitespace().nth(1)?.parse::<u64>().ok()?;
    Some(pages.saturating_mul(rustix::param::page_size() as u64))
}

/// How long the process can't have passed half of its budget, which is below each mark: nobody needs
/// to look before.
fn pause(budget: u64, used: u64, workers: usize) -> Duration {
    let per_milli = WORKER_BYTES_PER_MILLI * (workers as u64).max(1);
    let free = (budget / 2).saturating_sub(used);
    Duration::from_millis(free / per_milli).clamp(LOOK_INTERVAL, LOOK_INTERVAL_MAX)
}

/// The number behind a word, in bytes; the system writes it in KiB.
fn kibibytes(text: &str, word: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(word))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()?.saturating_mul(1024))
}

/// What the replicated state holds of memory.
pub(super) struct HeldMemory {
    pub(super) retained: Arc<RetainedStore>,
    pub(super) state: Arc<ReplicatedState>,
    pub(super) spill: Arc<SpillStats>,
}

/// Watches over the budget for as long as it is polled.
pub(super) async fn watch(
    bytes: u64,
    workers: Arc<[WorkerHandle]>,
    kept: HeldMemory,
    admission: Arc<Admission>,
    counters: Arc<MemoryCounters>,
) {
    let mut budget = MemoryBudget::new(bytes);
    counters.set_budget(bytes);
    let mut before = Pressure::None;
    let mut interval = Duration::ZERO;
    loop {
        sleep(interval).await;
        interval = LOOK_INTERVAL;
        let Some(used) = resident() else { continue };
        interval = pause(bytes, used, workers.len());
        counters.set_resident(used);
        let wants_held = budget.wants_held(used);
        let (held, pressed) = if wants_held { held(&workers, &kept) } else { (0, 0) };
        let pressure = budget.observe(MemoryUse { resident: used, held, pressed });
        if pressure != before {
            report(before, pressure, used, bytes);
            counters.set_pressure(pressure);
            admission.set_pressure(pressure);
        }
        // The workers look at their buffers at the same time.
        if pressure != before || wants_held {
            tell(&workers, pressure, before).await;
        }
        before = pressure;
    }
}

/// What the broker knows that it holds, and how much of it for publishers who are held back, in bytes.
/// Buffers count as of the last look.
fn held(workers: &[WorkerHandle], kept: &HeldMemory) -> (u64, u64) {
    let (mut of_workers, mut pressed) = (0, 0);
    for engine in workers.iter().map(|worker| worker.counters.read().engine) {
        of_workers += engine.queued_bytes + engine.in_flight_bytes;
        of_workers += engine.delayed_bytes + engine.buffered_bytes;
        pressed += engine.pressed_bytes;
    }
    let durable = kept.state.totals();
    let (messages, bytes) = kept.state.feeds().totals();
    let (chunks, stream_bytes) = kept.state.streams().totals();
    // A chunk's place in its stream costs as much as those of ten queued messages.
    let (messages, bytes) = (messages + 10 * chunks, bytes + stream_bytes);
    let queued = kept.spill.memory_bytes(durable.messages + messages, durable.bytes + bytes);
    let replicated = kept.retained.totals().bytes + queued + durable.delayed_bytes;
    (of_workers + replicated + kept.state.wills().totals().1, pressed)
}

fn report(before: Pressure, pressure: Pressure, used: u64, budget: u64) {
    match pressure {
        Pressure::None => tracing::info!(used, budget, "memory is not scarce any more"),
        Pressure::Slow if before == Pressure::Refuse => {
            tracing::warn!(used, budget, "memory is less scarce: new clients come in again");
        }
        Pressure::Slow => {
            tracing::warn!(used, budget, "memory is scarce: the heaviest publishers are not read");
        }
        Pressure::Refuse => {
            tracing::warn!(used, budget, "memory is very scarce: new clients are refused");
        }
    }
}

async fn tell(workers: &[WorkerHandle], pressure: Pressure, before: Pressure) {
    for worker in workers {
        let message = ToWorker::Pressure(pressure);
        if pressure == before {
            // One interval more; a worker with a full queue has enough to do.
            let _ = worker.inbox.try_send(message);
        } else {
            // One that has ended is not told.
            let _ = worker.inbox.send(message).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_says_what_there_is_and_what_is_used() {
        let (limit, used) = (system_limit().unwrap(), resident().unwrap());
        assert!(used > 0 && used < limit, "{used} of {limit}");
        assert_eq!(budget(0), Some(limit / 100 * BUDGET_PERCENT));
        assert_eq!(budget(5), Some(5));
        assert_eq!(kibibytes("MemTotal:   7 kB\n", "MemTotal:"), Some(7 * 1024));
        assert_eq!(kibibytes("MemTotal: x kB\n", "MemTotal:"), None);
    }

    #[test]
    fn memory_is_looked_at_before_half_of_the_budget_can_be_used() {
        let (gigabyte, millis) = (1_000_000_000, Duration::from_millis);
        assert_eq!(pause(64 * gigabyte, gigabyte, 2), LOOK_INTERVAL_MAX);
        assert_eq!(pause(2 * gigabyte, 0, 1), millis(1000));
        assert_eq!(pause(2 * gigabyte, gigabyte / 2, 2), millis(250));
        assert_eq!(pause(2 * gigabyte, gigabyte, 1), LOOK_INTERVAL);
        assert_eq!(pause(100, gigabyte, 0), LOOK_INTERVAL);
    }
}
