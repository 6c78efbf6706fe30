//! Tests that data from released versions still loads: local mode state, data directories, backups
//! and archives. `e2e/stored/README.md` explains how the fixtures were created.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::backup_manifests::cluster_manifest;
use e2e::local::LocalUp;
use e2e::subprocess::run;
use serde_json::{Value, json};

use crate::backup::{admin, wait_for_backup};
use crate::cluster::{binaries, quickstart, wait_until_ready};
use crate::restart::{is_stored, store};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::Version;

/// Writes the MqttCluster, with a session expiry long enough for a permanent fixture.
fn put_cluster(dir: &Path, founded_from: &str) -> Result<()> {
    let spec = json!({"version": "0.1.0", "replicas": 3, "foundedFrom": founded_from,
        "sessions": {"expiryMax": "876000h"}});
    Ok(fs::write(dir.join("manifests/cluster.yaml"), cluster_manifest("fleet", spec).to_string())?)
}

fn start(operator: &Path, dir: &Path, state: &str) -> Result<LocalUp> {
    LocalUp::start(operator, &dir.join("manifests"), &dir.join(state))
}

/// Bootstraps a cluster from `state.backup`.
fn restored(operator: &Path, dir: &Path, state: &str) -> Result<LocalUp> {
    put_cluster(dir, "Backup")?;
    let up = start(operator, dir, state)?;
    wait_for_backup(&up, &tokio::runtime::Runtime::new()?)?;
    admin(&up, dir, "'/v1/cluster/restore?allow_foreign=true' -X POST -T state.backup")?;
    wait_until_ready(&up)?;
    Ok(up)
}

/// Has an operator write `state.backup`, `state` and, if supported, `archive.backup`. The state is
/// restored from the backup, so its data directories have a snapshot followed by log entries.
fn write(operator: &Path, dir: &Path) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    quickstart(dir)?;
    put_cluster(dir, "New")?;
    let first = start(operator, dir, "first")?;
    wait_until_ready(&first)?;
    runtime.block_on(store(&Users::of(&first)?))?;
    admin(&first, dir, "/v1/backup --output state.backup")?;
    drop(first);
    fs::remove_dir_all(dir.join("first"))?;

    let up = restored(operator, dir, "state")?;
    runtime.block_on(async {
        let mut pump = Users::of(&up)?.pump(Version::V5, 1).await?;
        ensure!(pump.publish(&telemetry("later"), "44", 1, true).await?, "it is acknowledged");
        Ok(())
    })?;
    if run(&operator.to_string_lossy(), &["ctl", "--help"]).is_ok() {
        ctl(operator, &up, "backup", &dir.join("archive.backup"))?;
    }
    fs::write(dir.join("password"), up.secret("pump-17-mqtt", "password")?)?;
    Ok(())
}

fn ctl(operator: &Path, up: &LocalUp, command: &str, file: &Path) -> Result<String> {
    let [operator, state, file] = [operator, &up.state, file].map(Path::to_string_lossy);
    run(&operator, &["ctl", command, "--file", &file, "--state", &state])
}

/// The cluster has everything of `state`: messages, the session, the password and the CA.
fn has_everything(up: &LocalUp, [password, ca]: &[Vec<u8>; 2]) -> Result<()> {
    wait_until_ready(up)?;
    ensure!(up.secret("pump-17-mqtt", "password")? == *password, "another password");
    let bundle = String::from_utf8(up.secret("fleet-ca-bundle", "ca.crt")?)?;
    ensure!(bundle.contains(std::str::from_utf8(ca)?), "another CA");
    let found = tokio::runtime::Runtime::new()?.block_on(async {
        let people = Users::of(up)?;
        is_stored(&people).await?;
        let mut control = people.control_room(Version::V5, 2).await?;
        control.subscribe(&telemetry("later"), 1).await?;
        ensure!(control.payloads(1).await? == ["44"], "the log behind the snapshot is lost");
        Ok(())
    });
    found.with_context(|| format!("local up printed:\n{}", up.printed()))
}

/// Checks that the current binaries open the output of [`write`] and raise its feature level.
fn opens(dir: &Path, has_archive: bool) -> Result<()> {
    let operator = binaries().join("mqtt-operator");
    let issued = [fs::read(dir.join("password"))?, fs::read(dir.join("ca.crt"))?];
    put_cluster(dir, "Backup")?;
    has_everything(&start(&operator, dir, "state")?, &issued).context("the laptop state")?;

    let up = restored(&operator, dir, "from-backup").context("the backup")?;
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(is_stored(&Users::of(&up)?)).context("the backup")?;
    drop(up);

    if has_archive {
        let up = start(&operator, dir, "from-archive")?;
        wait_for_backup(&up, &runtime)?;
        ctl(&operator, &up, "restore", &dir.join("archive.backup"))?;
        has_everything(&up, &issued).context("the archive")?;
    }
    Ok(())
}

fn stored_opens(name: &str, has_archive: bool) -> Result<()> {
    if !test_kit::has(&["curl"]) {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    test_kit::unpack(&format!("{name}-laptop"), dir.path());
    let file = dir.path().join("state/clusters/fleet/cluster.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&file)?)?;
    give_free_ports(&mut record["ports"]);
    fs::write(file, record.to_string())?;
    opens(dir.path(), has_archive)
}

/// Replaces the stored ports, which another test may be using.
fn give_free_ports(ports: &mut Value) {
    match ports {
        Value::Object(entries) => entries.values_mut().for_each(give_free_ports),
        port if *port != 0 => *port = test_kit::free_port().into(),
        _ => {}
    }
}

#[test]
fn data_stored_at_feature_level_1_opens() -> Result<()> {
    stored_opens("8f80ee7-level-1", false)
}

#[test]
fn data_stored_at_feature_level_2_opens() -> Result<()> {
    stored_opens("8f80ee7", false)
}

#[test]
fn data_stored_at_feature_level_3_opens() -> Result<()> {
    stored_opens("d37022e", true)
}

#[test]
fn data_stored_at_feature_level_4_opens() -> Result<()> {
    stored_opens("b0e0da6", true)
}

#[test]
fn data_stored_at_feature_level_5_opens() -> Result<()> {
    stored_opens("ad1a832", true)
}

#[test]
fn data_stored_at_feature_level_8_opens() -> Result<()> {
    stored_opens("0f1eac1", true)
}

#[test]
fn data_stored_at_feature_level_9_opens() -> Result<()> {
    stored_opens("49588a8", true)
}

#[test]
fn data_stored_at_feature_level_10_opens() -> Result<()> {
    stored_opens("408e42a", true)
}

#[test]
fn the_state_backup_and_archive_of_the_previous_version_open() -> Result<()> {
    let previous = test_kit::previous("mqtt-operator");
    let (Some(previous), true) = (previous, test_kit::has(&["curl"])) else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    write(&previous, dir.path())?;
    test_kit::store("laptop", dir.path());
    opens(dir.path(), dir.path().join("archive.backup").exists())
}
