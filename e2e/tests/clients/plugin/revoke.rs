//! Tests `revoke`, serial numbers revoked in the spec, and the CRL, in a separate cluster.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use e2e::device::{Device, Identity, refusal};
use e2e::local::LocalUp;
use e2e::tunnel::Credentials;
use rumqttc::v5::mqttbytes::v5::{ConnectReturnCode, DisconnectReasonCode};

use super::{Ctl, WITHIN};
use crate::cluster::{binaries, quickstart, wait_until_ready};

/// Continues the quickstart's MqttCluster.
const WITH_CRL: &str = "  tls:\n    revocation:\n      crl: {}\n";

#[test]
fn certificates_are_revoked_by_user_file_serial_spec_and_deletion_and_stay_so() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let manifests = quickstart(dir.path())?;
    let file = manifests.join("cluster.yaml");
    std::fs::write(&file, std::fs::read_to_string(&file)? + WITH_CRL)?;
    let (operator, state) = (binaries().join("mqtt-operator"), dir.path().join("state"));
    let up = LocalUp::start(&operator, &manifests, &state)?;
    wait_until_ready(&up)?;
    let (ctl, runtime) = (Ctl(state.clone()), tokio::runtime::Runtime::new()?);
    let stolen = runtime.block_on(async {
        ctl.soon_says("revoke --list", 0, &["no certificate is revoked"]).await?;
        bad_input_is_named(&ctl, &up)?;
        let stolen = by_user(&ctl, &up).await?;
        by_file(&ctl, &up).await?;
        by_serial(&ctl, &up).await?;
        by_spec(&ctl, &up).await?;
        anyhow::Ok(stolen)
    })?;
    drop(up);
    let up = LocalUp::start(&operator, &manifests, &state)?;
    wait_until_ready(&up)?;
    runtime.block_on(async {
        is_refused_everywhere(&up, &stolen).await?;
        by_deletion(&ctl, &up).await
    })
}

/// The current credentials in the Secret of `control-room`.
fn held(up: &LocalUp) -> Result<Credentials> {
    up.certificate("control-room")
}

fn chain(credentials: &Credentials) -> &[u8] {
    credentials.certificate.as_ref().map_or(&[], |pair| pair.0.as_slice())
}

async fn connect(up: &LocalUp, broker: usize, with: &Credentials) -> Result<Device> {
    let client_id = &format!("device-{broker}");
    let who = Identity { client_id, login: None, session_expiry_seconds: 0 };
    Device::secure(up.endpoints("fleet")?[broker], "localhost", with, who).await
}

async fn is_sent_away(mut device: Device) -> Result<()> {
    let reason = device.until_closed(WITHIN).await?;
    ensure!(reason == Some(DisconnectReasonCode::AdministrativeAction), "{reason:?}");
    Ok(())
}

async fn is_refused_everywhere(up: &LocalUp, credentials: &Credentials) -> Result<()> {
    for broker in 0..3 {
        let error = connect(up, broker, credentials).await.err().context("it got in")?;
        ensure!(refusal(&error) == Some(ConnectReturnCode::NotAuthorized), "{error:#}");
    }
    Ok(())
}

/// Waits until the Secret contains a new key that the broker accepts.
async fn is_replaced(up: &LocalUp, old: &Credentials) -> Result<()> {
    let key = |credentials: &Credentials| credentials.certificate.clone().map(|pair| pair.1);
    up.until("a new certificate gets in", WITHIN, async || {
        let new = held(up)?;
        ensure!(key(&new) != key(old), "the key is the old one");
        connect(up, 0, &new).await.map(drop)
    })
    .await
}

/// Waits until the output of `openssl verify -crl_check` contains `part`.
async fn openssl_says(ctl: &Ctl, up: &LocalUp, with: &Credentials, part: &str) -> Result<()> {
    if !test_kit::has(&["openssl"]) {
        return Ok(());
    }
    std::fs::write(ctl.dir().join("ca.crt"), &with.ca)?;
    std::fs::write(ctl.dir().join("tls.crt"), chain(with))?;
    let line = "verify -crl_check -CAfile ca.crt -untrusted tls.crt -CRLfile state/clusters/fleet/crl.pem tls.crt";
    up.until(part, WITHIN, async || {
        let output =
            Command::new("openssl").args(line.split(' ')).current_dir(ctl.dir()).output()?;
        let said = test_kit::printed(&output);
        ensure!(said.contains(part), "{said}");
        Ok(())
    })
    .await
}

