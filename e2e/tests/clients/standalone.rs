//! A stand-alone broker with TLS and secure WebSocket listeners, for third-party client tests.

use anyhow::Result;
use serde_json::json;
use test_kit::Launcher;
use test_kit::certificates::{ALWAYS, Leaf, params};

use crate::cluster::binaries;

/// `mosquitto_passwd -b passwd bob bob`, of version 2.0.11.
const PASSWORDS: &str = "bob:$7$101$DlWyOvsiGlykPezo$BtZGV7GZpfOKqyc5T2OKbE2gycsJkYI9wvq6ZyIg/HRPHKLmeyRZI0PZ0/pYmNrs8npSiRhd8ef/LD/9SUJkjg==\n";
const PERMISSIONS: &str = "user bob\ntopic readwrite own/#\ntopic replay own/#\n";

const CONFIGURATION: &str = r#"
data_dir = "data"
workers = 2
[policy]
password_file = "passwords"
acl_file = "rights"
[tls]
server_certificate = "tls.crt"
server_key = "tls.key"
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
pub(crate) struct Standalone {
    launcher: Launcher,
    pub(crate) mqtts: u16,
    pub(crate) wss: u16,
}

impl Standalone {
    /// Starts it and waits until it listens.
    pub(crate) fn start() -> Result<Self> {
        let mut launcher = Launcher::new(binaries().join("mqtt-broker"));
        Leaf::self_signed(&params(&["localhost"], ALWAYS)).write(launcher.directory.path(), "tls");
        launcher.write("passwords", PASSWORDS);
        launcher.write("rights", PERMISSIONS);
        launcher.write("broker.toml", CONFIGURATION);
        launcher.launch(&mut launcher.command(&["run", "--config", "broker.toml"]))?;
        let [mqtts, wss] = ["mqtts", "wss"].map(|name| launcher.listener(name).port());
        Ok(Self { launcher, mqtts, wss })
    }

    /// The path of one of its files.
    pub(crate) fn file(&self, name: &str) -> String {
        self.launcher.path(name).to_string_lossy().into_owned()
    }

    /// The connection settings for test scripts.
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
