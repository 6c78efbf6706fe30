//! Child processes that stop when their test or benchmark ends.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};

use crate::wait::{DEADLINE, Probed, Wait, within};

/// Sends a signal such as `TERM`, and returns whether the process exists. Uses the shell's built-in
/// `kill`, since not every system has the binary.
pub fn signal(name: &str, process: impl ToString) -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-c", "kill -s $0 $1", name, &process.to_string()]);
    shell.output().is_ok_and(|output| output.status.success())
}

/// A command that starts a broker, without the settings that this process's environment may hold.
pub fn broker_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_remove("DUNLIN_FLEET");
    for name in ["RUST_LOG", "DUNLIN_CONFIG", "DUNLIN_NAME", "DUNLIN_METRICS_ADDRESS"] {
        command.env_remove(name);
    }
    command
}

/// Runs a command. Returns its standard output if it succeeds, and otherwise its standard error.
///
/// # Panics
/// The command can't be started.
pub fn outcome(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// A command's standard output, followed by its standard error.
pub fn printed(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes)).concat()
}

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// The file with its output, and where its part begins.
    log: Option<(PathBuf, usize)>,
    is_asked_to_end: bool,
}

impl Process {
    /// Starts the command as it is.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let program = command.get_program().display().to_string();
        let child = command.spawn().with_context(|| format!("start {program}"))?;
        Ok(Self { child, log: None, is_asked_to_end: false })
    }

    /// Starts the command, and appends its output to the file `log`.
    pub fn logged(command: &mut Command, log: &Path) -> Result<Self> {
        Self::logged_with_input(command, log, Stdio::null())
    }

    pub(crate) fn logged_with_input(
        command: &mut Command,
        log: &Path,
        input: Stdio,
    ) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let before = usize::try_from(file.metadata()?.len())?;
        let mut this = Self::spawn(command.stdin(input).stdout(file.try_clone()?).stderr(file))?;
        this.log = Some((log.to_owned(), before));
        Ok(this)
    }

    /// Stops the process gracefully with SIGTERM when dropped.
    #[must_use]
    pub fn ending_in_order(mut self) -> Self {
        self.is_asked_to_end = true;
        self
    }

    /// The output of a [logged](Self::logged) process so far.
    pub fn printed(&self) -> String {
        let Some((log, before)) = &self.log else { return String::new() };
        let all = fs::read(log).unwrap_or_default();
        String::from_utf8_lossy(all.get(*before..).unwrap_or_default()).into_owned()
    }

    /// Polls during start-up. Fails immediately with the process's output if it exits.
    pub fn until<P: Probed>(
        &mut self,
        wait: Wait,
        what: &str,
        mut probe: impl FnMut(&Self) -> P,
    ) -> Result<P::Found> {
        let outcome = wait.until(what, || match self.child.try_wait()? {
            Some(status) => Ok(Err(anyhow!("{what}: the program ended with {status}"))),
            None => probe(self).found().map(Ok),
        });
        outcome.and_then(|found| found).with_context(|| format!("it printed:\n{}", self.printed()))
    }

    /// Waits until the process accepts connections.
    pub fn until_listening(&mut self, address: SocketAddr) -> Result<()> {
        let what = format!("{address} listens");
        self.until(within(DEADLINE), &what, |_| TcpStream::connect(address).is_ok())
    }

    /// Waits for the process to exit.
    pub fn ended_within(&mut self, limit: Duration) -> Result<ExitStatus> {
        within(limit).until("the process ends", || self.child.try_wait().ok().flatten())
    }

    /// Kills it, and returns when it is gone.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Deref for Process {
    type Target = Child;
    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.is_asked_to_end && matches!(self.child.try_wait(), Ok(None)) {
            signal("TERM", self.id());
            let _ = self.ended_within(DEADLINE);
        }
        self.kill();
    }
}
