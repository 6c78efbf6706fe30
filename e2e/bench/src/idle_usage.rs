//! Memory, CPU time and wake-ups of an idle process, read from /proc (Linux only).

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

/// The resource usage of an idle process.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct IdleUsage {
    /// Resident memory that no other process shares, in bytes.
    pub private_bytes: u64,
    /// The part that is not file-backed: heap, stacks and modified data pages.
    pub anonymous_bytes: u64,
    /// CPU time in percent of one core.
    pub cpu_percent: f64,
    /// Threads.
    pub threads: usize,
    /// Wake-ups per second, over all threads.
    pub wakes_per_second: f64,
}

/// Counts of all threads since they began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Threads {
    count: usize,
    pub(crate) cpu: Duration,
    /// Voluntary context switches, each of which is one wake-up.
    pub(crate) wakes: u64,
}

/// Watches process `pid` for `length`.
///
/// # Errors
/// No such process, one of another user, or no /proc.
pub fn watch(pid: u32, length: Duration) -> Result<IdleUsage> {
    let (began, before) = (Instant::now(), threads(&[pid])?);
    std::thread::sleep(length);
    let (after, seconds) = (threads(&[pid])?, began.elapsed().as_secs_f64());
    let path = format!("/proc/{pid}/smaps_rollup");
    let memory = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let bytes = |name: &str| {
        let found = kibibytes(&memory, name).map(|kibibytes| kibibytes * 1024);
        found.with_context(|| format!("{path} has no {name}"))
    };
    Ok(IdleUsage {
        private_bytes: bytes("Private_Clean")? + bytes("Private_Dirty")?,
        anonymous_bytes: bytes("Anonymous")?,
        cpu_percent: after.cpu.saturating_sub(before.cpu).as_secs_f64() * 100.0 / seconds,
        threads: after.count,
        wakes_per_second: after.wakes.saturating_sub(before.wakes) as f64 / seconds,
    })
}

/// The totals over all threads of these processes.
pub(crate) fn threads(pids: &[u32]) -> Result<Threads> {
    let mut sum = Threads::default();
    for pid in pids {
        let path = format!("/proc/{pid}/task");
        let threads = std::fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?;
        for thread in threads.flatten() {
            // Skip threads that have exited meanwhile.
            let read = |file: &str| std::fs::read_to_string(thread.path().join(file));
            let (Ok(times), Ok(status)) = (read("schedstat"), read("status")) else { continue };
            sum.count += 1;
            sum.cpu += cpu(&times)
                .context("schedstat has no CPU time: the kernel may lack scheduler statistics")?;
            sum.wakes += wakes(&status).context("no voluntary_ctxt_switches in status")?;
        }
    }
    ensure!(sum.count > 0, "processes {pids:?} have no thread");
    Ok(sum)
}

/// The first field is CPU time in nanoseconds. The 10 ms resolution of /proc/PID/stat is too
/// coarse.
fn cpu(schedstat: &str) -> Option<Duration> {
    Some(Duration::from_nanos(schedstat.split_whitespace().next()?.parse().ok()?))
}

fn wakes(status: &str) -> Option<u64> {
    let value = status.lines().find_map(|l| l.strip_prefix("voluntary_ctxt_switches:"))?;
    value.trim().parse().ok()
}

fn kibibytes(smaps: &str, name: &str) -> Option<u64> {
    let value = smaps.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_fields_are_matched_by_their_full_names() {
        let smaps = "55-7f ---p 0 00:00 0 [rollup]\nPrivate_Clean:   12 kB\nAnonymous:  3 kB\nAnonHugePages: 9 kB\n";
        assert_eq!(kibibytes(smaps, "Private_Clean"), Some(12));
        assert_eq!(kibibytes(smaps, "Anonymous"), Some(3));
        assert_eq!(kibibytes(smaps, "Private"), None);
        let status = "Threads:\t3\nvoluntary_ctxt_switches:\t41\nnonvoluntary_ctxt_switches:\t7\n";
        assert_eq!(wakes(status), Some(41));
        assert_eq!(cpu("1500 20 3\n"), Some(Duration::from_nanos(1500)));
    }

    #[test]
    fn this_process_is_found_in_proc() {
        let found = watch(std::process::id(), Duration::ZERO).unwrap();
        assert!(found.threads > 0 && found.private_bytes > 64 << 10, "{found:?}");
    }
}
