//! Measures the time from an edit that revokes a user's access to DISCONNECT 0x98 on all three
//! brokers, in local mode.
//!
//! A deletion includes the second that the operator waits for a missing file to reappear.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rumqttc::v5::mqttbytes::v5::DisconnectReasonCode;
use serde_json::{Value, json};
use test_servers::manifest;

use super::{BenchArgs, quantile};
use crate::device::{Device, Identity};
use crate::local::LocalUp;

/// An edit that ends the connections of a user.
#[derive(Clone, Copy)]
enum Edit {
    Delete,
    Suspend,
    ListSerial,
}

impl Edit {
    const ALL: [Self; 3] = [Self::Delete, Self::Suspend, Self::ListSerial];

    fn text(self) -> &'static str {
        match self {
            Self::Delete => "a user is deleted",
            Self::Suspend => "a user is suspended",
            Self::ListSerial => "a serial number is added to the spec",
        }
    }

    /// The users that it is applied to. Each round has its own, so nothing needs to be undone.
    fn users(self, rounds: usize) -> impl Iterator<Item = String> {
        (0..rounds).map(move |round| format!("device-{}-{round}", self as u8))
    }

    /// Applies the edit, and returns its time.
    fn apply(self, up: &LocalUp, name: &str) -> Result<Instant> {
        match self {
            Self::Delete => {
                let edited = Instant::now();
                std::fs::remove_file(up.manifests.join(format!("{name}.yaml")))?;
                Ok(edited)
            }
            Self::Suspend => save(&up.manifests, &user(name, true)),
            Self::ListSerial => {
                let object = up.get("mqttuser", name)?;
                let serial = object["status"]["certificate"]["serialNumber"].as_str();
                let listed = json!([{"serialNumber": serial.context("no serial number")?}]);
                save(&up.manifests, &cluster(&json!({"revocation": {"certificates": listed}})))
            }
        }
    }
}

/// Times each kind of edit, and prints the times.
pub(super) async fn run(args: &BenchArgs) -> Result<()> {
    ensure!(args.edits > 0, "--edits must be at least 1");
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (dir.path().join("manifests"), dir.path().join("state"));
    std::fs::create_dir(&manifests)?;
    save(&manifests, &cluster(&json!({})))?;
    for name in Edit::ALL.iter().flat_map(|edit| edit.users(args.edits)) {
        save(&manifests, &user(&name, false))?;
    }
    let up = LocalUp::start(&args.operator(), &manifests, &state)?;
    up.until("ready", Duration::from_secs(120), async || up.wait_ready(2)).await?;
    for edit in Edit::ALL {
        let mut times = Vec::new();
        for name in edit.users(args.edits) {
            let time = round(&up, edit, &name).await;
            times.push(time.with_context(|| format!("{name}: {}", up.printed()))?);
        }
        times.sort_by(f64::total_cmp);
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|q| quantile(&times, q));
        println!(
            "revocations: {}, to 0x98 on all three, {} rounds: p50 {p50:.0} ms, p99 {p99:.0} ms, max {max:.0} ms",
            edit.text(),
            args.edits,
        );
    }
    Ok(())
}

/// Connects the user to every broker and makes the edit. Milliseconds until the last one is closed.
async fn round(up: &LocalUp, edit: Edit, name: &str) -> Result<f64> {
    let credentials = up.certificate(name)?;
    let mut devices = Vec::new();
    for (n, address) in up.endpoints("fleet")?.into_iter().enumerate() {
        let client_id = &format!("{name}-{n}");
        let who = Identity { client_id, login: None, session_expiry_seconds: 0 };
        devices.push(Device::secure(address, "localhost", &credentials, who).await?);
    }
    ensure!(devices.len() == 3, "{} endpoints", devices.len());
    let edited = edit.apply(up, name)?;
    for device in &mut devices {
        let reason = device.until_closed(Duration::from_secs(20)).await?;
        ensure!(reason == Some(DisconnectReasonCode::AdministrativeAction), "{reason:?}");
    }
    Ok(edited.elapsed().as_secs_f64() * 1e3)
}

fn cluster(tls: &Value) -> Value {
    manifest(
        "MqttCluster",
        "fleet",
        json!({"version": env!("CARGO_PKG_VERSION"), "replicas": 3, "tls": tls}),
    )
}

fn user(name: &str, suspended: bool) -> Value {
    json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttUser", "metadata": {"name": name},
        "spec": {"clusterRef": {"name": "fleet"}, "authentication": {"x509": {}}, "suspended": suspended}})
}

/// Replaces the object's file by renaming, as editors do, and returns the time.
fn save(manifests: &Path, object: &Value) -> Result<Instant> {
    let file = manifests.join(object["metadata"]["name"].as_str().context("no name")?);
    // Without a final newline, the operator treats the file as incomplete and waits.
    std::fs::write(file.with_extension("tmp"), format!("{object}\n"))?;
    let edited = Instant::now();
    std::fs::rename(file.with_extension("tmp"), file.with_extension("yaml"))?;
    Ok(edited)
}
