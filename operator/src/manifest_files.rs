//! Expands the values of `-f` into manifest files, as kubectl does. IO.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Splits a comma-separated value, unless a file has that exact name.
pub(crate) fn split_paths(value: &Path) -> Vec<PathBuf> {
    match value.to_str().filter(|_| !value.exists()) {
        Some(list) => list.split(',').map(PathBuf::from).collect(),
        None => vec![value.to_owned()],
    }
}

/// The YAML and JSON files of a directory, sorted, without hidden files. Dangling symbolic links are
/// included, so that a briefly unavailable disk is an error and not a deletion.
pub(crate) fn list_manifests(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    // The parent of a bare file name is empty.
    for entry in std::fs::read_dir(Path::new(".").join(directory))? {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        let path = directory.join(&name);
        if [".yaml", ".yml", ".json"].iter().any(|extension| name.ends_with(extension))
            && !name.starts_with('.')
            && path.metadata().map_or_else(|_| path.is_symlink(), |found| found.is_file())
        {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Keeps only the first path to each file.
pub(crate) fn deduplicate(files: &mut Vec<PathBuf>) {
    let mut seen = BTreeSet::new();
    files.retain(|path| seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())));
}

/// The files that `values` select, each once. `-` stays as it is.
pub(crate) fn expand_paths(values: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in values.iter().flat_map(|value| split_paths(value)) {
        let failed = |error| anyhow::anyhow!("cannot read {}: {error}", path.display());
        match path.is_dir() {
            true => files.extend(list_manifests(&path).map_err(failed)?),
            false => files.push(path.clone()),
        }
    }
    deduplicate(&mut files);
    Ok(files)
}

/// A list of paths for a message.
pub(crate) fn format_paths(paths: &[PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| path.to_string_lossy())).join(", ")
}
