//! A broker on its own that is killed and started again.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use test_kit::{Process, broker_command, within};

use super::client::Client;
use crate::process::{raise_open_files, usage};

/// How long one may take to start.
const STARTS_WITHIN: Duration = Duration::from_secs(120);
/// Between two tries to connect.
const TRY_AGAIN: Duration = Duration::from_millis(5);
/// Open files of a broker.
const OPEN_FILES: u64 = 4096;

/// The program, its configuration, and its process.
pub(crate) struct Broker {
    program: PathBuf,
    folder: PathBuf,
    address: SocketAddr,
    process: Option<Process>,
}

impl Broker {
    /// Writes its configuration; so many messages may wait in a session.
    pub(crate) fn new(
        binaries: &Path,
        folder: &Path,
        configuration: &str,
        messages: usize,
    ) -> Result<Self> {
        let port = test_kit::free_port();
        let text = format!(
            "data_dir = {:?}\n{configuration}\n[policy]\n[[listeners]]\nname = \"plain\"\nprotocol = \"mqtt\"\n\
             address = \"127.0.0.1\"\nport = {port}\nanonymous = true\nacknowledge_plaintext = true\n\
             limits = {{ connections = 20000, connections_per_second = 1000000 }}\n[sessions]\n\
             queued_messages_max = {}\ndurable_bytes_max = {}\n",
            folder.join("data"),
            messages.max(2048),
            16u64 << 30,
        );
        std::fs::write(folder.join("broker.toml"), text)?;
        let program = binaries.join("mqtt-broker");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        Ok(Self { program, folder: folder.to_owned(), address, process: None })
    }

    /// Adds lines to the end of its configuration, which is the table `[sessions]`.
    pub(crate) fn append(&self, lines: &str) -> Result<()> {
        let path = self.folder.join("broker.toml");
        Ok(std::fs::write(&path, std::fs::read_to_string(&path)? + lines)?)
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn pid(&self) -> Result<u32> {
        self.process.as_ref().map(|process| process.id()).context("the broker does not run")
    }

    /// Starts it and waits until it has let a client in.
    pub(crate) fn start(&mut self) -> Result<()> {
        let _ = raise_open_files(OPEN_FILES);
        let mut command = broker_command(&self.program);
        command.args(["run", "--config"]).arg(self.folder.join("broker.toml"));
        let process = Process::logged(&mut command, &self.folder.join("broker.log"));
        let process =
            self.process.insert(process.context("--binaries names the programs' folder")?);
        let enter = |_: &Process| Client::connect(self.address, "queued-probe", false);
        process
            .until(within(STARTS_WITHIN).every(TRY_AGAIN), "a client gets in", enter)?
            .disconnect()
    }

    /// Kills it without a word.
    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Waits until it has no more to do.
    pub(crate) fn settle(&self, within: Duration) -> Result<()> {
        let deadline = Instant::now() + within;
        let mut before = usage(self.pid()?)?.cpu;
        loop {
            std::thread::sleep(Duration::from_secs(1));
            let now = usage(self.pid()?)?.cpu;
            if now.saturating_sub(before) < Duration::from_millis(60) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the broker is still at work after {within:?}");
            before = now;
        }
    }

    /// Bytes of the files in a folder of its data directory, as the file system counts them.
    pub(super) fn disk_bytes(&self, folder: &str) -> u64 {
        bytes_below(&self.folder.join("data").join(folder))
    }
}

fn bytes_below(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = files.map(|file| match file.metadata() {
        Ok(data) if data.is_dir() => bytes_below(&file.path()),
        Ok(data) => data.len(),
        Err(_) => 0,
    });
    bytes.sum()
}
