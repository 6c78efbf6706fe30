//! Configures, starts and observes a broker process for a test or a benchmark.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::{NamedTempFile, TempDir, TempPath};

use crate::http::Http;
use crate::{DEADLINE, Process, broker_command, eventually, free_address};

/// The number of log lines that a failing test prints.
const SHOWN_LINES_MAX: usize = 1_000;

/// A Dunlin or Mosquitto broker, with files and a log that survive restarts. Dropping it stops the
/// process. Methods that don't return a `Result` panic on failure.
#[derive(Debug)]
pub struct Launcher {
    // Declared first, so that the process stops before its directory is removed.
    process: Option<Process>,
    /// A temporary directory for configuration and data.
    pub directory: TempDir,
    /// The binary for the next start.
    pub binary: PathBuf,
    /// The file that [`Self::spawn`] passes to `--config`. The default is `broker.toml`.
    pub config: PathBuf,
    /// The file that collects the output of all starts.
    pub log: PathBuf,
    /// A reserved loopback address. Its port replaces `PORT` in files and arguments.
    pub address: SocketAddr,
    wrapper: Vec<String>,
    pub(crate) environment: Vec<(&'static str, OsString)>,
    is_graceful: bool,
    is_running: bool,
    forgotten_lines: AtomicUsize,
    _default_log: TempPath,
}

impl Launcher {
    /// Creates a launcher with an empty directory.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        Self::in_directory(binary, tempfile::tempdir().expect("a temporary directory"))
    }

    /// Creates a launcher that owns `directory`.
    pub fn in_directory(binary: impl Into<PathBuf>, directory: TempDir) -> Self {
        let log = NamedTempFile::new().expect("a temporary file").into_temp_path();
        Self {
            process: None,
            binary: binary.into(),
            config: directory.path().join("broker.toml"),
            directory,
            log: log.to_path_buf(),
            address: free_address(),
            wrapper: Vec::new(),
            environment: Vec::new(),
            is_graceful: false,
            is_running: false,
            forgotten_lines: AtomicUsize::new(0),
            _default_log: log,
        }
    }

    /// Runs the broker through a command that keeps its process ID, such as `valgrind`.
    pub fn under(mut self, wrapper: &[&str]) -> Self {
        self.wrapper = wrapper.iter().map(ToString::to_string).collect();
        self
    }

    /// Sets an environment variable for every start.
    pub fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// Stops the broker with SIGTERM instead of SIGKILL when dropped.
    pub fn graceful(mut self) -> Self {
        self.is_graceful = true;
        self
    }

    /// Writes a `broker.toml` that starts with `settings` and ends with an anonymous listener.
    pub fn standalone(self, settings: &str) -> Self {
        let (data, port) = (self.path("data"), self.address.port());
        self.append(&format!(
            "data_dir = {data:?}\n{settings}\n\
             [[listeners]]\nname = \"plain\"\nprotocol = \"mqtt\"\naddress = \"127.0.0.1\"\n\
             port = {port}\nanonymous = true\nacknowledge_plaintext = true\n"
        ));
        self
    }

    /// Appends text to `broker.toml`.
    pub fn append(&self, text: &str) {
        let before = fs::read_to_string(&self.config).unwrap_or_default();
        fs::write(&self.config, before + text).expect("a writable configuration");
    }

