//! Tests `users`, `validate`, `diff` and a password rotation, from a spreadsheet to real devices.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use e2e::device::{Device, Identity};
use e2e::local::LocalUp;
use e2e::subprocess::eventually;
use e2e::tunnel::Credentials;
use jiff::Timestamp;
use rumqttc::v5::mqttbytes::v5::SubscribeReasonCode;
use serde_json::json;
use test_kit::authorisation::manifest;
use tokio::sync::oneshot;

use super::{Ctl, WITHIN};
use crate::cluster::ready_in;

const EXPECTED: &str = "- user: pump-1\n  allow: [{publish: t/pump-1}, {subscribe: c/pump-1}]\n  deny: [{publish: t/pump-2}, {publish: t/pump-1, retain: true}]\n";

fn acl(site: &str, topic: &str) -> String {
    let rules =
        format!("[{{effect: Allow, actions: [Publish, Subscribe], topics: [t/%u, '{topic}']}}]");
    manifest(
        "MqttAcl",
        "pumps",
        &format!(
            "subjects: [{{users: {{matchLabels: {{site: {site}}}}}}}], when: {{retain: false}}, rules: {rules}"
        ),
    )
}

/// The manifests of three imported users, of which two are in the north.
fn onboard(dir: &tempfile::TempDir) -> Result<(Ctl, PathBuf)> {
    let (ctl, manifests) = (Ctl(dir.path().join("state")), dir.path().join("manifests"));
    std::fs::create_dir(&manifests)?;
    std::fs::write(
        dir.path().join("devices.csv"),
        "\u{feff}Serial;Site\r\npump-1;north\r\npump-2;north\r\nPMP_003;south\r\n",
    )?;
    std::fs::write(
        manifests.join("users.yaml"),
        ctl.says("users import devices.csv -c fleet", 0, &[])?,
    )?;
    let spec = json!({"version": env!("CARGO_PKG_VERSION"), "replicas": 3});
    let cluster = json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster", "metadata": {"name": "fleet"}, "spec": spec});
    std::fs::write(manifests.join("cluster.yaml"), format!("{cluster}\n"))?;
    std::fs::write(manifests.join("acl.yaml"), acl("north", "c/%u"))?;
    Ok((ctl, manifests))
}

#[test]
fn validate_checks_manifests_and_expectations_without_a_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (ctl, manifests) = onboard(&dir)?;
    let expect = |text: &str| std::fs::write(dir.path().join("expected.yaml"), text);
    let line = "validate -f manifests --expect expected.yaml";
    expect(EXPECTED)?;
    ctl.says(
        &format!("{line} --strict"),
        0,
        &["errors: 0, warnings: 0, expectations met: 4 of 4"],
    )?;
    ctl.says("can -f manifests pump-1 publish t/pump-1", 0, &["allows t/%u (only not retained)"])?;
    expect(&EXPECTED.replace("user: pump-1", "user: pmup-1"))?;
    ctl.says(line, 2, &["no MqttUser \"pmup-1\""])?;
    expect(&EXPECTED.replace("c/pump-1", "c/pump-1, retain: true"))?;
    ctl.says(line, 2, &["pump-1, c/pump-1: retain applies only to publish"])?;
    let rotation = "passwordRotation: {revision: 1, overlapUntil: '2030-01-31'}";
    std::fs::write(dir.path().join("user.yaml"), manifest("MqttUser", "u", rotation))?;
    ctl.says("validate -f user.yaml", 1, &["passwordRotation.overlapUntil", "a date and time"])?;
    expect(EXPECTED)?;
    std::fs::write(manifests.join("acl.yaml"), acl("nroth", "c/*"))?;
    ctl.says("validate -f manifests", 0, &["has these labels", "* is not a wildcard"])?;
    ctl.says("validate -f manifests --strict", 1, &["warnings: 2"])?;
    ctl.says(line, 1, &["Publish t/pump-1 should be allowed for pump-1", "2 of 4"])?;
    std::fs::write(manifests.join("acl.yaml"), acl("north", "c/%u").replace("Allow", "Alow"))?;
    ctl.says(line, 1, &["error: acl.yaml:", "Fix the errors"]).map(drop)
}

async fn connect(up: &LocalUp, broker: usize, id: &str, password: &str) -> Result<Device> {
    let with = Credentials { ca: up.secret("pump-1-mqtt", "ca.crt")?, certificate: None };
    let who =
        Identity { client_id: id, login: Some(("pump-1", password)), session_expiry_seconds: 600 };
    Device::secure(up.endpoints("fleet")?[broker], "localhost", &with, who).await
}

#[test]
fn imported_users_are_exported_previewed_and_rotated() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (ctl, manifests) = onboard(&dir)?;
    let up = ready_in(dir.path(), &manifests)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        ctl.soon_says("users export factory -l site=north", 0, &["2 users"]).await?;
        let file = dir.path().join("factory/credentials.csv");
        ensure!(file.metadata()?.permissions().mode() & 0o777 == 0o600);
        ensure!(
            std::fs::read_to_string(file)?
                .contains(&format!("\"pump-1\",\"{}\"", up.password("pump-1")?))
        );
        ctl.says("users export factory --all", 2, &["not an empty directory"])?;
        let mut devices = Vec::new();
        for (broker, id) in ["awake", "asleep"].into_iter().enumerate() {
            let mut device = eventually("it connects", WITHIN, async || {
                connect(&up, broker, id, &up.password("pump-1")?).await
            })
            .await?;
            ensure!(matches!(device.subscribe("c/pump-1").await?, SubscribeReasonCode::Success(_)));
            devices.push(device);
        }
        devices.pop().context("two devices")?.leave().await;
        // A device sends PINGREQ only while it is polled.
        let (mut awake, (stop, mut stopped)) = (devices.remove(0), oneshot::channel::<()>());
        let awake = tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = awake.receive(WITHIN) => {}
                    _ = &mut stopped => return awake,
                }
            }
        });
        up.until("only two never connected", WITHIN, async || {
            let listed = ctl.says("users list --never-connected", 0, &["pump-2", "PMP_003"])?;
            ensure!(!listed.contains("pump-1"), listed);
            Ok(())
        })
        .await?;
        preview(&ctl).await?;
        drop(stop);
        rotate(&ctl, &up, awake.await?).await
    })
}

