//! `mqtt-operator import`: converts Mosquitto files or AWS IoT Core policies to manifests. IO.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use operator_mosquitto::{Difference, ImportOptions, Imported, import};

use super::mosquitto_files::Disk;
use super::{aws_iot, manifests, output, read};
use crate::shell_quoting::quoted;

const BACKUP: &str = "state.backup";

/// `mqtt-operator import`.
#[derive(Debug, Clone, clap::Args)]
pub struct ImportArgs {
    /// mosquitto.conf or its directory; a password, ACL, dynamic-security or mosquitto.db file; or
    /// an AWS IoT Core policy file or directory.
    #[arg(value_name = "DIR-or-FILE")]
    source: PathBuf,
    /// The output directory. It must be new or empty.
    #[arg(short, long, value_name = "DIR", default_value = "imported")]
    output: PathBuf,
    /// The name of the MqttCluster. Default for Mosquitto's files: mosquitto.
    #[arg(long)]
    name: Option<String>,
    /// The namespace of the objects. Default: unset.
    #[arg(short, long, value_parser = namespace)]
    namespace: Option<String>,
    /// The number of brokers: 1, or 3 to 15.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    replicas: i32,
    /// The mosquitto.db to read, in place of the configured one.
    #[arg(long, value_name = "FILE")]
    database: Option<PathBuf>,
    /// Don't import retained messages and sessions.
    #[arg(long, conflicts_with = "database")]
    without_database: bool,
    /// Resolve absolute paths on this machine instead of within the copied directory.
    #[arg(long)]
    in_place: bool,
    /// The private key of the CA that the devices trust, so that they also trust the cluster.
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// That CA's certificate. Default: the listeners' cafile.
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_certificate: Option<PathBuf>,
    /// Treat the source as AWS IoT Core policies, skipping format detection.
    #[arg(long)]
    aws_iot: bool,
    /// Import AWS IoT Core policies even if some of their restrictions are lost.
    #[arg(long)]
    accept_wider: bool,
    /// For AWS IoT Core: a JSON list of devices with their policies, certificates and things.
    #[arg(long, value_name = "FILE")]
    devices: Option<PathBuf>,
}

fn namespace(text: &str) -> Result<String, &'static str> {
    let is_plain = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let is_name = is_plain && (1..=63).contains(&text.len()) && text.trim_matches('-') == text;
    is_name.then(|| text.to_owned()).ok_or("must be at most 63 lower-case letters, digits and -")
}

impl ImportArgs {
    /// Imports, and returns the text to print.
    ///
    /// # Errors
    /// A file can't be used, or the output exists. Nothing is written then.
    pub fn run(&self) -> Result<String> {
        if self.aws_iot || self.devices.is_some() || aws_iot::is_source(&self.source) {
            return self.run_aws_iot();
        }
        let mut disk = Disk::open(&self.source, self.database.as_deref(), self.in_place)?;
        let ca_key = self.ca_key.as_deref().map(read).transpose()?;
        let ca_certificate = self.ca_certificate.as_deref().map(read).transpose()?;
        let database = self.database.as_ref().map(|path| path.to_string_lossy());
        let options = ImportOptions {
            name: self.name(),
            namespace: self.namespace.as_deref(),
            version: env!("CARGO_PKG_VERSION"),
            replicas: self.replicas,
            database: database.as_deref(),
            without_database: self.without_database,
            ca_key: ca_key.as_deref(),
            ca_certificate: ca_certificate.as_deref(),
            now: Timestamp::now(),
        };
        let Imported { manifests, backup, mut report } =
            import(&disk.main.clone(), &mut disk, &options)?;
        for path in &disk.used {
            report.about(Difference::Note, "These files were read", path.display());
        }
        let steps = self.steps(backup.is_some());
        let mut files = manifests::render(&manifests)?;
        files.extend(backup.map(|backup| (BACKUP, backup)));
        output::write(&self.output, files, &report, &steps)
    }

    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("mosquitto")
    }

    fn run_aws_iot(&self) -> Result<String> {
        ensure!(
            self.database.is_none() && self.ca_key.is_none(),
            "--database and --ca-key are for Mosquitto's files, not for AWS IoT Core policies"
        );
        if let Some(name) = &self.name {
            namespace(name).map_err(|advice| anyhow::anyhow!("--name {name:?}: {advice}"))?;
        }
        aws_iot::run(&aws_iot::Request {
            source: &self.source,
            devices: self.devices.as_deref(),
            output: &self.output,
            cluster: self.name.as_deref(),
            namespace: self.namespace.as_deref(),
            accepts_wider: self.accept_wider,
        })
    }

    fn steps(&self, has_backup: bool) -> String {
        let dir = quoted(&self.output.to_string_lossy());
        let mut steps = format!(
            "1. `kubectl apply -f {dir}`, or on this machine `mqtt-operator local up -f {dir}`\n"
        );
        if has_backup {
            let namespace =
                self.namespace.as_ref().map(|own| format!(" -n {own}")).unwrap_or_default();
            let restore = format!("restore {} -f {dir}/{BACKUP}{namespace}", self.name());
            steps += &format!(
                "2. Wait until all objects are applied and the cluster reports BackupAwaited.\n\
                 3. `kubectl mqtt {restore}`, or on this machine `mqtt-operator ctl {restore}`\n"
            );
        }
        steps
    }
}
