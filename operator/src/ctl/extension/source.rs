//! Loads the spec and secrets for `extension test` from a manifest or a broker configuration.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use broker_config::{ExtensionSpec, text_decoding};
use broker_extension::{ExtensionRecord, Hooks, ModuleMetadata};
use k8s_openapi::api::core::v1::Secret;
use operator_api::MqttExtension;
use operator_api::admit::Admission;
use operator_core::cluster::SecretFiles;
use operator_core::kinds::extension::FETCH_FAILED;
use operator_core::kinds::{Declared as _, Find, Module, ModuleRequest};
use operator_core::policy::Problem;
use serde_json::Value;

use crate::ctl::definition_files;
use crate::ctl::pub_sub::read_file;
use crate::manifest_files;

pub(super) struct Source {
    /// `file` is set if the module is a local file.
    pub(super) spec: ExtensionSpec,
    pub(super) secrets: BTreeMap<String, Vec<u8>>,
}

impl Source {
    /// Reads the named extension, or the only one, from the files and directories.
    pub(super) fn read(values: &[PathBuf], name: Option<&str>) -> Result<Self> {
        let (paths, mut extensions, mut others) =
            (manifest_files::expand_paths(values)?, vec![], vec![]);
        for path in &paths {
            let (text, shown) =
                (text_decoding::decode(read_file(path)?), path.display().to_string());
            if definition_files::is_toml(path) {
                ensure!(paths.len() == 1, "{shown}: a .toml file must be the only value of --file");
                return Self::from_table(&text, name).context(shown);
            }
            for object in definition_files::parse_objects(&text).context(shown)? {
                match object["kind"] == "MqttExtension" {
                    true => extensions.push((object, path.with_file_name(""))),
                    false => others.push(object),
                }
            }
        }
        Self::from_manifest(&extensions, &others, name)
            .context(manifest_files::format_paths(values))
    }

    fn from_table(text: &str, name: Option<&str>) -> Result<Self> {
        let tables = definition_files::parse_tables(text)?.extensions;
        let spec =
            select_by_name(&tables, name, |spec| spec.name.as_str(), "[[extension]]")?.clone();
        spec.validate()?;
        let mut secrets = BTreeMap::new();
        for (name, file) in &spec.secrets {
            secrets.insert(name.clone(), read_file(file)?);
        }
        Ok(Self { spec, secrets })
    }

    /// Each extension comes with the directory of its manifest.
    fn from_manifest(
        all: &[(Value, PathBuf)],
        others: &[Value],
        name: Option<&str>,
    ) -> Result<Self> {
        let (object, dir) = select_by_name(all, name, |it| name_of(&it.0), "MqttExtension")?;
        let admitted = Admission::of::<MqttExtension>().admit::<MqttExtension>(object, None);
        let mut object = admitted.map_err(|refusals| {
            anyhow!("{}", Vec::from_iter(refusals.iter().map(ToString::to_string)).join("\n"))
        })?;
        let secrets = match &object.spec.secret_ref {
            Some(at) => secret_entries(others, &at.name)?,
            None => BTreeMap::new(),
        };
        // Run the operator's validation up to the module download, which a test skips.
        let given = std::mem::take(&mut object.spec.module);
        object.spec.module.file = Some(String::new());
        let ordered = RefCell::new(None);
        let module = |order: ModuleRequest| -> Result<Module, Problem> {
            ordered.replace(Some(order.spec));
            Err(Problem { reason: FETCH_FAILED, message: String::new() })
        };
        let secret = |_: &str| Some(secrets.clone());
        let find = Find { secret: &secret, config_map: &|_| None, module: &module };
        let problem = object.compile(&mut SecretFiles::default(), find).err();
        let spec =
            ordered.take().with_context(|| problem.map(|it| it.message).unwrap_or_default())?;
        let file = given.file.map(|file| dir.join(file));
        Ok(Self { spec: ExtensionSpec { file, sha256: given.sha256, ..spec }, secrets })
    }

    /// Rejects a module that the brokers would not accept for this spec.
    pub(super) fn validate_module(&self, module: &[u8], hooks: Hooks) -> Result<()> {
        if let Some(given) = &self.spec.sha256 {
            ModuleMetadata::check_digest(module, given).map_err(Error::msg)?;
        }
        let facts = ModuleMetadata { hooks: hooks.names(), ..ModuleMetadata::default() };
        ExtensionRecord::new(&self.spec, facts).check_hooks().map_err(|why| anyhow!("{why}"))
    }
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn select_by_name<'a, T>(
    all: &'a [T],
    name: Option<&str>,
    name_of: fn(&T) -> &str,
    kind: &str,
) -> Result<&'a T> {
    let names = Vec::from_iter(all.iter().map(name_of)).join(", ");
    match (all, name) {
        ([], _) => bail!("no {kind} found"),
        (_, Some(name)) => {
            let found = all.iter().find(|one| name_of(one) == name);
            found.with_context(|| format!("extension {name:?} not found; available: {names}"))
        }
        ([only], None) => Ok(only),
        _ => bail!("found the extensions {names}: choose one with --name"),
    }
}

/// The entries of a Secret in the same file. If it is absent, only `--secret` applies.
fn secret_entries(objects: &[Value], name: &str) -> Result<BTreeMap<String, Vec<u8>>> {
    let found = objects.iter().find(|it| it["kind"] == "Secret" && name_of(it) == name);
    let Some(found) = found else { return Ok(BTreeMap::new()) };
    // The parser's error could quote a value.
    let secret = serde_json::from_value::<Secret>(found.clone()).ok();
    let secret = secret.with_context(|| {
        format!("the Secret {name} needs base64 in data, and strings in stringData")
    })?;
    let bytes = secret.data.into_iter().flatten().map(|(key, bytes)| (key, bytes.0));
    let texts =
        secret.string_data.into_iter().flatten().map(|(key, text)| (key, text.into_bytes()));
    Ok(bytes.chain(texts).collect())
}