async fn preview(ctl: &Ctl) -> Result<()> {
    ctl.soon_says(
        "diff -f manifests --prune --fail-on-loss",
        0,
        &["No permission changes", "checked: 2."],
    )
    .await?;
    let cluster = std::fs::read_to_string(ctl.dir().join("manifests/cluster.yaml"))?;
    let listeners = r#""listeners":[{"name":"other","protocol":"mqtts","port":8884}],"replicas""#;
    std::fs::write(ctl.dir().join("edit.yaml"), cluster.replace(r#""replicas""#, listeners))?;
    ctl.says("diff -f edit.yaml", 0, &["does not evaluate the change of spec.listeners\n"])?;
    std::fs::write(ctl.dir().join("edit.yaml"), acl("north", "d/%u"))?;
    ctl.says(
        "diff -f edit.yaml --fail-on-loss",
        1,
        &["Subscribe c/%u", "become dormant: 2", "asleep (user pump-1): c/pump-1"],
    )?;
    let found = ctl.json("diff -f edit.yaml --watch 1s")?;
    let first = &found["permissions"][0];
    ensure!(
        json!([
            first["gained"],
            first["topic"],
            first["users"]["count"],
            first["sessions"]["count"]
        ]) == json!([false, "c/%u", 2, 2]),
        "{found}"
    );
    ctl.says("diff -f edit.yaml --prune", 0, &["be disconnected: 1", "awake (user pump-1)"])?;
    ctl.says("can pump-1 subscribe c/pump-1 --qos 1", 0, &[])?;
    ctl.says("can pump-1 publish t/pump-1 --retain", 1, &[]).map(drop)
}

async fn rotate(ctl: &Ctl, up: &LocalUp, mut awake: Device) -> Result<()> {
    let (file, old) = (ctl.dir().join("manifests/users.yaml"), up.password("pump-1")?);
    let users = std::fs::read_to_string(&file)?;
    let until = |year| {
        users.replacen("spec: {", &format!("spec: {{passwordRotation: {{revision: 1, overlapUntil: '{year}-01-01T00:00:00Z'}}, "), 1)
    };
    std::fs::write(&file, until(2100))?;
    let mut moved = eventually("the new password works", WITHIN, async || {
        ensure!(up.password("pump-1")? != old);
        connect(up, 2, "moved", &up.password("pump-1")?).await
    })
    .await?;
    let mut late = connect(up, 2, "late", &old).await?;
    up.until("the devices with the old password are listed", WITHIN, async || {
        ctl.says("devices", 0, &["moved"])?;
        let listed = ctl.says("devices --previous-password", 0, &["awake", "asleep", "late"])?;
        ensure!(!listed.contains("moved"), listed);
        Ok(())
    })
    .await?;
    awake.subscribe("c/pump-1").await?;
    std::fs::write(ctl.dir().join("edit.yaml"), until(2020))?;
    ctl.soon_says("diff -f edit.yaml", 0, &["be disconnected: 2", "Connect with a credential"])
        .await?;
    std::fs::write(&file, until(2020))?;
    awake.until_closed(WITHIN).await?;
    late.until_closed(WITHIN).await?;
    ensure!(connect(up, 2, "late", &old).await.is_err());
    moved.subscribe("c/pump-1").await.map(drop)
}

#[test]
fn a_rotation_ends_at_its_deadline() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (_, manifests) = onboard(&dir)?;
    std::fs::remove_file(manifests.join("acl.yaml"))?;
    let (cluster, users) = (manifests.join("cluster.yaml"), manifests.join("users.yaml"));
    let [spec, text] = [&cluster, &users].map(std::fs::read_to_string);
    let (spec, text) = (spec?.replace(r#""replicas":3"#, r#""replicas":1"#), text?);
    std::fs::write(&cluster, spec)?;
    let up = ready_in(dir.path(), &manifests)?;
    let rotate_until = |time: Timestamp| {
        let field = format!("spec: {{passwordRotation: {{revision: 1, overlapUntil: '{time}'}}, ");
        std::fs::write(&users, text.replacen("spec: {", &field, 1))
    };
    let status_has = async |part: &str, expected: bool| {
        up.until(part, WITHIN, async || {
            let status = up.get("MqttUser", "pump-1")?["status"].to_string();
            ensure!(status.contains(part) == expected, status);
            Ok(())
        })
        .await
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let old = up.password("pump-1")?;
        rotate_until("2100-01-01T00:00:00Z".parse()?)?;
        status_has("also valid until 2100-01-01T00:00:00Z", true).await?;
        let new = up.password("pump-1")?;
        let mut moved =
            eventually("it connects", WITHIN, async || connect(&up, 0, "moved", &new).await)
                .await?;
        let mut late = connect(&up, 0, "late", &old).await?;
        rotate_until(Timestamp::from_second(Timestamp::now().as_second() + 5)?)?;
        late.until_closed(WITHIN).await?;
        ensure!(connect(&up, 0, "late", &old).await.is_err());
        status_has("PasswordOverlap", false).await?;
        moved.subscribe("c/pump-1").await.map(drop)
    })
}
