//! A stand-alone broker that the benchmark kills and restarts.

use std::fs::Metadata;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use test_kit::{Launcher, Process, within};

use super::client::Client;
use crate::process::{bytes_below, raise_open_files, usage};

/// The start-up timeout.
const STARTS_WITHIN: Duration = Duration::from_secs(120);
/// The delay between connection attempts.
const TRY_AGAIN: Duration = Duration::from_millis(5);
const OPEN_FILES: u64 = 4096;

/// A broker's binary, configuration and process.
pub(crate) struct Broker {
    pub(crate) launcher: Launcher,
}

test_kit::deref_to_launcher!(Broker);

impl Broker {
    /// Writes a configuration that ends with the table `[sessions]`, and allows `messages` in a queue.
    pub(crate) fn new(launcher: Launcher, keys: &str, messages: usize) -> Self {
        let launcher = launcher.standalone(&format!("{keys}\n[policy]"));
        launcher.append(&format!(
            "limits = {{ connections = 20000, connections_per_second = 1000000 }}\n[sessions]\n\
             queued_messages_max = {}\ndurable_bytes_max = {}\n",
            messages.max(2048),
            16u64 << 30,
        ));
        Self { launcher }
    }

    /// Starts the broker and waits until it accepts a client.
    pub(crate) fn start(&mut self) -> Result<()> {
        let _ = raise_open_files(OPEN_FILES);
        let (address, wait) = (self.address, within(STARTS_WITHIN).every(TRY_AGAIN));
        let process = self.spawn().context("check the --binaries directory")?;
        let enter = |_: &Process| Client::connect(address, "queued-probe", false);
        process.until(wait, "a client connects", enter)?.disconnect()
    }

    /// Waits until the broker is idle.
    pub(crate) fn settle(&self, within: Duration) -> Result<()> {
        let deadline = Instant::now() + within;
        let mut before = usage(self.id())?.cpu;
        loop {
            std::thread::sleep(Duration::from_secs(1));
            let now = usage(self.id())?.cpu;
            if now.saturating_sub(before) < Duration::from_millis(60) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the broker is still busy after {within:?}");
            before = now;
        }
    }

    /// The disk usage of a subdirectory of the data directory, as the file system reports it.
    pub(super) fn disk_bytes(&self, folder: &str) -> u64 {
        bytes_below(&self.path("data").join(folder), Metadata::len)
    }
}
