//! Tests MqttBackup and `foundedFrom.backup` in local mode, with real brokers and a real S3 store.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::backup_manifests::{backup_manifest, cluster_manifest};
use e2e::local::LocalUp;
use e2e::subprocess::{eventually, run};
use serde_json::{Value, json};
use test_kit::certificates::{ALWAYS, Leaf, der, params};
use test_servers::{Minio, PASSWORD, USER, manifest};
use tokio::net::{TcpListener, TcpStream};

use crate::cluster::{binaries, quickstart, wait_until_ready};
use crate::restart::{is_stored, store};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::Version;

const WITHIN: Duration = Duration::from_secs(90);

/// A directory with the quickstart's manifests, and state directories beside them.
pub(crate) struct Site(tempfile::TempDir);

pub(crate) fn at_a_site(test: impl AsyncFnOnce(&Site) -> Result<()>) -> Result<()> {
    let site = Site(tempfile::tempdir()?);
    quickstart(site.0.path())?;
    tokio::runtime::Runtime::new()?.block_on(test(&site))
}

impl Site {
    pub(crate) fn path(&self, below: &str) -> PathBuf {
        self.0.path().join(below)
    }

    pub(crate) fn put(&self, file: &str, manifest: impl ToString) -> Result<()> {
        std::fs::write(self.path("next"), manifest.to_string())?;
        Ok(std::fs::rename(self.path("next"), self.path("manifests").join(file))?)
    }

    fn found(&self, name: &str, from: Value) -> Result<()> {
        let file = if name == "fleet" { "cluster.yaml" } else { "other.yaml" };
        self.put(file, cluster_manifest(name, json!({"version": "0.1.0", "foundedFrom": from})))
    }

    pub(crate) fn up(&self, state: &str) -> Result<LocalUp> {
        LocalUp::start(
            &binaries().join("mqtt-operator"),
            &self.path("manifests"),
            &self.path(state),
        )
    }

    /// A cluster with a retained message and a queue, and the credentials of its devices.
    async fn original(&self) -> Result<(LocalUp, Users)> {
        let up = self.up("first")?;
        wait_until_ready(&up)?;
        let people = Users::of(&up)?;
        store(&people).await?;
        Ok((up, people))
    }
}

/// Waits until the status contains all `words`, and returns it.
pub(crate) async fn says(up: &LocalUp, kind: &str, name: &str, words: &[&str]) -> Result<Value> {
    let found = eventually(words[0], WITHIN, async || {
        let mut object = up.get(kind, name)?;
        let status = object["status"].to_string();
        ensure!(
            words.iter().all(|word| status.contains(word)),
            "{}",
            test_servers::summary(&object)
        );
        Ok(object["status"].take())
    });
    found.await.with_context(|| up.printed())
}

pub(crate) fn ctl(up: &LocalUp, arguments: &[&str]) -> Result<String> {
    let state = up.state.to_string_lossy();
    let all = [&["ctl"], arguments, &["--state", &state]].concat();
    run(&binaries().join("mqtt-operator").to_string_lossy(), &all)
}

pub(crate) fn files(dir: &Path) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(dir)?.flatten();
    let mut names: Vec<_> = entries.flat_map(|entry| entry.file_name().into_string()).collect();
    names.sort();
    Ok(names)
}

fn archives_in(dir: &Path) -> Result<Vec<String>> {
    Ok(files(dir)?.into_iter().filter(|name| !name.ends_with(".packs")).collect())
}

fn cut_short(from: &Path, to: &Path) -> Result<()> {
    let whole = std::fs::read(from)?;
    Ok(std::fs::write(to, &whole[..whole.len() - 40])?)
}

/// MinIO with the bucket `backups`, behind TLS with a self-signed certificate.
pub(crate) struct S3 {
    endpoint: String,
    ca: String,
    minio: Minio,
}

