//! What all tests share: optional programs, ports that no other test has, and stored data. IO.

mod optional;
mod ports;
mod stored;

use std::time::{Duration, Instant};

pub use optional::{
    LEFT_OUT_FILE, has, is_all_required, kubeconfig, left_out, previous, program, tool,
};
pub use ports::{free_address, free_port, free_ports};
pub use stored::{store, unpack};

/// Sends a signal such as `TERM` to a process, and says whether that process exists. The shell has
/// `kill` built in, and not every system has the program.
pub fn signal(name: &str, process: impl ToString) -> bool {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", "kill -s $0 $1", name, &process.to_string()]);
    shell.output().is_ok_and(|output| output.status.success())
}

/// How long to wait after a probe that began at `asked`. A probe that starts a program or shakes
/// hands would otherwise take a core from what it waits for.
#[must_use]
pub fn pause_after(asked: Instant) -> Duration {
    (4 * asked.elapsed()).clamp(Duration::from_millis(10), Duration::from_millis(400))
}
