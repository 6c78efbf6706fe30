//! Measures the time from start-up, and from a manifest edit, until all three brokers enforce the
//! policy, in local mode.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rumqttc::v5::mqttbytes::v5::PubAckReason;

use super::{BenchArgs, quantile};
use crate::device::{Device, Identity};
use crate::local::LocalUp;

const TELEMETRY: &str = "fleet/pump-17/telemetry/pressure";

/// Starts the quickstart, edits its ACL repeatedly, and prints the latencies.
pub(super) async fn run(args: &BenchArgs) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (dir.path().join("manifests"), dir.path().join("state"));
    copy(Path::new("examples/quickstart"), &manifests)?;
    let started = Instant::now();
    let up = LocalUp::start(&args.operator(), &manifests, &state)?;
    up.until("ready", Duration::from_secs(90), async || up.wait_ready(2)).await?;
    println!(
        "start: from nothing to enforced on all three: {:.2} s",
        started.elapsed().as_secs_f64()
    );
    drop(up);
    let started = Instant::now();
    let up = LocalUp::start(&args.operator(), &manifests, &state)?;
    up.until("ready", Duration::from_secs(90), async || up.wait_ready(2)).await?;
    println!("start: the second time: {:.2} s", started.elapsed().as_secs_f64());
    if !args.wants("edits") {
        return Ok(());
    }
    let mut devices = devices(&up).await?;
    let file = manifests.join("acl.yaml");
    let text = std::fs::read_to_string(&file)?;
    let mut times = Vec::new();
    for n in 0..args.edits {
        let denied = n % 2 == 0;
        let now = if denied { text.replace("telemetry", "elsewhere") } else { text.clone() };
        // Replace the file by renaming, as editors do.
        std::fs::write(file.with_extension("tmp"), now)?;
        let edited = Instant::now();
        std::fs::rename(file.with_extension("tmp"), &file)?;
        for device in &mut devices {
            while (device.publish(TELEMETRY, b"?", false).await? == PubAckReason::NotAuthorized)
                != denied
            {
                ensure!(edited.elapsed() < Duration::from_secs(20), "edit {n}: {}", up.printed());
            }
        }
        times.push(edited.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    println!(
        "edits: file saved to enforced on all three, {} edits: p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms",
        args.edits,
        quantile(&times, 0.5),
        quantile(&times, 0.99),
        quantile(&times, 1.0)
    );
    Ok(())
}

async fn devices(up: &LocalUp) -> Result<Vec<Device>> {
    let (credentials, password) = (up.trust()?, up.password("pump-17")?);
    let mut devices = Vec::new();
    for (n, address) in up.endpoints("fleet")?.into_iter().enumerate() {
        let client_id = format!("bench-{n}");
        let login = Some(("pump-17", password.as_str()));
        let identity = Identity { client_id: &client_id, login, session_expiry_seconds: 0 };
        devices.push(Device::secure(address, "localhost", &credentials, identity).await?);
    }
    ensure!(devices.len() == 3, "{} endpoints", devices.len());
    Ok(devices)
}

/// Copies the files of a directory.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        std::fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}
