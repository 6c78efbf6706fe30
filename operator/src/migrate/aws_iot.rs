//! `mqtt-operator import` for AWS IoT Core policies. IO.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use operator_aws_iot::{Imported, PolicyFile, import, is_policy};
use operator_migration::Difference;

use super::{manifests, output};
use crate::shell_quoting::quote;

/// Maximum file size. A policy is a few kilobytes.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Maximum items per difference in an error message.
const NAMED_ITEMS_MAX: usize = 5;

/// The command-line options.
pub(super) struct Request<'a> {
    pub(super) source: &'a Path,
    pub(super) devices: Option<&'a Path>,
    pub(super) output: &'a Path,
    pub(super) cluster: Option<&'a str>,
    pub(super) namespace: Option<&'a str>,
    pub(super) accepts_wider: bool,
}

/// Whether `source` is a policy, or a directory with a policy and no `mosquitto.conf`.
pub(super) fn is_aws_iot_input(source: &Path) -> bool {
    let holds_one = |path: &PathBuf| path.is_file() && read(path).is_ok_and(|one| is_policy(&one));
    !source.join("mosquitto.conf").exists()
        && policy_paths(source).is_ok_and(|p| p.iter().any(holds_one))
}

/// Imports, and returns the text to print.
pub(super) fn run(request: &Request<'_>) -> Result<String> {
    let cluster = request.cluster.context("specify the target MqttCluster with --name")?;
    let mut paths = policy_paths(request.source)?;
    let list = request.devices.and_then(|path| path.canonicalize().ok());
    paths.retain(|path| list.is_none() || path.canonicalize().ok() != list);
    ensure!(!paths.is_empty(), "{} has no .json file", request.source.display());
    let found = paths.iter().map(|path| Ok((path.display().to_string(), read(path)?)));
    let found: Vec<(String, Vec<u8>)> = found.collect::<Result<_>>()?;
    let files: Vec<_> = found.iter().map(|(name, content)| PolicyFile { name, content }).collect();
    let devices = request.devices.map(|path| {
        let name = path.display().to_string();
        fs::read(path).with_context(|| format!("cannot read {name}")).map(|content| (name, content))
    });
    let devices = devices.transpose()?;
    let devices = devices.as_ref().map(|(name, content)| PolicyFile { name, content });
    let Imported { mut acls, groups, report } = import(&files, devices.as_ref(), cluster)?;
    let wider = report.bullets(Difference::Wider, NAMED_ITEMS_MAX);
    ensure!(
        wider.is_empty() || request.accepts_wider,
        "an MqttAcl cannot express these policy restrictions:\n\n\
         {wider}\n\
         Nothing was written. To import without them, add --accept-wider"
    );
    for acl in &mut acls {
        acl.metadata.namespace = request.namespace.map(str::to_owned);
    }
    let steps = format!(
        "1. `kubectl apply -f {}`\n\
         2. Assign the {} to their policies' groups, using `groups` in an identity provider or an \
         MqttUser: {}\n",
        quote(&request.output.to_string_lossy()),
        if devices.is_some() { "devices that are not in the list" } else { "devices" },
        groups.join(", "),
    );
    output::write(request.output, vec![("acls.yaml", manifests::to_yaml(&acls)?)], &report, &steps)
}

/// The file itself, or the `.json` files in a directory.
fn policy_paths(source: &Path) -> Result<Vec<PathBuf>> {
    manifests::list_files(source, |name| name.to_ascii_lowercase().ends_with(".json"))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut content))
        .with_context(|| format!("cannot read {}", path.display()))?;
    let is_short = content.len() as u64 <= FILE_BYTES_MAX;
    ensure!(is_short, "{} has more than 1 MiB, which is too large for a policy", path.display());
    Ok(content)
}
