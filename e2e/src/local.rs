//! `mqtt-operator local up` as a child process, in a directory of its own.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use test_kit::Process;
use test_servers::secret_value;

use crate::subprocess::{eventually, run};
use crate::tunnel::Credentials;

/// A running `local up`, stopped when dropped.
#[derive(Debug)]
pub struct LocalUp {
    operator: PathBuf,
    process: Process,
    /// The manifest directory.
    pub manifests: PathBuf,
    /// The state directory.
    pub state: PathBuf,
}

impl LocalUp {
    /// Starts the operator, with new or existing directories. Its output goes to `<state>.out`.
    ///
    /// # Errors
    /// The binary could not be started.
    pub fn start(operator: &Path, manifests: &Path, state: &Path) -> Result<Self> {
        Self::start_with(operator, manifests, state, &[])
    }

    /// As [`LocalUp::start`], with more flags for `local up`.
    ///
    /// # Errors
    /// The binary could not be started.
    pub fn start_with(
        operator: &Path,
        manifests: &Path,
        state: &Path,
        flags: &[&str],
    ) -> Result<Self> {
        let mut command = Command::new(operator);
        command.args(["local", "up", "-f"]).arg(manifests).arg("--state").arg(state);
        command.arg(format!("--listener-port-base={}", test_kit::free_ports(8))).args(flags);
        let process =
            Process::logged(&mut command, &state.with_extension("out"))?.ending_in_order();
        Ok(Self {
            operator: operator.to_owned(),
            process,
            manifests: manifests.to_owned(),
            state: state.to_owned(),
        })
    }

    /// The operator's process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The output so far.
    #[must_use]
    pub fn printed(&self) -> String {
        self.process.printed()
    }

    /// Waits until every object is Ready, using `mqtt-operator local status --wait`.
    ///
    /// # Errors
    /// The wait times out. The error includes the unmet conditions and the output of `local up`.
    pub fn wait_ready(&self, seconds: u64) -> Result<()> {
        let operator = self.operator.to_string_lossy();
        let state = self.state.to_string_lossy();
        let arguments = ["local", "status", "--state", &state, "--wait", &format!("{seconds}s")];
        run(&operator, &arguments)
            .map(drop)
            .map_err(|error| error.context(format!("local up printed:\n{}", self.printed())))
    }

    /// `mqtt-operator local get KIND NAME -o json`.
    ///
    /// # Errors
    /// No such object.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        let operator = self.operator.to_string_lossy();
        let state = self.state.to_string_lossy();
        let text = run(&operator, &["local", "get", kind, name, "-o", "json", "--state", &state])?;
        Ok(serde_json::from_str(&text)?)
    }

    /// The decoded value of a key of a Secret.
    ///
    /// # Errors
    /// No such Secret or key.
    pub fn secret(&self, name: &str, key: &str) -> Result<Vec<u8>> {
        secret_value(&self.get("secret", name)?, key)
            .with_context(|| format!("{name} has no {key}"))
    }

    /// The password of an MqttUser.
    ///
    /// # Errors
    /// The user has none.
    pub fn password(&self, user: &str) -> Result<String> {
        Ok(String::from_utf8(self.secret(&format!("{user}-mqtt"), "password")?)?)
    }

    /// The CAs and the certificate in an MqttUser's Secret.
    ///
    /// # Errors
    /// The user has no certificate.
    pub fn certificate(&self, user: &str) -> Result<Credentials> {
        let value = |key| self.secret(&format!("{user}-mqtt"), key);
        let certificate = Some((value("tls.crt")?, value("tls.key")?));
        Ok(Credentials { ca: value("ca.crt")?, certificate })
    }

    /// The CAs of the cluster `fleet`, for a client without a certificate.
    ///
    /// # Errors
    /// The cluster has no CA yet.
    pub fn trust(&self) -> Result<Credentials> {
        Ok(Credentials { ca: self.secret("fleet-ca-bundle", "ca.crt")?, certificate: None })
    }

    /// The JSON output of a plugin command, whatever its exit code.
    ///
    /// # Errors
    /// The command prints no JSON.
    pub fn ctl(&self, arguments: &[&str]) -> Result<Value> {
        let mut command = Command::new(&self.operator);
        command.args(["ctl", "-o", "json", "--state"]).arg(&self.state).args(arguments);
        let output = command.output()?;
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))
    }

    /// The addresses of each broker's first listener.
    ///
    /// # Errors
    /// The cluster has no endpoints yet.
    pub fn endpoints(&self, cluster: &str) -> Result<Vec<SocketAddr>> {
        let object = self.get("mqttcluster", cluster)?;
        let endpoints = object["status"]["endpoints"].as_array().cloned().unwrap_or_default();
        let mut addresses = Vec::new();
        for endpoint in &endpoints {
            let text = endpoint["address"].as_str().unwrap_or_default();
            let port = text.rsplit(':').next().and_then(|port| port.parse().ok());
            let Some(port) = port else { bail!("endpoint {text:?} has no port") };
            addresses.push(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        }
        ensure!(!addresses.is_empty(), "no endpoints in {}", object["status"]);
        Ok(addresses)
    }

    /// Waits until `probe` succeeds.
    ///
    /// # Errors
    /// The wait times out. The error includes the output of `local up`.
    pub async fn until(
        &self,
        what: &str,
        within: Duration,
        probe: impl AsyncFnMut() -> Result<()>,
    ) -> Result<()> {
        eventually(what, within, probe)
            .await
            .map_err(|error| error.context(format!("local up printed:\n{}", self.printed())))
    }
}
