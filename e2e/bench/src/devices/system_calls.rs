//! The system calls of broker processes (Linux only).

use std::io::Read as _;
use std::process::{Child, Command, Stdio};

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
