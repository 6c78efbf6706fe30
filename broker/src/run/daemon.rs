//! Daemon mode (`-d`). IO.
//!
//! The binary re-executes itself in a new session. The parent waits until the child reports that it
//! is listening, over a socket pair on the child's standard input.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

use super::StartError;

/// Marks the child process.
const VARIABLE: &str = "DUNLIN_DAEMON";

/// Whether this process is the daemon.
#[derive(Debug)]
pub(super) struct Daemon(bool);

impl Daemon {
    /// Starts a new session, so that closing the terminal does not stop the broker.
    pub(super) fn detach_if_requested(is_asked_for: bool) -> Self {
        let is_daemon = is_asked_for && is_child_process();
        if is_daemon {
            // Fails only if the process already has its own session.
            let _ = rustix::process::setsid();
        }
        Self(is_daemon)
    }

    /// Lets the parent exit and detaches from the terminal. Standard error stays open if it is a
    /// file.
    pub(super) fn notify_ready(&self) {
        if !self.0 {
            return;
        }
        // The parent may have exited.
        let _ = rustix::io::write(io::stdin(), b"1");
        let detached =
            File::options().read(true).write(true).open("/dev/null").and_then(|nothing| {
                dup2_stdin(&nothing)?;
                if !is_file(io::stdout()) {
                    dup2_stdout(&nothing)?;
                }
                if !is_file(io::stderr()) {
                    dup2_stderr(&nothing)?;
                }
                Ok(())
            });
        if let Err(error) = detached {
            tracing::warn!(%error, "cannot detach the daemon from its terminal");
        }
    }
}

fn is_file(stream: impl std::os::fd::AsFd) -> bool {
    use rustix::fs::{FileType, fstat};
    fstat(stream).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile)
}

/// Whether this is the child process.
pub(super) fn is_child_process() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Spawns the child and waits until it is listening.
pub(super) fn start() -> Result<(), StartError> {
    let failed = |source| StartError::Daemon { source };
    let (mut ours, theirs) = UnixStream::pair().map_err(failed)?;
    let mut arguments = std::env::args_os();
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    command.args(arguments).env(VARIABLE, "1").stdin(Stdio::from(OwnedFd::from(theirs)));
    let mut child = command.spawn().map_err(failed)?;
    // `command` holds the child's end, which would prevent EOF.
    drop(command);
    match ours.read(&mut [0]) {
        Ok(1) => Ok(()),
        Ok(_) | Err(_) => {
            let status = child.wait().map_err(failed)?;
            Err(failed(io::Error::other(format!("it exited during start-up: {status}"))))
        }
    }
}
