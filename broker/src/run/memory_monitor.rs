//! Memory monitor. Polls usage against the budget, more often as free memory shrinks, and reports
//! memory pressure to acceptors and workers. IO.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_config::BUDGET_PERCENT;
use broker_core::cluster_state::RetainedStore;
use broker_core::memory_budget::{MemoryBudget, MemoryUse, Pressure};
use broker_core::state::ReplicatedState;
use tokio::time::sleep;

use broker_cluster::inter_thread::{Admission, MemoryCounters, ToWorker, WorkerHandle};
use broker_cluster::storage::SpillStats;

/// Minimum poll interval, used from half of the budget.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum poll interval.
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Upper bound on a worker's ingest rate.
const WORKER_BYTES_PER_MILLI: u64 = 1_000_000;

/// The memory budget in bytes: as configured (0: a share of the system limit), if known.
pub(super) fn budget(configured: u64) -> Option<u64> {
    match configured {
        0 => system_limit().map(|bytes| bytes / 100 * BUDGET_PERCENT),
        bytes => Some(bytes),
    }
}

/// The lowest of physical memory and the cgroup limits.
fn system_limit() -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let machine =
        read(Path::new("/proc/meminfo")).and_then(|text| parse_kib_field(&text, "MemTotal:"));
    // This process's cgroup, and the root cgroup as seen in a container.
    let own = read(Path::new("/proc/self/cgroup"));
    let own =
        own.as_deref().and_then(|text| text.lines().find_map(|line| line.strip_prefix("0::")));
    let root = Path::new("/sys/fs/cgroup");
    let dirs = own.into_iter().flat_map(|group| Path::new(group).ancestors());
    let files = dirs
        .map(|dir| root.join(dir.strip_prefix("/").unwrap_or(dir)).join("memory.max"))
        .chain([root.join("memory.max"), root.join("memory/memory.limit_in_bytes")]);
    let groups = files.filter_map(|path| read(&path)?.trim().parse::<u64>().ok());
    groups.chain(machine).min()
}

/// Resident set size in bytes. Reading `statm` costs a tenth of reading `status`.
fn resident_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages = text.split_whitespace().nth(1)?.parse::<u64>().ok()?;
    Some(pages.saturating_mul(rustix::param::page_size() as u64))
}

/// A memory field of `/proc/self/status`, in bytes.
pub(crate) fn process_bytes(field: &str) -> Option<u64> {
    parse_kib_field(&std::fs::read_to_string("/proc/self/status").ok()?, field)
}

/// The shortest time in which usage could reach half the budget, which is below every threshold.
fn poll_interval(budget: u64, used: u64, workers: usize) -> Duration {
    let per_milli = WORKER_BYTES_PER_MILLI * (workers as u64).max(1);
    let free = (budget / 2).saturating_sub(used);
    Duration::from_millis(free / per_milli).clamp(LOOK_INTERVAL, LOOK_INTERVAL_MAX)
}

/// Parses the KiB value after `word` into bytes.
fn parse_kib_field(text: &str, word: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(word))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()?.saturating_mul(1024))
}

/// Memory held by the replicated state.
pub(super) struct HeldMemory {
    pub(super) retained: Arc<RetainedStore>,
    pub(super) state: Arc<ReplicatedState>,
    pub(super) spill: Arc<SpillStats>,
}

/// Monitors memory usage until dropped.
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
        let Some(used) = resident_bytes() else { continue };
        interval = poll_interval(bytes, used, workers.len());
        counters.set_resident(used);
        let wants_held = budget.should_measure_held(used);
        let (held, paused) = if wants_held { accounted_bytes(&workers, &kept) } else { (0, 0) };
        let pressure = budget.observe(MemoryUse { resident: used, held, paused });
        if pressure != before {
            log_pressure_change(before, pressure, used, bytes);
            counters.set_pressure(pressure);
            admission.set_pressure(pressure);
        }
        // The workers measure their buffers at the same time.
        if pressure != before || wants_held {
            notify_workers(&workers, pressure, before).await;
        }
        before = pressure;
    }
}

/// Accounted memory in bytes, and the part held for paused publishers. Buffer sizes are from the
/// last poll.
fn accounted_bytes(workers: &[WorkerHandle], kept: &HeldMemory) -> (u64, u64) {
    let (mut of_workers, mut pressed) = (0, 0);
    for engine in workers.iter().map(|worker| worker.counters.read().engine) {
        of_workers += engine.charged_bytes;
        of_workers += engine.delayed_bytes + engine.buffered_bytes;
        pressed += engine.paused_input_bytes;
    }
    let durable = kept.state.totals();
    let (messages, bytes) = kept.state.feeds().totals();
    let (chunks, stream_bytes) = kept.state.streams().totals();
    // A chunk's index entry is as large as those of ten queued messages.
    let (messages, bytes) = (messages + 10 * chunks, bytes + stream_bytes);
    let queued = kept.spill.memory_bytes(durable.messages + messages, durable.bytes + bytes);
    let replicated = kept.retained.totals().bytes + queued + durable.delayed_bytes;
    (of_workers + replicated + kept.state.wills().totals().1, pressed)
}

fn log_pressure_change(before: Pressure, pressure: Pressure, used: u64, budget: u64) {
    match pressure {
        Pressure::None => tracing::info!(used, budget, "memory pressure has cleared"),
        Pressure::Slow if before == Pressure::Refuse => {
            tracing::warn!(used, budget, "memory pressure has eased: accepting new clients again");
        }
        Pressure::Slow => {
            tracing::warn!(
                used,
                budget,
                "memory pressure is high: pausing the heaviest publishers"
            );
        }
        Pressure::Refuse => {
            tracing::warn!(used, budget, "memory pressure is critical: new clients are refused");
        }
    }
}

async fn notify_workers(workers: &[WorkerHandle], pressure: Pressure, before: Pressure) {
    for worker in workers {
        let message = ToWorker::Pressure(pressure);
        if pressure == before {
            // Skip a worker with a full queue until the next interval.
            let _ = worker.inbox.try_send(message);
        } else {
            // The worker may have exited.
            let _ = worker.inbox.send(message).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_reports_total_and_used_memory() {
        let (limit, used) = (system_limit().unwrap(), resident_bytes().unwrap());
        assert!(used > 0 && used < limit, "{used} of {limit}");
        assert_eq!(budget(0), Some(limit / 100 * BUDGET_PERCENT));
        assert_eq!(budget(5), Some(5));
        assert_eq!(parse_kib_field("MemTotal:   7 kB\n", "MemTotal:"), Some(7 * 1024));
        assert_eq!(parse_kib_field("MemTotal: x kB\n", "MemTotal:"), None);
    }

    #[test]
    fn memory_is_polled_before_half_of_the_budget_can_be_used() {
        let (gigabyte, millis) = (1_000_000_000, Duration::from_millis);
        assert_eq!(poll_interval(64 * gigabyte, gigabyte, 2), LOOK_INTERVAL_MAX);
        assert_eq!(poll_interval(2 * gigabyte, 0, 1), millis(1000));
        assert_eq!(poll_interval(2 * gigabyte, gigabyte / 2, 2), millis(250));
        assert_eq!(poll_interval(2 * gigabyte, gigabyte, 1), LOOK_INTERVAL);
        assert_eq!(poll_interval(100, gigabyte, 0), LOOK_INTERVAL);
    }
}