impl S3 {
    pub(crate) async fn start(minio: Minio) -> Result<Self> {
        minio.ask("backups", "-X PUT");
        let plain: SocketAddr = minio.server.address().parse()?;
        let made = Leaf::self_signed(&params(&["127.0.0.1"], ALWAYS));
        let config =
            rustls::ServerConfig::builder_with_provider(test_kit::certificates::provider())
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(vec![der(&made.alone)], made.key_der())?;
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("https://{}", listener.local_addr()?);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let client = acceptor.accept(client);
                tokio::spawn(async move {
                    let (mut client, mut store) = (client.await?, TcpStream::connect(plain).await?);
                    tokio::io::copy_bidirectional(&mut client, &mut store).await
                });
            }
        });
        Ok(Self { endpoint, ca: made.alone, minio })
    }

    /// The names of the objects below the backups' prefix, sorted.
    pub(crate) fn archives(&self) -> Vec<String> {
        let listed = self.minio.ask("backups", "");
        let keys = listed.split("<Key>mqtt/a/").skip(1);
        keys.filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())).collect()
    }

    /// An MqttBackup with its Secret.
    pub(crate) fn manifests(
        &self,
        name: &str,
        bucket: &str,
        key: Option<&str>,
        has_ca: bool,
    ) -> String {
        let mut keys = json!({"AWS_ACCESS_KEY_ID": USER});
        for (entry, value) in
            [("AWS_SECRET_ACCESS_KEY", key), ("ca.crt", has_ca.then_some(&*self.ca))]
        {
            if let Some(value) = value {
                keys[entry] = json!(value);
            }
        }
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name},
            "stringData": keys});
        let s3 = json!({"endpoint": self.endpoint, "bucket": bucket, "prefix": "mqtt/a",
            "credentialsSecretRef": {"name": name}});
        let backup = backup_manifest(name, json!({"destination": {"s3": s3}, "keep": 1}));
        format!("---\n{secret}\n---\n{backup}\n")
    }
}

async fn bad_buckets_say_what_to_do(site: &Site, up: &LocalUp, s3: &S3) -> Result<()> {
    let cases = [
        ("denied", "backups", Some("wrong"), true, ["AccessDenied", "keys in Secret denied"]),
        ("keyless", "backups", None, true, ["CredentialsMissing", "AWS_SECRET_ACCESS_KEY"]),
        ("nowhere", "absent", Some(PASSWORD), true, ["DestinationFailed", "create the bucket"]),
        ("untrusted", "backups", Some(PASSWORD), false, ["DestinationFailed", "as ca.crt"]),
    ];
    site.put(
        "bad.yaml",
        cases.map(|(name, bucket, key, ca, _)| s3.manifests(name, bucket, key, ca)).concat(),
    )?;
    for (name, .., words) in cases {
        ensure!(!says(up, "mqk", name, &words).await?.to_string().contains("X-Amz"));
    }
    Ok(std::fs::remove_file(site.path("manifests/bad.yaml"))?)
}

#[test]
fn manifests_and_a_bucket_restore_a_lost_cluster() -> Result<()> {
    let Some(minio) = Minio::start() else { return Ok(()) };
    at_a_site(async |site| {
        let s3 = S3::start(minio).await?;
        let (up, people) = site.original().await?;
        bad_buckets_say_what_to_do(site, &up, &s3).await?;
        // Enough for an upload of two parts.
        let (mut pump, large) = (people.pump(Version::V5, 0).await?, "x".repeat(200_000));
        for n in 0..27 {
            ensure!(pump.publish(&telemetry(&format!("large/{n}")), &large, 1, true).await?);
        }
        site.put("backup.yaml", s3.manifests("nightly", "backups", Some(PASSWORD), true))?;
        let last = says(&up, "mqk", "nightly", &["BackedUp"]).await?["last"].take();
        let stored = s3.archives();
        let is_archive = |name: &String| !name.ends_with(".index");
        let good = Vec::from_iter(s3.archives().into_iter().filter(is_archive));
        ensure!(json!(good) == json!([last["name"]]) && last["bytes"].as_u64() > Some(5 << 20));
        ensure!(pump.publish(&telemetry("retained"), "after the backup", 1, true).await?);
        drop((pump, up));

        let empty = site.up("empty")?;
        says(&empty, "mqk", "nightly", &["ForeignArchive", "foundedFrom"]).await?;
        ensure!(s3.archives() == stored, "an empty cluster leaves the archives alone");
        drop(empty);

        site.found("fleet", json!({"backup": {"name": "nightly", "at": "latest"}}))?;
        let up = site.up("restored")?;
        wait_until_ready(&up)?;
        is_stored(&people.at(&up)?).await?;
        let continued = Vec::from_iter(s3.archives().into_iter().filter(is_archive));
        ensure!(continued.len() == 1 && continued != good, "the series goes on: {continued:?}");
        Ok(())
    })
}

