//! One broker's process: where it runs, and what is done to it.

use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use test_kit::{Process, broker_command};

use super::admin::Admin;

/// The broker that takes clients in memory. It reads their description from its standard input.
pub(crate) const FLEET_PROGRAM: &str = "mqtt-broker-fleet";

/// Where a broker runs.
#[derive(Clone, Debug)]
pub struct Place {
    /// Its address.
    pub address: Ipv4Addr,
    /// The network namespace, as `ip netns` knows it; `None`: that of this process.
    pub namespace: Option<String>,
    /// The folder for its data.
    pub data: PathBuf,
}

/// Where a broker listens.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    pub(super) plain: u16,
    pub(super) tls: u16,
    pub(super) peers: u16,
    pub(super) admin: u16,
}

impl Place {
    /// In a namespace nobody else listens; on an address of this machine somebody may.
    pub(super) fn ports(&self) -> Result<Ports> {
        if self.namespace.is_some() {
            return Ok(Ports { plain: 1883, tls: 8883, peers: 7000, admin: 7001 });
        }
        let free = || TcpListener::bind((self.address, 0));
        let held = [free()?, free()?, free()?, free()?];
        let [plain, tls, peers, admin] = held.each_ref().map(TcpListener::local_addr);
        Ok(Ports {
            plain: plain?.port(),
            tls: tls?.port(),
            peers: peers?.port(),
            admin: admin?.port(),
        })
    }
}

/// A broker; killed when dropped.
#[derive(Debug)]
pub struct Node {
    /// Its name in the cluster.
    pub name: String,
    /// Its listener without TLS.
    pub plain: SocketAddr,
    /// Its listener with TLS.
    pub tls: SocketAddr,
    /// Its admin API.
    pub admin: Admin,
    /// The file with what it logged, over all its starts.
    pub log: PathBuf,
    pub(super) program: PathBuf,
    pub(super) configuration: PathBuf,
    pub(super) place: Place,
    pub(super) child: Option<Process>,
}

impl Node {
    /// Starts the process with what is on its disk; it must not run.
    ///
    /// # Errors
    /// The program can't be started.
    pub fn start(&mut self) -> Result<()> {
        let mut command = match &self.place.namespace {
            None => broker_command(&self.program),
            Some(namespace) => {
                // It becomes the program, so the process that is known here is the broker.
                let mut command = broker_command("ip");
                command.args(["netns", "exec", namespace]).arg(&self.program);
                command
            }
        };
        command.args(["run", "--name", &self.name, "--config"]).arg(&self.configuration);
        let child = if self.program.ends_with(FLEET_PROGRAM) {
            let log = File::options().create(true).append(true).open(&self.log)?;
            command.env_remove("DUNLIN_FLEET").stdin(Stdio::piped());
            Process::spawn(command.stdout(log.try_clone()?).stderr(log))
        } else {
            Process::logged(&mut command, &self.log)
        };
        self.child = Some(child.context("is the broker built?")?);
        Ok(())
    }

    /// Writes a line to a running [`FLEET_PROGRAM`].
    pub(crate) fn order(&self, line: &str) -> Result<()> {
        let input = self.child.as_ref().and_then(|child| child.stdin.as_ref());
        let mut input = input.with_context(|| format!("{} takes no orders", self.name))?;
        Ok(writeln!(input, "{line}")?)
    }

    /// The folder with its data.
    pub(crate) fn data(&self) -> &Path {
        &self.place.data
    }

    /// The process id, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(|child| child.id())
    }

    /// SIGSTOP: the process stands still.
    ///
    /// # Errors
    /// It does not run.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// SIGCONT: it goes on.
    ///
    /// # Errors
    /// It does not run.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let pid = pid.with_context(|| format!("{} does not run", self.name))?;
        kill_process(pid, signal).with_context(|| format!("signal {}", self.name))
    }

    /// `kill -9`; returns when the process is gone.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// SIGTERM; returns how the process ended.
    ///
    /// # Errors
    /// It did not end within `within`, or did not run.
    pub fn terminate(&mut self, within: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        let mut child = self.child.take().context("it does not run")?;
        child.ended_within(within).with_context(|| format!("{} after SIGTERM", self.name))
    }

    /// How the process has ended, if it has since it was started.
    ///
    /// # Errors
    /// The system does not say.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }
}
