//! Runs the commands of docs/reference/runbook.md and docs/guides/backup.md verbatim: inspects,
//! drains and backs up a cluster, then restores the backup into a new one.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::local::LocalUp;
use e2e::subprocess::run;
use test_kit::{DEADLINE, within};

use crate::cluster::{binaries, quickstart, root, wait_until_ready};
use crate::restart::{is_stored, store};
use crate::rumqttc_checks::Users;

/// The lines of the runbook that define the command and use it.
fn commands() -> Result<(String, Vec<String>)> {
    let runbook = std::fs::read_to_string(root().join("docs/reference/runbook.md"))?
        + &std::fs::read_to_string(root().join("docs/guides/backup.md"))?;
    let define = runbook.lines().find(|line| line.starts_with("admin() {"));
    let uses = runbook.lines().filter(|line| line.starts_with("admin ")).map(str::to_owned);
    Ok((define.context("no admin() in docs/reference/runbook.md")?.to_owned(), uses.collect()))
}

/// Runs commands in a directory against a cluster's first broker, and returns their outputs. A
/// leadership transfer is sent to the leader.
fn shell(up: &LocalUp, dir: &Path, define: &str, commands: &[String]) -> Result<Vec<String>> {
    for (file, secret, key) in [
        ("ca.crt", "fleet-ca-bundle", "ca.crt"),
        ("admin.crt", "fleet-admin", "tls.crt"),
        ("admin.key", "fleet-admin", "tls.key"),
    ] {
        std::fs::write(dir.join(file), up.secret(secret, key)?)?;
    }
    let dir = dir.display();
    let at = |broker: &str, command: &String| -> Result<String> {
        let port = admin_port(up, broker)?;
        let script = format!("set -e; cd {dir}; port={port}\n{define}\n{command}\n");
        run("bash", &["-c", &script]).with_context(|| command.clone())
    };
    let one = |command: &String| {
        if !command.contains("/v1/cluster/transfer") {
            return at("fleet-0", command);
        }
        let mut brokers = ["fleet-0", "fleet-1", "fleet-2"].into_iter().cycle();
        within(DEADLINE).until("the leader hands over", || -> Result<String> {
            at(brokers.next().context("a broker")?, command)
        })
    };
    commands.iter().map(one).collect()
}

/// Calls the first broker with the runbook's `admin`. The directory gets `ca.crt` and the admin's
/// keys.
pub(crate) fn admin(up: &LocalUp, dir: &Path, arguments: &str) -> Result<()> {
    shell(up, dir, &commands()?.0, &[format!("admin {arguments}")]).map(drop)
}

/// The port of `[admin] listen` in a broker's configuration.
pub(crate) fn admin_port(up: &LocalUp, broker: &str) -> Result<u16> {
    let path = up.state.join(format!("clusters/fleet/{broker}.toml"));
    let text = std::fs::read_to_string(path)?;
    let section = text.split("[admin]").nth(1).context("no [admin]")?;
    let listen = section.lines().find(|line| line.starts_with("listen")).context("no listen")?;
    let port = listen.rsplit(':').next().map(|port| port.trim_matches(['"', ' ']));
    Ok(port.context("no port")?.parse()?)
}

pub(crate) fn wait_for_backup(up: &LocalUp, runtime: &tokio::runtime::Runtime) -> Result<()> {
    runtime.block_on(up.until("the backup is waited for", Duration::from_secs(60), async || {
        let object = up.get("mqttcluster", "fleet")?;
        let reason = &test_servers::condition(&object, "MembersAligned")["reason"];
        ensure!(reason == "BackupAwaited", "MembersAligned: {reason}");
        Ok(())
    }))
}

/// The operator `earlier` runs the cluster that is backed up.
fn commands_work(earlier: &Path) -> Result<()> {
    if !test_kit::has(&["curl"]) {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let manifests = quickstart(dir.path())?;
    let operator = binaries().join("mqtt-operator");
    let runtime = tokio::runtime::Runtime::new()?;
    let (define, commands) = commands()?;
    let (restores, others): (Vec<String>, Vec<String>) =
        commands.into_iter().partition(|command| command.contains("/v1/cluster/restore"));
    ensure!(restores.len() == 1 && others.len() >= 7, "{restores:?}, {others:?}");

    let up = LocalUp::start(earlier, &manifests, &dir.path().join("first"))?;
    wait_until_ready(&up)?;
    runtime.block_on(store(&Users::of(&up)?))?;
    let printed = shell(&up, dir.path(), &define, &others)?;
    let all = printed.join("\n");
    for part in ["\"losses_tolerated\":1", "\"queued_messages\":", "\"to\":", "\"draining\":true"] {
        ensure!(all.contains(part), "{part} in {all}");
    }
    drop(up);

    let cluster = manifests.join("cluster.yaml");
    let text = std::fs::read_to_string(&cluster)?;
    std::fs::write(&cluster, text.replace("replicas: 3", "replicas: 3\n  foundedFrom: Backup"))?;
    let up = LocalUp::start(&operator, &manifests, &dir.path().join("second"))?;
    let restored = wait_for_backup(&up, &runtime)
        .and_then(|()| shell(&up, dir.path(), &define, &restores))
        .and_then(|printed| {
            ensure!(printed[0].contains("\"log_index\":"), "{printed:?}");
            wait_until_ready(&up)?;
            runtime.block_on(is_stored(&Users::of(&up)?))
        });
    restored.with_context(|| format!("local up printed:\n{}", up.printed()))
}

#[test]
fn the_runbook_commands_back_up_a_cluster_and_bootstrap_another_from_it() -> Result<()> {
    commands_work(&binaries().join("mqtt-operator"))
}

#[test]
fn a_backup_of_the_previous_version_bootstraps_a_cluster() -> Result<()> {
    test_kit::previous("mqtt-operator").map_or(Ok(()), |previous| commands_work(&previous))
}
