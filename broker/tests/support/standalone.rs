//! A stand-alone broker that tests can kill and restart.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use test_kit::{Launcher, free_address};

use super::client::{CONNACK, Client, connect};
use super::durable::{Places, Role};
use super::process::binary;

/// A stand-alone broker that allows anonymous clients.
pub(crate) struct Standalone {
    launcher: Launcher,
    pub(crate) metrics: SocketAddr,
}

test_kit::deref_to_launcher!(Standalone);

impl Standalone {
    /// Begins its configuration with these lines.
    pub(crate) fn new(lines: &str) -> Self {
        let metrics = free_address();
        let launcher = Launcher::new(binary())
            .standalone(&format!("workers = 2\n{lines}\n\n[policy]\n"))
            .env("DUNLIN_NAME", "alone-0")
            .env("DUNLIN_METRICS_ADDRESS", metrics.to_string());
        Self { launcher, metrics }
    }

    pub(crate) fn start(&mut self) {
        self.spawn().unwrap();
    }

    /// Waits until the process exits with this message.
    pub(crate) fn wait_for_end(&mut self, said: &str) {
        let status = self.wait();
        assert!(!status.success(), "{status}");
        self.log(said);
    }

    /// Connects with a persistent session, retrying until accepted.
    pub(crate) fn resume(&self, client_id: &str) -> Client {
        super::eventually("the broker lets a client in", || {
            let mut client = Client::try_plain(self.address).ok()?;
            client.try_send(&connect(client_id, None, b"", false)).ok()?;
            let answer = client.receive()?;
            (answer.kind() == CONNACK && answer.body[1] == 0).then_some(client)
        })
    }

    pub(crate) fn role(&self, client_id: &'static str, stop: &Arc<AtomicBool>) -> Role {
        let places = Places::new(Mutex::new(vec![self.address]));
        Role { client_id, username: None, places, stop: Arc::clone(stop) }
    }
}
