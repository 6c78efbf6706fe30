//! Loads and validates the files referenced by `[[schema]]`. IO.

use std::path::Path;

use broker_config::{EntryError, KeyError, KeyPath, SchemaSpec, SchemaVersion, Step};
use broker_schema::{Schema, SchemaError, Schemas};

/// Maximum record size.
const BYTES_MAX: usize = 1 << 20;

/// Inlines each `file`, compiles the schemas and compares their versions. Returns warnings.
pub(super) fn read(specs: &mut [SchemaSpec]) -> Result<Vec<String>, EntryError> {
    let mut warnings = Vec::new();
    for spec in specs {
        spec.validate()?;
        let mut files = Vec::new();
        for (index, version) in spec.versions.iter_mut().enumerate() {
            let path = || KeyPath::from("versions").join(Step::Index(index));
            let file = inline_file(version).map_err(|why| KeyError::new(path(), why));
            files.push(file.map_err(|mistake| mistake.for_entry("schema", &spec.name))?);
        }
        let checked = Schema::compile(spec).and_then(|schema| schema.check_compat(None));
        let more = checked.map_err(|error| with_file_name(error, &files).for_schema(&spec.name))?;
        warnings.extend(more.iter().map(|warning| format!("schema {:?}: {warning}", spec.name)));
    }
    Ok(warnings)
}

/// Compares reloaded schema versions with the active ones.
pub(super) fn check_compat(specs: &[SchemaSpec], in_effect: &Schemas) -> Result<(), EntryError> {
    for spec in specs {
        let before = in_effect.get(&spec.name).map(|schema| &**schema);
        if before.is_none_or(|before| before.spec() != spec) {
            let checked = Schema::compile(spec).and_then(|schema| schema.check_compat(before));
            for warning in checked.map_err(|error| error.for_schema(&spec.name))? {
                tracing::warn!("schema {:?}: {warning}", spec.name);
            }
        }
    }
    Ok(())
}

/// Adds the file name to an error's line and column.
fn with_file_name(error: SchemaError, files: &[Option<String>]) -> SchemaError {
    let [_, Step::Index(index), ..] = *error.path.segments() else { return error };
    let Some(Some(file)) = files.get(index) else { return error };
    let message = format!("{file}: {}", error.error);
    SchemaError { error: broker_schema::CompileError { position: None, message }, ..error }
}

/// Loads a version's file and returns its name.
fn inline_file(version: &mut SchemaVersion) -> Result<Option<String>, String> {
    let mut left = BYTES_MAX;
    broker_schema::inline_file(version, &Path::is_file, &mut |path| read_limited(path, &mut left))
}

/// Reads a non-empty file of at most `left` bytes.
fn read_limited(path: &Path, left: &mut usize) -> Result<Vec<u8>, String> {
    let (bytes, shown) =
        (broker_kinds::extensions::files::read_limited(path, *left)?, path.display());
    let too_long = || format!("{shown} is too long: a schema and its imports are limited to 1 MiB");
    *left = left.checked_sub(bytes.len()).ok_or_else(too_long)?;
    if bytes.is_empty() {
        return Err(format!("{shown} is empty: write the definition into it"));
    }
    Ok(bytes)
}
