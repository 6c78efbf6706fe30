//! Runs the broker with Mosquitto's command line, in a directory with its files.

use std::net::SocketAddr;

use test_kit::{Launcher, free_address};

use super::client::{Client, publish_qos1};
use super::process::binary;

/// A directory of files and the broker that runs in it.
pub(crate) struct Mosquitto {
    launcher: Launcher,
    pub(crate) metrics: SocketAddr,
}

test_kit::deref_to_launcher!(Mosquitto);

impl Mosquitto {
    pub(crate) fn new() -> Self {
        let (launcher, metrics) = (Launcher::new(binary()), free_address());
        let tmp = launcher.path("tmp");
        std::fs::create_dir(&tmp).unwrap();
        let launcher =
            launcher.env("TMPDIR", tmp).env("DUNLIN_METRICS_ADDRESS", metrics.to_string());
        Self { launcher, metrics }
    }

    /// Starts a broker whose only file is this `m.conf`.
    pub(crate) fn started(conf: &str) -> Self {
        let mut broker = Self::new();
        broker.start_with(conf);
        broker
    }

    /// Writes `m.conf`, and starts the broker with it.
    pub(crate) fn start_with(&mut self, conf: &str) {
        self.write("m.conf", conf);
        self.start(&["-c", "m.conf"]);
    }

    /// Writes `broker.toml`, and starts the broker with it.
    pub(crate) fn start_with_toml(&mut self, text: &str) {
        self.write("broker.toml", text);
        self.start(&["run", "--config", "broker.toml"]);
    }

    /// Starts the broker and waits until it listens.
    pub(crate) fn start(&mut self, arguments: &[&str]) {
        self.listen(arguments).unwrap();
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

/// Publishes with QoS 1, and returns the PUBACK reason code.
pub(crate) fn publish(client: &mut Client, topic: &str, is_retained: bool) -> u8 {
    client.send(&publish_qos1(topic, b"x", is_retained));
    client.puback_reason()
}
