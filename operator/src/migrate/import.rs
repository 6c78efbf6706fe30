//! `mqtt-operator import`: converts the files of Mosquitto, EMQX, HiveMQ or AWS IoT Core to manifests. IO.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use operator_migration::{Difference, Imported, Input, Options};
use operator_mosquitto::ImportOptions;

use super::mosquitto_files::Disk;
use super::source_tree::SourceTree;
use super::{aws_iot, manifests, output, read};
use crate::shell_quoting::quote;

const BACKUP: &str = "state.backup";

/// `mqtt-operator import`.
#[derive(Debug, Clone, clap::Args)]
pub struct ImportArgs {
    /// A directory with the files of Mosquitto, EMQX, HiveMQ or AWS IoT Core, or one such file.
    #[arg(value_name = "DIR-or-FILE")]
    source: PathBuf,
    /// The output directory. It must be new or empty.
    #[arg(short, long, value_name = "DIR", default_value = "imported")]
    output: PathBuf,
    /// The name of the MqttCluster. Default: mosquitto, emqx or hivemq.
    #[arg(long)]
    name: Option<String>,
    /// The namespace of the objects. Default: unset.
    #[arg(short, long, value_parser = parse_namespace)]
    namespace: Option<String>,
    /// The number of brokers: 1, or 3 to 15. An EMQX resource supplies its own count. [default: 3]
    #[arg(long, value_name = "COUNT")]
    replicas: Option<i32>,
    /// The mosquitto.db to read, in place of the configured one.
    #[arg(long, value_name = "FILE")]
    database: Option<PathBuf>,
    /// Don't import retained messages and sessions.
    #[arg(long, visible_alias = "without-retained", conflicts_with = "database")]
    without_database: bool,
    /// Resolve absolute paths on this machine instead of within the copied directory.
    #[arg(long)]
    in_place: bool,
    /// The private key of the CA that the devices trust, so that they also trust the cluster.
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// That CA's certificate. Default: the one that the listeners trust.
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_certificate: Option<PathBuf>,
    /// Treat the source as AWS IoT Core policies, skipping format detection.
    #[arg(long)]
    aws_iot: bool,
    /// Import even if some restrictions of EMQX, HiveMQ or AWS IoT Core are lost: those with these
    /// names from the report, or else all.
    #[arg(long, value_name = "NAMES", num_args = 0.., require_equals = true, value_delimiter = ',')]
    accept_wider: Option<Vec<String>>,
    /// For AWS IoT Core: a JSON list of devices with their policies, certificates and things.
    #[arg(long, value_name = "FILE")]
    devices: Option<PathBuf>,
    /// For EMQX: a CSV or JSON file with users of the built-in database. May be repeated.
    #[arg(long, value_name = "FILE")]
    users: Vec<PathBuf>,
}