#[test]
fn a_bucket_with_object_lock_takes_archives_and_hides_the_expired_ones() -> Result<()> {
    let Some(minio) = Minio::start() else { return Ok(()) };
    minio.create_locked_bucket("locked");
    at_a_site(async |site| {
        let (up, people) = site.original().await?;
        // Enough for an upload of two parts.
        let (mut pump, large) = (people.pump(Version::V5, 0).await?, "x".repeat(200_000));
        for n in 0..27 {
            ensure!(pump.publish(&telemetry(&format!("large/{n}")), &large, 1, true).await?);
        }
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"},
            "stringData": {"username": USER, "password": PASSWORD}});
        let s3 = json!({"endpoint": format!("http://{}", minio.server.address()), "bucket": "locked",
            "prefix": "site=a/mqtt", "credentialsSecretRef": {"name": "keys"}});
        let backup = backup_manifest("nightly", json!({"destination": {"s3": s3}, "keep": 1}));
        site.put("backup.yaml", format!("---\n{secret}\n---\n{backup}\n"))?;
        let first = says(&up, "mqk", "nightly", &["BackedUp"]).await?["last"]["name"].take();
        let first = first.as_str().context("a name")?;
        ctl(&up, &["backup", "--run", "nightly"])?;
        let (listed, versions) = (minio.ask("locked", ""), minio.ask("locked?versions=", ""));
        // Each archive has an index.
        ensure!(listed.matches("<Key>").count() == 2 && !listed.contains(first), "{listed}");
        ensure!(
            versions.matches("<Version>").count() == 4 && versions.contains(first),
            "{versions}"
        );
        drop((pump, up));

        site.found("fleet", json!({"backup": {"name": "nightly", "at": "latest"}}))?;
        let up = site.up("restored")?;
        wait_until_ready(&up)?;
        is_stored(&people.at(&up)?).await
    })
}

/// Takes three backups, of which two are kept. Returns their names.
async fn fill_volume(site: &Site, up: &LocalUp, volume: &Path) -> Result<Vec<String>> {
    let nightly = |schedule| {
        let spec =
            json!({"destination": {"volumeClaim": {"name": "b"}}, "keep": 2, "schedule": schedule});
        site.put("backup.yaml", backup_manifest("nightly", spec))
    };
    nightly("0 3 30 2 *")?;
    says(up, "mqk", "nightly", &["InvalidSchedule", "never fires"]).await?;
    nightly("0 3 29 2 *")?;
    let first = says(up, "mqk", "nightly", &["BackedUp", "-02-29T03:00:00Z"]).await?;
    let first = first["last"]["name"].as_str().context("a name")?;
    ensure!(volume.join(first).metadata()?.permissions().mode() & 0o777 == 0o600);
    std::fs::write(volume.join(format!("{first}.partial")), "left by a crash")?;
    std::fs::write(volume.join("notes.backup"), "somebody else's")?;
    ctl(up, &["backup", "--run", "nightly"])?;
    ctl(up, &["backup", "--run", "nightly"])?;
    let mut kept = archives_in(volume)?;
    ensure!(kept.pop().as_deref() == Some("notes.backup"));
    ensure!(kept.len() == 2 && !kept[0].starts_with(first), "{kept:?}");
    Ok(kept)
}

