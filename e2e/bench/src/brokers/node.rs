//! One broker process: its address, files and lifecycle.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use test_kit::Launcher;

use super::admin::Admin;

/// The broker binary with in-process clients, which are configured on standard input.
pub(crate) const FLEET_PROGRAM: &str = "mqtt-broker-fleet";

/// Where a broker runs.
#[derive(Clone, Debug)]
pub struct Placement {
    /// Its address.
    pub address: Ipv4Addr,
    /// The `ip netns` name; `None` uses this process's namespace.
    pub namespace: Option<String>,
    /// The data directory.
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

impl Placement {
    /// Ports are always free in a namespace, but may be in use on a host address.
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
    pub(super) place: Placement,
    pub(super) launcher: Launcher,
}

test_kit::deref_to_launcher!(Node);

impl Node {
    /// Starts the process with its existing data.
    ///
    /// # Errors
    /// The binary cannot be started.
    pub fn start(&mut self) -> Result<()> {
        self.spawn().map(drop).context("is the broker built?")
    }

    /// Writes a line to a running [`FLEET_PROGRAM`].
    pub(crate) fn order(&self, line: &str) -> Result<()> {
        let input = self.running().and_then(|child| child.stdin.as_ref());
        let mut input = input
            .with_context(|| format!("{} does not accept commands on standard input", self.name))?;
        Ok(writeln!(input, "{line}")?)
    }

    /// The data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.place.data
    }

    /// The process ID, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.running().map(|child| child.id())
    }
}
