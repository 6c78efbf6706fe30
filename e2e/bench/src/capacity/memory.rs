//! Measures the memory used by devices, workers and queues.
//!
//! Each cost is the growth from half load to full load, which excludes caches and the binary's
//! code.

use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};

use crate::fleet::harness::Harness;
use crate::fleet::queues::PAYLOAD_BYTES;

/// Worker counts: the default, and the count for measuring the cost per worker.
const WORKERS: [u16; 2] = [2, 16];
/// Queued messages per session.
const QUEUE_LENGTH: u32 = 200;

/// The memory in bytes and the CPU-microseconds per idle connection.
pub(super) fn connection(binaries: &Path, count: u32, is_tls: bool) -> Result<[u64; 2]> {
    eprintln!("{count} idle connections; TLS: {is_tls}");
    let report = Harness::with(binaries, WORKERS[0], |rig| rig.idle(count as usize, is_tls))?;
    let costs = [report.bytes_per_connection, report.cpu_micros_per_connection];
    Ok(costs.map(|cost| cost.unwrap_or_default() as u64))
}

/// Memory per connected client, additional filter and will, on each broker.
pub(super) fn device(binaries: &Path, count: u32, is_durable: bool) -> Result<Value> {
    let measure = |keys| each_device(binaries, count, &format!("durable={is_durable},{keys}"));
    let plain = measure("filters=1")?;
    let cost = |[leader, own, other]: [f64; 3]| json!({"own": own as u64, "other": other as u64, "leader": (leader - other) as u64});
    let more =
        |keys| measure(keys).map(|with| cost([0, 1, 2].map(|at| (with[at] - plain[at]).max(0.0))));
    Ok(
        json!({"client": cost(plain), "filter": more("filters=2,common=false")?, "will": more("will=true")?}),
    )
}

/// Memory per device on the leader, the follower that it connects to, and the other follower.
fn each_device(binaries: &Path, count: u32, kind: &str) -> Result<[f64; 3]> {
    let bytes = Harness::with(binaries, WORKERS[0], |rig| {
        let roles = rig.roles()?;
        let add = |prefix: &str| {
            rig.connect_at(roles[1], prefix, count / 2, kind)?;
            rig.settle()
        };
        let (half, all) = (add("device0")?, add("device1")?);
        Ok(roles.map(|at| (all[at] - half[at]) / f64::from(count / 2)))
    })?;
    eprintln!(
        "{count} devices with {kind}: {bytes:.0?} B on the leader, their broker and the third"
    );
    Ok(bytes)
}

/// Memory per additional worker, with the same clients.
pub(super) fn worker(binaries: &Path, count: u32) -> Result<u64> {
    let [few, many] = WORKERS.map(|workers| {
        Harness::with(binaries, workers, |rig| {
            rig.connect_at(1, "device", count, "durable=true")?;
            Ok(rig.settle()?[1])
        })
    });
    Ok(((many? - few?) / f64::from(WORKERS[1] - WORKERS[0])) as u64)
}

/// The memory and disk of a queued message, as the mean of the brokers.
pub(super) fn queues(binaries: &Path, sessions: u32) -> Result<Value> {
    let messages = f64::from(sessions) * f64::from(QUEUE_LENGTH);
    eprintln!("{messages} queued messages");
    Harness::with(binaries, WORKERS[0], |rig| {
        rig.open_queues(sessions)?;
        let fill = |numbers| rig.fill_queues(sessions, numbers).and_then(|()| rig.read());
        let (half, all) = (fill(0..QUEUE_LENGTH / 2)?, fill(QUEUE_LENGTH / 2..QUEUE_LENGTH)?);
        let mean = |bytes: &[f64]| bytes.iter().sum::<f64>() / bytes.len() as f64;
        let each = |half: &[f64], all: &[f64]| (mean(all) - mean(half)) / (messages / 2.0);
        Ok(json!({
            "message_memory_bytes": each(&half.memory, &all.memory) as u64,
            "message_disk_bytes": (each(&half.disk, &all.disk) - PAYLOAD_BYTES as f64) as u64,
        }))
    })
}
