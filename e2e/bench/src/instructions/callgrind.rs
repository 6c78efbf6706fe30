//! Brokers under callgrind.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use test_kit::Launcher;

/// Runs a broker under callgrind, which writes its dumps to the broker's directory.
pub(super) fn under_callgrind(launcher: Launcher) -> Launcher {
    let file = format!("--callgrind-out-file={}", launcher.path("count").display());
    launcher.under(&["valgrind", "--tool=callgrind", &file, "--fair-sched=yes"])
}

/// Enabling the console opens the admin API socket.
pub(super) const CONSOLE: &str = "[console]\nlisten = \"127.0.0.1:0\"\n";

/// A running broker whose instructions are counted.
pub(super) struct ProfiledBroker {
    launcher: Launcher,
}

test_kit::deref_to_launcher!(ProfiledBroker);

impl ProfiledBroker {
    /// `more` has further tables of its configuration.
    pub(super) fn start(program: &Path, more: &str) -> Result<Self> {
        let program = program.canonicalize().with_context(|| program.display().to_string())?;
        // The broker checks an ACL for each message.
        let settings = "workers = 1\n[policy]\nacl_file = 'acl'";
        let mut launcher = under_callgrind(Launcher::new(program)).graceful().standalone(settings);
        launcher.append(&format!("limits.connections_per_second = 1000000\n{more}"));
        launcher.write("acl", "topic readwrite bench/#\n");
        launcher.listen(&["run", "--config", "broker.toml"]).context("is valgrind installed?")?;
        Ok(Self { launcher })
    }

    /// Polls a live view of a broker that has the console.
    pub(super) fn poll(&self, path: &str, request: &Value) -> Result<Value> {
        let (status, body) = self.call("POST", path, &request.to_string());
        ensure!(status == 200, "{path}: status {status}: {body}");
        Ok(serde_json::from_str(&body)?)
    }
}

/// Instructions since the last call.
pub(super) fn take_count(broker: &Launcher) -> Result<u64> {
    let pid = format!("--pid={}", broker.id());
    let output = Command::new("vgdb").args([&pid, "dump"]).output().context("cannot start vgdb")?;
    ensure!(output.status.success(), "vgdb: {}", String::from_utf8_lossy(&output.stderr));
    let dumps = (1..).map(|number| broker.path(&format!("count.{number}")));
    let last = dumps.take_while(|dump| dump.exists()).last().context("callgrind's dump")?;
    let text = String::from_utf8_lossy(&fs::read(last)?).into_owned();
    let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
    Ok(total.context("callgrind's dump has no total")?.trim().parse()?)
}
