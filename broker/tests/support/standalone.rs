//! A stand-alone broker that tests can kill and restart.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use test_kit::{Launcher, free_address};

use super::client::{Client, connect};
use super::durable::Role;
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
        let connect = connect(client_id, None, b"", false);
        super::eventually("the client is accepted", || {
            Client::try_open_session(self.address, &connect)
        })
        .0
    }

    pub(crate) fn role(&self, client_id: &'static str, stop: &Arc<AtomicBool>) -> Role {
        Role::new(client_id, None, vec![self.address], stop)
    }
}
