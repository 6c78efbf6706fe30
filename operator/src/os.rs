//! The calls that differ between Unix and Windows, where only the plugin is supported. IO.

use std::fs::{DirBuilder, File};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Creates a new file that only its owner can read. On Windows, it inherits its directory's ACL.
pub(crate) fn create_private_file(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    options.mode(0o600);
    options.write(true).create_new(true).open(path)
}

/// Creates a directory and its parents, likewise.
pub(crate) fn create_private_dir(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(true).create(path)
}

/// Starts a child process that does not get the terminal's Ctrl-C.
pub(crate) fn spawn_detached(
    command: &mut tokio::process::Command,
) -> io::Result<tokio::process::Child> {
    #[cfg(unix)]
    command.process_group(0);
    #[cfg(windows)]
    command.creation_flags(0x200); // CREATE_NEW_PROCESS_GROUP
    command.spawn()
}

/// Replaces this process with a command. Returns only on failure.
pub(crate) fn exec(command: &mut std::process::Command) -> io::Error {
    #[cfg(unix)]
    return std::os::unix::process::CommandExt::exec(command);
    #[cfg(not(unix))]
    match command.status() {
        Ok(status) => std::process::exit(status.code().unwrap_or(1)),
        Err(error) => error,
    }
}

/// SIGINT and SIGTERM, or Ctrl-C on Windows.
pub(crate) struct StopSignals(
    #[cfg(unix)] [Signal; 2],
    #[cfg(windows)] tokio::signal::windows::CtrlC,
);

impl StopSignals {
    pub(crate) fn listen() -> io::Result<Self> {
        #[cfg(unix)]
        return Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]));
        #[cfg(windows)]
        tokio::signal::windows::ctrl_c().map(Self)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) {
        #[cfg(unix)]
        futures::future::select_all(self.0.iter_mut().map(|it| Box::pin(it.recv()))).await;
        #[cfg(windows)]
        self.0.recv().await;
    }
}