#[test]
fn an_archive_on_a_volume_bootstraps_a_second_cluster_beside_the_original() -> Result<()> {
    at_a_site(async |site| {
        let ((up, people), volume) = (site.original().await?, site.path("first/volumes/b"));
        let kept = fill_volume(site, &up, &volume).await?;
        cut_short(&volume.join(&kept[1]), &volume.join(&kept[1]))?;
        site.found("copy", json!({"backup": {"name": "nightly"}}))?;
        says(&up, "mqc", "copy", &["ArchiveDamaged", "its end is missing", &kept[0]]).await?;
        site.found("copy", json!({"backup": {"name": "nightly", "at": kept[0]}}))?;
        up.until("the missing users are named", WITHIN, async || {
            ensure!(up.printed().contains("users (control-room, pump-17)"));
            Ok(())
        })
        .await?;
        wait_until_ready(&up)?;
        ensure!(up.printed().contains("copy: issued 5 certificates from the existing CA"));
        let at_copy = people.of_cluster(&up, "copy")?;
        ensure!(at_copy.pump(Version::V5, 0).await.is_err(), "no MqttUser, no password");
        ensure!(at_copy.control_room(Version::V5, 0).await.is_err(), "no MqttUser, no certificate");

        let object = |kind, name: &str, mut spec: Value| {
            spec["clusterRef"] = json!({"name": "copy"});
            site.put(&format!("{name}.yaml"), manifest(kind, name, spec))
        };
        let enforced = [r#""reason":"Enforced""#];
        let rule = json!({"effect": "Allow", "actions": ["Subscribe", "Receive"], "topics": ["#"]});
        object("MqttAcl", "all", json!({"subjects": [{"users": {}}], "rules": [rule]}))?;
        object("MqttUser", "pump", json!({"username": "pump-17"}))?;
        says(&up, "mqu", "pump", &enforced).await?;
        at_copy.pump(Version::V5, 0).await.context("edits hold while a user is missing")?;
        let room = json!({"username": "control-room", "authentication": {"x509": {}}});
        object("MqttUser", "room", room)?;
        says(&up, "mqu", "room", &enforced).await?;
        is_stored(&at_copy).await?;
        is_stored(&at_copy.at(&up)?).await
    })
}

#[test]
fn a_backup_file_restores_credentials_into_a_cluster_that_has_issued_its_own() -> Result<()> {
    at_a_site(async |site| {
        let (up, people) = site.original().await?;
        let [file, cut] =
            ["a.backup", "cut.backup"].map(|name| site.path(name).display().to_string());
        let refuses = |up: &LocalUp, command, file: &str, words: &str| {
            let error = ctl(up, &[command, "--file", file]).err().context("it is refused")?;
            ensure!(error.to_string().contains(words), "{error}");
            Ok(())
        };
        ctl(&up, &["backup", "--file", &file])?;
        refuses(&up, "backup", &file, "already exists")?;
        refuses(&up, "restore", &file, "never replaces data")?;
        drop(up);
        site.found("fleet", json!("Backup"))?;
        let up = site.up("second")?;
        says(&up, "mqc", "fleet", &["BackupAwaited"]).await?;
        cut_short(file.as_ref(), cut.as_ref())?;
        refuses(&up, "restore", &cut, "its end is missing")?;
        ctl(&up, &["restore", "--file", &file])?;
        wait_until_ready(&up)?;
        is_stored(&people.at(&up)?).await
    })
}

/// A new key file, and its public key.
fn new_key(file: &str) -> Result<String> {
    run("age-keygen", &["-o", file])?;
    Ok(run("age-keygen", &["-y", file])?.trim().to_owned())
}

/// An MqttBackup for this public key. It names a Secret if there are key `files`.
fn put_encrypted(site: &Site, key: &str, files: &[&String]) -> Result<()> {
    let mut entries = json!({});
    for (n, file) in files.iter().enumerate() {
        entries[format!("{n}.txt")] = json!(std::fs::read_to_string(file)?);
    }
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}, "stringData": entries});
    let named = files.first().map(|_| json!({"name": "keys"}));
    let spec = json!({"destination": {"volumeClaim": {"name": "b"}}, "encryption": {"recipients": [key], "privateKeysSecretRef": named}});
    site.put("backup.yaml", format!("---\n{secret}\n---\n{}\n", backup_manifest("nightly", spec)))
}

