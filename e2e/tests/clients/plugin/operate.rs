//! Tests the commands that modify a cluster, and compatibility with the previous broker version.

use std::path::Path;

use anyhow::Result;
use e2e::local::LocalUp;

use super::Ctl;
use crate::cluster::{binaries, quickstart, wait_until_ready};
use crate::restart::{is_stored, store};
use crate::rumqttc_checks::Users;

const MORE: &str = "
{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttBackup, metadata: {name: nightly},
 spec: {clusterRef: {name: fleet}, schedule: '0 3 1 1 *', destination: {volumeClaim: {name: backups}}}}
---
{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttUser, metadata: {name: stray}, spec: {clusterRef: {name: gone}}}
";
const VALVES: &str = "
{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttAcl, metadata: {name: valves},
 spec: {clusterRef: {name: fleet}, subjects: [{user: pump-17}], rules: [
  {effect: Allow, actions: [Publish], topics: [valves/%c]}, {effect: Deny, actions: [Publish], topics: [valves/main]}]}}
";

fn start(operator: &Path, manifests: &Path, state: &str) -> Result<(LocalUp, Ctl)> {
    let state = manifests.with_file_name(state);
    Ok((LocalUp::start(operator, manifests, &state)?, Ctl(state)))
}

async fn drain(ctl: &Ctl) -> Result<()> {
    let client = ctl.start("subscribe -u control-room --broker fleet-0 fleet/a")?;
    client.prints("subscribed").await?;
    ctl.says("drain fleet-0", 0, &["has 0 clients"])?;
    client.prints("0x8b").await?;
    let first = ["is Degraded", "1. broker/fleet-0: it was drained", "ctl drain fleet-0 --undo"];
    ctl.soon_says("status", 1, &first).await?;
    ctl.soon_says("why fleet-0", 1, &first[1..]).await?;
    ctl.says("publish -u pump-17 fleet/pump-17/telemetry/a x", 0, &[])?;
    ctl.says("drain fleet-1 --no-wait", 0, &[])?;
    ctl.says("drain fleet-2", 2, &["no other broker is serving"])?;
    ctl.says("drain fleet-2 --force", 0, &[])?;
    ctl.soon_says("status", 1, &["is Down"]).await?;
    for broker in 0..3 {
        ctl.says(&format!("drain fleet-{broker} --undo"), 0, &["accepts clients again"])?;
    }
    ctl.soon_says("status", 0, &[]).await.map(drop)
}

async fn more_objects(ctl: &Ctl) -> Result<()> {
    ctl.soon_says("why stray", 1, &["UnknownCluster"]).await?;
    ctl.soon_says("can pump-17 publish valves/a -i a", 0, &["valves, spec.rules[0] allows"])
        .await?;
    ctl.says("can pump-17 publish valves/main -i main", 1, &["valves, spec.rules[1] denies"])?;
    ctl.soon_says("why backup/nightly", 0, &[]).await?;
    ctl.says("backup --run nightly", 0, &["nightly wrote"])?;
    ctl.soon_says("status", 0, &["nightly: last"]).await.map(drop)
}

#[test]
fn a_cluster_is_drained_saved_and_restored_with_its_credentials() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (operator, manifests) = (binaries().join("mqtt-operator"), quickstart(dir.path())?);
    tokio::runtime::Runtime::new()?.block_on(async {
        let (up, ctl) = start(&operator, &manifests, "first")?;
        wait_until_ready(&up)?;
        drain(&ctl).await?;
        let people = Users::of(&up)?;
        store(&people).await?;
        std::fs::write(manifests.join("more.yaml"), MORE)?;
        std::fs::write(manifests.join("valves.yaml"), VALVES)?;
        more_objects(&ctl).await?;
        ctl.says("backup -f saved", 0, &["contains keys"])?;
        ctl.says("backup -f saved", 2, &["exists"])?;
        ctl.says("restore -f saved", 2, &["foundedFrom"])?;
        drop(up);
        ctl.says("status", 1, &["is Down", "no operator is running"])?;
        ctl.says("report", 0, &["wrote fleet-"])?;

        std::fs::remove_file(manifests.join("more.yaml"))?;
        let cluster = manifests.join("cluster.yaml");
        let text = std::fs::read_to_string(&cluster)?;
        std::fs::write(cluster, text.replace("replicas: 3", "replicas: 3\n  foundedFrom: Backup"))?;
        let (up, ctl) = start(&operator, &manifests, "second")?;
        ctl.soon_says("status", 1, &["1. mqttcluster/fleet: BackupAwaited"]).await?;
        ctl.soon_says("why user/pump-17", 1, &["BackupAwaited"]).await?;
        let whole = std::fs::read(dir.path().join("saved"))?;
        std::fs::write(dir.path().join("cut"), &whole[..whole.len() / 2])?;
        ctl.says("restore -f cut", 2, &[])?;
        ctl.says("restore -f saved", 0, &["restored"])?;
        wait_until_ready(&up)?;
        is_stored(&people.at(&up)?).await
    })
}

#[test]
fn the_commands_work_with_brokers_of_the_previous_version() -> Result<()> {
    let Some(previous) = test_kit::previous("mqtt-operator") else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let (up, ctl) = start(&previous, &quickstart(dir.path())?, "state")?;
    wait_until_ready(&up)?;
    for line in ["clients", "can pump-17 publish fleet/pump-17/telemetry/a"] {
        ctl.says(line, 0, &[])?;
    }
    tokio::runtime::Runtime::new()?.block_on(ctl.soon_says("status", 0, &[]))?;
    for line in ["publish -u pump-17 fleet/pump-17/telemetry/a x", "backup", "drain fleet-1"] {
        ctl.says(line, 0, &[])?;
    }
    Ok(())
}
