//! Measures the operator with many users in local mode: resident memory, and the convergence time
//! and writes after a restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use mqtt_bench::process::usage;

use super::BenchArgs;
use super::edits::copy;
use crate::local::LocalUp;

/// The operator reconciles everything within this time, so a longer silence means it has settled.
const QUIET: Duration = Duration::from_secs(3);
/// The polling interval.
const LOOK: Duration = Duration::from_millis(200);
/// The timeout for writes to stop after a restart.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

/// Adds `count` users to the quickstart, starts and restarts it, and prints the cost.
pub(super) async fn run(args: &BenchArgs, count: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (dir.path().join("manifests"), dir.path().join("state"));
    copy(Path::new("examples/quickstart"), &manifests)?;
    let started = Instant::now();
    std::fs::write(manifests.join("many.yaml"), many(args, dir.path(), count)?)?;
    let up = LocalUp::start(&args.operator(), &manifests, &state)?;
    up.until("ready", Duration::from_secs(300), async || up.wait_ready(5)).await?;
    let first = started.elapsed().as_secs_f64();
    println!(
        "users: {count}: from a CSV file to Ready {first:.1} s, operator {:.1} MiB resident",
        usage(up.pid())?.resident_bytes as f64 / f64::from(1 << 20)
    );
    drop(up);
    let before = stamps(&state);
    let started = Instant::now();
    let up = LocalUp::start(&args.operator(), &manifests, &state)?;
    up.until("ready", Duration::from_secs(300), async || up.wait_ready(5)).await?;
    let steady = started.elapsed().as_secs_f64();
    let after = settled(&state).await;
    let written: Vec<_> = after.iter().filter(|(path, at)| before.get(*path) != Some(at)).collect();
    println!(
        "users: {count}: after a restart steady in {steady:.1} s, operator {:.1} MiB resident, {} of {} object and secret files written",
        usage(up.pid())?.resident_bytes as f64 / f64::from(1 << 20),
        written.len(),
        after.len(),
    );
    for (path, _) in written.iter().take(5) {
        println!("       written: {}", path.display());
    }
    Ok(())
}

/// Imports a spreadsheet with this many rows.
fn many(args: &BenchArgs, dir: &Path, count: usize) -> Result<Vec<u8>> {
    let rows = String::from_iter((0..count).map(|n| {
        format!(
            "PMP_{n:06};pump
"
        )
    }));
    std::fs::write(
        dir.join("devices.csv"),
        format!(
            "Serial;Kind
{rows}"
        ),
    )?;
    let mut import = Command::new(args.operator());
    let output = import
        .args(["ctl", "users", "import", "-c", "fleet"])
        .arg(dir.join("devices.csv"))
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

/// The modification times after [`QUIET`] without writes, or after [`SETTLES_WITHIN`].
async fn settled(state: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let deadline = Instant::now() + SETTLES_WITHIN;
    let (mut found, mut since) = (stamps(state), Instant::now());
    while since.elapsed() < QUIET && Instant::now() < deadline {
        tokio::time::sleep(LOOK).await;
        let now = stamps(state);
        if now != found {
            (found, since) = (now, Instant::now());
        }
    }
    found
}

/// The modification time of each object and Secret file.
fn stamps(state: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![state.join("objects"), state.join("secrets")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if let Ok(at) = entry.metadata().and_then(|meta| meta.modified()) {
                found.insert(path, at);
            }
        }
    }
    found
}
