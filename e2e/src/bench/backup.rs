//! Measures backup and restore of many queued messages through a directory, in local mode.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mqtt_bench::process::usage;
use rumqttc::v5::mqttbytes::v5::PubAckReason;
use serde_json::json;
use tokio::task::JoinSet;

use super::BenchArgs;
use super::edits::copy;
use crate::backup_manifests::{backup_manifest, cluster_manifest};
use crate::device::{ANSWER_WITHIN, Device, Identity, refusal};
use crate::local::LocalUp;
use crate::tunnel::{Credentials, Tunnel};

/// Each has a topic, a publisher and messages of its own.
const SESSIONS: usize = 200;
const PAYLOAD_BYTES: usize = 256;
const CONNECT_EVERY: Duration = Duration::from_millis(100);
const WITHIN: Duration = Duration::from_secs(300);

/// Fills the queues, backs them up, restores them into a new cluster, and receives every message.
pub(super) async fn run(args: &BenchArgs) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [manifests, first, second] = ["m", "first", "second"].map(|name| dir.path().join(name));
    copy(Path::new("examples/quickstart"), &manifests)?;
    let each = args.queued.div_ceil(SESSIONS).max(1);
    let mut cluster = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "sessions": {"queuedMessagesMax": each.max(10_000)},
        // All clients use one broker, and do not reconnect.
        "rollout": {"rebalance": false},
    });
    let mut backup = json!({"destination": {"volumeClaim": {"name": "b"}}});
    let put = |file: &str, manifest: serde_json::Value| {
        std::fs::write(manifests.join(file), manifest.to_string())
    };
    put("cluster.yaml", cluster_manifest("fleet", cluster.clone()))?;
    let up = LocalUp::start(&args.operator(), &manifests, &first)?;
    up.wait_ready(WITHIN.as_secs())?;
    let credentials = up.certificate("control-room")?;
    for_each_session(&up, &credentials, |port, session| fill(port, session, each)).await?;

    let started = Instant::now();
    put("backup.yaml", backup_manifest("once", backup.clone()))?;
    up.until("the MqttBackup is read", WITHIN, async || up.get("mqk", "once").map(drop)).await?;
    up.wait_ready(WITHIN.as_secs())?;
    println!(
        "backup: {} queued messages of {PAYLOAD_BYTES} bytes in {SESSIONS} sessions: written and read back in {:.1} s, {:.1} MB, operator {:.1} MiB resident",
        each * SESSIONS,
        started.elapsed().as_secs_f64(),
        up.get("mqk", "once")?["status"]["last"]["bytes"].as_f64().unwrap_or_default() / 1e6,
        usage(up.pid())?.resident_bytes as f64 / f64::from(1 << 20),
    );
    drop(up);

    std::fs::create_dir(&second)?;
    std::fs::rename(first.join("volumes"), second.join("volumes"))?;
    (cluster["foundedFrom"], backup["suspended"]) =
        (json!({"backup": {"name": "once"}}), json!(true));
    put("cluster.yaml", cluster_manifest("fleet", cluster))?;
    put("backup.yaml", backup_manifest("once", backup))?;
    let started = Instant::now();
    let up = LocalUp::start(&args.operator(), &manifests, &second)?;
    up.wait_ready(WITHIN.as_secs())?;
    println!(
        "backup: restored, from nothing to three Ready brokers: {:.1} s",
        started.elapsed().as_secs_f64()
    );
    for_each_session(&up, &credentials, |port, session| drain(port, session, each)).await?;
    println!("backup: all {} messages arrived in order", each * SESSIONS);
    Ok(())
}

async fn for_each_session<F>(
    up: &LocalUp,
    credentials: &Credentials,
    work: impl Fn(u16, usize) -> F,
) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let tunnel = Tunnel::open(up.endpoints("fleet")?[0], "localhost", credentials).await?;
    let mut all = JoinSet::new();
    let mut pace = tokio::time::interval(CONNECT_EVERY);
    for session in 0..SESSIONS {
        pace.tick().await;
        all.spawn(work(tunnel.port, session));
    }
    all.join_all().await.into_iter().collect()
}

/// Retries, because the client's connect timeout is only five seconds.
async fn connect(port: u16, client_id: &str, session_expiry_seconds: u32) -> Result<Device> {
    let who = Identity { client_id, login: None, session_expiry_seconds };
    let started = Instant::now();
    loop {
        match Device::connect(port, who.clone()).await {
            Err(error) if refusal(&error).is_none() && started.elapsed() < WITHIN => {}
            outcome => return outcome,
        }
        tokio::time::sleep(CONNECT_EVERY).await;
    }
}

fn payload(number: usize) -> Vec<u8> {
    format!("{number:0PAYLOAD_BYTES$}").into_bytes()
}

async fn fill(port: u16, session: usize, count: usize) -> Result<()> {
    let topic = format!("fleet/{session}/commands/next");
    let mut away = connect(port, &format!("away-{session}"), 3600).await?;
    away.subscribe(&topic).await?;
    away.leave().await;
    let mut publisher = connect(port, &format!("publisher-{session}"), 0).await?;
    for number in 0..count {
        let answer = publisher.publish(&topic, &payload(number), false).await?;
        ensure!(answer == PubAckReason::Success, "message {number} to {topic}: {answer:?}");
    }
    Ok(())
}

async fn drain(port: u16, session: usize, count: usize) -> Result<()> {
    let mut back = connect(port, &format!("away-{session}"), 3600).await?;
    for number in 0..count {
        let message = back.receive(ANSWER_WITHIN).await?;
        ensure!(message.payload == payload(number), "session {session} lacks message {number}");
    }
    Ok(())
}
