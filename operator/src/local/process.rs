//! Starts, monitors and stops broker child processes. IO.
//!
//! A broker never outlives the operator: it exits when its standard input pipe closes, which the
//! kernel does if the operator is killed. Graceful shutdown uses the same mechanism.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{mpsc, oneshot, watch};

use super::state_directory::{StateError, make_private_dir};

/// A larger log is rotated.
const LOG_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Interval between checks of a log's size.
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a broker may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// The parameters for starting a broker.
#[derive(Debug, Clone)]
pub(crate) struct Launch {
    pub(crate) binary: PathBuf,
    pub(crate) config: PathBuf,
    pub(crate) name: String,
    pub(crate) log: PathBuf,
}

/// Notification that a broker has exited.
#[derive(Debug)]
pub(crate) struct Exited {
    pub(crate) name: String,
    pub(crate) pid: u32,
    /// A description of the exit status.
    pub(crate) description: String,
}

/// A running broker, stopped gracefully on drop.
#[derive(Debug)]
pub(crate) struct BrokerProcess {
    pub(crate) pid: u32,
    stdin: Option<ChildStdin>,
    kill: Option<oneshot::Sender<()>>,
    ended: watch::Receiver<bool>,
}

impl Launch {
    /// Starts the broker. Its exit is reported on `exits`.
    ///
    /// # Errors
    /// The binary or the log cannot be opened.
    pub(crate) fn start(&self, exits: mpsc::Sender<Exited>) -> Result<BrokerProcess, StateError> {
        let log = open_log(&self.log)?;
        let failed = |source| StateError::Io {
            act: "start",
            path: self.binary.display().to_string(),
            cause: source,
        };
        let errors = log.try_clone().map_err(failed)?;
        let mut command = Command::new(&self.binary);
        command
            .args(["run", "--exit-when-stdin-closes", "--config"])
            .arg(&self.config)
            .args(["--name", &self.name])
            .env("DUNLIN_LOG_FORMAT", "text")
            .env("NO_COLOR", "1")
            .stdin(Stdio::piped())
            .stdout(log)
            .stderr(errors);
        // Ctrl-C at the terminal is for the operator, which stops the brokers in order.
        let mut child = crate::os::spawn_detached(&mut command).map_err(failed)?;
        let pid = child.id().unwrap_or_default();
        let stdin = child.stdin.take();
        let (kill, killed) = oneshot::channel();
        let (end, ended) = watch::channel(false);
        let name = self.name.clone();
        let rotation = tokio::spawn(rotate_periodically(self.log.clone()));
        tokio::spawn(async move {
            let description = wait(&mut child, killed).await;
            rotation.abort();
            let _ = end.send(true);
            let _ = exits.send(Exited { name, pid, description }).await;
        });
        Ok(BrokerProcess { pid, stdin, kill: Some(kill), ended })
    }
}

impl BrokerProcess {
    /// Requests a graceful stop. The broker keeps serving while it disconnects its clients.
    pub(crate) fn request_stop(&mut self) {
        self.stdin = None;
    }

    /// Kills the broker.
    pub(crate) fn kill(&mut self) {
        if let Some(kill) = self.kill.take() {
            let _ = kill.send(());
        }
    }

    /// Stops the broker gracefully, and kills it on timeout or when `hurry` is set.
    pub(crate) async fn stop(&mut self, hurry: &mut watch::Receiver<bool>) {
        self.request_stop();
        tokio::select! {
            _ = self.ended.wait_for(|ended| *ended) => return,
            _ = hurry.wait_for(|hurry| *hurry) => {}
            () = tokio::time::sleep(STOP_TIMEOUT) => {
                tracing::warn!(pid = self.pid, "the broker did not stop in time; killing it");
            }
        }
        self.kill();
        let _ = self.ended.wait_for(|ended| *ended).await;
    }
}

async fn wait(child: &mut Child, killed: oneshot::Receiver<()>) -> String {
    let mut killed = killed;
    let ended = tokio::select! {
        ended = child.wait() => ended,
        Ok(()) = &mut killed => {
            let _ = child.start_kill();
            child.wait().await
        }
    };
    match ended {
        Ok(status) => describe(status),
        Err(error) => format!("was lost: {error}"),
    }
}

fn describe(status: ExitStatus) -> String {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        return format!("was terminated by signal {signal}");
    }
    status.code().map_or("ended".to_owned(), |code| format!("exited with code {code}"))
}

fn open_log(path: &Path) -> Result<std::fs::File, StateError> {
    let failed = |source| StateError::Io {
        act: "open the log",
        path: path.display().to_string(),
        cause: source,
    };
    if let Some(dir) = path.parent() {
        make_private_dir(dir)?;
    }
    rotate(path);
    std::fs::File::options().create(true).append(true).open(path).map_err(failed)
}

async fn rotate_periodically(log: PathBuf) {
    loop {
        tokio::time::sleep(LOG_CHECK_INTERVAL).await;
        let log = log.clone();
        let _ = tokio::task::spawn_blocking(move || rotate(&log)).await;
    }
}

/// Copies and truncates a large log, because the broker keeps it open. A pipe would make the broker
/// depend on a responsive operator. The log is truncated even if the disk has no room for the copy.
fn rotate(log: &Path) {
    if log.metadata().is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX) {
        let copied = std::fs::copy(log, log.with_extension("log.1"));
        if let Err(error) = std::fs::File::create(log).and(copied) {
            tracing::warn!(log = %log.display(), %error, "cannot rotate the log");
        }
    }
}

/// The last lines of a broker's log, for display.
pub(crate) fn log_tail(path: &Path, lines: usize) -> Vec<String> {
    use std::io::{Read as _, Seek as _, SeekFrom};
    const TAIL_BYTES: u64 = 8 * 1024;
    let read = || -> std::io::Result<String> {
        let mut file = std::fs::File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let text = read().unwrap_or_default();
    let all: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    all[all.len().saturating_sub(lines)..].iter().map(|line| (*line).to_owned()).collect()
}

/// Returns the version of a broker binary.
///
/// # Errors
/// The binary cannot be run, or does not print `mqtt-broker VERSION`.
pub(crate) async fn version(binary: &Path) -> Result<String, String> {
    let shown = binary.display();
    let output =
        Command::new(binary).arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(Duration::from_secs(10), output)
        .await
        .map_err(|_| format!("{shown} --version timed out"))?
        .map_err(|error| {
            format!(
                "cannot run {shown}: {error}; build it, or specify its path with --broker-binary"
            )
        })?;
    let text = String::from_utf8_lossy(&output.stdout);
    let words: Vec<&str> = text.split_whitespace().collect();
    match words.as_slice() {
        [name, version, ..] if *name == "mqtt-broker" => Ok((*version).to_owned()),
        _ => Err(format!("{shown} is not mqtt-broker: --version printed {:?}", text.trim())),
    }
}
