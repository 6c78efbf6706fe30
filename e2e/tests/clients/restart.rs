//! Tests that credentials and acknowledged messages survive a restart or upgrade in local mode.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::local::LocalUp;

use crate::cluster::{binaries, quickstart, wait_until_ready};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::{Client, Options, Version};

async fn night_shift(people: &Users) -> Result<Client> {
    let options = Options { keeps_session: true, ..people.options(Version::V5, "night-shift") };
    people.control_room_with(0, options).await
}

/// Stores a retained message, and a session with a queued message.
pub(crate) async fn store(people: &Users) -> Result<()> {
    let mut away = night_shift(people).await?;
    away.subscribe(&telemetry("queued"), 1).await?;
    drop(away);
    let mut pump = people.pump(Version::V5, 1).await?;
    ensure!(pump.publish(&telemetry("retained"), "42", 1, true).await?, "it is acknowledged");
    ensure!(pump.publish(&telemetry("queued"), "43", 1, false).await?, "it is acknowledged");
    pump.leave().await;
    Ok(())
}

/// Checks that the data from [`store`] is present.
pub(crate) async fn is_stored(people: &Users) -> Result<()> {
    for broker in 0..3 {
        let mut control = people.control_room(Version::V5, broker).await?;
        control.subscribe(&telemetry("retained"), 1).await?;
        let got = control.receive().await?;
        ensure!(got.retain && got.payload == b"42", "broker {broker}: {got:?}");
    }
    let mut back = night_shift(people).await?;
    ensure!(back.session_present, "the session is gone");
    let queued = back.payloads(1).await?;
    ensure!(queued == ["43"], "{queued:?}");
    people.pump(Version::V5, 1).await?.leave().await;
    Ok(())
}

/// Stores messages with the operator `earlier`, and reads them with the current one.
fn goes_on_with_the_state_of(earlier: &Path, flags: [&[&str]; 2]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (quickstart(dir.path())?, dir.path().join("state"));
    let runtime = tokio::runtime::Runtime::new()?;
    let up = LocalUp::start_with(earlier, &manifests, &state, flags[0])?;
    wait_until_ready(&up)?;
    let people = Users::of(&up)?;
    runtime.block_on(store(&people))?;
    // A graceful shutdown: SIGTERM also stops the brokers.
    drop(up);
    let up = LocalUp::start_with(&binaries().join("mqtt-operator"), &manifests, &state, flags[1])?;
    wait_until_ready(&up)?;
    let found = runtime.block_on(is_stored(&people.at(&up)?));
    found.with_context(|| format!("local up printed:\n{}", up.printed()))
}

#[test]
fn messages_and_credentials_outlive_a_restart_of_the_local_platform() -> Result<()> {
    goes_on_with_the_state_of(&binaries().join("mqtt-operator"), [&[], &[]])
}

#[test]
fn messages_and_credentials_of_the_previous_version_are_loaded() -> Result<()> {
    test_kit::previous("mqtt-operator")
        .map_or(Ok(()), |previous| goes_on_with_the_state_of(&previous, [&[], &[]]))
}

#[test]
fn the_previous_operator_runs_todays_brokers() -> Result<()> {
    let Some(previous) = test_kit::previous("mqtt-operator") else { return Ok(()) };
    let flag = format!("--broker-binary={}", binaries().join("mqtt-broker").display());
    goes_on_with_the_state_of(&previous, [&[flag.as_str()], &[]])
}

#[test]
fn todays_operator_runs_the_previous_brokers() -> Result<()> {
    let Some(previous) = test_kit::previous("mqtt-operator") else { return Ok(()) };
    let flag = format!("--broker-binary={}", previous.with_file_name("mqtt-broker").display());
    goes_on_with_the_state_of(&previous, [&[], &[flag.as_str()]])
}
