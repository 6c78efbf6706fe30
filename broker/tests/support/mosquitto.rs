//! The broker started as Mosquitto is, in a folder with its files.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use test_kit::{broker_command, free_address};

use super::client::{Client, PUBACK, publish_qos1};
use super::launcher::{Launcher, launched};
use super::process::PROGRAM;

/// A folder with files, and a broker that runs in it.
pub(crate) struct Mosquitto {
    launcher: Launcher,
    pub(crate) folder: tempfile::TempDir,
    /// The file that it runs.
    pub(crate) program: PathBuf,
    pub(crate) address: SocketAddr,
    /// Where it tells its numbers.
    pub(crate) metrics: SocketAddr,
}

launched!(Mosquitto);

impl Mosquitto {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("tmp")).unwrap();
        let (address, metrics) = (free_address(), free_address());
        Self { launcher: Launcher::default(), folder, program: PROGRAM.into(), address, metrics }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file, in which `PORT` stands for the port.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let text = text.replace("PORT", &self.address.port().to_string());
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let port = self.address.port().to_string();
        let mut command = broker_command(&self.program);
        command
            .args(arguments.iter().map(|word| word.replace("PORT", &port)))
            .current_dir(self.folder.path())
            .env("TMPDIR", self.path("tmp"))
            .env("DUNLIN_METRICS_ADDRESS", self.metrics.to_string());
        command
    }

    /// Starts the program and waits until it listens.
    pub(crate) fn start(&mut self, arguments: &[&str]) {
        self.launcher.launch(&mut self.command(arguments));
        Client::plain(self.address);
    }

    pub(crate) fn client(&self, name: &str, username: Option<&str>, password: &[u8]) -> Client {
        let mut client = Client::plain(self.address);
        assert_eq!(client.connect(name, username, password), 0);
        client
    }

    pub(crate) fn refusal(&self, username: Option<&str>, password: &[u8]) -> u8 {
        Client::plain(self.address).connect("c", username, password)
    }
}

/// Publishes with QoS 1; the reason code of the answer.
pub(crate) fn publish(client: &mut Client, topic: &str, is_retained: bool) -> u8 {
    client.send(&publish_qos1(topic, b"x", is_retained));
    client.expect(PUBACK).body.get(2).copied().unwrap_or(0)
}
