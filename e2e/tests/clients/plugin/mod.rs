//! Tests `mqtt-operator ctl` and `kubectl-mqtt` against real brokers.

mod access_as_code;
mod can;
pub(crate) mod canary;
mod clients;
mod console;
mod devices;
mod extensions;
mod inspect;
mod manual;
mod operate;
mod personal_data;
mod rebalance;
mod revoke;
mod roles;
mod rules;
mod schemas;
mod streams;

pub(crate) use rules::RULE;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::PoisonError;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::LocalUp;
use e2e::subprocess::eventually;
use serde_json::Value;
use test_kit::Process;

use crate::cluster::{binaries, cluster};

const WITHIN: Duration = Duration::from_secs(60);

/// Runs commands for one state directory. A line is split at spaces, but not at tabs.
struct Ctl(PathBuf);

impl Ctl {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binaries().join("mqtt-operator"));
        command.arg("ctl").args(line.split(' ')).env("DUNLIN_STATE", &self.0);
        command.current_dir(self.dir()).stdin(Stdio::null());
        command
    }

    /// The directory that the commands run in.
    fn dir(&self) -> &Path {
        self.0.parent().unwrap_or(&self.0)
    }

    /// Expects this exit status, and these parts in either output. Returns the standard output.
    fn says(&self, line: &str, code: i32, parts: &[&str]) -> Result<String> {
        let output = self.command(line).output()?;
        let out = String::from_utf8(output.stdout)?;
        let all = format!("{out}{}", String::from_utf8(output.stderr)?);
        let is_right =
            output.status.code() == Some(code) && parts.iter().all(|part| all.contains(part));
        ensure!(is_right, "{line}: expected {code} and {parts:?}, got {}:\n{all}", output.status);
        Ok(out)
    }

    async fn soon_says(&self, line: &str, code: i32, parts: &[&str]) -> Result<String> {
        eventually(line, WITHIN, async || self.says(line, code, parts)).await
    }

    /// Repeats a denied publish until the broker logs it. It logs only five denials per second.
    async fn logs_denial(&self, broker: &str, topic: &str) -> Result<()> {
        eventually("the denial is logged", WITHIN, async || {
            self.says(&format!("publish -u pump-17 --broker {broker} {topic} x"), 2, &[])?;
            self.says(&format!("logs {broker}"), 0, &[topic]).map(drop)
        })
        .await
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.says(&format!("{line} -o json"), 0, &[])?)?)
    }

    async fn soon_json(&self, line: &str) -> Result<Value> {
        eventually(line, WITHIN, async || self.json(line)).await
    }

    fn start(&self, line: &str) -> Result<Background> {
        let log = tempfile::NamedTempFile::new()?;
        let process = Process::logged(&mut self.command(line), log.path())?;
        Ok(Background { process, _log: log })
    }
}

/// A command that keeps running.
struct Background {
    process: Process,
    _log: tempfile::NamedTempFile,
}

impl Background {
    async fn prints(&self, part: &str) -> Result<()> {
        eventually(part, WITHIN, async || {
            let text = self.process.printed();
            ensure!(text.contains(part), "it printed:\n{text}");
            Ok(())
        })
        .await
    }
}

/// Runs a check against the shared cluster.
fn check(steps: impl AsyncFnOnce(&Ctl, &LocalUp) -> Result<()>) -> Result<()> {
    let cluster = cluster();
    let running = cluster.lock().unwrap_or_else(PoisonError::into_inner);
    let ctl = Ctl(running.up.state.clone());
    tokio::runtime::Runtime::new()?.block_on(async {
        ctl.soon_says("status", 0, &[]).await?;
        steps(&ctl, &running.up).await
    })
}
