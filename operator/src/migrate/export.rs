//! `mqtt-operator export`: converts manifests and a backup to Mosquitto files. IO.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker_backup::BackupReader;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_core::backup::Identities;
use operator_core::cluster::ClusterNames;
use operator_mosquitto::{Difference, ExportOptions, Exported, Manifests, export};

use super::{manifests, output, read};
use crate::backup::archive;
use crate::backup::keys::PrivateKeys;
use crate::backup::store::ArchiveStore;

const PLUGIN: &str = "mosquitto_dynamic_security.so";
/// Where distributions install the plugin. The first is the Docker image's directory.
const PLUGIN_DIRS: [&str; 5] = [
    "/usr/lib",
    "/usr/lib64",
    "/usr/lib/x86_64-linux-gnu",
    "/usr/lib/aarch64-linux-gnu",
    "/usr/local/lib",
];

/// `mqtt-operator export`.
#[derive(Debug, Clone, clap::Args)]
pub struct ExportArgs {
    /// Manifests with their Secrets: directories, files, or - for `kubectl get -o yaml` output.
    #[arg(value_name = "DIR-or-FILE", required = true)]
    sources: Vec<PathBuf>,
    /// The output directory. It must be new or empty.
    #[arg(short, long, value_name = "DIR", default_value = "exported")]
    output: PathBuf,
    /// The MqttCluster, as NAME or NAMESPACE/NAME, if the manifests have several.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// A backup of the cluster, to write mosquitto.db from.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// An age-keygen private key file for an encrypted backup. May be repeated.
    #[arg(long, value_name = "FILE", requires = "backup")]
    key_file: Vec<PathBuf>,
    /// The directory from which Mosquitto will read the files. Default: the output directory.
    #[arg(long, value_name = "DIR")]
    prefix: Option<PathBuf>,
    /// Write a dynamic-security file even if password and ACL files would suffice.
    #[arg(long)]
    dynamic_security: bool,
    /// The dynamic-security plugin's path. Default: the local plugin, or the Docker image's.
    #[arg(long, value_name = "FILE")]
    plugin: Option<PathBuf>,
}

impl ExportArgs {
    /// Exports, and returns the text to print.
    ///
    /// # Errors
    /// A file can't be used, or the output exists. Nothing is written then.
    pub fn run(&self) -> Result<String> {
        let mut manifests = manifests::read(&self.sources, self.cluster.as_deref())?;
        let (mut state, mut foreign) = (None, None);
        if let Some(path) = &self.backup {
            let keys = PrivateKeys::from_files(&self.key_file);
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let opened = runtime.block_on(open_archive(path, read(path)?, &keys));
            let (identities, content) = opened.with_context(|| path.display().to_string())?;
            foreign = identities.and_then(|own| add_secrets(&mut manifests, own).err());
            state = Some(content);
        }
        let prefix = std::path::absolute(self.prefix.as_ref().unwrap_or(&self.output))?;
        let plugins = PLUGIN_DIRS.map(|dir| Path::new(dir).join(PLUGIN));
        let installed = plugins.iter().find(|path| path.exists());
        let options = ExportOptions {
            prefix: &prefix.to_string_lossy(),
            plugin: &self.plugin.as_ref().or(installed).unwrap_or(&plugins[0]).to_string_lossy(),
            dynamic_security: self.dynamic_security,
            state,
            now: Timestamp::now(),
        };
        let Exported { files, mut report } = export(&manifests, &options)?;
        if let Some(cluster) = foreign {
            let text = "The backup belongs to another cluster. Its messages and sessions are \
                exported, but not its keys and passwords";
            report.entry_for(Difference::Gap, text, cluster);
        }
        let prefix = prefix.display();
        let steps = format!(
            "1. Make the Mosquitto user the owner of the files: `chown -R mosquitto {prefix}`\n\
             2. `mosquitto -c {prefix}/mosquitto.conf`\n"
        );
        output::write(&self.output, files.into_iter().collect(), &report, &steps)
    }
}

/// The identities and the state of an archive, or the state of a broker's backup.
async fn open_archive(
    path: &Path,
    file: Vec<u8>,
    keys: &PrivateKeys,
) -> Result<(Option<Identities>, Bytes)> {
    let (store, name) = (ArchiveStore::Directory(PathBuf::new()), path.to_string_lossy());
    let file = futures::stream::iter([Ok(file.into())]).boxed();
    let (identities, mut pieces) = archive::open(&store, &name, file, keys).await?;
    let mut reader = BackupReader::default();
    while let Some(piece) = pieces.try_next().await? {
        reader.push(&piece)?;
    }
    Ok((identities, reader.finish()?.1))
}

/// Adds Secrets missing from the manifests. For another cluster's archive, fails with its name.
fn add_secrets(manifests: &mut Manifests, identities: Identities) -> Result<(), String> {
    let Manifests { cluster, users, secrets, .. } = manifests;
    let (namespace, name) = identities.cluster.split_once('/').unwrap_or_default();
    if name != cluster.name_any() || cluster.namespace().is_some_and(|own| own != namespace) {
        return Err(identities.cluster);
    }
    let given = cluster.spec.tls.authority.secret_name.clone();
    let authority = given.unwrap_or_else(|| ClusterNames::new(name).ca_secret());
    // With a single user-provided CA, only the archive contains the intermediates.
    if secrets.get(&authority).is_some_and(|given| !given.contains_key("root.crt")) {
        secrets.insert(authority.clone(), identities.authority());
    }
    secrets.entry(authority).or_insert_with(|| identities.authority());
    for user in users {
        if let Some(data) = identities.secret_of(user, None) {
            secrets.entry(user.secret_name()).or_insert(data);
        }
    }
    Ok(())
}
