//! A broker that stands alone, with listeners for MQTT over TLS and over secure WebSocket, for clients
//! that are no devices of a cluster.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;
use test_kit::certificates::{ALWAYS, Leaf, params};
use test_kit::{DEADLINE, Process, broker_command, within};

use crate::cluster::binaries;

/// `mosquitto_passwd -b passwd bob bob`, of version 2.0.11.
const PASSWORDS: &str = "bob:$7$101$DlWyOvsiGlykPezo$BtZGV7GZpfOKqyc5T2OKbE2gycsJkYI9wvq6ZyIg/HRPHKLmeyRZI0PZ0/pYmNrs8npSiRhd8ef/LD/9SUJkjg==\n";
const RIGHTS: &str = "user bob\ntopic readwrite own/#\ntopic replay own/#\n";

const CONFIGURATION: &str = r#"
data_dir = "FOLDER/data"
workers = 2
[policy]
password_file = "FOLDER/passwords"
acl_file = "FOLDER/rights"
[tls]
server_certificate = "FOLDER/tls.crt"
server_key = "FOLDER/tls.key"
[[listeners]]
name = "mqtts"
protocol = "mqtts"
address = "127.0.0.1"
port = 0
[[listeners]]
name = "wss"
protocol = "wss"
address = "127.0.0.1"
port = 0
[[stream]]
name = "plant"
topics = ["own/+/kept"]
retention.bytes = 16777216
"#;

/// A running broker. Killed when dropped.
pub(crate) struct Alone {
    process: Process,
    pub(crate) folder: tempfile::TempDir,
    pub(crate) mqtts: u16,
    pub(crate) wss: u16,
}

impl Alone {
    /// Starts it and waits until it listens.
    pub(crate) fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path();
        let write = |name: &str, text: &str| std::fs::write(path.join(name), text).context("write");
        Leaf::self_signed(&params(&["localhost"], ALWAYS)).write(path, "tls");
        write("passwords", PASSWORDS)?;
        write("rights", RIGHTS)?;
        write("broker.toml", &CONFIGURATION.replace("FOLDER", &path.to_string_lossy()))?;
        let mut command = broker_command(binaries().join("mqtt-broker"));
        command.args(["run", "--config"]).arg(path.join("broker.toml"));
        let mut process = Process::logged(&mut command, &path.join("log"))?;
        let mut port_of =
            |name| process.until(within(DEADLINE), name, |it| port(&it.printed(), name));
        let (mqtts, wss) = (port_of("mqtts")?, port_of("wss")?);
        Ok(Self { process, folder, mqtts, wss })
    }

    /// The path of one of its files.
    pub(crate) fn file(&self, name: &str) -> String {
        Path::join(self.folder.path(), name).to_string_lossy().into_owned()
    }

    /// What scripts are told of it.
    pub(crate) fn settings(&self) -> serde_json::Value {
        json!({
            "urls": {
                "mqtts": format!("mqtts://localhost:{}", self.mqtts),
                "wss": format!("wss://localhost:{}/mqtt", self.wss),
            },
            "ca": self.file("tls.crt"),
            "username": "bob",
            "password": "bob",
        })
    }
}

/// The port of a listener, if the log says that it listens.
fn port(log: &str, listener: &str) -> Option<u16> {
    log.lines().find_map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).ok()?;
        let is_wanted = line["message"] == "listening" && line["listener"] == listener;
        line["port"].as_u64().filter(|_| is_wanted)?.try_into().ok()
    })
}

impl std::fmt::Display for Alone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; it logged:\n{}", Ipv4Addr::LOCALHOST, self.process.printed())
    }
}