fn parse_namespace(text: &str) -> Result<String, &'static str> {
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
        if self.aws_iot || self.devices.is_some() || aws_iot::is_aws_iot_input(&self.source) {
            return self.run_aws_iot();
        }
        let ca_key = self.ca_key.as_deref().map(read).transpose()?;
        let ca_certificate = self.ca_certificate.as_deref().map(read).transpose()?;
        let options = Options {
            name: self.name.as_deref().unwrap_or_default(),
            namespace: self.namespace.as_deref(),
            version: env!("CARGO_PKG_VERSION"),
            replicas: self.replicas,
            ca: ca_key.as_deref().map(|key| (ca_certificate.as_deref(), key)),
            accepts_wider: self.accept_wider.as_ref().is_some_and(Vec::is_empty),
            accepted: self.accept_wider.as_deref().unwrap_or_default(),
            without_retained: self.without_database,
            now: Timestamp::now(),
        };
        let imported = match self.import_emqx_or_hivemq(options)? {
            Some(imported) => imported,
            None => self.import_mosquitto(self.with_cluster_name(options, "mosquitto"))?,
        };
        let Imported { manifests, backup, report } = imported;
        let steps = self.next_steps(manifests.name(), backup.is_some());
        let mut files = manifests::render(&manifests)?;
        files.extend(backup.map(|backup| (BACKUP, backup)));
        output::write(&self.output, files, &report, &steps)
    }

    fn with_cluster_name<'a>(&'a self, options: Options<'a>, default: &'a str) -> Options<'a> {
        Options { name: self.name.as_deref().unwrap_or(default), ..options }
    }

    /// Imports EMQX's or HiveMQ's files; `None` if the source is neither.
    fn import_emqx_or_hivemq(&self, options: Options<'_>) -> Result<Option<Imported>> {
        if self.database.is_some() || Disk::has_conf(&self.source) {
            return Ok(None);
        }
        let mut tree = SourceTree::open(&self.source)?;
        let users = self.users.iter().map(|path| tree.add(path)).collect::<Result<Vec<_>>>()?;
        let read = |name: &str| tree.read(name);
        let input = Input::new(tree.names(), tree.main.clone(), &read);
        let (is_emqx, is_hivemq) =
            (operator_emqx::is_emqx_input(&input), operator_hivemq::is_hivemq_input(&input));
        let source = self.source.display();
        ensure!(
            !(is_emqx && is_hivemq),
            "{source} has files of EMQX and of HiveMQ: specify the directory of one"
        );
        // A file that was not listed could restrict access.
        ensure!(
            !(tree.is_truncated && (is_emqx || is_hivemq)),
            "the directory of {source} has too many files: copy the broker's files to a new one"
        );
        ensure!(
            is_emqx || users.is_empty(),
            "--users is for EMQX, and {source} has none of its files"
        );
        ensure!(
            !((is_emqx || is_hivemq) && self.in_place),
            "--in-place is for Mosquitto's files: remove it"
        );
        Ok(match (is_emqx, is_hivemq) {
            (true, _) => {
                Some(operator_emqx::import(input, &users, self.with_cluster_name(options, "emqx"))?)
            }
            (_, true) => {
                Some(operator_hivemq::import(&input, self.with_cluster_name(options, "hivemq"))?)
            }
            _ => None,
        })
    }

    fn import_mosquitto(&self, options: Options<'_>) -> Result<Imported> {
        let mut disk = Disk::open(&self.source, self.database.as_deref(), self.in_place)?;
        let database = self.database.as_ref().map(|path| path.to_string_lossy());
        let options = ImportOptions {
            name: options.name,
            namespace: options.namespace,
            version: options.version,
            replicas: options.replicas.unwrap_or(3),
            database: database.as_deref(),
            without_database: self.without_database,
            ca_key: options.ca.map(|(_, key)| key),
            ca_certificate: options.ca.and_then(|(certificate, _)| certificate),
            now: options.now,
        };
        let mut imported = operator_mosquitto::import(&disk.main.clone(), &mut disk, &options)?;
        for path in &disk.used {
            imported.report.entry_for(Difference::Note, "These files were read", path.display());
        }
        Ok(imported)
    }

    fn run_aws_iot(&self) -> Result<String> {
        ensure!(
            self.database.is_none() && self.ca_key.is_none(),
            "--database and --ca-key are for Mosquitto's files, not for AWS IoT Core policies"
        );
        if let Some(name) = &self.name {
            parse_namespace(name).map_err(|advice| anyhow::anyhow!("--name {name:?}: {advice}"))?;
        }
        aws_iot::run(&aws_iot::Request {
            source: &self.source,
            devices: self.devices.as_deref(),
            output: &self.output,
            cluster: self.name.as_deref(),
            namespace: self.namespace.as_deref(),
            accepts_wider: self.accept_wider.as_ref().is_some_and(Vec::is_empty),
        })
    }

    fn next_steps(&self, name: &str, has_backup: bool) -> String {
        let dir = quote(&self.output.to_string_lossy());
        let mut steps = format!(
            "1. `kubectl apply -f {dir}`, or on this machine `mqtt-operator local up -f {dir}`\n"
        );
        if has_backup {
            let namespace =
                self.namespace.as_ref().map(|own| format!(" -n {own}")).unwrap_or_default();
            let restore = format!("restore {name} -f {dir}/{BACKUP}{namespace}");
            steps += &format!(
                "2. Wait until all objects are applied and the cluster reports BackupAwaited.\n\
                 3. `kubectl mqtt {restore}`, or on this machine `mqtt-operator ctl {restore}`\n"
            );
        }
        steps
    }
}
