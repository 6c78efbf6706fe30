//! Reads extension secrets, and the module files of a stand-alone broker. IO.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use broker_config::{EntryError, ExtensionSpec, KeyError, ModuleFile};
use broker_extension::{ExtensionRecord, MODULE_BYTES_MAX, ModuleMetadata, run_dry};
use broker_process::wall_clock;

/// The largest secret. Kubernetes has the same limit.
const SECRET_BYTES_MAX: usize = 1 << 20;

/// Reads up to `max + 1` bytes, so that the caller can detect an oversized file.
pub fn read_limited(path: &Path, max: usize) -> Result<Vec<u8>, String> {
    let read = || {
        // Opening a pipe would wait for its writer.
        if !path.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let mut bytes = Vec::new();
        File::open(path)?.take(max as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
    };
    read().map_err(|error| format!("{} cannot be read: {error}", path.display()))
}

/// The content of the secrets.
pub(super) fn read_secrets(spec: &ExtensionSpec) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let secret = |(name, path): (&String, &std::path::PathBuf)| {
        let bytes = read_limited(path, SECRET_BYTES_MAX)
            .map_err(|why| format!("secret {name:?}: {why}"))?;
        if bytes.len() > SECRET_BYTES_MAX {
            return Err(format!("secret {name:?} is larger than 1 MiB"));
        }
        Ok((name.clone(), bytes))
    };
    spec.secrets.iter().map(secret).collect()
}

/// Reads each configured module, and checks that it starts.
pub fn read_modules(tables: &mut [(ExtensionSpec, Option<ModuleFile>)]) -> Result<(), EntryError> {
    for (spec, module) in tables {
        *module =
            Some(read_module(spec).map_err(|mistake| mistake.for_entry("extension", &spec.name))?);
    }
    Ok(())
}

fn read_module(spec: &ExtensionSpec) -> Result<ModuleFile, KeyError> {
    let in_file = |why| KeyError::new("file", why);
    let path =
        spec.file.as_ref().ok_or_else(|| in_file("specify the module's .wasm file".to_owned()))?;
    let bytes = read_limited(path, MODULE_BYTES_MAX).map_err(in_file)?;
    let named = |why| in_file(format!("{}: {why}", path.display()));
    ModuleMetadata::check_size(bytes.len()).map_err(named)?;
    if let Some(given) = &spec.sha256 {
        ModuleMetadata::check_digest(&bytes, given).map_err(|why| KeyError::new("sha256", why))?;
    }
    let program = super::compile(&bytes).map_err(named)?;
    let hooks = program.hooks().names();
    let facts = ModuleMetadata { hooks: hooks.clone(), ..ModuleMetadata::default() };
    ExtensionRecord::new(spec, facts).check_hooks()?;
    let secrets = read_secrets(spec).map_err(|why| KeyError::new("secrets", why))?;
    run_dry(&*program, spec, secrets, wall_clock::millis()).map_err(named)?;
    Ok(ModuleFile { bytes: bytes.into(), hooks })
}
