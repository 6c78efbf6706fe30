//! Tests incremental backups of a stream in local mode, on a volume and in a bucket.

use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::backup_manifests::{backup_manifest, cluster_manifest};
use e2e::local::LocalUp;
use serde_json::{Value, json};
use test_servers::{Minio, PASSWORD, manifest};

use crate::archives::{S3, Site, at_a_site, ctl, files, says};
use crate::cluster::wait_until_ready;
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::Version;

fn put_cluster(site: &Site, from: Value) -> Result<()> {
    let spec = json!({"version": "0.3.0", "replicas": 1, "foundedFrom": from});
    site.put("cluster.yaml", cluster_manifest("fleet", spec))
}

fn put_stream(site: &Site) -> Result<()> {
    let stream = json!({"clusterRef": {"name": "fleet"}, "topics": [telemetry("kept/#")],
        "retention": {"bytes": "6500Ki"}});
    site.put("stream.yaml", manifest("MqttStream", "kept", stream))
}

/// Each message fills a chunk, and has its own topic.
async fn publish(users: &Users, numbers: Range<u32>) -> Result<()> {
    let (mut pump, payload) = (users.pump(Version::V5, 0).await?, "x".repeat(132_000));
    for number in numbers {
        ensure!(pump.publish(&telemetry(&format!("kept/{number}.")), &payload, 1, false).await?);
    }
    Ok(())
}

/// Returns the archive's report.
fn back_up(up: &LocalUp) -> Result<Value> {
    ctl(up, &["backup", "--run", "nightly"])?;
    Ok(up.get("mqk", "nightly")?["status"]["last"].take())
}

/// Backs up a full stream of 50 messages, and again after it has replaced the oldest.
async fn two_backups(site: &Site, backup: impl ToString) -> Result<LocalUp> {
    put_stream(site)?;
    put_cluster(site, json!("New"))?;
    let up = site.up("first")?;
    wait_until_ready(&up)?;
    let users = Users::of(&up)?;
    publish(&users, 0..50).await?;
    site.put("backup.yaml", backup)?;
    let full = says(&up, "mqk", "nightly", &["BackedUp"]).await?["last"]["bytes"].as_u64();
    publish(&users, 50..51).await?;
    let (full, next) = full.zip(back_up(&up)?["bytes"].as_u64()).context("sizes")?;
    ensure!(full > 6_600_000 && next < full / 20, "{next} of {full}");
    Ok(up)
}

fn has_messages(up: &LocalUp, expected: &[(u32, bool)]) -> Result<()> {
    wait_until_ready(up)?;
    for (number, is_expected) in expected {
        let printed = ctl(up, &["stream", "read", "kept", &telemetry(&format!("kept/{number}."))])?;
        ensure!(printed.contains("xxxx") == *is_expected, "message {number}");
    }
    Ok(())
}

#[test]
fn a_bucket_stores_a_stream_once_and_restores_it() -> Result<()> {
    let Some(minio) = Minio::start() else { return Ok(()) };
    at_a_site(async |site| {
        let s3 = S3::start(minio).await?;
        two_backups(site, s3.manifests("nightly", "backups", Some(PASSWORD), true)).await?;
        ensure!(s3.archives().iter().filter(|name| name.ends_with(".pack")).count() == 49);
        put_cluster(site, json!({"backup": {"name": "nightly"}}))?;
        has_messages(&site.up("restored")?, &[(0, false), (1, true), (50, true)])
    })
}

#[test]
fn a_volume_drops_erased_messages_and_only_its_own_archives_need_its_packs() -> Result<()> {
    at_a_site(async |site| {
        let spec = json!({"destination": {"volumeClaim": {"name": "b"}}, "keep": 1});
        let up = two_backups(site, backup_manifest("nightly", spec)).await?;
        let (volume, erased) = (site.path("first/volumes/b"), telemetry("kept/20."));
        let packs = volume.join(&files(&volume)?[0]);
        let is_stored = || {
            let mut all = files(&packs)?.into_iter().flat_map(|n| std::fs::read(packs.join(n)));
            anyhow::Ok(all.any(|file| String::from_utf8_lossy(&file).contains(&erased)))
        };
        ensure!(is_stored()?);
        ctl(&up, &["forget", "ann", "--topic", &erased])?;
        let archive = volume.join(back_up(&up)?["name"].as_str().context("a name")?);
        ensure!(!is_stored()?);
        let [single, copy] = ["single", "copy"].map(|name| site.path(name).display().to_string());
        ctl(&up, &["backup", "--file", &single])?;
        ensure!(std::fs::metadata(single)?.len() > 6_400_000);
        drop(up);

        put_cluster(site, json!("Backup"))?;
        let up = site.up("second")?;
        says(&up, "mqc", "fleet", &["BackupAwaited"]).await?;
        std::fs::copy(&archive, &copy)?;
        let error = ctl(&up, &["restore", "--file", &copy]).err().context("it is refused")?;
        ensure!(error.to_string().contains("next to the archive"), "{error}");
        ctl(&up, &["restore", "--file", &archive.to_string_lossy()])?;
        has_messages(&up, &[(19, true), (20, false), (50, true)])
    })
}

/// Restores a volume's only archive, whose oldest messages are in packs.
async fn restores_from(site: &Site, volume: &Path) -> Result<()> {
    let names = files(volume)?;
    let [packs, archive] = [".packs", ".backup"]
        .map(|suffix| names.iter().find(|name| name.ends_with(suffix)).context(suffix));
    ensure!(files(&volume.join(packs?))?.iter().any(|name| name.ends_with(".pack")));
    put_stream(site)?;
    put_cluster(site, json!("Backup"))?;
    let up = site.up("restored")?;
    says(&up, "mqc", "fleet", &["BackupAwaited"]).await?;
    ctl(&up, &["restore", "--file", &volume.join(archive?).to_string_lossy()])?;
    has_messages(&up, &[(0, true), (2, true), (4, true)])
}

#[test]
fn the_packs_of_the_previous_version_are_restored() -> Result<()> {
    let Some(previous) = test_kit::previous("mqtt-operator") else { return Ok(()) };
    at_a_site(async |site| {
        put_stream(site)?;
        put_cluster(site, json!("New"))?;
        let up = LocalUp::start(&previous, &site.path("manifests"), &site.path("first"))?;
        wait_until_ready(&up)?;
        publish(&Users::of(&up)?, 0..5).await?;
        let spec = json!({"destination": {"volumeClaim": {"name": "b"}}});
        site.put("backup.yaml", backup_manifest("nightly", spec))?;
        says(&up, "mqk", "nightly", &["BackedUp"]).await?;
        drop(up);
        std::fs::remove_file(site.path("manifests/backup.yaml"))?;
        let volume = site.path("first/volumes/b");
        test_kit::store("packs", &volume);
        restores_from(site, &volume).await
    })
}

fn stored_packs_are_restored(commit: &str) -> Result<()> {
    let volume = tempfile::tempdir()?;
    test_kit::unpack(&format!("{commit}-packs"), volume.path());
    at_a_site(async |site| restores_from(site, volume.path()).await)
}

#[test]
fn the_packs_that_were_stored_at_feature_level_9_are_restored() -> Result<()> {
    stored_packs_are_restored("49588a8")
}

#[test]
fn the_packs_that_were_stored_at_feature_level_10_are_restored() -> Result<()> {
    stored_packs_are_restored("408e42a")
}
