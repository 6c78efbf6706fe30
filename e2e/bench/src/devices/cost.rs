//! The CPU time, wake-ups and system calls of broker processes (Linux only).

use std::io::Read as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

/// Totals over all threads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) cpu: Duration,
    /// How often a thread has blocked.
    pub(super) wake_ups: u64,
}

impl Cost {
    /// The cost of these processes so far.
    pub(super) fn of(pids: &[u32]) -> Result<Self> {
        let mut total = Self::default();
        for pid in pids {
            let threads = std::fs::read_dir(format!("/proc/{pid}/task"));
            for thread in threads.context("a broker has exited")?.flatten() {
                // The thread may have ended meanwhile.
                let number_after = |file: &str, label: &str| {
                    let text = std::fs::read_to_string(thread.path().join(file)).ok()?;
                    text.split_once(label)?.1.split_whitespace().next()?.parse().ok()
                };
                total.cpu += Duration::from_nanos(number_after("schedstat", "").unwrap_or(0));
                total.wake_ups += number_after("status", "\nvoluntary_ctxt_switches:").unwrap_or(0);
            }
        }
        Ok(total)
    }

    pub(super) const fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            wake_ups: self.wake_ups.saturating_sub(earlier.wake_ups),
        }
    }
}

/// Counts system calls with `perf`, which makes each of them slower.
pub(super) struct SystemCalls(Child);

impl SystemCalls {
    /// `None` if `perf` is missing, or may not read tracepoints.
    pub(super) fn start(pids: &[u32]) -> Option<Self> {
        let pids = Vec::from_iter(pids.iter().map(u32::to_string)).join(",");
        let mut perf = Command::new("perf");
        perf.args(["stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", &pids]);
        // The count lasts as long as this command, which signals its start and waits for its input.
        perf.args(["--", "sh", "-c", "echo; cat"]);
        perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut perf = perf.spawn().ok()?;
        let _ = perf.stdout.as_mut()?.read(&mut [0]);
        Some(Self(perf))
    }

    pub(super) fn count(self) -> Option<u64> {
        let report = String::from_utf8(self.0.wait_with_output().ok()?.stderr).ok()?;
        report.lines().find_map(|line| line.split(',').next()?.parse().ok())
    }
}