#[test]
fn encrypted_archives_are_restored_with_their_key_after_it_was_changed() -> Result<()> {
    if !test_kit::has(&["age-keygen"]) {
        return Ok(());
    }
    at_a_site(async |site| {
        let ((up, people), volume) = (site.original().await?, site.path("first/volumes/b"));
        let [old_file, new_file, file, output] = ["old.txt", "new.txt", "a.age", "exported"]
            .map(|name| site.path(name).display().to_string());
        let (old, new) = (new_key(&old_file)?, new_key(&new_file)?);
        let nightly = |key: &str, files: &[&String]| put_encrypted(site, key, files);
        nightly(&old[..60], &[])?;
        says(&up, "mqk", "nightly", &["InvalidKey", "recipients[0]"]).await?;
        nightly(&old, &[])?;
        let first = says(&up, "mqk", "nightly", &["BackedUp"]).await?["last"]["name"].take();
        nightly(&new, &[&old_file])?;
        says(&up, "mqk", "nightly", &["KeyMissing", "Secret keys"]).await?;
        ensure!(json!(archives_in(&volume)?) == json!([first]), "a bad key writes nothing");
        nightly(&new, &[&new_file])?;
        says(&up, "mqk", "nightly", &["BackedUp", &new[54..]]).await?;
        for name in archives_in(&volume)? {
            let is_age = std::fs::read(volume.join(&name))?.starts_with(b"age-encryption.org/v1");
            ensure!(is_age && name.ends_with(".backup.age"), "{name}");
        }
        ctl(&up, &["backup", "--file", &file, "--encrypt-to", &new])?;
        drop(up);

        let (operator, manifests) = (binaries().join("mqtt-operator"), site.path("manifests"));
        let export = [
            "export",
            &manifests.to_string_lossy(),
            "-o",
            &output,
            "--backup",
            &file,
            "--key-file",
            &new_file,
        ];
        run(&operator.to_string_lossy(), &export)?;
        ensure!(site.path("exported/mosquitto.db").exists());

        std::fs::create_dir_all(site.path("second/volumes"))?;
        std::fs::rename(&volume, site.path("second/volumes/b"))?;
        site.found("fleet", json!({"backup": {"name": "nightly", "at": first}}))?;
        let up = site.up("second")?;
        says(&up, "mqc", "fleet", &["KeyMissing", "add its key file to Secret keys"]).await?;
        nightly(&new, &[&new_file, &old_file])?;
        wait_until_ready(&up)?;
        let people = people.at(&up)?;
        is_stored(&people).await?;
        drop(up);

        site.found("fleet", json!("Backup"))?;
        let up = site.up("third")?;
        says(&up, "mqc", "fleet", &["BackupAwaited"]).await?;
        let wrong = ctl(&up, &["restore", "--file", &file, "--key-file", &old_file]).err();
        ensure!(wrong.context("it is refused")?.to_string().contains("no private key matches"));
        ctl(&up, &["restore", "--file", &file, "--key-file", &new_file])?;
        wait_until_ready(&up)?;
        is_stored(&people.at(&up)?).await
    })
}
