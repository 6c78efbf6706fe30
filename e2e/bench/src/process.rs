//! Process resource usage from /proc (Linux only), and this process's open-file limit.

use std::fs::{DirEntry, Metadata};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The polling interval.
const LOOK: Duration = Duration::from_millis(250);
/// A process is idle if it uses less CPU time between polls: 5% of a core.
const QUIET: Duration = Duration::from_millis(12);

/// The usual longest wait for a broker to become idle.
pub(crate) const SETTLES_WITHIN: Duration = Duration::from_secs(20);

/// File descriptors reserved for uses other than connections.
pub(crate) const FILES_RESERVED: u64 = 256;

/// A process's resource usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// CPU time of all its threads, user and system.
    pub cpu: Duration,
    /// Resident memory in bytes.
    pub resident_bytes: u64,
}

/// The resource usage of process `pid` so far.
///
/// # Errors
/// No such process, or no /proc.
pub fn usage(pid: u32) -> Result<Usage> {
    let read = |file: &str| {
        let path = format!("/proc/{pid}/{file}");
        std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {path}: --pid must be a running local process"))
    };
    let cpu = cpu_time(&read("stat")?)?;
    let kibibytes = resident_kibibytes(&read("status")?).context("/proc/PID/status: no VmRSS")?;
    Ok(Usage { cpu, resident_bytes: kibibytes * 1024 })
}

/// The bytes that process `pid` has sent to disks so far.
pub(crate) fn written_bytes(pid: u32) -> Result<u64> {
    let text =
        std::fs::read_to_string(format!("/proc/{pid}/io")).context("cannot read /proc/PID/io")?;
    let bytes = text.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.context("/proc/PID/io: no write_bytes")
}

/// The total `size` of the files below `dir`. A file that is deleted meanwhile counts as empty.
pub(crate) fn bytes_below(dir: &Path, size: fn(&Metadata) -> u64) -> u64 {
    let bytes = |entry: DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path(), size),
        found => found.map_or(0, |file| size(&file)),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(bytes).sum()
}

/// The CPU time that the calling thread has used so far.
pub(crate) fn thread_cpu() -> Result<Duration> {
    cpu_time(
        &std::fs::read_to_string("/proc/thread-self/stat")
            .context("cannot read /proc/thread-self")?,
    )
}

fn cpu_time(stat: &str) -> Result<Duration> {
    let ticks = cpu_ticks(stat).context("/proc/PID/stat has no CPU times")?;
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// Fields 14 and 15; the second field is a name in parentheses that may hold blanks.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

fn resident_kibibytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Waits up to `within` for the process to become idle, and returns its resource usage.
///
/// # Errors
/// As [`usage`].
pub async fn settled(pid: u32, within: Duration) -> Result<Usage> {
    let deadline = Instant::now() + within;
    let mut before = usage(pid)?;
    loop {
        tokio::time::sleep(LOOK).await;
        let now = usage(pid)?;
        if now.cpu.saturating_sub(before.cpu) < QUIET || Instant::now() > deadline {
            return Ok(now);
        }
        before = now;
    }
}

/// The total CPU time of these processes, each read once it has [`settled`].
pub(crate) async fn settled_cpu(pids: &[u32], within: Duration) -> Result<Duration> {
    let mut total = Duration::ZERO;
    for &pid in pids {
        total += settled(pid, within).await?.cpu;
    }
    Ok(total)
}

/// The directory with the other binaries: `given`, or this binary's directory.
pub(crate) fn binaries(given: Option<&Path>) -> Result<PathBuf> {
    if let Some(dir) = given {
        return Ok(dir.to_owned());
    }
    let own = std::env::current_exe().context("cannot locate this binary")?;
    Ok(own.parent().context("cannot locate this binary's directory")?.to_owned())
}

/// Creates a single-threaded runtime.
///
/// # Errors
/// The event queue can't be created.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start a runtime")
}

/// Raises the open-file limit to allow `connections` connections.
///
/// # Errors
/// The limit can't be raised far enough.
pub(crate) fn allow_connections(connections: usize) -> Result<()> {
    let wanted = connections as u64 + FILES_RESERVED;
    let limit = raise_open_files(wanted);
    ensure!(limit >= wanted, "{wanted} open files are needed and {limit} allowed: see ulimit -n");
    Ok(())
}

/// Raises the open-file limit towards `wanted`, and returns the new limit. Child processes inherit
/// it.
#[must_use]
pub fn raise_open_files(wanted: u64) -> u64 {
    let limits = getrlimit(Resource::Nofile);
    let current = limits.current.unwrap_or(u64::MAX);
    if current >= wanted {
        return current;
    }
    // Root may exceed the hard limit; other users raise the soft limit up to it.
    let hard = limits.maximum.unwrap_or(u64::MAX);
    for limit in [wanted, wanted.min(hard)] {
        let limits = Rlimit { current: Some(limit), maximum: Some(limit.max(hard)) };
        if setrlimit(Resource::Nofile, limits).is_ok() {
            return limit;
        }
    }
    current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_times_are_found_behind_a_name_with_blanks_and_parentheses() {
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 7 8 20 0 9 0 123 456";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(cpu_ticks("42 (a"), None);
    }

    #[test]
    fn resident_memory_is_read_in_kibibytes() {
        let status = "Name:\tx\nVmHWM:\t  900 kB\nVmRSS:\t  812 kB\nThreads:\t3\n";
        assert_eq!(resident_kibibytes(status), Some(812));
        assert_eq!(resident_kibibytes("Name:\tx\n"), None);
    }

    #[test]
    fn this_process_is_found_in_proc() {
        let usage = usage(std::process::id()).unwrap();
        assert!(usage.resident_bytes > 64 << 10, "{usage:?}");
    }
}
