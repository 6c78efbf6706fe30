//! The real binary as a child process, and a client of its admin API.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use broker_config::{RawAdmin, RawConfig};
use rustls::ClientConfig;
use serde_json::Value;
use test_kit::http::{Http, connect_tcp};
use test_kit::{Launcher, broker_command, free_address};
use test_servers::Pki;

use super::{DEADLINE, eventually};

/// The base configuration of a single broker, `fleet-0`.
pub(crate) fn config(pki: &Pki) -> RawConfig {
    let (data, tables) = (pki.path("data"), pki.tables());
    let (peers, admin) = (free_address(), free_address());
    let text = format!(
        "data_dir = {data:?}\nworkers = 2\n{tables}\
         [peers]\nlisten = '{peers}'\ndiscovery.static = []\n[admin]\nlisten = '{admin}'\n\
         [[listeners]]\nname = 'plain'\nprotocol = 'mqtt'\naddress = '127.0.0.1'\nport = 0\n\
         authentication = ['password']\nacknowledge_plaintext = true\n\
         [[listeners]]\nname = 'secure'\nprotocol = 'mqtts'\naddress = '127.0.0.1'\nport = 0\n\
         authentication = ['password', 'x509']\n"
    );
    toml::from_str(&text).unwrap()
}

/// The admin API of a member of a cluster.
pub(crate) fn admin(config: &RawConfig) -> &RawAdmin {
    config.admin.as_ref().unwrap()
}

pub(crate) fn write_config(pki: &Pki, config: &RawConfig, name: &str) -> PathBuf {
    let path = pki.dir.join(format!("{name}.toml"));
    std::fs::write(&path, config.render()).unwrap();
    path
}

/// The current build.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mqtt-broker");

/// The binary under test. `DUNLIN_TEST_BROKER` selects another build.
pub(crate) fn binary() -> PathBuf {
    std::env::var_os("DUNLIN_TEST_BROKER").unwrap_or_else(|| PROGRAM.into()).into()
}

/// A command for the broker binary.
pub(crate) fn program() -> Command {
    broker_command(binary())
}

/// A running member of a cluster, whose log is JSON. Killed when dropped.
pub(crate) struct Process {
    pub(super) launcher: Launcher,
    pub(crate) admin: SocketAddr,
}

test_kit::deref_to_launcher!(Process);

impl Process {
    /// Every line logged so far.
    pub(crate) fn lines(&self) -> Vec<Value> {
        let parse = |line: String| serde_json::from_str(&line).unwrap_or(Value::String(line));
        self.launcher.lines().into_iter().map(parse).collect()
    }

    /// Waits for this message, and returns its latest log line.
    pub(crate) fn log(&self, message: &str) -> Value {
        eventually(&format!("log line {message:?}"), || {
            self.lines().into_iter().rev().find(|line| line["message"] == message)
        })
    }

    /// The problems reported in the log.
    pub(crate) fn complaints(&self) -> Vec<Value> {
        let is_bad = |line: &Value| !matches!(line["level"].as_str(), Some("INFO" | "DEBUG"));
        self.lines().into_iter().filter(is_bad).collect()
    }
}

/// Calls the admin API; status and body.
pub(crate) fn request(
    address: SocketAddr,
    config: &Arc<ClientConfig>,
    method: &str,
    path: &str,
    body: &str,
) -> std::io::Result<(u16, String)> {
    connection(address, config)?.call(method, path, body)
}

/// A connection to the admin API.
pub(crate) fn connection(address: SocketAddr, config: &Arc<ClientConfig>) -> std::io::Result<Http> {
    Http::secure(connect_tcp(address, DEADLINE)?, "localhost", config)
}