fn bad_input_is_named(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    std::fs::write(ctl.dir().join("root.crt"), held(up)?.ca)?;
    std::fs::write(ctl.dir().join("notes.txt"), "no certificate")?;
    for name in ["admin", "server", "peer-0"] {
        let chain = up.secret(&format!("fleet-{name}"), "tls.crt")?;
        std::fs::write(ctl.dir().join(format!("{name}.crt")), chain)?;
    }
    for (line, said) in [
        ("revoke", "required"),
        ("revoke nobody", "there is no MqttUser nobody"),
        ("revoke pump-17", "delete the Secret pump-17-mqtt"),
        ("revoke --serial xyz", "hexadecimal"),
        ("revoke --serial 01", "by its file"),
        ("revoke control-room --reason certificateHold", "keyCompromise"),
        ("revoke --certificate root.crt", "root.crt: it contains only CA certificates"),
        ("revoke --certificate notes.txt", "notes.txt: it is not an X.509 certificate"),
        ("revoke --certificate admin.crt", "Nothing was revoked. Rotate the admin CA"),
        ("revoke --certificate server.crt", "Delete the Secret fleet-server"),
        ("revoke --certificate peer-0.crt", "spec.tls.authority.rotation.peer"),
    ] {
        ctl.says(line, 2, &[said])?;
    }
    Ok(())
}

async fn by_user(ctl: &Ctl, up: &LocalUp) -> Result<Credentials> {
    let (stolen, mut thieves) = (held(up)?, Vec::new());
    openssl_says(ctl, up, &stolen, "tls.crt: OK").await?;
    for broker in 0..3 {
        thieves.push(connect(up, broker, &stolen).await?);
    }
    let done = ["revoked certificate", "Every broker enforces", "control-room-mqtt"];
    ctl.says("revoke control-room --reason KeyCompromise", 0, &done)?;
    for thief in thieves {
        is_sent_away(thief).await?;
    }
    is_refused_everywhere(up, &stolen).await?;
    is_replaced(up, &stolen).await?;
    openssl_says(ctl, up, &stolen, "certificate revoked").await?;
    openssl_says(ctl, up, &held(up)?, "tls.crt: OK").await?;
    let listed = &ctl.json("revoke --list")?["items"][0];
    let serial = listed["serial"].as_str().context("a serial number")?;
    ctl.soon_says("audit", 0, &[serial, "keyCompromise"]).await?;
    ctl.says("revoke --list", 0, &["revoked keys, which are not signed again: 1"])?;
    up.until("the revocation is kept for a restore", WITHIN, async || {
        let kept = std::fs::read_to_string(ctl.dir().join("state/revoked/fleet.json"))?;
        ensure!(kept.contains(serial), "{kept}");
        Ok(())
    })
    .await?;
    Ok(stolen)
}

async fn by_file(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let lost = held(up)?;
    let windows =
        format!("\u{feff}{}", String::from_utf8_lossy(chain(&lost)).replace('\n', "\r\n"));
    std::fs::write(ctl.dir().join("lost.crt"), windows)?;
    ctl.says("revoke --certificate lost.crt", 0, &["revoked certificate"])?;
    is_refused_everywhere(up, &lost).await?;
    ctl.says("revoke --certificate lost.crt", 0, &["is already revoked"])?;
    is_replaced(up, &lost).await
}

/// Waits for an unrevoked serial number in the status of `control-room`.
async fn present_serial(ctl: &Ctl, up: &LocalUp) -> Result<String> {
    let revoked = ctl.json("revoke --list")?.to_string();
    let mut serial = String::new();
    up.until("the status has the new serial number", WITHIN, async || {
        let status = &up.get("mqttuser", "control-room")?["status"];
        serial = status["certificate"]["serialNumber"].as_str().unwrap_or_default().to_owned();
        ensure!(!revoked.contains(&serial), "{status}");
        Ok(())
    })
    .await?;
    Ok(serial)
}

async fn by_serial(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let (lost, serial) = (held(up)?, present_serial(ctl, up).await?);
    let device = connect(up, 0, &lost).await?;
    let line = format!("revoke --serial {} --reason privilegeWithdrawn", serial.to_uppercase());
    ctl.says(&line, 0, &["revoked certificate", &serial])?;
    is_sent_away(device).await?;
    is_refused_everywhere(up, &lost).await?;
    ctl.says("revoke --list", 0, &[&serial, "any", "privilegeWithdrawn"])?;
    is_replaced(up, &lost).await
}

async fn by_spec(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let (lost, serial) = (held(up)?, present_serial(ctl, up).await?);
    let device = connect(up, 1, &lost).await?;
    let file = up.manifests.join("cluster.yaml");
    let line =
        format!("      certificates: [{{serialNumber: \"{serial}\", reason: Superseded}}]\n");
    std::fs::write(&file, std::fs::read_to_string(&file)? + &line)?;
    is_sent_away(device).await?;
    ctl.says("revoke --list", 0, &[&serial, "in the spec"])?;
    is_replaced(up, &lost).await
}

async fn by_deletion(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let last = held(up)?;
    openssl_says(ctl, up, &last, "tls.crt: OK").await?;
    let device = connect(up, 2, &last).await?;
    let file = up.manifests.join("users.yaml");
    let text = std::fs::read_to_string(&file)?;
    std::fs::write(&file, text.rsplit_once("---").context("two users")?.0)?;
    is_sent_away(device).await?;
    openssl_says(ctl, up, &last, "certificate revoked").await?;
    ctl.says("orphans purge credentials/control-room", 0, &["purged"])?;
    let is_listed = async || ctl.says("revoke --list", 0, &["cessationOfOperation"]).map(drop);
    up.until("the purge revokes it", WITHIN, is_listed).await
}