    /// The path of a file in the broker's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a file in the broker's directory.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), self.with_port(text)).expect(name);
    }

    fn with_port(&self, text: &str) -> String {
        text.replace("PORT", &self.address.port().to_string())
    }

    /// A command that runs the binary in the broker's directory.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.base_command();
        command.args(arguments.iter().map(|it| self.with_port(it))).current_dir(&self.directory);
        command
    }

    fn base_command(&self) -> Command {
        // A bare name is looked up on PATH. A relative path must survive the change of directory.
        let is_path = self.binary.components().count() > 1;
        let absolute = std::path::absolute(&self.binary).ok().filter(|_| is_path);
        let mut words = Vec::from_iter(self.wrapper.iter().map(Path::new));
        words.push(absolute.as_ref().unwrap_or(&self.binary));
        let mut command = broker_command(words[0]);
        command.args(&words[1..]).envs(self.environment.clone());
        command
    }

    /// Starts the broker with [`Self::config`], without waiting for it.
    pub fn spawn(&mut self) -> Result<&mut Process> {
        let mut command = self.base_command();
        self.launch(command.args(["run", "--config"]).arg(&self.config))
    }

    /// Starts the broker with these arguments, and waits until it listens on [`Self::address`].
    pub fn listen(&mut self, arguments: &[&str]) -> Result<&mut Process> {
        let address = self.address;
        let process = self.launch(&mut self.command(arguments))?;
        process.until_listening(address)?;
        Ok(process)
    }

    /// Starts a [command](Self::command) in place of the previous process.
    pub fn launch(&mut self, command: &mut Command) -> Result<&mut Process> {
        self.kill();
        let process = Process::logged_with_input(command, &self.log, Stdio::piped())?;
        self.is_running = true;
        Ok(self.process.insert(if self.is_graceful { process.ending_in_order() } else { process }))
    }

    /// The process, until it is killed or its exit is observed.
    pub fn running(&self) -> Option<&Process> {
        self.process.as_ref().filter(|_| self.is_running)
    }

    /// The process ID of the last start.
    pub fn id(&self) -> u32 {
        self.process.as_ref().expect("a started broker").id()
    }

    /// Sends a signal such as `HUP`.
    pub fn try_signal(&self, name: &str) -> Result<()> {
        let is_sent = self.is_running && crate::signal(name, self.id());
        ensure!(is_sent, "cannot send SIG{name}: the broker is not running");
        Ok(())
    }

    /// Sends a signal. After `STOP`, waits until every thread has stopped, which is not immediate.
    pub fn signal(&self, name: &str) {
        self.try_signal(name).expect("a running broker");
        if name == "STOP" {
            eventually("all threads are stopped", || {
                let threads = fs::read_dir(format!("/proc/{}/task", self.id())).expect("threads");
                threads.flatten().all(|thread| {
                    let status = fs::read_to_string(thread.path().join("status"));
                    status.is_ok_and(|status| status.contains("State:\tT"))
                })
            });
        }
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub fn kill(&mut self) {
        self.process.iter_mut().for_each(Process::kill);
        self.is_running = false;
    }

    /// Sends SIGTERM, and waits at most `limit` for the exit.
    pub fn terminate(&mut self, limit: Duration) -> Result<ExitStatus> {
        self.try_signal("TERM")?;
        self.wait_within(limit).context("after SIGTERM")
    }

    /// Sends SIGTERM, and waits for the exit.
    pub fn stop(&mut self) -> ExitStatus {
        self.terminate(DEADLINE).expect("the broker stops")
    }

    /// Waits for the exit.
    pub fn wait(&mut self) -> ExitStatus {
        self.wait_within(DEADLINE).expect("the broker exits")
    }

    fn wait_within(&mut self, limit: Duration) -> Result<ExitStatus> {
        let status = self.process.as_mut().context("the broker never started")?.ended_within(limit);
        self.kill();
        status
    }

    /// Reports an exit that has not been observed yet.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut().filter(|_| self.is_running)?.try_wait().ok()??;
        self.is_running = false;
        Some(status)
    }

    /// Calls the admin API on a stand-alone broker's Unix socket. Returns the status and the body.
    pub fn call(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let connect = || UnixStream::connect(self.path("data/admin.sock")).ok();
        Http::over(eventually("admin.sock is open", connect)).call(method, path, body).expect(path)
    }

    /// The complete log lines so far.
    pub fn lines(&self) -> Vec<String> {
        self.lines_with("")
    }

    /// The complete log lines so far that contain `text`.
    pub fn lines_with(&self, text: &str) -> Vec<String> {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let complete = &log[..log.rfind('\n').map_or(0, |last| last + 1)];
        let lines = complete.lines().skip(self.forgotten_lines.load(Relaxed));
        lines.filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    /// Hides the log lines so far from later queries.
    pub fn forget_lines(&self) {
        self.forgotten_lines.fetch_add(self.lines().len(), Relaxed);
    }

    /// Waits for a log line that contains `text`.
    pub fn log(&self, text: &str) -> String {
        self.log_with(&[text])
    }

    /// Waits for a log line that contains all `texts`.
    pub fn log_with(&self, texts: &[&str]) -> String {
        eventually(&format!("log line with {texts:?}"), || {
            self.lines().into_iter().find(|line| texts.iter().all(|text| line.contains(text)))
        })
    }

    /// Waits until the JSON log reports a listener's address, and returns the latest.
    pub fn listener(&self, name: &str) -> SocketAddr {
        eventually(&format!("listener {name:?} is open"), || {
            let lines = self.lines_with(r#""message":"listening""#);
            let line = lines.iter().rfind(|it| it.contains(&format!(r#""listener":"{name}""#)))?;
            line.split_once(r#""address":""#)?.1.split('"').next()?.parse::<SocketAddr>().ok()
        })
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let lines = self.lines();
            eprintln!("{}", lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n"));
        }
    }
}

/// Makes a fixture dereference to its field `launcher`.
#[macro_export]
macro_rules! deref_to_launcher {
    ($type:ty) => {
        impl std::ops::Deref for $type {
            type Target = $crate::Launcher;
            fn deref(&self) -> &Self::Target {
                &self.launcher
            }
        }

        impl std::ops::DerefMut for $type {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.launcher
            }
        }
    };
}
